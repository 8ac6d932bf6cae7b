//! Kept streams: a bucket can keep deleted streams for a time, under names that no client can send. They stay live streams
//! for packs, quotas, retention and forks. Also the erasure of one stream, which bypasses that.
//!
//! Links between forks and sources, and the companions of snapshots, always have the names that clients know.

use std::borrow::Cow;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use ursula_common::limits::{LIST_ITEMS_MAX, SEARCHED_STREAMS_MAX};
use ursula_common::selection::Part;
use ursula_common::verb::{Created, Incarnation, Reply, StreamInfo};
use ursula_common::{BucketName, Error, Millis, StreamId, StreamKey, StreamKind, StreamName};

use crate::stream::{ForkId, Presence, Stream};
use crate::{Effect, SharedMap, State, StreamEvent, View, publish};

/// The deletion of a kept stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deletion {
    /// When it was deleted.
    pub at: Millis,
    /// When it ends, unless it expires earlier.
    pub kept_until: Millis,
}

impl Deletion {
    fn new(at: Millis, keep_seconds: Option<u32>) -> Deletion {
        Deletion { at, kept_until: at.after(Duration::from_secs(keep_seconds.unwrap_or(0).into())) }
    }
}

/// An index of the kept streams of a group. Derived from the streams.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct KeptIndex {
    pub(crate) count: usize,
    /// The source of each fork whose source is kept. Only changed sources: see `indexes.rs`.
    pub(crate) sources: SharedMap<ForkId, StreamKey>,
}

impl KeptIndex {
    pub(crate) fn add_sources(&mut self, key: &StreamKey, stream: &Stream) {
        if key.name.is_kept() {
            self.sources.extend(stream.forks().map(|fork| (fork.clone(), key.clone())));
        }
    }

    pub(crate) fn remove_sources(&mut self, key: &StreamKey, stream: &Stream) {
        if key.name.is_kept() {
            stream.forks().for_each(|fork| drop(self.sources.remove(fork)));
        }
    }
}

/// Deletes a live stream and keeps it.
pub(crate) fn keep(state: &mut State, key: &StreamKey, seconds: u32, effects: &mut Vec<Effect>) {
    let Some((id, tail)) = state.stream(key).map(|stream| (stream.id, stream.tail)) else { return };
    state.remove_unpublished_uploads(key, effects);
    effects.extend(Effect::event(key, id, StreamEvent::Deleted(tail)));
    let deletion = Deletion::new(state.now, Some(seconds));
    rename(state, key, &key.kept(id), |stream| stream.set_deletion(Some(deletion)));
    effects.push(Effect::Renamed { stream: id });
}

/// Gives a kept stream its name back. Succeeds if it has that name already.
pub(crate) fn undelete(state: &mut State, wanted: &Incarnation, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let (Incarnation { key, id }, now) = (wanted, state.now);
    state.expire_if_due(key, effects);
    let reply = |stream: &Stream, new| {
        let content_type = stream.content_type.clone();
        Created { new, tail: stream.tail, closed: stream.closed, content_type }
    };
    if let Some(stream) = state.stream(key).filter(|stream| stream.id == *id && stream.presence == Presence::Live) {
        return Ok(Reply::Created(reply(&stream, false)));
    }
    let kept = key.kept(*id);
    let created = match state.live_stream(&kept, effects) {
        Ok(stream) => reply(stream, true),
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
    effects.extend(Effect::event(key, *id, StreamEvent::Created(created.tail)));
    effects.extend(Effect::event(key, *id, StreamEvent::Closed(created.tail)).filter(|_| created.closed));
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

/// Applies a new setting of a bucket to the streams that it keeps.
pub(crate) fn reschedule(state: &mut State, bucket: &BucketName, seconds: Option<u32>) {
    let all = Part::prefix("");
    state.change_each(
        bucket,
        |streams, from| streams.walk_kept(bucket, &all, from, Millis(0)),
        |state, key| {
            let stream = state.stream(key).filter(|stream| stream.presence == Presence::Live && !stream.due(state.now));
            if let Some(Deletion { at, .. }) = stream.and_then(|stream| stream.deletion()) {
                rename(state, key, key, |stream| stream.set_deletion(Some(Deletion::new(at, seconds))));
            }
        },
    );
}

/// Moves a live stream to a name that is free, and changes its deadline.
fn rename(state: &mut State, from: &StreamKey, to: &StreamKey, change: impl FnOnce(&mut Stream)) {
    state.pull(from);
    let Some(mut shared) = state.streams.take(from) else { return };
    let stream = Arc::make_mut(&mut shared);
    state.kept.remove_sources(from, stream);
    state.kept.count = state.kept.count + usize::from(to.name.is_kept()) - usize::from(from.name.is_kept());
    state.deadlines.remove(&(stream.indexed, stream.id));
    change(stream);
    stream.indexed = stream.due_at().unwrap_or_default();
    if let Some(packs) = &mut state.packs {
        // The turn stays, because a pack that is being made may have it.
        packs.mark_changed(to, stream, 0);
    }
    state.add_changed(to, shared);
}

/// A question for the streams that have or had some names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredQuery {
    /// The bucket.
    pub bucket: BucketName,
    /// The names that clients know.
    pub part: Part,
    /// Whether kept streams are wanted, or else the others.
    pub kept: bool,
    /// The stored name after which the answer begins.
    pub after: String,
    /// Only this stream of the name, kept or not.
    pub id: Option<StreamId>,
    /// The most streams of the answer.
    pub limit: usize,
    /// Streams without an append since this time are left out.
    pub since: Millis,
}

/// A stream as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredStream {
    /// The stored name.
    pub name: StreamName,
    /// Its metadata.
    pub info: StreamInfo,
    /// If it can be undeleted: its deletion, and the time at which it ends.
    pub deletion: Option<Deletion>,
    /// Its first forks; at least one if it has any.
    pub forks: Vec<Incarnation>,
}

/// A part of the answer to a [`StoredQuery`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StoredPage {
    /// In the order of their stored names.
    pub streams: Vec<StoredStream>,
    /// Where the next part begins; `None` at the end.
    pub next: Option<StreamName>,
}

impl State {
    /// The stream with this id that has or had the name, and the key under which it is stored.
    pub(crate) fn incarnation(&self, key: &StreamKey, id: StreamId) -> Option<(StreamKey, Cow<'_, Stream>)> {
        let at = |key: StreamKey| self.stream(&key).filter(|stream| stream.id == id).map(|stream| (key, stream));
        at(key.clone()).or_else(|| at(if key.name.is_kept() { key.owner() } else { key.kept(id) }))
    }

    /// Where the source of a fork is stored now, if it holds the reference; otherwise `named`.
    pub(crate) fn source_of(&self, fork: &ForkId, named: &StreamKey) -> StreamKey {
        let undeleted = || Some(named.owner()).filter(|key| self.stream(key).is_some_and(|it| it.has_fork(fork)));
        self.kept_source(fork).or_else(undeleted).unwrap_or_else(|| named.clone())
    }
}

impl View<'_> {
    /// Lists streams of clients, including those that only forks need. Looks at a limited number of them.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`]; [`Error::Restoring`].
    pub fn list_stored(&self, query: &StoredQuery, now: Millis) -> Result<StoredPage, Error> {
        self.check_open()?;
        let StoredQuery { bucket, part, kept, after, id, limit, since } = query;
        let streams = self.streams_of(bucket)?;
        let (now, mut page, mut room) = (self.now.max(now), StoredPage::default(), LIST_ITEMS_MAX as usize);
        if let Some(id) = id {
            let key = StreamKey::parse(bucket.as_str(), &part.text).map_err(|_| Error::Malformed)?;
            let found = self.incarnation(&key, *id);
            page.streams.extend(found.map(|(key, stream)| stored(&key.name, &stream, now, &mut room)));
            return Ok(page);
        }
        let (kind, walk) = match kept {
            true => (StreamKind::Kept, streams.walk_kept(bucket, part, Bound::Excluded(after), *since)),
            false => (StreamKind::Client, streams.walk(bucket, part, Bound::Excluded(after))),
        };
        for (searched, (name, stream)) in (1..).zip(walk) {
            if name.kind() == kind && stream.appended.time() >= *since {
                page.streams.push(stored(&name, &stream, now, &mut room));
            }
            if page.streams.len() >= *limit || searched == SEARCHED_STREAMS_MAX {
                page.next = Some(name.clone());
                break;
            }
        }
        Ok(page)
    }
}

/// `room` counts the forks that the answer can still name.
fn stored(name: &StreamName, stream: &Stream, now: Millis, room: &mut usize) -> StoredStream {
    let forks = stream.forks().take((*room).max(1));
    let forks: Vec<Incarnation> = forks.map(|(key, id)| Incarnation { key: key.clone(), id: *id }).collect();
    *room = room.saturating_sub(forks.len());
    let deletion = stream.deletion().zip(stream.deadline());
    let deletion = deletion.filter(|(_, end)| stream.presence == Presence::Live && *end > now);
    let deletion = deletion.map(|(deletion, kept_until)| Deletion { kept_until, ..deletion });
    StoredStream { name: name.clone(), info: stream.info(stream.earliest(now)), deletion, forks }
}
