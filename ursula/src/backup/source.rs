//! The flags that name a store to read, and the refusal of one that is no backup.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use tokio::time::timeout;
use ursula_cli::failure::Failure;
use ursula_cli::output::Output;
use ursula_common::{ClusterId, GroupId, Millis};
use ursula_restore::{Backup, Damage, Location, ReadCounts, Source, owner_of};

use super::histories::History;
use super::store::{Store, StoreFlags, about, open, store_url};
use super::{failed, text_of};

/// The time between two lines about objects that are being opened.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The flags that name the data to read.
#[derive(Debug, Clone, Args)]
pub(crate) struct SourceFlags {
    /// Object store to read: s3://BUCKET, s3://BUCKET/PREFIX or a directory, like the setting `store` of the nodes.
    #[arg(long, value_name = "URL", value_parser = store_url)]
    pub(crate) from: String,
    /// Use only packs that were written until this time, such as 2030-01-31T12:00:00Z, 14:32Z or 10m (ago).
    #[arg(long, value_name = "TIME", value_parser = ursula_cli::time_flag::past)]
    pub(crate) at: Option<Millis>,
    /// Which history to use if the store has two, because a server ran on an outdated copy of its data directory.
    #[arg(long, value_enum)]
    pub(crate) history: Option<History>,
    #[command(flatten)]
    pub(crate) options: StoreFlags,
    /// For --from, in place of --store-endpoint.
    #[arg(long, value_name = "URL")]
    from_endpoint: Option<String>,
    /// For --from, in place of --store-region.
    #[arg(long, value_name = "REGION")]
    from_region: Option<String>,
    /// For --from, in place of --store-path-style.
    #[arg(long, value_name = "BOOLEAN")]
    from_path_style: Option<bool>,
    /// AWS profile with the credentials for --from, in place of the usual ones.
    #[arg(long, value_name = "NAME")]
    from_profile: Option<String>,
}

impl SourceFlags {
    pub(crate) fn location(&self) -> Location {
        let common = self.options.location(&self.from);
        Location {
            endpoint: self.from_endpoint.clone().or(common.endpoint),
            region: self.from_region.clone().or(common.region),
            path_style: self.from_path_style.unwrap_or(common.path_style),
            profile: self.from_profile.clone(),
            flags: Some("--from"),
            ..common
        }
    }

    /// Opens the store, and finds the cluster that it belongs to.
    pub(crate) async fn open(&self, patience: Duration) -> Result<(Store, ClusterId), Failure> {
        let store = open(&self.location(), patience).await?;
        let owner = owner_of(&*store).await.map_err(about(&self.from))?;
        let no_owner = || Failure::refused(format!("{}: the object `cluster` is missing", self.no_data()));

        Ok((store, owner.ok_or_else(no_owner)?))
    }

    /// The store with what was read of it.
    pub(crate) fn source(&self, store: Store, backup: Backup) -> Source {
        Source { store, url: self.from.clone(), backup, damaged: BTreeSet::new() }
    }

    fn no_data(&self) -> String {
        format!("{} has no data of a cluster", self.from)
    }

    /// A stop of the writes gives every group a pack. Before that, a group without streams has none.
    fn note_absent_groups(&self, backup: &mut Backup, output: &Output) {
        let is_damage = backup.is_stopped() && self.at.is_none();

        for group in backup.absent_groups() {
            if is_damage {
                backup.damages.push(Damage { group, packs: (1, 1), what: "all its objects are missing".to_owned() });
            } else if group != GroupId::META {
                output.progress(&format!("group {group}: no packs; it has had no stream, or its objects are missing"));
            }
        }
    }

    /// Reads everything except the bytes of streams.
    pub(crate) async fn read(&self, output: &Output, patience: Duration) -> Result<Source, Failure> {
        let (store, cluster) = self.open(patience).await?;
        output.progress(&format!("reading the packs of cluster {cluster} in {}", self.from));
        let counts = ReadCounts::default();
        let mut reading = pin!(Backup::read_counting(&store, cluster, self.at, &counts));
        let mut backup = loop {
            match timeout(PROGRESS_INTERVAL, &mut reading).await {
                Ok(backup) => break backup.map_err(failed)?,
                Err(_) => output.progress(&counts.line()),
            }
        };
        if let (Some(at), Some(earliest)) = (self.at, backup.earliest_point(&store).await.map_err(failed)?) {
            return Err(Failure::refused(format!(
                "{} no longer has the state of {}, which is before an erasure, or further back than `gc_grace_ms`: the earliest \
                 time after it that all groups can give is {}",
                self.from,
                text_of(at),
                text_of(earliest)
            )));
        }
        if backup.is_unfinished_copy {
            return Err(Failure::refused(format!(
                "{} is no backup, because a restore into it has not finished: run that restore again, or use its source",
                self.from
            )));
        }
        if !backup.groups.is_empty() {
            self.note_absent_groups(&mut backup, output);
            return Ok(self.source(store.clone(), backup));
        }
        let Some(at) = self.at else { return Err(Failure::refused(self.no_data())) };
        let all = Backup::read(&store, cluster, None).await.map_err(failed)?;
        let made = all.groups.values().filter_map(|group| Some(group.history.objects.first()?.head.made)).min();
        Err(Failure::refused(match made {
            None => self.no_data(),
            Some(made) => format!(
                "{} has no data from before {}: its oldest pack was made at {}",
                self.from,
                text_of(at),
                text_of(made)
            ),
        }))
    }
}
