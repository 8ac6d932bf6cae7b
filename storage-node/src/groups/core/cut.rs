//! Finds record boundaries in stored bytes for forks, trims and snapshots.
//!
//! A sub-offset counts bytes or messages after an offset, and trims and snapshots end at a record boundary. Only the
//! stored bytes tell where these are. Stored bytes never change, so the leader looks them up before it proposes, and
//! all replicas apply the same position.

use bytes::Bytes;
use tokio::task::yield_now;
use ursula_common::verb::{AcquireFork, ForkCut, Op, PublishSnapshot, StreamInfo, Trim};
use ursula_common::{Error, Offset, StreamKey, json, pieces};

use super::boundaries::find_boundaries;
use crate::groups::directory::Directory;
use crate::groups::hot::Ends;
use crate::groups::replica::Group;

/// How far the messages of a sub-offset are counted, and how much is read at a time.
const COUNTED_BYTES_MAX: u64 = 64 << 20;
const PAGE_BYTES: usize = 256 << 10;

/// Adds to an op the positions that it needs.
///
/// # Errors
/// If there is no such position, or if another replica may lead: that one may have newer records.
pub(super) async fn find_places(group: &Group, op: &mut Op, directory: &Directory) -> Result<(), Error> {
    group.replica.confirm_leadership().await?;
    match op {
        Op::AcquireFork(acquire) => find_cut(group, acquire, directory).await,
        Op::ChangeRetention(change) => find_boundaries(group, change, directory).await,
        Op::Trim(Trim { key, to: at, cut }) | Op::PublishSnapshot(PublishSnapshot { key, at, cut, .. }) => {
            *cut = find_record(group, key, *at, directory).await?;
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Fills in `acquire.cut` if the fork needs it.
///
/// # Errors
/// If the offset or the sub-offset is not a valid position in the source. Apply checks everything else.
async fn find_cut(group: &Group, acquire: &mut AcquireFork, directory: &Directory) -> Result<(), Error> {
    let info = group.ask(|streams| streams.info(&acquire.fork_ref.source, group.now())).await?;
    let Ok(info) = info else { return Ok(()) };
    let Some(anchor) = acquire.anchor(info.tail, &info.former).filter(|anchor| *anchor >= info.earliest) else {
        return Ok(());
    };
    let source = Source { group, directory, key: &acquire.fork_ref.source, info: &info };
    let at = source.place(anchor, acquire.sub_offset).await?;
    acquire.cut = Some(ForkCut { stream: info.id, at });
    Ok(())
}

/// The start of the record that contains `at`; `None` if no lookup is needed.
///
/// # Errors
/// If another group that holds the record does not answer. Apply checks everything else.
async fn find_record(
    group: &Group,
    key: &StreamKey,
    at: Offset,
    directory: &Directory,
) -> Result<Option<ForkCut>, Error> {
    let info = group.ask(|streams| streams.info(key, group.now())).await?;
    let Ok(info) = info else { return Ok(None) };
    let at = info.resolve(at);
    if at <= info.earliest || at >= info.tail {
        return Ok(None);
    }
    // Only the start of the record is needed, not its bytes.
    let found = directory.record_of(group, key, &info, at, Some(Offset::ZERO)).await?;
    Ok(found.map(|(start, _)| ForkCut { stream: info.id, at: start }))
}

/// The source of a fork.
struct Source<'a> {
    group: &'a Group,
    directory: &'a Directory,
    key: &'a StreamKey,
    info: &'a StreamInfo,
}

impl Source<'_> {
    /// The position `sub_offset` bytes or messages after `anchor`.
    async fn place(&self, anchor: Offset, sub_offset: u64) -> Result<Offset, Error> {
        let tail = self.info.tail;
        if sub_offset > tail.0 - anchor.0 {
            return Err(Error::ForkSubOffsetInvalid);
        }
        if anchor == tail {
            return Ok(anchor);
        }
        let mut bytes = self.rest_of_record(anchor).await?;
        if !self.info.content_type.is_json() {
            return Ok(Offset(anchor.0 + sub_offset));
        }
        let mut at = anchor;
        let mut left = sub_offset;
        loop {
            if let Some(length) = json::cut(&bytes, left) {
                return Ok(Offset(at.0 + length as u64));
            }
            left -= json::message_ends(&bytes).count() as u64;
            at.0 += bytes.len() as u64;
            if at >= tail || bytes.is_empty() || at.0 - anchor.0 > COUNTED_BYTES_MAX {
                return Err(Error::ForkSubOffsetInvalid);
            }
            yield_now().await;
            bytes = self.records_from(at).await?;
        }
    }

    /// Empty if the record was removed meanwhile.
    async fn rest_of_record(&self, at: Offset) -> Result<Bytes, Error> {
        let record = self.directory.record_of(self.group, self.key, self.info, at, None).await?;
        let Some((start, bytes)) = record else { return Ok(Bytes::new()) };
        let inside = (at.0 - start.0) as usize;
        if self.info.content_type.is_json() && !json::is_boundary(&bytes, inside) {
            return Err(Error::ForkOffsetInvalid { tail: self.info.show(self.info.tail) });
        }
        Ok(bytes.slice(inside..))
    }

    /// Another group returns inherited records only one at a time.
    async fn records_from(&self, at: Offset) -> Result<Bytes, Error> {
        if self.info.fork.as_ref().is_some_and(|fork| at < fork.at) {
            return self.rest_of_record(at).await;
        }
        let range = self.group.bytes(self.key, self.info, at, None, PAGE_BYTES, Ends::Last).await?;
        Ok(pieces::join(&range.pieces))
    }
}
