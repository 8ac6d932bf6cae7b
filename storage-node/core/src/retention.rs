//! Changes the lifetime and the retention of an existing stream, or tells what that would remove.

use ursula_common::verb::{ChangeRetention, Lifetime, Reply};
use ursula_common::{Error, Millis};

use crate::retained::Boundary;
use crate::stream::Stream;
use crate::{Effect, State, StreamEvent, View, trim};

/// A time to live that replaces another counts from the last use, but leaves at least this long. So connected readers
/// renew it first, and subscriptions learn that the stream will expire.
const GRACE_MS: u64 = 60_000;

/// What a change would remove of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetentionPreview {
    /// Whether it would expire within a minute.
    pub expires: bool,
    /// The bytes that readers would lose, by that or by a trim.
    pub removed_bytes: u64,
}

/// Changes a live stream, open or closed, and trims what its new retention does not keep.
pub(crate) fn change(state: &mut State, op: &ChangeRetention, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let (key, now) = (&op.stream.key, state.now);
    if state.live_stream(key, effects)?.id != op.stream.id {
        return Err(Error::StreamNotFound);
    }

    effects.extend(Effect::event(key, op.stream.id, StreamEvent::Retention));
    trim::change(state, key, effects, |stream| apply(stream, op, now));
    state.streams.post(key);
    state.mark_changed(key);
    Ok(Reply::Done)
}

impl View<'_> {
    /// What a change would remove now.
    ///
    /// # Errors
    /// Those of [`View::info`], also if the name belongs to another incarnation.
    pub fn preview_retention(&self, op: &ChangeRetention, now: Millis) -> Result<RetentionPreview, Error> {
        let now = self.now.max(now);
        let before = self.info(&op.stream.key, now)?;
        let stream = self.stream(&op.stream.key).filter(|stream| stream.id == op.stream.id);
        let mut stream = stream.ok_or(Error::StreamNotFound)?.into_owned();

        apply(&mut stream, op, now);
        let expires = stream.due(Millis(now.0 + GRACE_MS), self.skew);
        let begins = if expires { stream.tail } else { stream.earliest(now) };
        Ok(RetentionPreview { expires, removed_bytes: begins.0 - before.earliest.0 })
    }
}

fn apply(stream: &mut Stream, ChangeRetention { change, boundaries, .. }: &ChangeRetention, now: Millis) {
    stream.note_changed_retention();

    if let Lifetime::Ttl(seconds) = change.lifetime {
        let earliest_use = (now.0 + GRACE_MS).saturating_sub(seconds * 1000).min(now.0);
        // Only a stream with a time to live records its reads. Any other may have been read just now.
        let knows_last_use = matches!(stream.lifetime(), Lifetime::Ttl(_));
        stream.touched = stream.touched.max(if knows_last_use { Millis(earliest_use) } else { now });
    }
    if change.lifetime != Lifetime::Forever {
        stream.set_lifetime(change.lifetime.clone());
    }

    let retention = change.applied_to(stream.retention());
    if retention == stream.retention() {
        return;
    }

    // Readers have lost the records that have expired under the old limits.
    stream.trim(stream.earliest(now));
    if stream.retained().is_none() {
        stream.keep(stream.begins(), retention);
    }

    let tail = stream.tail;
    let found = boundaries.iter().map(|boundary| Boundary { at: boundary.end, time: boundary.time });
    if let Some(retained) = stream.retained_mut() {
        retained.change(retention, found, tail, now);
    }
}
