//! Finds record boundaries in stored bytes for forks, trims and snapshots.
//!
//! A sub-offset counts bytes or messages within a record, and trims and snapshots end at a record boundary. Only the
//! stored bytes tell where these are. Stored bytes never change, so the leader looks them up before it proposes, and
//! all replicas apply the same position.

use bytes::Bytes;
use ursula_common::verb::{AcquireFork, ForkCut, Op, PublishSnapshot, StreamInfo, Trim};
use ursula_common::{Error, Offset, StreamKey, json};

use crate::directory::Directory;
use crate::group::Group;

/// Adds to an op the positions that it needs.
///
/// # Errors
/// If there is no such position, or if another replica may lead: that one may have newer records.
pub(super) async fn find_places(group: &Group, op: &mut Op, directory: &Directory) -> Result<(), Error> {
    group.replica.confirm_leadership().await?;
    match op {
        Op::AcquireFork(acquire) => find_cut(group, acquire, directory).await,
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
    let record = match anchor < info.tail {
        true => directory.record_of(group, &acquire.fork_ref.source, &info, anchor, None).await?,
        false => None,
    };
    let at = place(&info, anchor, acquire.sub_offset, record)?;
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

/// The position `sub_offset` bytes or messages after `anchor`; `record` contains `anchor`.
fn place(info: &StreamInfo, anchor: Offset, sub_offset: u64, record: Option<(Offset, Bytes)>) -> Result<Offset, Error> {
    let Some((start, bytes)) = record else {
        return if sub_offset == 0 { Ok(anchor) } else { Err(Error::ForkSubOffsetInvalid) };
    };
    let inside = usize::try_from(anchor.0 - start.0).map_err(|_| Error::ForkSubOffsetInvalid)?;
    let json = info.content_type.is_json();
    if json && !json::is_boundary(&bytes, inside) {
        return Err(Error::ForkOffsetInvalid { tail: info.tail });
    }
    let rest = &bytes[inside..];
    let length = if json {
        json::cut(rest, sub_offset).map(|length| length as u64)
    } else {
        (sub_offset <= rest.len() as u64).then_some(sub_offset)
    };
    length.map(|length| Offset(anchor.0 + length)).ok_or(Error::ForkSubOffsetInvalid)
}
