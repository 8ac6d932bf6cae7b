//! Trimming removes the beginning of a stream: on request, by its retention, or because the last fork that
//! needed it has ended. Forks keep what they could read when they were created, also if the source is trimmed.

use ursula_common::verb::{Reply, Trim};
use ursula_common::{Error, Offset, StreamKey};

use crate::state::Bucket;
use crate::stream::{Presence, Stream};
use crate::{Effect, State, StreamEvent};

/// Trims a stream at the request of a client.
pub(crate) fn trim(state: &mut State, trim: Trim, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let now = state.now;
    let stream = state.live_stream(&trim.key, effects)?;
    let earliest = stream.earliest(now);
    let to = stream.resolve(trim.to);
    if to.first() != stream.tail.first() {
        return Err(Error::OffsetGone { earliest: stream.show(earliest), snapshot: None });
    }
    if to > stream.tail {
        return Err(Error::OffsetInvalid);
    }
    let to = match trim.cut {
        _ if to <= earliest => earliest,
        _ if to == stream.tail => to,
        Some(cut) if cut.stream == stream.id && cut.at <= to => cut.at.max(earliest),
        // The leader computed the cut for a stream that was replaced since, or did not know these bytes: it
        // must compute the cut again.
        _ => return Err(Error::Overloaded),
    };
    if to > earliest {
        change(state, &trim.key, effects, |stream| stream.trim(to));
    }
    Ok(Reply::Trimmed(to))
}

/// Applies the retention after an append. `at` is the tail before it.
pub(crate) fn apply_retention(state: &mut State, key: &StreamKey, at: Offset, effects: &mut Vec<Effect>) {
    let now = state.now;
    change(state, key, effects, |stream| {
        let tail = stream.tail;
        if let Some(retained) = stream.retained_mut() {
            retained.appended(at, tail, now);
        }
        stream.trim(stream.earliest(now));
    });
}

/// Trims the records that the retention does not keep any longer.
pub(crate) fn trim_expired(state: &mut State, key: &StreamKey, effects: &mut Vec<Effect>) {
    let now = state.now;
    change(state, key, effects, |stream| stream.trim(stream.earliest(now)));
}

/// Changes what a stream retains, and updates what depends on that: needed bytes, the offload queue, quotas and
/// the deadline.
pub(crate) fn change(state: &mut State, key: &StreamKey, effects: &mut Vec<Effect>, change: impl FnOnce(&mut Stream)) {
    state.pull(key);
    let Some(Bucket { shares, usage, .. }) = state.buckets.get_mut(&key.bucket) else { return };
    let Some(stream) = state.streams.changed_mut(key) else { return };
    let (floor, left, begins) = (stream.floor(), stream.not_offloaded_bytes(), stream.begins());
    let was_due = stream.due_at().map(|_| stream.indexed);
    change(stream);
    if let Some(packs) = &mut state.packs {
        packs.trimmed(key, stream, left - stream.not_offloaded_bytes());
    }
    if stream.begins() > begins && stream.presence == Presence::Live {
        let earliest = stream.show(stream.begins());
        effects.extend(Effect::event(key, stream.id, StreamEvent::Trimmed(earliest)));
    }
    if stream.floor() > floor {
        shares.remove_bytes(state.counting, &key.name, stream.floor().0 - floor.0);
        usage.remove_bytes(&state.maintenance, key, stream.floor().0 - floor.0);
        effects.push(Effect::Trimmed { stream: stream.id, to: stream.floor() });
    }
    // Never later than the true deadline. An earlier entry costs one look.
    let due = stream.due_at().map(|at| was_due.map_or(at, |indexed| at.min(indexed)));
    if due != was_due && stream.presence == Presence::Live {
        stream.indexed = due.unwrap_or_default();
        if let Some(at) = was_due {
            state.deadlines.remove(&(at, stream.id));
        }
        if let Some(at) = due {
            state.deadlines.insert((at, stream.id), key.clone());
        }
    }
}
