//! Server-sent events: a `data` event for stored bytes, a `control` event after each of them, and comments as
//! heartbeats.
//!
//! The id of an event is the offset after it, so a browser that reconnects continues there with `Last-Event-ID`. The
//! last event of a stream has the id `END_ID`. It is the `control` event of a closed stream, or an `error` event with
//! another reason.

mod heartbeat;

use core::fmt::NumBuffer;
use std::borrow::Cow;
use std::fmt::Display;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderValue, Response};
use ursula_common::json::outside_strings;
use ursula_common::{ClientOffset, Error};

pub use crate::content::DataKind;
use crate::headers::{CACHE_CONTROL, CONTENT_TYPE, STREAM_SSE_DATA_ENCODING, X_ACCEL_BUFFERING};
use crate::response::{self, NO_STORE};
use crate::{Format, ProtocolError, Refusal, status};
pub use heartbeat::{Heartbeat, announcement, has_news};

/// The types of events.
pub const EVENTS: [&str; 3] = ["data", "control", "error"];

/// A comment for an idle connection. Without the empty line: that would end an event without data, which some clients
/// pass to their program.
pub const HEARTBEAT: Bytes = Bytes::from_static(b":\n");

/// The id of the last event of a stream.
pub(crate) const END_ID: &str = "end";

/// The target length of a line. Longer lines are split where the data allows it: common clients limit lines, and some
/// of them events, to 64 KiB.
pub const LINE_BYTES: usize = 32 << 10;

/// The head of a response with events.
pub fn response(kind: DataKind, format: Format) -> Response<()> {
    let mut response = response::new(status::OK, ());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.insert(X_ACCEL_BUFFERING, HeaderValue::from_static("no"));
    if kind == DataKind::Base64 && format == Format::Content {
        headers.insert(STREAM_SSE_DATA_ENCODING, HeaderValue::from_static("base64"));
    }
    response
}

/// The first line of a response: how long a client waits before it reconnects. It becomes part of the next event.
pub fn retry(pause: Duration) -> String {
    format!("retry:{}\n", pause.as_millis())
}

/// Sets the position at which an `EventSource` reconnects. It has no data, so programs see no event.
pub fn position(next: ClientOffset) -> Bytes {
    format!("id:{next}\n\n").into()
}

/// The event that ends a response with an error. An `EventSource` reports it to its error listeners and reconnects with
/// the id of this event; [`stop_reconnects`] then ends the attempts.
pub fn error(error: &Error) -> Bytes {
    last_error(&error.clone().into())
}

/// The same for a request that will be refused until something else changes.
pub fn rejected(rejection: &ProtocolError) -> Bytes {
    last_error(&rejection.clone().into())
}

fn last_error(refusal: &Refusal) -> Bytes {
    let end = format!("\nid:{END_ID}\n\n");
    [b"event: error\ndata:", &refusal.body()[..], end.as_bytes()].concat().into()
}

/// The event that ends a response whose token has expired. Unlike [`error`], it keeps the position of the client, which
/// continues there with a new token.
pub fn refused(rejection: &ProtocolError) -> Bytes {
    let refusal = Refusal::from(rejection.clone());
    [b"event: error\ndata:", &refusal.body()[..], b"\n\n"].concat().into()
}

/// The response to an `EventSource` whose request is refused for a while. After a refusal with another status it would never
/// come back; after this one it connects again when `pause` is over.
pub fn come_back(pause: Duration, reason: &impl Display) -> Response<Bytes> {
    response(DataKind::Text, Format::Content).map(|()| format!("{}:{reason}\n", retry(pause)).into())
}

/// The response to a client that reconnects after the last event. 204 stops an `EventSource`. A polyfill, which sends
/// the event id in the query, treats an empty response as a failure and reconnects, but stops at any type other than
/// that of events.
pub fn stop_reconnects(is_polyfill: bool) -> Response<Bytes> {
    let mut response = match is_polyfill {
        false => response::new(status::NO_CONTENT, Bytes::new()),
        true => response::new(status::OK, Bytes::from_static(b"the stream has ended\n")),
    };
    if is_polyfill {
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    }
    response.headers_mut().insert(CACHE_CONTROL, NO_STORE);
    response
}

/// Room for an event without its data.
const FRAME_BYTES: usize = 64;

/// How many of the `stored` bytes the next event has. Only text can be split.
pub fn event_bytes(kind: DataKind, stored: &[u8]) -> usize {
    if stored.len() <= LINE_BYTES || !kind.is_text() {
        return stored.len();
    }
    let (first, rest) = stored.split_at(boundary(kind, &stored[..LINE_BYTES]));
    // Keeps CRLF together, because two events would show two line ends.
    first.len() - usize::from(first.ends_with(b"\r") && rest.starts_with(b"\n"))
}

/// The event for `stored`, which is not empty and ends at `next`. JSON begins and ends between messages, text at a
/// [`boundary`].
pub fn data(kind: DataKind, stored: &[u8], next: ClientOffset) -> Bytes {
    let mut event = String::new();
    push_data(&mut event, kind, stored, next);
    event.into()
}

/// Appends the event of [`data`].
pub fn push_data(events: &mut String, kind: DataKind, stored: &[u8], next: ClientOffset) {
    match kind {
        DataKind::Base64 => {
            const LINE: usize = LINE_BYTES / 4 * 3;
            let lines = stored.len().div_ceil(LINE);
            events.reserve(FRAME_BYTES + 6 * lines + stored.len().div_ceil(3) * 4);
            events.push_str("event: data");
            for line in stored.chunks(LINE) {
                events.push_str("\ndata:");
                STANDARD.encode_string(line, events);
            }
        }
        DataKind::Json => {
            let messages = String::from_utf8_lossy(stored.strip_suffix(b",").unwrap_or(stored));
            let messages = escape_separators(messages);
            let breaks = messages.len() / LINE_BYTES;
            events.reserve(FRAME_BYTES + 7 + 6 * breaks + lines_bytes(&messages));
            events.push_str("event: data\ndata:[");
            push_messages(events, &messages);
            events.push(']');
        }
        DataKind::Text => push_text(events, &String::from_utf8_lossy(stored)),
        DataKind::Converted(encoding) => push_text(events, &encoding.decode_without_bom_handling(stored).0),
    }
    push_id(events, next);
}

fn push_text(events: &mut String, text: &str) {
    events.reserve(FRAME_BYTES + 5 + lines_bytes(text));
    events.push_str("event: data\ndata:");
    push_lines(events, text);
}

/// Copies JSON, and splits long lines after commas between tokens.
pub(crate) fn push_messages(event: &mut String, json: &str) {
    let mut begun = 0;
    if json.len() > LINE_BYTES {
        for (at, byte) in outside_strings(json.as_bytes(), 0) {
            if byte == b',' && at - begun >= LINE_BYTES {
                push_lines(event, &json[begun..=at]);
                event.push_str("\ndata:");
                begun = at + 1;
            }
        }
    }
    push_lines(event, &json[begun..]);
}

/// The event with the position of the reader: sent after each data event, and once at the tail.
///
/// `closed` means that the stream is closed and all data was sent. Then the event has no cursor, and the response ends.
pub fn control(next: ClientOffset, cursor: Option<u64>, up_to_date: bool, closed: bool) -> Bytes {
    let mut event = String::with_capacity(3 * FRAME_BYTES);
    push_control(&mut event, next, cursor, up_to_date, closed);
    event.into()
}

/// Appends the event of [`control`].
pub fn push_control(event: &mut String, next: ClientOffset, cursor: Option<u64>, up_to_date: bool, closed: bool) {
    event.push_str("event: control\ndata:{\"streamNextOffset\":\"");
    next.push_to(event);
    event.push('"');
    if let Some(cursor) = cursor.filter(|_| !closed) {
        event.push_str(",\"streamCursor\":\"");
        event.push_str(cursor.format_into(&mut NumBuffer::new()));
        event.push('"');
    }
    // The official client reports a close without data only if `upToDate` is set.
    if up_to_date || closed {
        event.push_str(",\"upToDate\":true");
    }
    if closed {
        event.push_str(",\"streamClosed\":true");
    }
    event.push('}');
    match closed {
        // A client that reconnects with this id has seen the end.
        true => event.extend(["\nid:", END_ID, "\n\n"]),
        false => push_id(event, next),
    }
}

/// The last event of a read with `until`, unless that is the end of a closed stream.
pub fn until_reached(next: ClientOffset) -> Bytes {
    format!("event: control\ndata:{{\"streamNextOffset\":\"{next}\"}}\nid:{END_ID}\n\n").into()
}

pub(crate) fn finish(mut event: String, next: ClientOffset) -> Bytes {
    push_id(&mut event, next);
    event.into()
}

fn push_id(event: &mut String, next: ClientOffset) {
    event.push_str("\nid:");
    next.push_to(event);
    event.push_str("\n\n");
}

/// Escapes characters that some clients treat as line ends, although SSE does not. In valid JSON they only occur in
/// strings.
pub(crate) fn escape_separators(json: Cow<'_, str>) -> Cow<'_, str> {
    const SEPARATORS: [(char, &str); 3] = [('\u{85}', "\\u0085"), ('\u{2028}', "\\u2028"), ('\u{2029}', "\\u2029")];
    if json.is_ascii() || !json.contains(SEPARATORS.map(|(separator, _)| separator)) {
        return json;
    }
    SEPARATORS.iter().fold(json, |json, (separator, escape)| json.replace(*separator, escape).into())
}

/// An upper bound for what [`push_lines`] writes.
fn lines_bytes(text: &str) -> usize {
    let is_end = |byte: &u8| matches!(byte, b'\n' | b'\r');
    let ends = text.bytes().filter(is_end).count();
    let indented = match ends {
        0 => 0,
        _ => text.as_bytes().windows(2).filter(|pair| is_end(&pair[0]) && pair[1] == b' ').count(),
    };
    text.len() + 5 * ends + indented + usize::from(text.starts_with(' '))
}

/// Copies `text` into `data:` lines. Each CRLF, CR and LF starts a new line, so the text cannot end the event or start
/// another one. Clients remove one space after the colon, so a line that begins with a space gets another one.
fn push_lines(event: &mut String, text: &str) {
    let mut rest = text;
    loop {
        if rest.starts_with(' ') {
            event.push(' ');
        }
        let Some(at) = memchr::memchr2(b'\n', b'\r', rest.as_bytes()) else { break };
        event.push_str(&rest[..at]);
        event.push_str("\ndata:");
        let end = if rest[at..].starts_with("\r\n") { 2 } else { 1 };
        rest = &rest[at + end..];
    }
    event.push_str(rest);
}

/// How many of these bytes can be sent now: in text, everything before an incomplete character. Invalid bytes are not
/// held back.
pub fn boundary(kind: DataKind, stored: &[u8]) -> usize {
    match kind {
        DataKind::Json | DataKind::Base64 => stored.len(),
        DataKind::Text => text_boundary(stored),
        DataKind::Converted(encoding) if encoding.is_single_byte() => stored.len(),
        DataKind::Converted(encoding) => {
            let is_whole =
                |end: &usize| encoding.decode_without_bom_handling_and_without_replacement(&stored[..*end]).is_some();
            // A character has at most four bytes.
            let mut ends = (stored.len().saturating_sub(3)..=stored.len()).rev();
            ends.find(is_whole).unwrap_or(stored.len())
        }
    }
}

fn text_boundary(stored: &[u8]) -> usize {
    let start = stored.len().saturating_sub(3);
    let lead = stored[start..].iter().rposition(|byte| *byte >= 0xC0).map_or(stored.len(), |at| start + at);
    match std::str::from_utf8(&stored[lead..]) {
        Err(error) if error.error_len().is_none() => lead + error.valid_up_to(),
        _ => stored.len(),
    }
}

#[cfg(test)]
mod tests;
