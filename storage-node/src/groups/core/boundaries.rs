//! Finds the record boundaries at which a lower limit of a retention will trim a stream: one for each part of the limit.
//! A stream that was written within one part, as most runs are, needs no lookup.

use std::rc::Rc;

use futures_util::future::{try_join, try_join_all};
use ursula_common::limits::RETENTION_PARTS;
use ursula_common::verb::{ChangeRetention, StreamInfo};
use ursula_common::{Error, Millis, Offset, RecordEnd, Stamp};
use ursula_stream_core::RetentionPreview;

use crate::groups::directory::Directory;
use crate::groups::replica::Group;

/// Fills in `op.boundaries`.
///
/// # Errors
/// If records cannot be read. Apply checks everything else.
pub(super) async fn find_boundaries(
    group: &Group,
    op: &mut ChangeRetention,
    directory: &Directory,
) -> Result<(), Error> {
    let key = &op.stream.key;
    let info = group.ask(|streams| streams.info(key, group.now())).await?;
    let Some(info) = info.ok().filter(|info| info.id == op.stream.id) else { return Ok(()) };

    // The records of the first release have no times, so their age counts from now.
    let has_times = info.created > Stamp(0);
    let appended = if has_times { info.appended.time() } else { group.now() };

    let max_age = op.change.lower_age(info.retention).filter(|_| has_times);
    let by_age = times(&info, max_age, group.now()).map(async |time| {
        let end = group.find_time(key, &info, time).await?;
        // Inherited records count from the creation of the fork.
        Ok::<_, Error>(RecordEnd { end: info.fork.as_ref().map_or(end, |fork| end.max(fork.at)), time })
    });
    let by_size = offsets(&info, op.change.lower_bytes(info.retention)).map(async |at| {
        let record = directory.record_of(group, key, &info, at, Some(Offset::ZERO)).await?;
        Ok(RecordEnd { end: record.map_or(info.earliest, |(start, _)| start), time: appended })
    });
    let (by_age, by_size) = try_join(try_join_all(by_age), try_join_all(by_size)).await?;

    op.boundaries = [by_age, by_size, vec![RecordEnd { end: info.tail, time: appended }]].concat();
    Ok(())
}

/// What an op would remove, with the same boundaries.
pub(crate) async fn preview_retention(
    group: Rc<Group>,
    mut op: ChangeRetention,
    directory: Directory,
) -> Result<RetentionPreview, Error> {
    group.replica.confirm_leadership().await?;
    find_boundaries(&group, &mut op, &directory).await?;

    group.ask(|streams| streams.preview_retention(&op, group.now())).await?
}

/// The times that divide the last `max_age` seconds, as far as the stream has records on both sides.
fn times(info: &StreamInfo, max_age: Option<u64>, now: Millis) -> impl Iterator<Item = Millis> {
    let all = parts(max_age.map(|seconds| seconds * 1000), now.0).map(Millis);
    all.filter(|time| info.created.time() < *time && *time <= info.appended.time())
}

/// The same for the last `max_bytes`.
fn offsets(info: &StreamInfo, max_bytes: Option<u64>) -> impl Iterator<Item = Offset> {
    parts(max_bytes, info.tail.0).map(Offset).filter(|at| info.earliest < *at && *at < info.tail)
}

/// The beginnings of the parts of a limit that ends at `end`.
fn parts(limit: Option<u64>, end: u64) -> impl Iterator<Item = u64> {
    let of_limit = move |limit: u64| {
        let distances = (1..=limit).rev().step_by(limit.div_ceil(RETENTION_PARTS) as usize);
        distances.filter_map(move |distance| end.checked_sub(distance))
    };
    limit.into_iter().flat_map(of_limit)
}
