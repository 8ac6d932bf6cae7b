//! Prints events of many streams, a line for each.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::{FutureExt, Stream, StreamExt};
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::time::timeout;
use ursula_client::{Error, Event, EventData, Offset};

use super::sink::{Sink, json_line};
use super::terminal::{Meter, printable};
use crate::failure::Failure;
use crate::format::Format;
use crate::time_flag::rfc3339;

/// Lines are written when they have this size, or before a wait. A write for each line costs more than to find it.
const BUFFER_BYTES: usize = 64 << 10;
/// The time between updates of the progress.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// A message with the fields of a search of the API.
#[derive(Serialize)]
struct Record<'a> {
    stream: &'a str,
    offset: &'a Offset,
    next: &'a Offset,
    time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    joined: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
}

/// Lines on their way to standard output.
pub(super) struct Lines {
    sink: Sink,
    buffer: String,
}

impl Lines {
    pub(super) fn new() -> Lines {
        Lines { sink: Sink::new(), buffer: String::new() }
    }

    pub(super) fn push(&mut self, line: &str) {
        self.buffer.push_str(line);
    }

    /// The next event. Before a wait, an error or the end, it writes the lines.
    /// During a wait, when all lines are written, it calls `progress` and shows the result on a terminal.
    ///
    /// # Errors
    /// Those of the events and of the output.
    pub(super) async fn next_of<T>(
        &mut self,
        events: &mut (impl Stream<Item = Result<T, Error>> + Unpin),
        progress: impl Fn() -> Option<String>,
    ) -> Result<Option<T>, Failure> {
        let ready = events.next().now_or_never();
        if !matches!(ready, Some(Some(Ok(_)))) || self.buffer.len() >= BUFFER_BYTES {
            self.flush().await?;
        }
        if let Some(event) = ready {
            return Ok(event.transpose()?);
        }
        let mut meter = Meter::new(true);
        loop {
            if let Some(line) = progress() {
                meter.show(|| line);
            }
            if let Ok(event) = timeout(PROGRESS_INTERVAL, events.next()).await {
                return Ok(event.transpose()?);
            }
        }
    }

    /// # Errors
    /// Those of the output.
    pub(super) async fn flush(&mut self) -> Result<(), Failure> {
        self.sink.write(std::mem::take(&mut self.buffer).as_bytes()).await
    }
}

/// The line for a message.
///
/// # Errors
/// If the event is none, because its stream was trimmed.
pub(super) fn line(event: &Event, format: Format) -> Result<String, Failure> {
    let stream = &*event.stream;
    let (data, bytes): (Option<&RawValue>, _) = match &event.data {
        EventData::Json(json) => (serde_json::from_slice(json).ok(), None),
        EventData::Binary(bytes) => (None, Some(bytes)),
        _ => return Err(Failure::refused(format!("{stream} was trimmed while it was read: run the command again"))),
    };
    Ok(match (format, data, bytes) {
        (Format::Text, Some(data), _) => text_line(event, data.get()),
        (Format::Text, None, _) => {
            text_line(event, &bytes.map(|bytes| bytes.escape_ascii().to_string()).unwrap_or_default())
        }
        (Format::Json, ..) => {
            let (time, base64) = (event.time.map(rfc3339), bytes.map(|bytes| STANDARD.encode(bytes)));
            let joined = event.joined.as_deref();
            json_line(&Record { stream, offset: &event.offset, next: &event.next, time, joined, data, base64 })
        }
    })
}

/// The stream and the time of an event, with a text.
pub(super) fn text_line(event: &Event, text: &str) -> String {
    let time = event.time.map(rfc3339);
    printable(&format!("{}  {}  {text}", event.stream, time.as_deref().unwrap_or("-"))) + "\n"
}
