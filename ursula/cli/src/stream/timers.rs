//! `ursula stream set-timer`, `cancel-timer` and `timers`, and the form of timers in exports.

use std::time::Duration;

use clap::{ArgGroup, Args};
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use time::OffsetDateTime;
use ursula_client::{Attributes, PendingTimer, Stream, Timer};

use super::attributes::object_of;
use super::say;
use super::sink::{Sink, json_line};
use super::terminal::printable;
use crate::failure::Failure;
use crate::format::Format;
use crate::time_flag::{self, rfc3339};

/// The arguments of both changes.
#[derive(Debug, Args)]
pub(super) struct ChangeFlags {
    /// The name of the timer within the stream.
    id: String,
    /// An idempotency key: the same command with this id and key changes nothing a second time.
    #[arg(long)]
    key: Option<String>,
}

/// Flags of `ursula stream set-timer`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("time").args(["after", "at", "idle"]).required(true))]
pub(super) struct TimerFlags {
    #[command(flatten)]
    change: ChangeFlags,
    /// Fire after this time, such as 500ms, 30s, 10m, 1h30m or 7d.
    #[arg(long, value_name = "DURATION", value_parser = time_flag::duration, allow_hyphen_values = true)]
    after: Option<Duration>,
    /// Fire at this time, such as 2030-01-31T12:00:00Z; at once if it has passed.
    #[arg(long, value_name = "TIME", value_parser = time_flag::with_zone)]
    at: Option<OffsetDateTime>,
    /// Fire when the stream has had no append for this time.
    #[arg(long, value_name = "DURATION", value_parser = time_flag::duration, allow_hyphen_values = true)]
    idle: Option<Duration>,
    /// Append this message to a JSON stream.
    #[arg(long, value_name = "JSON", value_parser = message_of, allow_negative_numbers = true)]
    data: Option<Box<RawValue>>,
    /// Append this text; to a JSON stream as a string.
    #[arg(long, conflicts_with = "data")]
    text: Option<String>,
    /// Change the attributes with this JSON merge patch.
    #[arg(long, value_name = "JSON", value_parser = object_of)]
    attributes: Option<Box<RawValue>>,
    /// Close the stream.
    #[arg(long)]
    close: bool,
    /// Cancel the timer as soon as the attributes lack these values, such as '{"status":"running"}'.
    #[arg(long = "while", value_name = "JSON", value_parser = object_of)]
    condition: Option<Box<RawValue>>,
}

impl TimerFlags {
    fn timer(&self) -> Timer {
        let mut timer = match (self.at, self.idle) {
            (Some(at), _) => Timer::at(at.into()),
            (None, Some(idle)) => Timer::idle(idle),
            (None, None) => Timer::after(self.after.expect("the parser requires a time")),
        };
        if let Some(data) = &self.data {
            timer = timer.data(data);
        }
        if let Some(text) = &self.text {
            timer = timer.data(text);
        }
        if let Some(patch) = &self.attributes {
            timer = timer.attributes(patch);
        }
        if let Some(values) = &self.condition {
            timer = timer.only_while(values);
        }
        if let Some(key) = &self.change.key {
            timer = timer.key(key);
        }
        timer.close(self.close)
    }
}

/// Sets a timer. Returns the result as text and as JSON.
pub(super) async fn set(stream: &Stream, flags: &TimerFlags) -> Result<(String, Value), Failure> {
    stream.set_timer(&flags.change.id, flags.timer()).await?;
    let text = if flags.change.key.is_some() { "set, unless the key was known" } else { "set" };
    Ok((text.to_owned(), json!({ "id": flags.change.id })))
}

/// Cancels a timer. Returns the result as text and as JSON.
pub(super) async fn cancel(stream: &Stream, flags: &ChangeFlags) -> Result<(String, Value), Failure> {
    let mut text = "cancelled, if it was pending".to_owned();
    if let Some(key) = &flags.key {
        stream.cancel_timer_with_key(&flags.id, key).await?;
        text += " and the key was new";
    } else {
        stream.cancel_timer(&flags.id).await?;
    }
    Ok((text, json!({ "id": flags.id })))
}

/// Prints a line for each pending timer.
pub(super) async fn list(stream: &Stream, format: Format) -> Result<(), Failure> {
    let found = stream.timers().await?;
    let sink = Sink::new();
    for timer in found.timers.iter().map(Listed::of) {
        let line = match format {
            Format::Text => format!("{}  {}  {}", timer.due_at, timer.id, json_line(&timer.details)),
            Format::Json => json_line(&timer),
        };
        sink.write(format!("{}\n", printable(line.trim_end())).as_bytes()).await?;
    }
    if let Some(id) = found.incomplete {
        say(&printable(&format!("the timer {id} has fired without its patch: the attributes had no room for it")));
    }
    Ok(())
}

/// A pending timer with the fields of the API.
#[derive(Serialize)]
pub(super) struct Listed<'a> {
    id: &'a str,
    due_at: String,
    #[serde(flatten)]
    details: Details<'a>,
}

#[derive(Serialize)]
struct Details<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    idle_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    attributes: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    close: bool,
    #[serde(rename = "while", skip_serializing_if = "Option::is_none")]
    condition: Option<&'a RawValue>,
}

impl<'a> Listed<'a> {
    pub(super) fn of(timer: &'a PendingTimer) -> Listed<'a> {
        let raw = |object: &'a Attributes| serde_json::from_str(object.text()).ok();
        let details = Details {
            idle_ms: timer.idle.map(|idle| idle.as_millis() as u64),
            data: timer.data.as_deref(),
            attributes: timer.attributes.as_ref().and_then(raw),
            close: timer.close,
            condition: timer.only_while.as_ref().and_then(raw),
        };
        Listed { id: &timer.id, due_at: rfc3339(timer.due_at), details }
    }
}

fn message_of(text: &str) -> Result<Box<RawValue>, String> {
    serde_json::from_str(text).map_err(|error| format!("not a JSON message ({error}); --text takes plain text"))
}
