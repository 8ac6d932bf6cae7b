//! Snapshots of streams: publish, remove, and clean up once packs have more of a stream. The bytes are in a
//! companion, a stream of the same group. Once published, a companion lives until its snapshot or its stream
//! ends.

use ursula_common::verb::{PublishSnapshot, RemoveSnapshot, Reply, SnapshotCondition, SnapshotInfo};
use ursula_common::{Error, Millis, Offset, StreamKey, StreamName};

use crate::stream::{Life, Presence, Stream};
use crate::stream_snapshots::PublishedSnapshot;
use crate::{Effect, State, trim};

/// Makes an upload the newest snapshot of a stream.
pub(crate) fn publish(state: &mut State, publish: PublishSnapshot, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let PublishSnapshot { key, upload, content_type, bytes, digest, condition, .. } = &publish;
    let now = state.now;
    let stream = state.live_stream(key, effects)?;
    let at = snapshot_offset(stream, &publish, now)?;
    let newest = stream.snapshot();
    if let Some(newest) = newest.map(|newest| newest.at).filter(|newest| *newest > at) {
        return Err(Error::SnapshotStale { newest: stream.show(newest) });
    }
    let known = newest.filter(|newest| newest.at == at);
    check(*condition, known)?;
    let is_named = stream.snapshots().is_some_and(|all| all.iter().any(|known| known.info.upload == *upload));
    let companion = key.companion(*upload);
    match known {
        Some(known) if known.digest == *digest => {
            if !is_named {
                state.remove_stream(&companion, effects);
            }
            return Ok(Reply::SnapshotPublished { new: false, at });
        }
        Some(_) if *condition == SnapshotCondition::Any => return Err(Error::SnapshotDiffers),
        _ if is_named => return Err(Error::Malformed),
        _ => {}
    }
    state.expire_if_due(&companion, effects);
    if !state.stream(&companion).is_some_and(|upload| upload.is_whole(*bytes)) {
        return Err(Error::SnapshotIncomplete);
    }
    make_permanent(state, &companion, effects);
    let info = SnapshotInfo { at, upload: *upload, content_type: content_type.clone(), bytes: *bytes, digest: *digest };
    add(state, key, info, effects);
    Ok(Reply::SnapshotPublished { new: true, at })
}

/// Removes one of the snapshots of a stream that readers get.
pub(crate) fn remove(state: &mut State, remove: RemoveSnapshot, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let RemoveSnapshot { key, at, condition } = remove;
    let now = state.now;
    let stream = state.live_stream(&key, effects)?;
    let at = stream.resolve(at);
    let known = stream.snapshots().and_then(|all| all.visible().find(|known| known.info.at == at));
    let known = known.ok_or(Error::SnapshotNotFound)?;
    check(condition, Some(&known.info))?;
    let earliest = stream.earliest(now);
    let snapshots = &mut stream.rare_mut().snapshots;
    if snapshots.as_mut().is_some_and(|all| all.retire(at, earliest)) {
        state.mark_changed(&key);
        settle(state, &key, effects);
        return Ok(Reply::Done);
    }
    let gone = snapshots.take();
    state.mark_changed(&key);
    let uploads = gone.iter().flat_map(|all| all.iter()).map(|known| known.info.upload);
    uploads.for_each(|upload| state.remove_companion(&key, &key.companion(upload), effects));
    Ok(Reply::Done)
}

/// The offset of a snapshot: the end of a record, or the beginning of the stream.
fn snapshot_offset(stream: &Stream, publish: &PublishSnapshot, now: Millis) -> Result<Offset, Error> {
    let earliest = stream.earliest(now);
    let at = stream.resolve(publish.at);
    if at.first() != stream.tail.first() || at < earliest {
        return Err(Error::OffsetGone { earliest: stream.show(earliest), snapshot: None });
    }
    match publish.cut {
        _ if at > stream.tail => Err(Error::OffsetInvalid),
        _ if at == earliest || at == stream.tail => Ok(at),
        Some(cut) if cut.stream == stream.id && cut.at == at => Ok(at),
        Some(cut) if cut.stream == stream.id => Err(Error::OffsetInvalid),
        // The leader computed the cut for a stream that was replaced since, or did not know these bytes: it
        // must compute the cut again.
        Some(_) | None => Err(Error::Overloaded),
    }
}

fn check(condition: SnapshotCondition, known: Option<&SnapshotInfo>) -> Result<(), Error> {
    let current = known.map(|known| known.digest);
    let holds = match condition {
        SnapshotCondition::Any => true,
        SnapshotCondition::Absent => current.is_none(),
        SnapshotCondition::Is(digest) => current == Some(digest),
    };
    if holds { Ok(()) } else { Err(Error::SnapshotMismatch { current }) }
}

/// Closes an upload, and lets it live as long as a snapshot names it.
fn make_permanent(state: &mut State, companion: &StreamKey, effects: &mut Vec<Effect>) {
    let Some(stream) = state.stream_mut(companion) else { return };
    let (id, indexed) = (stream.id, stream.indexed);
    stream.make_permanent();
    state.deadlines.remove(&(indexed, id));
    state.mark_changed(companion);
    effects.push(Effect::Closed { stream: id });
}

fn add(state: &mut State, key: &StreamKey, info: SnapshotInfo, effects: &mut Vec<Effect>) {
    let now = state.now;
    state.mark_changed(key);
    let Some(stream) = state.stream_mut(key) else { return };
    stream.touched = now;
    let since = stream.offload.as_ref().map_or(0, |offload| offload.changed);
    stream.add_snapshot(PublishedSnapshot { info, since, is_retired: false }, now);
    settle(state, key, effects);
}

/// Called when packs have more of a stream or of its companions.
pub(crate) fn after_pack(state: &mut State, key: &StreamKey, effects: &mut Vec<Effect>) {
    if !unneeded(state, key).is_empty() {
        state.mark_changed(key);
    }
    settle(state, key, effects);
}

/// Removes retired snapshots that a restore does not need, and what is before the oldest one. The change of the stream
/// was noted.
fn settle(state: &mut State, key: &StreamKey, effects: &mut Vec<Effect>) {
    let gone = unneeded(state, key);
    if !gone.is_empty()
        && let Some(snapshots) = state.stream_mut(key).and_then(|stream| stream.rare_mut().snapshots.as_mut())
    {
        snapshots.forget(&gone);
        gone.iter().for_each(|upload| state.remove_companion(key, &key.companion(*upload), effects));
    }
    if let Some(at) = retained_from(state, key) {
        trim::change(state, key, effects, |stream| stream.trim(at));
    }
}

fn unneeded(state: &State, key: &StreamKey) -> Vec<u64> {
    let stream = state.stream(key);
    let snapshots = stream.as_deref().and_then(Stream::snapshots);
    snapshots.map(|all| all.unneeded(|known| state.is_restorable(key, known))).unwrap_or_default()
}

/// Where a stream with a snapshot retention should begin: at its oldest snapshot, once a restore finds one. `None` if
/// it begins there or later.
fn retained_from(state: &State, key: &StreamKey) -> Option<Offset> {
    let stream = state.stream(key)?;
    let retained = stream.retained().filter(|retained| retained.retention.snapshot)?;
    let snapshots = stream.snapshots()?;
    let oldest = snapshots.iter().next()?.info.at;
    let is_due = retained.earliest < oldest && snapshots.iter().any(|known| state.is_restorable(key, known));
    is_due.then_some(oldest)
}

impl State {
    /// Whether a restore finds this snapshot, if the stream is restored as its newest metadata in packs describes it.
    pub(crate) fn is_restorable(&self, key: &StreamKey, published: &PublishedSnapshot) -> bool {
        let companion = || self.stream(&key.companion(published.info.upload));
        self.packs.is_none() || published.since == 0 && companion().is_some_and(|companion| companion.is_offloaded())
    }

    /// Removes the companions of a stream that has ended. Other published ones of its name belong to soft-deleted
    /// streams.
    pub(crate) fn remove_companions(&mut self, key: &StreamKey, effects: &mut Vec<Effect>) {
        let Some(stream) = self.stream(key).filter(|_| !key.name.is_companion()) else { return };
        let is_own = |name: &StreamName, companion: &Stream| match companion.life {
            Life::Forever => stream.names_upload(name),
            Life::Ttl(_) | Life::DefaultTtl(_) | Life::Until => !key.name.is_soft_deleted(),
        };
        for companion in self.companions(key, is_own) {
            self.remove_companion(key, &companion, effects);
        }
    }

    /// Removes the uploads of a stream that are no snapshots yet.
    pub(crate) fn remove_unpublished_uploads(&mut self, key: &StreamKey, effects: &mut Vec<Effect>) {
        for companion in self.companions(key, |_, companion| companion.life != Life::Forever) {
            self.remove_companion(key, &companion, effects);
        }
    }

    fn companions(&self, key: &StreamKey, is_wanted: impl Fn(&StreamName, &Stream) -> bool) -> Vec<StreamKey> {
        let wanted = self.streams.companions(key).filter(|(name, companion)| is_wanted(name, companion));
        wanted.map(|(name, _)| StreamKey { bucket: key.bucket.clone(), name }).collect()
    }
}

impl Stream {
    /// Whether this is a complete upload of this size.
    pub(crate) fn is_whole(&self, bytes: u64) -> bool {
        self.presence == Presence::Live && self.retained().is_none() && self.tail.bytes() == bytes
    }

    /// Closes the stream, and lets it live for ever.
    pub(crate) fn make_permanent(&mut self) {
        (self.life, self.indexed, self.closed) = (Life::Forever, Millis::default(), true);
        if let Some(rare) = &mut self.rare {
            rare.expires_at = None;
        }
    }
}
