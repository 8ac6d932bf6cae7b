//! The end of streams: delete, expiry, and the touch that delays expiry. The sweep also trims the expired
//! records of streams that live on.

use ursula_common::verb::Reply;
use ursula_common::{Error, Millis, StreamKey};

use crate::indexes::stored_deadlines;
use crate::stream::{Life, Presence};
use crate::{Effect, State, keep, trim};

/// Largest number of deadlines that one command handles. The rest stays due, and the leader proposes again.
pub(crate) const EXPIRE_STREAMS_MAX: usize = 1000;

/// Deletes a stream. A published upload stays: it ends with its snapshot.
pub(crate) fn delete(state: &mut State, key: &StreamKey, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let stream = state.live_stream(key, effects)?;
    if key.name.is_companion() && stream.life == Life::Forever {
        return Ok(Reply::Done);
    }
    let is_of_client = key.name.kind().is_visible();
    match state.buckets.get(&key.bucket).and_then(|bucket| bucket.settings.keep_deleted).filter(|_| is_of_client) {
        Some(seconds) => keep::keep(state, key, seconds, effects),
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
    for _ in 0..EXPIRE_STREAMS_MAX {
        state.pull_due(&mut stored);
        let Some((&(at, id), _)) = state.deadlines.first().filter(|((at, _), _)| *at <= state.now) else { break };
        let Some(key) = state.deadlines.remove(&(at, id)) else { break };
        let now = state.now;
        let Some(stream) = state.stream_mut(&key) else { continue };
        if stream.due(now) {
            state.end_stream(&key, Presence::Expired, effects);
            continue;
        }
        if stream.has_expired_records(now) {
            trim::trim_expired(state, &key, effects);
        }
        let Some(stream) = state.stream_mut(&key) else { continue };
        if let Some(at) = stream.due_at() {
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
        streams.into_iter().chain(self.stored.first_deadline).chain(self.sessions.next_expiry()).min()
    }
}
