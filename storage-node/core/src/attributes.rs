//! Changes the attributes of a stream.
//!
//! Patches are merged here, because a read and a conditional write in the gateway would make unconditional patches conflict. The
//! reply has only a hash of the result, because sessions remember replies after an erasure.

use ursula_common::Error;
use ursula_common::verb::{PatchAttributes, Reply};

use crate::{Effect, State, StreamEvent, timer};

/// Merges a patch into the attributes of a live stream, open or closed.
pub(crate) fn patch(state: &mut State, change: &PatchAttributes, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let (PatchAttributes { key, patch, expected_tag }, now) = (change, state.now);
    let stream = state.live_stream(key, effects)?;
    let before = stream.attributes().cloned().unwrap_or_default();
    if expected_tag.is_some_and(|expected| expected != before.tag()) {
        return Err(Error::AttributesMismatch);
    }
    let after = before.patched(patch)?;
    let tag = after.tag();
    stream.touched = now;
    if after != before {
        let added_bytes = after.as_str().len().saturating_sub(before.as_str().len());
        stream.set_attributes(Some(after.clone()));
        effects.extend(Effect::event(key, stream.id, StreamEvent::Attributes));
        state.streams.changed.bytes += added_bytes;
        timer::cancel_unmet(state, key, &after);
        state.streams.post(key);
        state.mark_changed(key);
    }
    Ok(Reply::AttributesPatched(tag))
}
