//! `ursula backup verify`: reads everything that a cluster has stored in an object store, and reports what can be restored.
//! `ursula restore` begins with the same steps.

mod accept_loss;
mod histories;

use std::collections::BTreeSet;
use std::pin::pin;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use time::OffsetDateTime;
use tokio::time::timeout;
use ursula_cli::cluster::paint::size;
use ursula_cli::failure::Failure;
use ursula_cli::format::Format;
use ursula_cli::output::{Output, on_runtime};
use ursula_common::clock::{Clock as _, SystemClock};
use ursula_common::{ClusterId, GroupId, Millis, StreamId};
use ursula_storage_node::restore::{
    self, Backup, Damage, LocationOptions, MissingBytes, PatientStore, Progress, ReadCounts, Scan, Tracker,
    duration_text,
};

/// The time between two lines about objects that are being opened.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// How long a command waits for a store or a node that fails, unless it has a flag for that.
pub(crate) const PATIENCE: Duration = Duration::from_secs(600);

/// An object store that is only read.
pub(crate) type Store = Arc<dyn restore::Store>;

/// Arguments of `ursula backup`.
#[derive(Debug, Args)]
pub(crate) struct BackupArguments {
    #[command(subcommand)]
    command: BackupCommand,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Read all objects, and report damaged or missing data and the affected streams.
    Verify {
        #[command(flatten)]
        from: Source,
        /// Output format. With json, one object on standard output; progress goes to standard error.
        #[arg(long, value_enum, default_value_t = Format::Text)]
        output: Format,
    },
    /// Give up the bytes of damaged objects that cannot be repaired. Readers are told of the gaps, and all other events stay.
    AcceptLoss(accept_loss::AcceptLossFlags),
}

/// The flags that name the data to read.
#[derive(Debug, Clone, Args)]
pub(crate) struct Source {
    /// Object store to read: s3://BUCKET, s3://BUCKET/PREFIX or file:///DIRECTORY, like the setting `store` of the nodes.
    #[arg(long, value_name = "URL")]
    pub(crate) from: String,
    /// Use only packs that were written until this time, such as 2030-01-31T12:00:00Z, 14:32Z or 10m (ago).
    #[arg(long, value_name = "TIME", value_parser = ursula_cli::time_flag::past)]
    pub(crate) at: Option<Millis>,
    /// Which history to use if the store has two, because a server ran on an outdated copy of its data directory.
    #[arg(long, value_enum)]
    pub(crate) history: Option<histories::History>,
    #[command(flatten)]
    pub(crate) options: StoreFlags,
}

/// How to access the store, like the settings of nodes.
#[derive(Debug, Clone, Args)]
pub(crate) struct StoreFlags {
    /// URL of an S3-compatible server that is not AWS.
    #[arg(long, value_name = "URL")]
    store_endpoint: Option<String>,
    /// Region of the S3 bucket, if the environment does not name it.
    #[arg(long)]
    store_region: Option<String>,
    /// Whether requests name the S3 bucket in the path instead of the host.
    #[arg(long, value_name = "BOOLEAN", default_value_t = false, action = clap::ArgAction::Set)]
    store_path_style: bool,
    /// Server-side encryption of new objects: sse-s3, sse-kms or sse-kms:KEY.
    #[arg(long)]
    store_encryption: Option<String>,
}

impl StoreFlags {
    /// Opens a store.
    pub(crate) async fn open(&self, url: &str, patience: Duration) -> Result<Store, Failure> {
        let store = restore::open(url, &self.location()).await.map_err(Failure::refused)?;
        Ok(patient(store, patience))
    }

    pub(crate) fn location(&self) -> LocationOptions {
        LocationOptions {
            endpoint: self.store_endpoint.clone(),
            region: self.store_region.clone(),
            path_style: self.store_path_style,
            encryption: self.store_encryption.clone(),
        }
    }
}

/// Lets the command wait while a store fails.
pub(crate) fn patient(store: Store, patience: Duration) -> Store {
    PatientStore::around(store, patience, |text| Output::new(false).warning(text))
}

/// The data of a cluster in a store.
#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) store: Store,
    pub(crate) backup: Backup,
}

impl Source {
    /// Opens the store, and finds the cluster that it belongs to.
    pub(crate) async fn open(&self, patience: Duration) -> Result<(Store, ClusterId), Failure> {
        let store = self.options.open(&self.from, patience).await?;
        let owner = restore::owner(&*store).await.map_err(failed)?;
        Ok((store, owner.ok_or_else(|| Failure::refused(self.no_data()))?))
    }

    fn no_data(&self) -> String {
        format!("{} has no data of a cluster", self.from)
    }

    /// Reads everything except the bytes of streams.
    pub(crate) async fn read(&self, output: &Output, patience: Duration) -> Result<Found, Failure> {
        let (store, cluster) = self.open(patience).await?;
        output.progress(&format!("reading the packs of cluster {cluster} in {}", self.from));
        let counts = ReadCounts::default();
        let mut reading = pin!(Backup::read_counting(&store, cluster, self.at, &counts));
        let backup = loop {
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
            return Ok(Found { store: store.clone(), backup });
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

impl Found {
    /// Reads the bytes of streams, too. Returns the damage, and what streams lose by it.
    pub(crate) async fn scan(&self, output: &Output) -> Result<(Vec<Damage>, Vec<MissingBytes>), Failure> {
        let (damages, tracker) = self.track(output).await?;
        Ok((damages, tracker.finish(&self.backup).map_err(failed)?))
    }

    async fn track(&self, output: &Output) -> Result<(Vec<Damage>, Tracker), Failure> {
        let mut objects = Scan::all(&self.store, &self.backup);
        let (mut tracker, mut damages) = (Tracker::default(), self.backup.damages.clone());
        let mut progress = Progress::new("read", self.backup.bytes());
        while let Some(scan) = objects.next().await {
            let Scan { group, bytes, pieces, damages: more, .. } = scan.map_err(failed)?;
            for piece in pieces {
                tracker.take(&self.backup, group, piece).map_err(failed)?;
            }
            for damage in more.into_iter().filter(|damage| !self.backup.damages.contains(damage)) {
                damages.push(damage);
            }
            progress.add(bytes, |line| output.progress(line));
        }
        Ok((damages, tracker))
    }
}

/// Runs a command. The exit code is 0 if nothing is damaged, else 1.
pub(crate) fn run(arguments: &BackupArguments) -> ExitCode {
    match &arguments.command {
        BackupCommand::Verify { from, output } => on_runtime(*output, async |output| verify(from, output).await),
        BackupCommand::AcceptLoss(flags) => {
            on_runtime(flags.output, async |output| accept_loss::run(flags, output).await)
        }
    }
}

async fn verify(from: &Source, output: &Output) -> Result<ExitCode, Failure> {
    let (found, splits) = from.read_histories(output, PATIENCE).await?;
    let (damages, tracker) = found.track(output).await?;
    let accepted = tracker.accepted(&found.backup).map_err(failed)?;
    let lost = tracker.finish(&found.backup).map_err(failed)?;

    let mut text = groups_text(&found.backup);
    text.extend(damages_text(&[], &accepted).lines().map(|line| format!("{line}, which was accepted\n")));
    text += &damages_text(&damages, &lost);
    text += &histories::splits_text(&splits);

    let is_intact = damages.is_empty() && lost.is_empty();
    let whole = is_intact && splits.is_empty();
    let value = json!({
        "cluster": found.backup.cluster.to_string(),
        "whole": whole,
        "lost_is_complete": found.backup.damages.is_empty(),
        "groups": groups_json(&found.backup),
        "damages": damages.iter().map(damage_json).collect::<Vec<_>>(),
        "lost": lost.iter().map(lost_json).collect::<Vec<_>>(),
        "accepted_losses": accepted.iter().map(lost_json).collect::<Vec<_>>(),
        "two_histories": splits.iter().map(histories::split_json).collect::<Vec<_>>(),
    });
    text += &match (is_intact, whole) {
        (false, _) => damage_summary(damages.len(), lost.len(), found.backup.damages.is_empty()),
        (true, false) => histories::ADVICE.to_owned(),
        (true, true) if accepted.is_empty() => "no damage".to_owned(),
        (true, true) => format!("no damage, except the accepted losses of {} streams", accepted.len()),
    };
    output.result(&text, &value);
    Ok(if whole { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The last line about a damaged backup. Without the metadata of an object, not all affected streams are known.
fn damage_summary(ranges: usize, streams: usize, has_all_metadata: bool) -> String {
    let known = match streams {
        0 => String::new(),
        _ => format!("at least {streams} streams have lost data, and "),
    };
    let effect = match has_all_metadata {
        true => format!(", which affects {streams} streams"),
        false => format!(
            ": {known}streams that were created, changed or deleted only in these packs cannot be named; they are missing \
             or in an earlier state"
        ),
    };
    format!("{ranges} ranges are damaged or missing{effect}; `ursula restore --without-damaged` restores the others")
}

/// The streams that have lost data.
pub(crate) fn lost_places(lost: &[MissingBytes]) -> BTreeSet<(GroupId, StreamId)> {
    lost.iter().map(|lost| (lost.group, lost.id)).collect()
}

pub(crate) fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::refused(error.to_string())
}

/// Describes the data of each group in one line.
pub(crate) fn groups_text(backup: &Backup) -> String {
    let line = |(group, cut): (&GroupId, &restore::GroupCut)| {
        let bytes = cut.history.objects.iter().map(|object| object.bytes).sum();
        let newest = cut.history.objects.last().map_or(0, |object| object.head.id.last);
        let made = cut.history.made().map_or_else(
            || "without a time".to_owned(),
            |made| format!("from {} ({} ago)", text_of(made), duration_text(age_seconds(made))),
        );
        let streams = cut.streams;
        format!("group {group}: packs up to {newest}, {made}; {streams} streams, {}\n", size(bytes))
    };
    backup.groups.iter().map(line).collect()
}

/// Describes the data of each group as JSON.
pub(crate) fn groups_json(backup: &Backup) -> Vec<Value> {
    let group = |(group, cut): (&GroupId, &restore::GroupCut)| {
        json!({
            "group": group.0,
            "made": cut.history.made().map(text_of),
            "made_ms": cut.history.made().map(|made| made.0),
            "age_seconds": cut.history.made().map(age_seconds),
            "newest_pack": cut.history.objects.last().map(|object| object.head.id.last),
            "objects": cut.history.objects.len(),
            "bytes": cut.history.objects.iter().map(|object| object.bytes).sum::<u64>(),
            "streams": cut.streams,
        })
    };
    backup.groups.iter().map(group).collect()
}

/// Describes damage, and what streams lose by it.
pub(crate) fn damages_text(damages: &[Damage], lost: &[MissingBytes]) -> String {
    let damage = |damage: &Damage| {
        let Damage { group, packs: (first, last), what } = damage;
        format!("group {group}, packs {first} to {last}: {what}\n")
    };
    let stream = |lost: &MissingBytes| {
        let ranges: Vec<String> = lost.ranges.iter().map(|range| format!("{} to {}", range.start, range.end)).collect();
        format!("stream {} (group {}) has lost {}\n", lost.key.label(), lost.group, ranges.join(", "))
    };
    damages.iter().map(damage).chain(lost.iter().map(stream)).collect()
}

pub(crate) fn damage_json(damage: &Damage) -> Value {
    let Damage { group, packs: (first, last), what } = damage;
    json!({ "group": group.0, "first_pack": first, "last_pack": last, "what": what })
}

pub(crate) fn lost_json(lost: &MissingBytes) -> Value {
    let range =
        |range: &std::ops::Range<ursula_common::Offset>| json!([range.start.to_string(), range.end.to_string()]);
    let ranges: Vec<Value> = lost.ranges.iter().map(range).collect();
    json!({ "group": lost.group.0, "stream": lost.key.label(), "ranges": ranges })
}

/// The age of a pack.
fn age_seconds(made: Millis) -> u64 {
    SystemClock.now().since(made).as_secs()
}

pub(crate) fn text_of(time: Millis) -> String {
    let Ok(time) = OffsetDateTime::from_unix_timestamp_nanos(i128::from(time.0) * 1_000_000) else {
        return format!("{} ms after 1970", time.0);
    };
    let (date, clock) = (time.date(), time.time());
    format!(
        "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:03}Z",
        date.year(),
        u8::from(date.month()),
        date.day(),
        clock.hour(),
        clock.minute(),
        clock.second(),
        clock.millisecond()
    )
}

#[cfg(test)]
mod tests;
