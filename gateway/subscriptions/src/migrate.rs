//! What only the logs of earlier releases need.
//!
//! They also have whole states under four other names, and two records that are no longer written: `retired` up to 0.4.0,
//! and the note `exceeded` before that.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use ursula_common::Millis;

use crate::tail::{Position, Tail};

/// Whether a message in a log is no record. Earlier releases let a subscription append its wakes to the log of another one.
pub(crate) fn is_foreign(message: &[u8]) -> bool {
    serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(message).is_ok_and(|members| members.len() > 1)
}

/// The position of a stream without a cursor, before the first sweep. The low watermark of `retired` covers a closed
/// stream as a whole or not at all. Without such a record it is 0.
pub(crate) fn position_before_sweep(tail: &Tail, low_watermark: Millis) -> Position {
    if !tail.is_closed || tail.appended_at_least() >= low_watermark {
        return Position::At(tail.start);
    }

    match tail.first_since(low_watermark) {
        Position::At(at) if at < tail.tail => Position::At(tail.start),
        finished_or_unknown => finished_or_unknown,
    }
}
