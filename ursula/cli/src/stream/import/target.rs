//! One stream of an import: creates it or compares it with the export, and stores the records and snapshots that it lacks.

use std::cell::RefCell;
use std::mem::take;

use http::Method;
use ursula_client::request::{LINES_MAX, Repeat, Request};
use ursula_client::{Client, CreateOptions, Info, SnapshotInfo};
use ursula_common::limits::APPEND_BYTES_MAX;
use ursula_common::{Attributes, ContentType};

use super::parse::{Stored, Wanted};
use super::present::{Present, TRIMMED};
use crate::failure::Failure;
use crate::stream::archive::{beginning, converted_charset};
use crate::stream::copy::{Copier, SHARED_BYTES_MAX, Snapshot, changed, conflict};
use crate::stream::http::reworded;
use crate::stream::terminal::Meter;

/// What a pass over an export does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pass {
    /// Finds conflicts, and changes nothing.
    Check,
    Store,
}

pub(super) struct Target<'a> {
    client: &'a Client,
    pub(super) copier: Copier<'a>,
    wanted: Wanted,
    pass: Pass,
    /// The content that the stream had before; `None` if it is new.
    present: Option<Present>,
    /// The snapshots that it had before.
    snapshots: Vec<SnapshotInfo>,
    is_closed: bool,
    /// The position in the copy after the last record.
    at: u64,
    /// Messages in their stored form that become one append.
    batch: Vec<u8>,
    /// The snapshot after the last record, which must wait for that.
    last_snapshot: Option<Snapshot>,
}

impl<'a> Target<'a> {
    /// `may_exist` is false if the pass before has not found the stream.
    pub(super) async fn open(
        client: &'a Client,
        wanted: Wanted,
        pass: Pass,
        may_exist: bool,
        meter: &RefCell<Meter>,
    ) -> Result<Target<'a>, Failure> {
        let mut target = Target {
            client,
            copier: Copier::new(client, &wanted.name, wanted.content_type.clone(), wanted.positions.start),
            wanted,
            pass,
            present: None,
            snapshots: Vec::new(),
            is_closed: false,
            at: 0,
            batch: Vec::new(),
            last_snapshot: None,
        };

        let found = if may_exist { target.find().await? } else { None };
        match found {
            Some(info) => target.adopt(&info, meter).await?,
            None if pass == Pass::Store => target.create().await?,
            None => {}
        }

        target.at = target.copier.start();
        Ok(target)
    }

    pub(super) fn name(&self) -> &str {
        &self.wanted.name
    }

    pub(super) fn is_new(&self) -> bool {
        self.present.is_none()
    }

    /// Adds a record. False if the stream has it already.
    pub(super) async fn add(&mut self, Stored { bytes, has_last_time }: Stored) -> Result<bool, Failure> {
        self.at += bytes.len() as u64;
        if let Some(present) = &mut self.present
            && present.has(self.client, self.copier.stream(), &bytes).await?
        {
            return Ok(false);
        }
        if self.is_closed {
            return Err(conflict("it is closed before this record"));
        }
        if self.pass == Pass::Check {
            return Ok(true);
        }

        if self.wanted.content_type.is_json() {
            // A retention by size removes whole appends, so it would keep less of one that is split.
            let stays_whole = has_last_time && self.wanted.settings.max_bytes.is_some();
            let bytes_max = if stays_whole { APPEND_BYTES_MAX - 1 } else { SHARED_BYTES_MAX };
            if self.batch.len() + bytes.len() > bytes_max {
                self.flush().await?;
            }
        } else {
            // Records of other types keep their boundaries.
            self.end_batch();
            if self.copier.pending() == LINES_MAX || (self.at - self.copier.end()) as usize > SHARED_BYTES_MAX {
                self.flush().await?;
            }
        }
        self.batch.extend(bytes);
        Ok(true)
    }

    /// Adds a snapshot after the last record.
    pub(super) async fn add_snapshot(&mut self, snapshot: Snapshot) -> Result<(), Failure> {
        if self.present.as_ref().is_some_and(|present| self.at < present.earliest()) {
            return Ok(());
        }
        if self.pass == Pass::Check {
            return self.copier.check(self.at, &snapshot, &self.snapshots);
        }
        if self.at - self.copier.start() == self.wanted.positions.end - self.wanted.positions.start {
            self.last_snapshot = Some(snapshot);
            return Ok(());
        }

        self.flush().await?;
        self.copier.publish(self.at, &snapshot, &self.snapshots).await
    }

    /// Notes that all records were added. The last ones are then pending in the copier.
    pub(super) fn end_records(&mut self) -> Result<(), Failure> {
        self.end_batch();
        self.present.as_ref().map_or(Ok(()), |present| present.check_end(self.wanted.is_closed))
    }

    /// Stores all records so far.
    async fn flush(&mut self) -> Result<(), Failure> {
        self.end_batch();
        self.copier.flush().await
    }

    /// Completes the stream after its last record.
    pub(super) async fn finish(&mut self) -> Result<(), Failure> {
        self.flush().await?;
        if let Some(snapshot) = self.last_snapshot.take() {
            self.copier.publish(self.at, &snapshot, &self.snapshots).await?;
        }

        self.check_retention().await?;
        if self.wanted.is_closed && !self.is_closed {
            self.copier.stream().close().await.map_err(changed)?;
        }
        Ok(())
    }

    fn end_batch(&mut self) {
        if !self.batch.is_empty() {
            self.copier.push(take(&mut self.batch).into());
        }
    }

    async fn find(&self) -> Result<Option<Info>, Failure> {
        // Most streams are missing, and the error of a `HEAD` needs a second request for its reason.
        let stream = self.copier.stream();
        let found = async {
            self.client.send(&Request::new(Method::GET, format!("{}?offset=now", stream.path()), Repeat::Read)).await?;
            stream.info().await
        };

        match found.await {
            Err(error) if error.code() == Some("stream_not_found") => Ok(None),
            found => Ok(Some(found?)),
        }
    }

    async fn create(&mut self) -> Result<(), Failure> {
        let mut options = CreateOptions::new(self.wanted.settings.clone());
        if self.wanted.attributes.get() != Attributes::NONE {
            options = options.attributes(&self.wanted.attributes)?;
        }
        let is_new = self.copier.create(&options).await.map_err(|error| match error.code() {
            Some("fold_not_found") => {
                reworded(&error, format!("{}; push the fold, or use --no-settings", error.message()))
            }
            _ => error.into(),
        })?;
        if is_new { Ok(()) } else { Err(Failure::refused("another client has created the stream during the import")) }
    }

    /// Continues a stream that exists. Its settings stay, and so do attributes that it has.
    async fn adopt(&mut self, info: &Info, meter: &RefCell<Meter>) -> Result<(), Failure> {
        let content_type = ContentType::parse(info.settings.content_type.as_deref().unwrap_or_default());
        let [found, wanted] = [&content_type, &self.wanted.content_type].map(|it| converted_charset(it.as_str()));
        if !content_type.same_media_type(&self.wanted.content_type) || found != wanted {
            return Err(conflict(&format!("it has the type {content_type}")));
        }
        let earliest = beginning(info.earliest_offset.as_ref()).map_err(Failure::refused)?;
        self.copier.adopt(earliest, &info.tail)?;
        self.is_closed = info.is_closed;
        self.check_beginning(info, earliest)?;
        let (start, stream) = (self.copier.start(), self.copier.stream().clone());
        self.present = Some(Present::new(info, start)?);
        if info.snapshot_offset.is_some() {
            self.snapshots = stream.snapshots().await.map_err(changed)?;
        }
        if self.pass == Pass::Check {
            return Ok(());
        }
        if start > 0 && earliest > start {
            let name = self.name();
            meter.borrow_mut().say(&format!(
                "{name} exists, and was trimmed further than the export: if its records are from another export, new ones with \
                 the same content are left out"
            ));
        }
        let found = stream.attributes().await.map_err(changed)?;
        match found.data.text() {
            same if same == self.wanted.attributes.get() => {}
            Attributes::NONE => {
                stream.update_attributes_if_match(&self.wanted.attributes, &found.etag).await.map_err(changed)?;
            }
            _ => meter
                .borrow_mut()
                .say(&format!("{} keeps its attributes, which differ from those of the export", self.name())),
        }
        Ok(())
    }

    /// Checks that a stream with this beginning can be a copy of the exported one.
    fn check_beginning(&self, info: &Info, earliest: u64) -> Result<(), Failure> {
        let (start, end, settings) = (self.copier.start(), self.copier.end(), &info.settings);
        if earliest > start && earliest == end {
            // The retention of a complete copy may have removed all of it.
            let has_retention = settings.trims_at_snapshot || settings.max_age.is_some();
            let is_complete = end - start == self.wanted.positions.end - self.wanted.positions.start;
            return if has_retention && is_complete { Ok(()) } else { Err(conflict(TRIMMED)) };
        }
        if earliest >= start {
            return Ok(());
        }
        Err(conflict("it does not begin where the exported stream was trimmed"))
    }

    /// Checks that the retention by size has left what the source has. A fork can have more than its limit.
    async fn check_retention(&self) -> Result<(), Failure> {
        let (settings, start) = (&self.wanted.settings, self.copier.start());
        let is_at_risk = !settings.trims_at_snapshot && settings.max_bytes.is_some_and(|max| self.at - start > max);
        if !is_at_risk || self.copier.end() > self.at {
            return Ok(());
        }
        let earliest = self.copier.stream().info().await.map_err(changed)?.earliest_offset;
        match beginning(earliest.as_ref()).map_err(Failure::refused)? > start {
            true => Err(Failure::refused(
                "the retention by size has trimmed records that the export has: delete the copy, and use --no-settings or \
                 raise `max_bytes` in the file",
            )),
            false => Ok(()),
        }
    }
}
