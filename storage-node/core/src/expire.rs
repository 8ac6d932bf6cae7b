//! The end of streams: delete, expiry, and the touch that delays expiry. The sweep also trims the expired
//! records of streams that live on.

use ursula_common::verb::Reply;
use ursula_common::{Error, Millis, StreamKey};

use crate::indexes::stored_deadlines;
use crate::stream::{Life, Presence};
use crate::{Effect, State, View, soft_delete, trim};

/// The batch size of `Op::Expire`, in deadlines, until an `Op::Maintenance` sets the batch size of the group.
pub(crate) const EXPIRE_STREAMS_MAX: usize = 1000;

/// Deletes a stream. A published upload stays: it ends with its snapshot.
pub(crate) fn delete(state: &mut State, key: &StreamKey, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let stream = state.live_stream(key, effects)?;
    if key.name.is_companion() && stream.life == Life::Forever {
        return Ok(Reply::Done);
    }
    let is_of_client = key.name.kind().is_visible();
    match state.buckets.get(&key.bucket).and_then(|bucket| bucket.settings.keep_deleted).filter(|_| is_of_client) {
        Some(seconds) => soft_delete::keep(state, key, seconds, effects),
        None => state.end_stream(key, Presence::Deleted, effects),
    }
    Ok(Reply::Done)
}

/// Renews the sliding time to live.
pub(crate) fn touch(state: &mut State, key: &StreamKey, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let now = state.now;
    state.live_stream(key, effects)?.touched = now;
    Ok(Reply::Done)
}

/// Removes expired streams, expired records of other streams, and idle sessions.
pub(crate) fn expire(state: &mut State, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let mut stored = stored_deadlines(&state.streams.reader, state.stored.first_deadline);
    for _ in 0..state.expire_streams_max() {
        state.pull_due(&mut stored);
        let Some((&(at, id), _)) = state.deadlines.first().filter(|((at, _), _)| *at <= state.now) else { break };
        let Some(key) = state.deadlines.remove(&(at, id)) else { break };
        soft_delete::catch_up(state, &key);
        let (now, skew) = (state.now, state.skew);
        let Some(stream) = state.streams.changed_mut(&key) else { continue };
        if stream.due(now, skew) {
            state.end_stream(&key, Presence::Expired, effects);
            continue;
        }
        if stream.has_expired_records(now) {
            trim::trim_expired(state, &key, effects);
        }
        let Some(stream) = state.streams.changed_mut(&key) else { continue };
        if let Some(at) = stream.next_look(now, skew) {
            // Catching up may have given it another entry.
            state.deadlines.remove(&(stream.indexed, id));
            stream.indexed = at;
            state.deadlines.insert((at, id), key);
        }
    }
    state.pull_due(&mut stored);
    state.sessions.expire(state.now);
    Ok(Reply::Done)
}

impl State {
    /// When the leader should propose `Op::Expire` next. It may be too early, never too late.
    pub fn next_expiry(&self) -> Option<Millis> {
        let streams = self.deadlines.first().map(|((at, _), _)| *at);
        let stored = self.stored.first_deadline.map(|(at, _)| at);
        streams.into_iter().chain(stored).chain(self.sessions.next_expiry()).min()
    }

    /// Largest number of deadlines that one command handles. The rest stays due, and the leader proposes again.
    pub(crate) fn expire_streams_max(&self) -> usize {
        self.maintenance.batch_streams().unwrap_or(EXPIRE_STREAMS_MAX)
    }
}

impl View<'_> {
    /// The streams that the next `Op::Expire` would read from tables, for the leader to load them first.
    pub fn expiring_streams(&self, now: Millis) -> Vec<StreamKey> {
        let now = self.now.max(now);
        let due =
            stored_deadlines(&self.streams.reader, self.stored.first_deadline).take_while(|((at, _), _)| *at <= now);
        let keys = due.filter_map(|(_, key)| key).filter(|key| self.streams.changed.get(key).is_none());
        // The op also pulls the first stream that it leaves.
        let next = keys.take(self.expire_streams_max() + 1);
        next.filter(|key| self.streams.in_memory(key).is_none()).collect()
    }
}
