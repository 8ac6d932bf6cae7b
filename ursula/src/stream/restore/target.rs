//! One stream of a restore. Its records arrive between those of other streams, so its last record waits until the streams with an
//! earlier last append are complete.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use ursula_cli::failure::Failure;
use ursula_cli::stream::ServerFlags;
use ursula_cli::stream::copy::{self, Copier, Snapshot};
use ursula_cli::stream::counted;
use ursula_cli::stream::say;
use ursula_cli::stream::spool::Spool;
use ursula_client::{Client, CreateOptions, Error, Settings};
use ursula_common::verb::SnapshotInfo;
use ursula_common::{Attributes, ContentType, Stamp};
use ursula_restore::Extraction;

use super::taken;

/// Precedes the name of the fold in the stored type of a stream that has chosen one: see docs/formats/folds.md.
const CHOICE: &str = ";ursula-fold=";
/// Only one snapshot beyond this size is in memory at a time.
const SMALL_SNAPSHOT_BYTES: usize = 1 << 20;

/// A stream and its copy.
pub(super) struct Target<'a> {
    from: String,
    pub(super) appended: Stamp,
    /// Whether the creation of the copy has begun.
    pub(super) is_created: bool,
    pub(super) copier: Copier<'a>,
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
    /// The records that were read and are not stored yet, and the position after all that were read.
    waiting: Vec<Bytes>,
    read_to: u64,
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
            waiting: Vec::new(),
            read_to: stream.earliest().bytes(),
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
    pub(super) async fn add(&mut self, record: &[u8], spool: &Mutex<Spool>) -> Result<(), Failure> {
        self.read_to += record.len() as u64;

        match self.read_to < self.missing.end {
            // A slice would keep its whole object in memory.
            true => self.waiting.push(Bytes::copy_from_slice(record)),
            false => self.last_record = Some(spool.lock().await.put(record)?),
        }
        Ok(())
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// The size of the last record; `None` for an empty stream.
    pub(super) fn last_length(&self) -> Option<usize> {
        self.last_record.as_ref().map(|place| (place.end - place.start) as usize)
    }

    /// Stores the waiting records, and the snapshots among them.
    pub(super) async fn store_waiting(&mut self, spool: &Mutex<Spool>) -> Result<(), Failure> {
        self.create(spool).await?;

        for record in std::mem::take(&mut self.waiting) {
            self.push(record);
            self.publish(spool).await?;
        }
        self.copier.flush().await
    }

    /// Makes the last record the pending append of the copy.
    pub(super) async fn push_last(&mut self, spool: &Mutex<Spool>) -> Result<(), Failure> {
        self.create(spool).await?;

        if let Some(place) = self.last_record.take() {
            self.push(spool.lock().await.get(&[place])?);
        }
        Ok(())
    }

    /// Completes the copy after its last record.
    pub(super) async fn finish(&mut self, spool: &Mutex<Spool>) -> Result<(), Failure> {
        self.copier.flush().await?;
        self.publish(spool).await?;

        if self.is_closed {
            self.copier.stream().close().await?;
        }
        Ok(())
    }

    /// Says what the complete copy lacks.
    pub(super) fn warn(&self) {
        if self.is_cut_fork && self.published == 0 {
            say(&copy::fork_without_snapshot(&self.from));
        }
        if self.timers > 0 {
            say(&copy::timers_not_set(&self.from, self.timers, self.server));
        }
    }

    /// Creates the copy, unless that is done.
    async fn create(&mut self, spool: &Mutex<Spool>) -> Result<(), Failure> {
        if self.is_created {
            return Ok(());
        }

        self.is_created = true;
        let mut created = self.copier.create(&self.options()?).await;
        if created.as_ref().is_err_and(|error| error.code() == Some("fold_not_found")) {
            let fold = self.settings.fold.take().unwrap_or_default();
            say(&format!("{} cannot choose the fold {fold}, and is created without it", self.name()));
            created = self.copier.create(&self.options()?).await;
        }

        self.is_created = created.as_ref().map_or_else(Error::may_be_applied, |is_new| *is_new);
        if !created? {
            return Err(taken(self.name()));
        }
        self.publish(spool).await
    }

    fn options(&self) -> Result<CreateOptions, Failure> {
        let options = CreateOptions::new(self.settings.clone());
        let Some(attributes) = &self.attributes else { return Ok(options) };
        let damaged = |error| Failure::refused(format!("the attributes of {} are damaged: {error}", self.from));
        Ok(options.attributes(serde_json::from_str::<&RawValue>(attributes.as_str()).map_err(damaged)?)?)
    }

    fn push(&mut self, record: Bytes) {
        self.missing.start += record.len() as u64;
        self.records += 1;
        self.copier.push(record);
    }

    /// Publishes the snapshots that the records have reached.
    async fn publish(&mut self, spool: &Mutex<Spool>) -> Result<(), Failure> {
        let reached = self.missing.start;
        while let Some((info, places)) = self.snapshots.pop_front_if(|(info, _)| info.at.bytes() <= reached) {
            self.copier.flush().await?;

            let mut spool = spool.lock().await;
            let snapshot = Snapshot { content_type: info.content_type.to_string(), data: spool.get(&places)? };
            let _turn = (snapshot.data.len() > SMALL_SNAPSHOT_BYTES).then_some(spool);

            self.copier.publish(self.copier.end() - (reached - info.at.bytes()), &snapshot, &[]).await?;
            self.published += 1;
        }
        Ok(())
    }

    pub(super) fn text(&self) -> String {
        let mut text = format!("restored {} as {}: {}", self.from, self.name(), counted(self.records, "record"));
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
