//! Soft-deleted streams: a bucket can keep deleted streams for a time, under names that no client can send. They stay
//! live streams for packs, quotas, retention and forks. Also the erasure of one stream, which bypasses that.
//!
//! Links between forks and sources, and the companions of snapshots, always have the names that clients know.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use ursula_common::verb::{EraseUnchanged, Incarnation, Reply};
use ursula_common::{BucketName, Error, Millis, StreamId, StreamKey};

use crate::migrate;
use crate::stream::{ForkId, Presence, Stream};
use crate::{Effect, SharedMap, State, StreamEvent, publish, timer};

/// The deletion of a soft-deleted stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deletion {
    /// When it was deleted.
    pub at: Millis,
    /// When it ends, unless it expires earlier.
    pub kept_until: Millis,
}

impl Deletion {
    pub(crate) fn new(at: Millis, keep_seconds: Option<u32>) -> Deletion {
        Deletion { at, kept_until: at.after(Duration::from_secs(keep_seconds.unwrap_or(0).into())) }
    }
}

/// Changes of the setting of a bucket that the records of some soft-deleted streams do not have yet. They hold all the
/// same, and bring back no stream whose time was over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reschedule {
    /// The time of the first change.
    pub(crate) since: Millis,
    /// The time of earlier deletions was over at one of the later changes.
    pub(crate) first_kept: Millis,
}

/// An index of the soft-deleted streams of a group. Derived from the streams.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct SoftDeletedIndex {
    pub(crate) count: usize,
    /// The source of each fork whose source is kept. Only changed sources: see `indexes.rs`.
    pub(crate) sources: SharedMap<ForkId, StreamKey>,
}

impl SoftDeletedIndex {
    pub(crate) fn add_sources(&mut self, key: &StreamKey, stream: &Stream) {
        if key.name.is_soft_deleted() {
            self.sources.extend(stream.forks().map(|fork| (fork.clone(), key.clone())));
        }
    }

    pub(crate) fn remove_sources(&mut self, key: &StreamKey, stream: &Stream) {
        if key.name.is_soft_deleted() {
            stream.forks().for_each(|fork| drop(self.sources.remove(fork)));
        }
    }
}

/// Deletes a live stream and keeps it.
pub(crate) fn keep(state: &mut State, key: &StreamKey, seconds: u32, effects: &mut Vec<Effect>) {
    let Some((id, tail)) = state.stream(key).map(|stream| (stream.id, stream.show(stream.tail))) else { return };
    timer::cancel_all(state, key);
    state.remove_unpublished_uploads(key, effects);
    effects.extend(Effect::event(key, id, StreamEvent::Deleted(tail)));
    let deletion = Deletion::new(state.now, Some(seconds));
    rename(state, key, &key.soft_deleted(id), |stream| stream.set_deletion(Some(deletion)));
    effects.push(Effect::Renamed { stream: id });
}

/// Gives a soft-deleted stream its name back. Succeeds if it has that name already.
pub(crate) fn undelete(state: &mut State, wanted: &Incarnation, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let (Incarnation { key, id }, now) = (wanted, state.now);
    state.expire_if_due(key, effects);
    if let Some(stream) = state.stream(key).filter(|stream| stream.id == *id && stream.presence == Presence::Live) {
        return Ok(Reply::Created(stream.created_reply(false)));
    }
    let kept = key.soft_deleted(*id);
    let created = match state.live_stream(&kept, effects) {
        Ok(stream) => stream.created_reply(true),
        Err(Error::StreamNotFound | Error::StreamGone) => return Err(Error::NotKept),
        Err(error) => return Err(error),
    };
    if state.stream(key).is_some() {
        return Err(Error::NameInUse);
    }
    rename(state, &kept, key, |stream| {
        stream.set_deletion(None);
        stream.touched = now;
    });
    effects.push(Effect::Renamed { stream: *id });
    effects.extend(Effect::event(key, *id, StreamEvent::Created(created.end())));
    effects.extend(Effect::event(key, *id, StreamEvent::Closed(created.end())).filter(|_| created.closed));
    // Packs may have taken its snapshots meanwhile.
    publish::after_pack(state, key, effects);
    Ok(Reply::Created(created))
}

/// Removes a stream with its snapshots.
pub(crate) fn erase(state: &mut State, wanted: &Incarnation, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let (key, stream) = state.incarnation(&wanted.key, wanted.id).ok_or(Error::StreamNotFound)?;
    if stream.has_forks() {
        return Err(Error::HasForks);
    }
    state.end_stream(&key, Presence::Deleted, effects);
    Ok(Reply::Done)
}

/// Removes a stream unless it has changed since it was selected.
pub(crate) fn erase_unchanged(
    state: &mut State,
    op: &EraseUnchanged,
    effects: &mut Vec<Effect>,
) -> Result<Reply, Error> {
    let (_, stream) = state.incarnation(&op.stream.key, op.stream.id).ok_or(Error::StreamNotFound)?;
    let tag = stream.attributes().cloned().unwrap_or_default().tag();
    let is_patched = op.attributes_tag.is_some_and(|expected| expected != tag);
    let has_grown = op.tail.is_some_and(|expected| expected != stream.tail);
    if is_patched || has_grown {
        return Err(Error::AttributesMismatch);
    }
    erase(state, &op.stream, effects)
}

/// Applies a new setting of a bucket to the streams that it keeps.
pub(crate) fn reschedule(state: &mut State, bucket: &BucketName, old_seconds: Option<u32>, seconds: Option<u32>) {
    if !state.works_in_batches() {
        return migrate::reschedule_all_streams(state, bucket, seconds);
    }
    if state.kept.count == 0 {
        return;
    }
    let now = state.now;
    match state.maintenance.reschedules.get_mut(bucket) {
        Some(pending) => {
            let age_max = old_seconds.map_or(0, |seconds| (u64::from(seconds) * 1000).saturating_sub(1));
            pending.first_kept = pending.first_kept.max(Millis(now.0.saturating_sub(age_max)));
            state.maintenance.reschedule_from.take_if(|from| from.bucket == *bucket);
        }
        None => {
            _ = state.maintenance.reschedules.insert(bucket.clone(), Reschedule { since: now, first_kept: Millis(0) })
        }
    }
}

/// Writes a pending [`Reschedule`] into the record of a stream.
pub(crate) fn catch_up(state: &mut State, key: &StreamKey) {
    if key.name.is_soft_deleted()
        && let Some(deletion) = state.stream(key).and_then(|stream| state.rescheduled(&key.bucket, &stream))
    {
        rename(state, key, key, |stream| stream.set_deletion(Some(deletion)));
    }
}

/// Moves a live stream to a name that is free, and changes its deadline.
pub(crate) fn rename(state: &mut State, from: &StreamKey, to: &StreamKey, change: impl FnOnce(&mut Stream)) {
    state.pull(from);
    let Some(mut shared) = state.streams.take(from) else { return };
    let stream = Arc::make_mut(&mut shared);
    if let Some(bucket) = state.buckets.get_mut(&from.bucket) {
        bucket.usage.remove(&state.maintenance, from, stream);
        bucket.usage.add(&state.maintenance, to, stream);
    }
    state.kept.remove_sources(from, stream);
    state.kept.count =
        state.kept.count + usize::from(to.name.is_soft_deleted()) - usize::from(from.name.is_soft_deleted());
    state.deadlines.remove(&(stream.indexed, stream.id));
    change(stream);
    stream.indexed = stream.due_at().unwrap_or_default();
    if let Some(packs) = &mut state.packs {
        // The ticket stays, because a pack that is being made may have it.
        packs.mark_changed(to, stream, 0);
    }
    state.add_changed(to, shared);
    state.streams.post(to);
}

impl State {
    /// A stream as it will be after [`catch_up`].
    pub(crate) fn as_rescheduled<'a>(&self, bucket: &BucketName, mut stream: Cow<'a, Stream>) -> Cow<'a, Stream> {
        if let Some(deletion) = self.rescheduled(bucket, &stream) {
            stream.to_mut().set_deletion(Some(deletion));
        }
        stream
    }

    /// The deletion of a soft-deleted stream, if that in its record is outdated.
    fn rescheduled(&self, bucket: &BucketName, stream: &Stream) -> Option<Deletion> {
        let stored = stream.deletion().filter(|_| stream.presence == Presence::Live)?;
        let pending = self.maintenance.reschedules.get(bucket).filter(|pending| stored.kept_until > pending.since)?;
        let seconds = self.buckets.get(bucket)?.settings.keep_deleted.filter(|_| stored.at >= pending.first_kept);
        Some(Deletion::new(stored.at, seconds)).filter(|deletion| *deletion != stored)
    }

    /// The stream with this id that has or had the name, and the key under which it is stored.
    pub(crate) fn incarnation(&self, key: &StreamKey, id: StreamId) -> Option<(StreamKey, Cow<'_, Stream>)> {
        let at = |key: StreamKey| self.stream(&key).filter(|stream| stream.id == id).map(|stream| (key, stream));
        at(key.clone()).or_else(|| at(if key.name.is_soft_deleted() { key.owner() } else { key.soft_deleted(id) }))
    }

    /// Where the source of a fork is stored now, if it holds the reference; otherwise `named`.
    pub(crate) fn source_of(&self, fork: &ForkId, named: &StreamKey) -> StreamKey {
        let undeleted = || Some(named.owner()).filter(|key| self.stream(key).is_some_and(|it| it.has_fork(fork)));
        self.soft_deleted_source(fork).or_else(undeleted).unwrap_or_else(|| named.clone())
    }
}
