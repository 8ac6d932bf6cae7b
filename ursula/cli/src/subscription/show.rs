//! Subscriptions as text.

use std::cmp::Reverse;
use std::time::Duration;

use humantime::format_duration;
use serde_json::Value;
use ursula_common::clock::SystemClock;
use ursula_common::{Clock, Millis};

use crate::advice::Advice;
use crate::stream::{counted, printable};

/// The fields that `ursula subscription show` prints: their names there, and where they are in a response.
const SHOWN: [(&str, &str); 26] = [
    ("id", "/id"),
    ("type", "/type"),
    ("status", "/status"),
    ("failure", "/failure"),
    ("missed", "/missed/count"),
    ("last_missed", "/missed/last/stream"),
    ("missed_as", "/missed/last/reason"),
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
    ("retry_reason", "/retry_reason"),
    ("replaying", "/replaying"),
    ("omits_idle", "/omits_idle"),
];

/// One line for a list.
pub(super) fn line(found: &Value) -> String {
    let fields = ["id", "type", "status", "description"].map(|name| text(&found[name]).unwrap_or_default());
    fields.join("  ").trim_end().to_owned()
}

/// All fields, the failures, and one line for each stream with the offset up to which it was processed, and its holder.
/// `replay` is the command that replays dead letters. Each list of streams ends after `streams_max` of them.
pub(super) fn about(found: &Value, replay: &Advice, streams_max: usize) -> String {
    let mut rows: Vec<Row> = SHOWN.iter().filter_map(|(name, at)| Some((*name, text(found.pointer(at)?)?))).collect();

    rows.extend(backlog(&found["backlog"]));
    if found["dead_letter"].is_object() {
        rows.extend(dead_letters(found, replay));
    }

    let mut streams: Vec<&Value> = found["streams"].as_array().into_iter().flatten().collect();
    streams.sort_by_key(|stream| stream["path"].as_str());
    let mut failing_streams: Vec<&Value> =
        streams.iter().copied().filter(|stream| stream["attempts"].is_u64()).collect();
    failing_streams.sort_by_key(|stream| Reverse(stream["attempts"].as_u64()));

    for stream in failing_streams.iter().take(streams_max) {
        rows.extend(failing(stream));
        rows.extend(reason(stream));
    }
    rows.extend(omitted(failing_streams.len(), streams_max, "failing stream"));

    for stream in streams.iter().take(streams_max) {
        let fields = ["path", "acked_offset", "holder"].iter().filter_map(|name| text(&stream[name]));
        rows.push(("stream", fields.collect::<Vec<_>>().join("  ")));
    }
    rows.extend(omitted(streams.len(), streams_max, "stream"));

    let lines: Vec<String> = rows.iter().map(|(name, value)| format!("{name:<14}{value}")).collect();
    lines.join("\n")
}

/// The name and the value in a line.
type Row = (&'static str, String);

/// The row of the work that is not done.
fn backlog(backlog: &Value) -> Option<Row> {
    let streams = backlog["streams"].as_u64()?;
    let age = Duration::from_secs(backlog["age_seconds"].as_u64()?);

    let about = if backlog["is_estimate"] == true { "about " } else { "" };
    let waiting =
        format!("{about}{}, the oldest event has waited {}", counted(streams, "stream"), format_duration(age));
    Some(("backlog", if streams == 0 { "none".to_owned() } else { waiting }))
}

/// The row of a stream whose next message has failed.
fn failing(stream: &Value) -> Option<Row> {
    let attempts = stream["attempts"].as_u64()?;
    let mut value = format!("{}  attempts {attempts}", text(&stream["path"])?);
    if let Some(at) = stream["retry_at"].as_u64() {
        value += &format!(", next in {} s", Millis(at).since(SystemClock.now()).as_secs());
    }
    Some(("failing", value))
}

/// The row at the end of a list that has more than `shown` entries.
fn omitted(all: usize, shown: usize, noun: &str) -> Option<Row> {
    if all <= shown {
        return None;
    }

    let rest = counted((all - shown) as u64, noun);
    Some(("omitted", format!("{rest}; --json or a pipe gets all")))
}

/// The row that follows that of a failure.
fn reason(failure: &Value) -> Option<Row> {
    Some(("reason", text(&failure["reason"])?))
}

/// The rows about the dead letters that were not replayed.
fn dead_letters(found: &Value, replay: &Advice) -> Vec<Row> {
    let dead = &found["dead_letters"];
    let count = dead["count"].as_u64();
    let value = match (count, dead["is_partial"] == true) {
        (None, _) => "unknown: the gateway cannot read their stream".to_owned(),
        (Some(0), true) => "unknown: the gateway has read only a part of their stream".to_owned(),
        (Some(count), true) => format!("at least {count}"),
        (Some(count), false) => count.to_string(),
    };

    let mut rows = vec![("dead_letters", value)];
    rows.extend(text(&dead["last"]["stream"]).map(|stream| ("last_dead", stream)));
    rows.extend(reason(&dead["last"]));

    if count.is_some_and(|count| count > 0) {
        rows.push(("replay_with", replay.to_string()));
    }
    rows
}

/// The warning for the deletion of a subscription, from its description.
pub(super) fn dropped_work(found: &Value) -> Option<String> {
    let lists_work = found["has_backlog"] == true || found["streams"][0].is_object();
    let streams = match found["backlog"]["streams"].as_u64() {
        Some(streams @ 1..) => counted(streams, "stream"),
        // The server has not finished its first count.
        None if lists_work => "some streams".to_owned(),
        _ => return None,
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
        Value::String(text) => Some(printable(&text.replace(char::is_control, " "))),
        value => Some(value.to_string()),
    }
}
