//! The events of a live state: `data` with the whole state or `patch` with its change, and then `control`.

use bytes::Bytes;
use serde::Serialize;

use crate::content::DataKind;
use crate::fold::response::StateHead;
use crate::sse::{END_ID, data, escape_separators, finish, push_messages};

/// The types of events that only states have.
pub const STATE_EVENTS: [&str; 1] = ["patch"];

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Control<'a> {
    stream_next_offset: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    up_to_date: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream_closed: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream_fold_error: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream_fold_start: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream_fold_skipped: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream_fold_version: Option<&'a str>,
}

/// The events with all bytes of a state.
pub fn whole(head: &StateHead<'_>, state: &[u8]) -> Bytes {
    let event = match DataKind::of(head.content_type) {
        DataKind::Json => json("data", state, head),
        kind => data(kind, state, head.offset()),
    };
    [event, control(head)].concat().into()
}

/// The events with a JSON Patch from the state that the client has.
pub fn patch(head: &StateHead<'_>, patch: &[u8]) -> Bytes {
    [json("patch", patch, head), control(head)].concat().into()
}

/// An event with one value, not with an array of messages.
fn json(kind: &str, value: &[u8], head: &StateHead<'_>) -> Bytes {
    let mut event = format!("event: {kind}\ndata:");
    push_messages(&mut event, &escape_separators(String::from_utf8_lossy(value)));
    finish(event, head.offset())
}

fn control(head: &StateHead<'_>) -> Bytes {
    let error = head.error();
    let control = Control {
        stream_next_offset: head.offset().to_string(),
        up_to_date: head.is_up_to_date().then_some(true),
        stream_closed: head.is_final().then_some(true),
        stream_fold_error: error.as_deref(),
        stream_fold_start: head.start_offset().map(|start| start.to_string()),
        stream_fold_skipped: (head.skipped > 0).then_some(head.skipped),
        stream_fold_version: head.version,
    };
    let control = escape_separators(serde_json::to_string(&control).expect("texts are valid in JSON").into());
    let id = if head.is_final() { END_ID.to_owned() } else { head.id().to_string() };
    format!("event: control\ndata:{control}\nid:{id}\n\n").into()
}
