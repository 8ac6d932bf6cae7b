//! Reads from applied state, after the replica has confirmed that it leads.

mod find_time;
pub(crate) mod follow;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use ursula_common::budget::Reservation;
use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::task::spawn_local;
use ursula_common::verb::{BucketSettings, ListPart, ReadFrom, SnapshotInfo, StreamInfo, TimerList};
use ursula_common::{BucketName, CommitPosition, Error, Millis, Offset, Selection, StreamId, StreamKey, StreamName};
use ursula_stream_core::{ChangedQuery, FindQuery, Page, Purges, StoredQuery, StoredStream, View};

use crate::groups::hot::{Ends, Range};
use crate::groups::replica::Group;
use crate::groups::replica::state::GroupState;
use crate::groups::tails::Tail;
use crate::replicas::Activity;

/// A read of a range of a stream.
pub(crate) struct Read {
    pub(crate) key: StreamKey,
    pub(crate) inherited: Option<StreamId>,
    pub(crate) from: ReadFrom,
    pub(crate) until: Option<Offset>,
    pub(crate) bytes_max: usize,
    /// Unless the stream has JSON, the range ends at the last record boundary within this many bytes, or after its first
    /// record.
    pub(crate) within_bytes: Option<u64>,
    pub(crate) touch: bool,
    /// Whether a replica that cannot confirm its leadership may answer (a stale read).
    pub(crate) applied_is_enough: bool,
    /// The records to list in the result.
    pub(crate) ends: Ends,
}

/// The result of a [`Read`].
pub(crate) struct ReadDone {
    pub(crate) info: StreamInfo,
    pub(crate) start: Offset,
    pub(crate) range: Range,
    /// Whether the answer comes from a confirmed leader.
    pub(crate) proven: bool,
    /// The memory of the range, until it is sent.
    pub(crate) memory: Option<Reservation>,
}

/// Describes a stream without its bytes.
pub(crate) async fn describe(
    group: &Group,
    key: &StreamKey,
    inherited: Option<StreamId>,
    touch: bool,
) -> Result<StreamInfo, Error> {
    let now = group.now();
    group.replica.confirm_leadership().await?;
    let info = group.info(key, inherited, now).await?;
    if touch {
        group.touch(key, &info);
    }
    Ok(info)
}

/// Describes a stream, its [snapshots](ursula_stream_core::View::snapshots), and its
/// [retired base](ursula_stream_core::View::retired_base).
pub(crate) async fn snapshots(
    group: &Group,
    key: &StreamKey,
    touch: bool,
) -> Result<(StreamInfo, Vec<(SnapshotInfo, Millis)>, Option<SnapshotInfo>), Error> {
    let now = group.now();
    group.replica.confirm_leadership().await?;
    let list = |streams: &View<'_>| {
        Ok((streams.info(key, now)?, streams.snapshots(key, now)?, streams.retired_base(key, now)))
    };
    let listed = group.ask(list).await.flatten()?;
    if touch {
        group.touch(key, &listed.0);
    }
    Ok(listed)
}

/// The first forks of a stream.
pub(crate) async fn forks(group: &Group, key: &StreamKey) -> Result<Vec<String>, Error> {
    group.replica.confirm_leadership().await?;
    Ok(group
        .ask(|streams| streams.forks(key, LIST_ITEMS_MAX as usize))
        .await?
        .iter()
        .map(ToString::to_string)
        .collect())
}

/// The timers of a stream.
pub(crate) async fn timers(group: &Group, key: &StreamKey) -> Result<TimerList, Error> {
    group.replica.confirm_leadership().await?;
    group.ask(|streams| streams.list_timers(key, group.timer_clock())).await?
}

/// Reads a range of stored bytes.
pub(crate) async fn read(group: &Group, read: &Read) -> Result<ReadDone, Error> {
    let now = group.now();
    let done = match group.replica.confirm_leadership().await {
        Ok(()) => range(group, read, now).await?,
        Err(error) if read.applied_is_enough => applied_range(group, read, now).await.ok_or(error)?,
        Err(error) => return Err(error),
    };
    if read.touch && done.proven {
        group.touch(&read.key, &done.info);
    }

    let bytes = done.range.pieces.iter().map(|piece| piece.len() as u64).sum();
    group.add_activity(Activity { bytes, ..Activity::default() });
    Ok(done)
}

/// Adds a tail to its group. If its stream is in a table, that happens later.
pub(crate) fn open_tail(group: &Rc<Group>, key: StreamKey, tail: Tail) {
    let in_memory = group.state.borrow().streams().attempt(|streams| streams.info(&key, group.now()));
    if let Ok(info) = in_memory {
        return group.state.borrow_mut().open_tail(&key, info, tail);
    }

    let group = group.clone();
    spawn_local(async move {
        let info = group.info(&key, None, group.now()).await;
        group.state.borrow_mut().open_tail(&key, info, tail);
    });
}

/// Lists streams of a bucket whose names begin with `prefix` and come after `after`.
pub(crate) async fn list(
    group: &Group,
    bucket: &BucketName,
    prefix: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<(StreamName, StreamInfo)>, Error> {
    let now = group.now();
    group.replica.confirm_leadership().await?;
    let mut listed = Vec::new();
    let mut next = Some(after.to_owned());
    // The reply cannot say where a page has stopped. Other lists get their turns between the pages.
    while let Some(after) = next {
        let bucket = bucket.clone();
        let prefix = prefix.to_owned();
        let wanted = limit - listed.len();
        let page = group.list(move |streams| streams.list(&bucket, &prefix, &after, wanted, now)).await?;
        listed.extend(page.streams);
        next = page.next.filter(|_| listed.len() < limit);
    }
    Ok(listed)
}

/// Lists streams with details.
pub(crate) async fn find(group: &Group, query: &FindQuery) -> Result<ListPart, Error> {
    let now = group.now();
    group.replica.confirm_leadership().await?;
    let own = query.clone();
    group.list(move |streams| streams.find(&own, now)).await
}

/// Lists selected streams that changed.
pub(crate) async fn changed(group: &Group, query: &ChangedQuery) -> Result<Page<(StreamName, StreamInfo)>, Error> {
    let (now, own) = (group.now(), query.clone());
    group.replica.confirm_leadership().await?;
    group.list(move |streams| streams.changed(&own, now)).await
}

/// Streams that changed, as they are now; `None` for those that no longer exist.
pub(crate) type RecentStreams = BTreeMap<StreamName, Option<StreamInfo>>;

/// Returns the position of the group, and the selected streams that changed after an earlier one, unless they are forgotten
/// or too many. The cost follows the number of changes, not of streams.
pub(crate) async fn recent(
    group: &Group,
    selection: Selection,
    after: Option<CommitPosition>,
) -> Result<(CommitPosition, Option<RecentStreams>), Error> {
    let now = group.now();
    group.replica.confirm_leadership().await?;
    // An import changes streams without events.
    group.state.borrow().streams().check_open()?;

    group.follow_until(Millis::default());
    let (end, keys) = match changed_keys(&group.state.borrow(), selection, after) {
        (end, Some(keys)) if keys.len() <= LIST_ITEMS_MAX as usize => (end, keys),
        (end, _) => return Ok((end, None)),
    };
    let infos = group.ask(|streams| keys.iter().map(|key| streams.info(key, now)).collect::<Vec<_>>()).await?;
    let mut streams = RecentStreams::new();
    for (key, info) in keys.into_iter().zip(infos) {
        let info = match info {
            Ok(info) => Some(info),
            Err(Error::StreamNotFound | Error::StreamGone | Error::BucketNotFound) => None,
            Err(error) => return Err(error),
        };
        streams.insert(key.name, info);
    }
    Ok((end, Some(streams)))
}

/// The position of a group, and the selected streams that changed after an earlier one unless they are forgotten.
fn changed_keys(
    state: &GroupState,
    selection: Selection,
    after: Option<CommitPosition>,
) -> (CommitPosition, Option<BTreeSet<StreamKey>>) {
    let Some((changes, (_, end))) = state.changes().and_then(|changes| Some((changes, changes.range()?))) else {
        return (CommitPosition::at(state.streams().now()), None);
    };
    let after = after.filter(|after| after.index <= end.index);
    let selected = after.and_then(|after| changes.after(&after, &[selection], u64::MAX, u64::MAX));
    (end, selected.map(|selected| selected.streams.into_iter().map(|changed| changed.key).collect()))
}

/// Lists the streams that have or had some names.
pub(crate) async fn stored(group: &Group, query: &StoredQuery) -> Result<Page<StoredStream>, Error> {
    let now = group.now();
    group.replica.confirm_leadership().await?;
    let own = query.clone();
    group.list(move |streams| streams.list_stored(&own, now)).await
}

/// Returns the purges of the cluster. `done` ends before the first held request, unless `request` is done.
pub(crate) async fn purges(meta: &Group, request: Option<Millis>) -> Result<Purges, Error> {
    meta.replica.confirm_leadership().await?;
    let state = meta.state.borrow();
    let purges = state.streams().purges();

    if purges.held.count == 0 || request.is_some_and(|request| state.streams().is_purged(request)) {
        return Ok(purges);
    }
    Ok(Purges { done: Millis(purges.held.oldest.0.saturating_sub(1)), ..purges })
}

/// Returns the settings of a bucket.
pub(crate) async fn describe_bucket(group: &Group, bucket: &BucketName) -> Result<BucketSettings, Error> {
    group.replica.confirm_leadership().await?;
    group.state.borrow().streams().bucket(bucket)
}

async fn range(group: &Group, read: &Read, now: Millis) -> Result<ReadDone, Error> {
    let info = group.info(&read.key, read.inherited, now).await?;
    let Read { ref key, from, until, bytes_max, ends, .. } = *read;
    let start = match from {
        ReadFrom::Time(time) => group.find_time(key, &info, time).await?,
        ReadFrom::Start | ReadFrom::Now | ReadFrom::At(_) => info.start_of(from)?.min(info.tail),
    };
    let elsewhere = info.fork.as_ref().is_some_and(|fork| start < fork.at);
    // The search for a time can end after the range, or may be all that is wanted.
    let is_found = matches!(from, ReadFrom::Time(_)) && (bytes_max == 0 || until.is_some_and(|until| until <= start));
    if elsewhere || start == info.tail || is_found {
        return Ok(ReadDone {
            info,
            start,
            range: Range { next: start, ..Range::default() },
            proven: true,
            memory: None,
        });
    }

    let end = until.map_or(info.tail, |until| until.min(info.tail));
    let mut memory = group.reserve_for_read(key, info.id, start, end, bytes_max).await?;
    let (until, bytes_max) = limits(group, read, &info, start).await?;
    let (start, range) = match is_divisible(&info) {
        true => (start, group.bytes(key, &info, start, until, bytes_max, ends).await?),
        false => group.records(key, &info, start, until, bytes_max, ends).await?,
    };
    if range.next == start {
        // The stream has ended or was trimmed in the meantime.
        return Err(group.info(&read.key, read.inherited, now).await.err().unwrap_or(Error::Unavailable));
    }

    if let Some(memory) = &mut memory {
        memory.force_resize((range.next.0 - start.0) as usize);
    }
    Ok(ReadDone { info, start, range, proven: true, memory })
}

/// `until` and `bytes_max` for a range that begins at `start`, so that it ends as [`Read::within_bytes`] says.
async fn limits(
    group: &Group,
    read: &Read,
    info: &StreamInfo,
    start: Offset,
) -> Result<(Option<Offset>, usize), Error> {
    let end = read.until.map_or(info.tail, |until| until.min(info.tail));
    let most = read.within_bytes.filter(|_| !info.content_type.is_json());
    let Some(at) = most.map(|most| Offset(start.0.saturating_add(most))).filter(|at| *at < end) else {
        return Ok((read.until, read.bytes_max));
    };
    // The record that contains the limit does not fit. Only its start is needed.
    let record = group.record_at(&read.key, info, at, Some(Offset::ZERO)).await?;
    Ok(match record {
        Some((begin, _)) if begin > start => (Some(begin), read.bytes_max),
        _ => (read.until, 1),
    })
}

/// What a lagging replica can answer: bytes that it has, or the source of inherited bytes. It must be certain that
/// the reader means this incarnation. Only a leader can tell that a stream does not exist or ends here.
async fn applied_range(group: &Group, read: &Read, now: Millis) -> Option<ReadDone> {
    let done = range(group, read, now).await.ok()?;
    // Offset zero exists in every incarnation, and a fork shares the offsets of its source.
    let is_meant = match read.from {
        ReadFrom::At(offset) => offset != Offset::ZERO && done.info.fork.is_none(),
        ReadFrom::Start | ReadFrom::Now => false,
        // It may not have all records of this time yet.
        ReadFrom::Time(_) => return None,
    };
    if read.inherited.is_none() && !is_meant {
        return None;
    }
    let inherits = done.info.fork.as_ref().is_some_and(|fork| done.start < fork.at);
    (inherits || done.range.next > done.start).then_some(ReadDone { proven: false, ..done })
}

/// Whether a range may begin inside a record. Only text allows it, because an event can end before an incomplete
/// character. Of JSON the gateway removes the messages before the offset: to find them, it has to scan the record. Of
/// other types the whole record is sent, as the reference server does.
fn is_divisible(info: &StreamInfo) -> bool {
    info.content_type.is_text() && !info.content_type.is_json()
}
