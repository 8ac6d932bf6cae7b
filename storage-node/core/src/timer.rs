//! Sets, cancels, renews and fires the timers of a stream. See `docs/adr/0071-timers.md`.

use ursula_common::verb::{
    Append, ChangeTimer, ClusterQuota, FireTimer, PatchAttributes, Reply, Timer, TimerChange, TimerClock, TimerFired,
};
use ursula_common::{Attributes, Check, Error, Millis, StreamKey};
use xxhash_rust::xxh3::xxh3_64;

use crate::append::{self, Author};
use crate::skew::Skew;
use crate::state::Bucket;
use crate::stream::{Life, Stream};
use crate::stream_timers::{PendingTimer, StreamTimers};
use crate::{Effect, State, attributes};

/// Only the leader knows since when the group is available. This time gives the earliest possible deadlines.
const ALWAYS_AVAILABLE: Millis = Millis(0);

/// Decides a request of a client.
pub(crate) fn change(state: &mut State, op: ChangeTimer, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let (now, skew) = (state.now, state.skew);
    let stream = state.live_stream(&op.key, effects)?;
    let Checked::New { added_bytes } = check(stream, &op, now, skew)? else { return Ok(Reply::TimerChanged(false)) };
    let key_hash = key_hash(&op);
    match op.change {
        // Packs need not learn of a renewal, because a restore restarts the idle time.
        TimerChange::Renew(id) => return renew(stream, &id, now),
        TimerChange::Cancel(id) => update(state, &op.key, ALWAYS_AVAILABLE, |timers| {
            timers.remove(&id);
            timers.remember(key_hash);
        }),
        TimerChange::Set(timer) => {
            let bucket = state.buckets.get(&op.key.bucket).ok_or(Error::BucketNotFound)?;
            if bucket.shares.lacks(ClusterQuota::Bytes, added_bytes) {
                return Err(Error::QuotaPending);
            }
            let pending = PendingTimer::new(timer.clone(), now, key_hash);
            let is_due = pending.due(ALWAYS_AVAILABLE, skew) <= now;
            update(state, &op.key, ALWAYS_AVAILABLE, |timers| {
                timers.remove(&timer.id);
                timers.pending.reserve_exact(1);
                timers.pending.push(pending);
                timers.remember(key_hash);
            });
            // Otherwise the next request could replace a timer that its client takes for done.
            if is_due {
                perform(state, &op.key, timer, effects);
            }
        }
    }
    state.mark_changed(&op.key);
    Ok(Reply::TimerChanged(true))
}

fn renew(stream: &mut Stream, id: &str, now: Millis) -> Result<Reply, Error> {
    let mut all = stream.timers_mut().into_iter().flat_map(|timers| &mut timers.pending);
    let pending = all.find(|pending| *pending.timer.id == *id && pending.is_idle()).ok_or(Error::TimerNotFound)?;
    pending.since = pending.since.max(now);
    Ok(Reply::TimerChanged(true))
}

/// What a valid request means.
enum Checked {
    /// Its idempotency key is known.
    Known,
    /// It needs this much more of the quota of bytes.
    New { added_bytes: u64 },
}

/// How much more of the quota of bytes a request needs; `None` unless it would change its stream.
pub(crate) fn added_bytes(state: &State, op: &ChangeTimer) -> Option<u64> {
    let stream = state.stream(&op.key).filter(|stream| stream.is_live(state.now, state.skew))?;
    match check(&stream, op, state.now, state.skew) {
        Ok(Checked::New { added_bytes }) => Some(added_bytes),
        Ok(Checked::Known) | Err(_) => None,
    }
}

fn check(stream: &Stream, op: &ChangeTimer, now: Millis, skew: Skew) -> Result<Checked, Error> {
    if let Some(producer) = &op.producer
        && let Some((current, _)) = append::last_of_producer(stream, &producer.id)
        && producer.epoch < current
    {
        return Err(Error::StaleEpoch { current });
    }
    let none = StreamTimers::default();
    let timers = stream.timers().unwrap_or(&none);
    if key_hash(op).is_some_and(|key| timers.knows(key)) {
        return Ok(Checked::Known);
    }
    let TimerChange::Set(timer) = &op.change else { return Ok(Checked::New { added_bytes: 0 }) };
    if stream.closed {
        return Err(Error::StreamClosed { tail: stream.show(stream.tail), producer: None });
    }
    let has_type = op.content_type.as_ref().is_some_and(|given| given.same_media_type(&stream.content_type));
    if !has_type && !timer.body.is_empty() {
        return Err(Error::ContentTypeMismatch { expected: stream.content_type.clone() });
    }
    if !timers.has_room_for(timer) {
        return Err(Error::TooManyTimers);
    }
    check_can_fire(stream, timer, now, skew)?;
    let replaced_bytes = timers.get(&timer.id).map_or(0, |pending| pending.timer.body.len());
    Ok(Checked::New { added_bytes: timer.body.len().saturating_sub(replaced_bytes) as u64 })
}

/// Refuses a timer that would not have its effects even if the stream stayed as it is.
fn check_can_fire(stream: &Stream, timer: &Timer, now: Millis, skew: Skew) -> Result<(), Error> {
    let attributes = stream.attributes().cloned().unwrap_or_default();
    if !condition_holds(timer, &attributes) {
        return Err(Error::TimerConditionUnmet);
    }
    if let Some(patch) = &timer.attributes {
        attributes.patched(patch)?;
    }
    stream.tail.checked_add(timer.body.len() as u64).ok_or(Error::StreamFull)?;
    let due = || PendingTimer::new(timer.clone(), now, None).due(ALWAYS_AVAILABLE, skew);
    if stream.life == Life::Until && stream.due(due(), skew) {
        return Err(Error::TimerAfterExpiry);
    }
    Ok(())
}

fn condition_holds(timer: &Timer, attributes: &Attributes) -> bool {
    timer.condition.as_ref().is_none_or(|values| attributes.include(values))
}

/// What a stream remembers of an idempotency key. Persisted: the text that is hashed must never change.
fn key_hash(op: &ChangeTimer) -> Option<u64> {
    let kind = match op.change {
        TimerChange::Set(_) => "set",
        TimerChange::Cancel(_) => "cancel",
        TimerChange::Renew(_) => return None,
    };
    let key = op.idempotency_key.as_ref()?;
    let id = op.change.id();
    Some(xxh3_64(format!("{kind} {} {id} {key}", id.len()).as_bytes()))
}

/// Decides an op of the leader. Anything may have happened to the stream since the leader made the op.
pub(crate) fn fire(state: &mut State, op: FireTimer, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let FireTimer { key, body, clock } = op;
    let (now, skew) = (state.now, state.skew);
    let Ok(stream) = state.live_stream(&key, effects) else { return Ok(Reply::Done) };
    let Some(next) = stream.timers().and_then(|timers| timers.next(clock.available_since, skew)) else {
        return Ok(Reply::Done);
    };
    let due = next.due(clock.available_since, skew);
    let timer = next.timer.clone();
    if due > clock.now.min(now) || timer.body != body {
        update(state, &key, clock.available_since, |_| {});
        return Ok(Reply::Done);
    }
    let is_incomplete = perform(state, &key, Timer { body, ..Timer::clone(&timer) }, effects);
    state.mark_changed(&key);
    Ok(Reply::TimerFired(TimerFired { late_ms: now.0 - due.0, is_incomplete }))
}

/// Removes a pending timer, and makes its changes. Its body must be a part of the current entry. Returns whether a change
/// no longer fitted, and was skipped.
fn perform(state: &mut State, key: &StreamKey, timer: Timer, effects: &mut Vec<Effect>) -> bool {
    let Timer { id, body, attributes, close, .. } = timer;
    let empty = Append {
        key: key.clone(),
        content_type: state.stream(key).map(|stream| stream.content_type.clone()),
        body: Default::default(),
        close: false,
        producer: None,
        stream_seq: None,
        expected_offset: None,
        expected_check: Check::NONE,
    };
    // The append comes before the removal, because a group may not reuse the quota that it has released.
    let mut is_incomplete = append::append(state, Append { body, ..empty.clone() }, Author::Timer, effects).is_err();
    update(state, key, ALWAYS_AVAILABLE, |timers| timers.remove(&id));
    if let Some(patch) = attributes {
        let patch = PatchAttributes { key: key.clone(), patch, expected_tag: None };
        is_incomplete |= attributes::patch(state, &patch, effects).is_err();
    }
    if close {
        is_incomplete |= append::append(state, Append { close, ..empty }, Author::Timer, effects).is_err();
    }
    if is_incomplete {
        update(state, key, ALWAYS_AVAILABLE, |timers| timers.incomplete = Some(id));
    }
    is_incomplete
}

/// Cancels the timers of a stream that is closed or ends.
pub(crate) fn cancel_all(state: &mut State, key: &StreamKey) {
    cancel_unless(state, key, |_| false);
}

/// Cancels the timers whose conditions do not hold for the new attributes of their stream.
pub(crate) fn cancel_unmet(state: &mut State, key: &StreamKey, attributes: &Attributes) {
    cancel_unless(state, key, |pending| condition_holds(&pending.timer, attributes));
}

/// The stream is among the changed ones.
fn cancel_unless(state: &mut State, key: &StreamKey, stays: impl Fn(&PendingTimer) -> bool) {
    if state.stream(key).is_some_and(|stream| !stream.pending_timers().iter().all(&stays)) {
        update(state, key, ALWAYS_AVAILABLE, |timers| timers.pending.retain(stays));
    }
}

/// Changes the timers of a stream that is among the changed ones, and updates what depends on them: the quota, the order
/// of timers, and the expiry, because a sliding time to live waits for the last timer.
fn update(state: &mut State, key: &StreamKey, available_since: Millis, change: impl FnOnce(&mut StreamTimers)) {
    let Some(Bucket { shares, usage, .. }) = state.buckets.get_mut(&key.bucket) else { return };
    let Some(stream) = state.streams.changed_mut(key) else { return };
    state.timers.remove(stream);
    if let Some(entry) = stream.deadline_entry() {
        state.deadlines.remove(&entry);
    }

    let mut timers = stream.timers_mut().map(std::mem::take).unwrap_or_default();
    let bytes_before = timers.body_bytes();
    let weight_before = timers.weight();
    change(&mut timers);
    // The clock of the leader may have gone back since it made its op.
    timers.reindex(TimerClock { now: state.now, available_since: available_since.min(state.now) }, state.skew);

    let added_bytes = timers.body_bytes().saturating_sub(bytes_before);
    shares.add_bytes(added_bytes);
    usage.add_bytes(&state.maintenance, key, added_bytes);
    let removed_bytes = bytes_before.saturating_sub(timers.body_bytes());
    shares.remove_bytes(state.counting, &key.name, removed_bytes);
    usage.remove_bytes(&state.maintenance, key, removed_bytes);

    let added_weight = timers.weight().saturating_sub(weight_before);
    stream.set_timers(timers);
    if stream.pending_timers().is_empty() {
        stream.touched = state.now;
    }
    stream.indexed = stream.due_at().unwrap_or_default();
    state.deadlines.extend(stream.deadline_entry().map(|entry| (entry, key.clone())));
    state.timers.add(key, stream);
    state.streams.changed.bytes += added_weight;
}
