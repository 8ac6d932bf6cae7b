//! One stream of a restore. Its records arrive between those of other streams, so its last record waits until the streams with an
//! earlier last append are complete.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use ursula_cli::failure::Failure;
use ursula_cli::stream::ServerFlags;
use ursula_cli::stream::copy::{self, Copier, Snapshot};
use ursula_cli::stream::counted;
use ursula_cli::stream::say;
use ursula_cli::stream::spool::Spool;
use ursula_client::{Client, CreateOptions, Settings};
use ursula_common::verb::SnapshotInfo;
use ursula_common::{Attributes, ContentType, Stamp};
use ursula_storage_node::restore::Extraction;

use super::taken;

/// Precedes the name of the fold in the stored type of a stream that has chosen one: see docs/formats/folds.md.
const CHOICE: &str = ";ursula-fold=";

/// A stream and its copy.
pub(super) struct Target<'a> {
    from: String,
    pub(super) appended: Stamp,
    pub(super) is_created: bool,
    copier: Copier<'a>,
    server: &'a ServerFlags,
    pub(super) settings: Settings,
    attributes: Option<Attributes>,
    is_closed: bool,
    /// The number of its pending timers, which the copy does not get.
    timers: u64,
    /// Whether it is a fork that begins after a trim of its source.
    is_cut_fork: bool,
    /// The positions in the source that the copy lacks.
    missing: Range<u64>,
    /// The snapshots that it lacks, with the places of their bytes.
    snapshots: VecDeque<(SnapshotInfo, Vec<Range<u64>>)>,
    last_record: Option<Range<u64>>,
    /// What the copy has.
    records: u64,
    published: u64,
}

impl<'a> Target<'a> {
    pub(super) fn new(
        client: &'a Client,
        server: &'a ServerFlags,
        extraction: &Extraction<'_>,
        index: usize,
        name: &str,
    ) -> Target<'a> {
        let stream = &extraction.streams()[index];
        let stored = stream.content_type().as_str();
        let (plain, fold) = stored.rsplit_once(CHOICE).map_or((stored, None), |(plain, fold)| (plain, Some(fold)));
        Target {
            from: stream.key().name.to_string(),
            appended: stream.appended(),
            is_created: false,
            copier: Copier::new(client, name, ContentType::parse(plain), stream.earliest().bytes()),
            server,
            settings: Settings {
                content_type: Some(plain.to_owned()),
                fold: fold.map(str::to_owned),
                max_snapshots: stream.retention().max_snapshots.map(u32::from),
                ..Settings::default()
            },
            attributes: stream.attributes().cloned(),
            is_closed: stream.is_closed(),
            timers: stream.timers().len() as u64,
            is_cut_fork: stream.earliest().bytes() > 0
                && stream.fork().is_some_and(|link| stream.earliest() <= link.at),
            missing: stream.earliest().bytes()..stream.tail().bytes(),
            snapshots: VecDeque::new(),
            last_record: None,
            records: 0,
            published: 0,
        }
    }

    pub(super) fn name(&self) -> &str {
        self.copier.stream().name()
    }

    /// Notes a snapshot, which is newer than the earlier ones, before the first record.
    pub(super) fn expect_snapshot(&mut self, info: SnapshotInfo, places: Vec<Range<u64>>) {
        self.snapshots.push_back((info, places));
    }

    /// Takes the next record in its stored form.
    pub(super) async fn add(&mut self, record: Bytes, spool: &mut Spool) -> Result<(), Failure> {
        if self.missing.start + (record.len() as u64) < self.missing.end {
            return self.append(record, spool).await;
        }
        self.last_record = Some(spool.put(&record)?);
        Ok(())
    }

    /// Completes the copy, which is then the most recent stream.
    pub(super) async fn finish(&mut self, spool: &mut Spool) -> Result<(), Failure> {
        match self.last_record.take() {
            Some(place) => self.append(spool.get(&[place])?, spool).await?,
            None => self.create(spool).await?,
        }
        if self.is_closed {
            self.copier.stream().close().await?;
        }
        if self.is_cut_fork && self.published == 0 {
            say(&copy::fork_without_snapshot(&self.from));
        }
        if self.timers > 0 {
            say(&copy::timers_not_set(&self.from, self.timers, self.server));
        }
        copy::next_millisecond().await;
        Ok(())
    }

    async fn create(&mut self, spool: &mut Spool) -> Result<(), Failure> {
        let mut created = self.copier.create(&self.options()?).await;
        if created.as_ref().is_err_and(|error| error.code() == Some("fold_not_found")) {
            let fold = self.settings.fold.take().unwrap_or_default();
            say(&format!("{} cannot choose the fold {fold}, and is created without it", self.name()));
            created = self.copier.create(&self.options()?).await;
        }
        if !created? {
            return Err(taken(self.name()));
        }
        self.is_created = true;
        self.publish(spool).await
    }

    fn options(&self) -> Result<CreateOptions, Failure> {
        let options = CreateOptions::new(self.settings.clone());
        let Some(attributes) = &self.attributes else { return Ok(options) };
        let damaged = |error| Failure::refused(format!("the attributes of {} are damaged: {error}", self.from));
        Ok(options.attributes(serde_json::from_str::<&RawValue>(attributes.as_str()).map_err(damaged)?)?)
    }

    async fn append(&mut self, record: Bytes, spool: &mut Spool) -> Result<(), Failure> {
        if !self.is_created {
            self.create(spool).await?;
        }
        self.missing.start += record.len() as u64;
        self.copier.append(record).await?;
        self.records += 1;
        self.publish(spool).await
    }

    /// Publishes the snapshots that the records have reached.
    async fn publish(&mut self, spool: &mut Spool) -> Result<(), Failure> {
        let reached = self.missing.start;
        while let Some((info, places)) = self.snapshots.pop_front_if(|(info, _)| info.at.bytes() <= reached) {
            let snapshot = Snapshot { content_type: info.content_type.to_string(), data: spool.get(&places)? };
            self.copier.publish(self.copier.end() - (reached - info.at.bytes()), &snapshot, &[]).await?;
            self.published += 1;
        }
        Ok(())
    }

    pub(super) fn text(&self) -> String {
        let mut text = format!("restored {} as {}: {} records", self.from, self.name(), self.records);
        text.extend((self.published > 0).then(|| format!(" and {}", counted(self.published, "snapshot"))));
        text.extend((self.copier.start() > 0).then_some("; it was trimmed, and so is the copy"));
        text
    }

    pub(super) fn value(&self) -> Value {
        let mut value = json!({
            "from": self.from, "stream": self.name(), "records": self.records, "snapshots": self.published,
            "trimmed": self.copier.start() > 0,
        });
        if self.timers > 0 {
            value["timers_not_set"] = self.timers.into();
        }
        value
    }
}
