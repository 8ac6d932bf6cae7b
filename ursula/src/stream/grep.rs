//! `ursula stream grep`: prints the messages of one stream or of many that have a text or match conditions.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;
use ursula_client::{Client, Event, EventData, Filter, Offset, Position, Search};
use ursula_common::Millis;

use super::filter::filter_of;
use super::say;
use super::sink::{Sink, json_line};
use super::terminal::printable;
use crate::failure::Failure;
use crate::format::Format;
use crate::time_flag::{self, date_of, rfc3339};

/// Flags of `ursula stream grep`.
#[derive(Debug, Args)]
pub(super) struct GrepFlags {
    /// The text to find. It is no regular expression.
    #[arg(required_unless_present = "conditions")]
    text: Option<String>,
    /// Search the streams with this prefix. The default is the whole bucket.
    #[arg(long, default_value = "")]
    prefix: String,
    /// Search only this stream.
    #[arg(long, value_name = "NAME", conflicts_with = "prefix")]
    stream: Option<String>,
    /// Treat upper and lower case alike in the text.
    #[arg(long, short, requires = "text")]
    ignore_case: bool,
    /// Only JSON messages that match this condition, such as /type=error or '/ms>500'. Repeatable.
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Only messages of this time or later, such as 2030-01-31T12:00:00Z, 14:32 (UTC) or 10m (ago).
    #[arg(long, value_name = "TIME", value_parser = time_flag::past)]
    at: Option<Millis>,
    /// Only messages before this time.
    #[arg(long, value_name = "TIME", value_parser = time_flag::past)]
    until: Option<Millis>,
    /// Print only the names of the streams that have a match.
    #[arg(long, short = 'l')]
    names_only: bool,
    /// Stop after this many lines.
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
}

/// A match with the fields of a search of the API.
#[derive(Serialize)]
struct Match<'a> {
    stream: &'a str,
    offset: &'a Offset,
    next: &'a Offset,
    time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
}

/// Prints a line for each match.
pub(super) async fn grep(client: &Client, flags: &GrepFlags, format: Format) -> Result<(), Failure> {
    let (sink, mut has_match) = (Sink::new(), false);
    let mut print = async |event: Event| {
        has_match = true;
        sink.write(line(&event, flags.names_only, format)?.as_bytes()).await
    };
    match &flags.stream {
        Some(name) => {
            let end = flags.until.map_or(Position::Now, |until| position(Millis(until.0.saturating_sub(1))));
            // A read from a time returns no snapshot in place of a trimmed beginning.
            let events = client.stream(name).read(position(flags.at.unwrap_or(Millis(0)))).to(end);
            let limit = if flags.names_only { Some(1) } else { flags.limit };
            let mut events = limit.into_iter().fold(events.matching(flags.filter()), ursula_client::Events::limit);
            while let Some(event) = events.next().await {
                print(event?).await?;
            }
        }
        None => {
            let mut matches = client.search(flags.search());
            while let Some(event) = matches.next().await {
                print(event?).await?;
            }
        }
    }
    if !has_match {
        say("nothing matches");
    }
    Ok(())
}

impl GrepFlags {
    fn filter(&self) -> Filter {
        filter_of(&self.conditions, self.text.as_slice()).ignore_case(self.ignore_case)
    }

    fn search(&self) -> Search {
        let search = Search::new(&self.prefix, self.filter());
        let search = self.at.into_iter().fold(search, |search, at| search.at(date_of(at).into()));
        let search = self.until.into_iter().fold(search, |search, until| search.until(date_of(until).into()));
        self.limit.into_iter().fold(if self.names_only { search.last(1) } else { search }, Search::limit)
    }
}

fn position(time: Millis) -> Position {
    Position::Time(date_of(time).into())
}

fn line(event: &Event, names_only: bool, format: Format) -> Result<String, Failure> {
    let (stream, time) = (&*event.stream, event.time.map(rfc3339));
    let (data, bytes): (Option<&RawValue>, _) = match &event.data {
        EventData::Json(json) => (serde_json::from_slice(json).ok(), None),
        EventData::Binary(bytes) => (None, Some(bytes)),
        _ => return Err(Failure::refused(format!("{stream} was trimmed during the search: run it again"))),
    };
    Ok(match format {
        Format::Text if names_only => format!("{stream}\n"),
        Format::Json if names_only => json_line(&json!({ "name": stream })),
        Format::Text => {
            let bytes = || bytes.map(|bytes| bytes.escape_ascii().to_string()).unwrap_or_default();
            let shown = data.map_or_else(bytes, |data| data.get().to_owned());
            printable(&format!("{stream}  {}  {shown}", time.as_deref().unwrap_or("-"))) + "\n"
        }
        Format::Json => {
            let base64 = bytes.map(|bytes| STANDARD.encode(bytes));
            json_line(&Match { stream, offset: &event.offset, next: &event.next, time, data, base64 })
        }
    })
}
