//! `ursula stream ls`: prints the names of streams, or their details.

use std::num::NonZeroU32;

use clap::Args;
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;
use ursula_client::{Client, List, Offset, StreamDetails};
use ursula_common::Millis;

use super::events::Lines;
use super::filter::filter_of;
use super::http::ServerFlags;
use super::sink::{Sink, json_line};
use super::terminal::printable;
use super::{deleted, other_buckets};
use crate::cluster::paint::size;
use crate::failure::Failure;
use crate::format::Format;
use crate::time_flag::{self, date_of, rfc3339};

/// Flags of `ursula stream ls`.
#[derive(Debug, Args)]
pub(super) struct ListFlags {
    /// Only names with this prefix.
    #[arg(value_name = "PREFIX", conflicts_with = "prefix")]
    beginning: Option<String>,
    /// The same.
    #[arg(long, default_value = "")]
    prefix: String,
    /// List the soft-deleted streams: id, time of deletion, deadline to undelete, bytes and name.
    #[arg(long, conflicts_with_all = ["recent", "long", "conditions", "contains", "at", "until", "folders", "limit"])]
    deleted: bool,
    /// Begin with the stream that has the latest append.
    #[arg(long)]
    recent: bool,
    /// Show the time of the last append, the size, whether the stream is closed, the name and the attributes.
    #[arg(long, short)]
    long: bool,
    /// Only streams whose attributes match this condition, such as /status=failed. Repeatable.
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Only streams whose name or attributes have this text, in any case. Repeatable.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    contains: Vec<String>,
    /// Only streams whose last append is of this time or later, such as 2030-01-31T12:00:00Z, 14:32Z or 1h (ago).
    #[arg(long, value_name = "TIME", value_parser = time_flag::past)]
    at: Option<Millis>,
    /// Only streams whose last append is before this time.
    #[arg(long, value_name = "TIME", value_parser = time_flag::past)]
    until: Option<Millis>,
    /// Join the names that have a / after the prefix to folders.
    #[arg(long, conflicts_with_all = ["recent", "contains", "at", "until"])]
    folders: bool,
    /// Stop after this many streams and folders.
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
}

impl ListFlags {
    fn prefix(&self) -> &str {
        self.beginning.as_ref().unwrap_or(&self.prefix)
    }
}

/// A stream with the fields of a list of the API.
#[derive(Serialize)]
struct Details<'a> {
    name: &'a str,
    content_type: &'a str,
    bytes: u64,
    tail: &'a Offset,
    earliest: Option<&'a Offset>,
    closed: bool,
    created_at: Option<String>,
    appended_at: Option<String>,
    forked_from: Option<&'a str>,
    fork_offset: Option<&'a Offset>,
    attributes: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timers: Option<NonZeroU32>,
}

/// Prints the list. If it is empty, tells people of another bucket that has streams.
pub(super) async fn list(
    client: &Client,
    server: &ServerFlags,
    flags: &ListFlags,
    format: Format,
) -> Result<(), Failure> {
    if flags.deleted {
        return deleted::list(client, flags.prefix(), format).await;
    }

    let has_printed = print_streams(client, flags, format).await?;
    if !has_printed && format == Format::Text {
        other_buckets::note_prefix(server, flags.prefix()).await;
    }
    Ok(())
}

/// Prints a line for each stream and folder. False if there is none.
async fn print_streams(client: &Client, flags: &ListFlags, format: Format) -> Result<bool, Failure> {
    let filter = filter_of(&flags.conditions, &flags.contains).ignore_case(true);
    if !(flags.recent || flags.long || flags.folders) && filter.is_empty() && flags.at.or(flags.until).is_none() {
        return names(client, flags, format).await;
    }
    let list = List::prefix(flags.prefix()).matching(filter);
    let list = flags.at.into_iter().fold(list, |list, at| list.at(date_of(at).into()));
    let list = flags.until.into_iter().fold(list, |list, until| list.until(date_of(until).into()));
    let list = flags.limit.into_iter().fold(if flags.recent { list.recent() } else { list }, List::limit);
    if flags.folders {
        let found = client.folders(list).await?;
        let folders = found.folders.iter().map(|folder| (folder, folder_line(folder, flags.long, format)));
        let streams = found.streams.iter().map(|stream| (&stream.name, line(stream, flags.long, format)));
        let mut lines: Vec<(&String, String)> = folders.chain(streams).collect();
        lines.sort();
        let text: String = lines.into_iter().map(|(_, line)| line).collect();
        Sink::new().write(text.as_bytes()).await?;
        return Ok(!text.is_empty());
    }

    let (mut streams, mut lines) = (client.streams(list), Lines::new());
    let mut has_printed = false;
    while let Some(stream) = lines.next_of(&mut streams, || None).await? {
        lines.push(&line(&stream, flags.long, format));
        has_printed = true;
    }
    Ok(has_printed)
}

/// Prints names alone, which every server can list. False if there is none.
async fn names(client: &Client, flags: &ListFlags, format: Format) -> Result<bool, Failure> {
    let (sink, mut after) = (Sink::new(), String::new());
    let mut left = flags.limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
    let mut has_printed = false;
    loop {
        let page = client.names(flags.prefix(), &after).await?;
        let lines: String = page.names.iter().take(left).map(|name| name_line(name, format)).collect();
        sink.write(lines.as_bytes()).await?;
        has_printed |= !lines.is_empty();
        left = left.saturating_sub(page.names.len());
        match page.next {
            Some(next) if left > 0 => after = next,
            _ => return Ok(has_printed),
        }
    }
}

fn name_line(name: &str, format: Format) -> String {
    match format {
        Format::Text => format!("{name}\n"),
        Format::Json => json_line(&json!({ "name": name })),
    }
}

fn folder_line(folder: &str, is_long: bool, format: Format) -> String {
    match format {
        Format::Text if is_long => row("-", "-", "folder", folder),
        Format::Text => format!("{folder}\n"),
        Format::Json => json_line(&json!({ "folder": folder })),
    }
}

fn line(stream: &StreamDetails, is_long: bool, format: Format) -> String {
    let (appended_at, attributes) = (stream.appended_at.map(rfc3339), stream.attributes.text());
    match format {
        _ if !is_long => name_line(&stream.name, format),
        Format::Text => {
            let state = if stream.is_closed { "closed" } else { "open" };
            let rest = if attributes == "{}" { stream.name.clone() } else { format!("{}  {attributes}", stream.name) };
            row(appended_at.as_deref().unwrap_or("-"), &size(stream.bytes), state, &rest)
        }
        Format::Json => json_line(&Details {
            name: &stream.name,
            content_type: &stream.content_type,
            bytes: stream.bytes,
            tail: &stream.tail,
            earliest: stream.earliest_offset.as_ref(),
            closed: stream.is_closed,
            created_at: stream.created_at.map(rfc3339),
            appended_at,
            forked_from: stream.forked_from.as_deref(),
            fork_offset: stream.fork_offset.as_ref(),
            attributes: serde_json::from_str(attributes).ok(),
            timers: NonZeroU32::new(stream.timers),
        }),
    }
}

/// The columns have fixed widths, because rows are printed as they arrive.
fn row(time: &str, size: &str, state: &str, rest: &str) -> String {
    format!("{time:<24}  {size:>8}  {state:<6}  {}\n", printable(rest))
}
