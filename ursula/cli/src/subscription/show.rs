//! Subscriptions as text.

use serde_json::Value;
use ursula_common::clock::SystemClock;
use ursula_common::{Clock, Millis};

/// The fields that `ursula subscription show` prints: their names there, and where they are in a response.
const SHOWN: [(&str, &str); 23] = [
    ("id", "/id"),
    ("type", "/type"),
    ("status", "/status"),
    ("failure", "/failure"),
    ("description", "/description"),
    ("pattern", "/pattern"),
    ("wake_stream", "/wake_stream"),
    ("webhook", "/webhook/url"),
    ("authorization", "/webhook/has_authorization"),
    ("lease_ttl_ms", "/lease_ttl_ms"),
    ("leases", "/leases"),
    ("leased", "/leased_streams"),
    ("created_at", "/created_at"),
    ("generation", "/generation"),
    ("holder", "/holder"),
    ("pending_only", "/pending_only"),
    ("dead_letter", "/dead_letter/stream"),
    ("max_attempts", "/dead_letter/max_attempts"),
    ("from", "/from"),
    ("retrying", "/retrying_streams"),
    ("replaying", "/replaying"),
    ("omits_idle", "/omits_idle"),
    ("has_backlog", "/has_backlog"),
];

/// One line for a list.
pub(super) fn line(found: &Value) -> String {
    let fields = ["id", "type", "status", "description"].map(|name| text(&found[name]).unwrap_or_default());
    fields.join("  ").trim_end().to_owned()
}

/// All fields, and one line for each stream with the offset up to which it was processed, and its holder.
pub(super) fn about(found: &Value) -> String {
    let shown = SHOWN.iter().filter_map(|(name, at)| Some((*name, text(found.pointer(at)?)?)));
    let mut lines: Vec<String> = shown.map(|(name, value)| format!("{name:<14}{value}")).collect();
    lines.extend(found["streams"].as_array().into_iter().flatten().filter_map(failing));
    for stream in found["streams"].as_array().into_iter().flatten() {
        let fields = ["path", "acked_offset", "holder"].iter().filter_map(|name| text(&stream[name]));
        lines.push(format!("{:<14}{}", "stream", fields.collect::<Vec<_>>().join("  ")));
    }
    lines.join("\n")
}

/// The line for a stream whose next message has failed.
fn failing(stream: &Value) -> Option<String> {
    let attempts = stream["attempts"].as_u64()?;
    let mut line = format!("{:<14}{}  attempts {attempts}", "failing", text(&stream["path"])?);
    if let Some(at) = stream["retry_at"].as_u64() {
        line += &format!(", next in {} s", Millis(at).since(SystemClock.now()).as_secs());
    }
    Some(line)
}

/// The warning for the deletion of a subscription, from its description with the pending streams.
pub(super) fn dropped_work(found: &Value) -> Option<String> {
    let listed = found["streams"].as_array()?.len();
    let streams = match listed {
        _ if found["has_backlog"] == true => format!("at least {} streams", listed.max(1)),
        0 => return None,
        1 => "1 stream".to_owned(),
        _ => format!("{listed} streams"),
    };
    Some(format!(
        "{streams} had pending work. A new subscription gets it only with --from start, together with all earlier events. \
         To change settings, use `ursula subscription update`"
    ))
}

/// A value on one line, whatever a client has put into it.
fn text(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.replace(char::is_control, " ")),
        value => Some(value.to_string()),
    }
}
