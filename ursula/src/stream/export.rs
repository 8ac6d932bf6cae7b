//! `ursula stream export`: prints streams in the format of docs/export.md. Holds one page of one stream at a time, and prints the last
//! line only if nothing is missing.

use std::io::IsTerminal;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Method;
use serde_json::value::RawValue;
use ursula_client::request::{Repeat, Request, Response, encoded};
use ursula_client::{Client, ContentKind, Error, Info, Offset, Stream, StreamDetails};
use ursula_common::Clock;
use ursula_common::clock::SystemClock;

use super::archive::{Beginning, Description, Kept, Line, Record, Totals, VERSION, beginning, other_charset, position};
use super::filter::unconfirmed;
use super::http::reworded;
use super::sink::{Sink, json_line};
use super::terminal::{Meter, counted, printable};
use crate::cluster::failure::{End, Failure};
use crate::cluster::paint::size;
use crate::time_flag::{date_of, rfc3339};

/// The records of one request. The server also ends a page after 4 MiB of content.
const PAGE_RECORDS: u32 = 10_000;

struct Exporter<'a> {
    client: &'a Client,
    sink: Sink,
    meter: Meter,
    totals: Totals,
    bytes: u64,
    /// The number of streams that have snapshots.
    with_snapshots: u64,
}

/// Prints all streams with a prefix.
pub(super) async fn export(client: &Client, prefix: &str) -> Result<(), Failure> {
    // Progress would stand between the lines.
    let meter = Meter::new(!std::io::stdout().is_terminal());
    let mut exporter =
        Exporter { client, sink: Sink::new(), meter, totals: Totals::default(), bytes: 0, with_snapshots: 0 };
    exporter.all(prefix).await.map_err(|failure| match failure.end {
        End::Unread => failure,
        End::Refused | End::Late | End::Unknown | End::Interrupted => {
            Failure { text: printable(&format!("{}; the export is incomplete", failure.text)), ..failure }
        }
    })
}

impl Exporter<'_> {
    async fn all(&mut self, prefix: &str) -> Result<(), Failure> {
        let exported_at = Some(rfc3339(date_of(SystemClock.now())));
        let mut streams = self.client.streams(prefix);
        // A request that is refused from the beginning prints nothing.
        let mut next = streams.next().await.transpose()?;
        self.write(json_line(&Line::Export(Beginning { version: VERSION, prefix: prefix.to_owned(), exported_at })))
            .await?;
        while let Some(listed) = next {
            let exported = self.stream(&listed).await;
            exported.map_err(|failure| Failure { text: format!("{}: {}", listed.name, failure.text), ..failure })?;
            next = streams.next().await.transpose()?;
        }
        self.write(json_line(&Line::End(self.totals))).await?;
        if self.with_snapshots > 0 {
            self.meter.say(&format!("the snapshots of {} are not exported", counted(self.with_snapshots, "stream")));
        }
        self.meter.say(&format!("exported {}", summary(self.totals, self.bytes)));
        Ok(())
    }

    /// Prints a stream up to the tail that it has now.
    async fn stream(&mut self, listed: &StreamDetails) -> Result<(), Failure> {
        let stream = self.client.stream(&listed.name);
        let (info, page) = match self.begin(&stream).await {
            Err(error) if matches!(error.code(), Some("stream_not_found" | "stream_gone")) => {
                self.meter.say(&format!("{} was deleted during the export, and is left out", listed.name));
                return Ok(());
            }
            begun => begun.map_err(lost)?,
        };
        let description = description(listed, &info)?;
        self.totals.streams += 1;
        self.with_snapshots += u64::from(info.snapshot_offset.is_some());
        self.write(json_line(&Line::Stream(Box::new(description)))).await?;
        let printed = self.records(&stream, &info, page).await;
        // Forks of one source have the same offsets, so the server cannot tell that a page is meant to be of another one.
        if info.fork_offset.is_some() && stream.info().await.map_err(lost)?.created_at != info.created_at {
            return Err(Failure::refused("the stream was deleted and created again while it was read: export again"));
        }
        printed
    }

    /// Prints the records from the first page to the tail.
    async fn records(&mut self, stream: &Stream, info: &Info, mut page: Option<Response>) -> Result<(), Failure> {
        let mut at = beginning(info.earliest_offset.as_ref()).map_err(invalid)?;
        let end = position(&info.tail.to_string()).map_err(invalid)?;
        while let Some(response) = page {
            if response.header("stream-has-more").is_none() {
                return Err(unconfirmed());
            }
            let began = at;
            let lines = self.lines(stream, info, &response.body, &mut at).await?;
            self.write(lines).await?;
            let next = response.next_offset()?.to_string();
            page = match at {
                _ if at == end => None,
                _ if at == began || at > end => {
                    return Err(invalid(format!("the records do not end at {}", info.tail)));
                }
                _ => Some(self.page(stream, &next, &info.tail).await.map_err(lost)?),
            };
        }
        Ok(())
    }

    /// The stream as it is now, and its first page unless it is empty.
    async fn begin(&self, stream: &Stream) -> Result<(Info, Option<Response>), Error> {
        let mut info = stream.info().await?;
        if beginning(info.earliest_offset.as_ref()) == position(&info.tail.to_string()) {
            return Ok((info, None));
        }
        // A retention may trim the stream between the two requests.
        let page = self.page(stream, "-1", &info.tail).await?;
        info.earliest_offset = page.header("stream-earliest-offset").map(|at| Offset::from(at).min(info.tail.clone()));
        Ok((info, Some(page)))
    }

    async fn page(&self, stream: &Stream, from: &str, tail: &Offset) -> Result<Response, Error> {
        self.read(stream, from, &tail.to_string(), &format!("&format=records&limit={PAGE_RECORDS}")).await
    }

    async fn read(&self, stream: &Stream, from: &str, until: &str, how: &str) -> Result<Response, Error> {
        let path = format!("{}?offset={}&until={}{how}", stream.path(), encoded(from), encoded(until));
        self.client.send(&Request::new(Method::GET, path, Repeat::Read)).await
    }

    /// The lines for a page, which must begin at the position `at`. Moves that position.
    async fn lines(&mut self, stream: &Stream, info: &Info, page: &Bytes, at: &mut u64) -> Result<String, Failure> {
        let content_type = info.settings.content_type.as_deref().unwrap_or_default();
        let is_json = ContentKind::of(content_type) == ContentKind::Json;
        let (mut records, mut is_stored_form) = (Vec::new(), other_charset(content_type).is_none());
        for line in page.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            let record: Record<'_> = serde_json::from_slice(line).map_err(invalid)?;
            let (offset, next) = (position(&record.offset).map_err(invalid)?, position(&record.next).map_err(invalid)?);
            if offset != *at || next <= offset {
                return Err(invalid(format!("the record at {} does not follow the one before", record.offset)));
            }
            let length = (next - offset) as usize;
            // In records, the server escapes the line separators of Unicode.
            is_stored_form &= !is_json || record.data.is_some_and(|data| data.get().len() + 1 == length);
            records.push((Record { stream: stream.name().into(), ..record }, length));
            *at = next;
        }
        let content = match (records.first(), records.last()) {
            (Some((first, _)), Some((last, _))) if !is_stored_form => {
                Some(self.read(stream, &first.offset, &last.next, "").await.map_err(lost)?.body)
            }
            _ => None,
        };
        self.totals.records += records.len() as u64;
        if let Some(content) = &content {
            take_stored_form(&mut records, content, is_json).ok_or_else(|| invalid("the content has other records"))?;
        }
        Ok(records.into_iter().map(|(record, _)| json_line(&Line::Record(record))).collect())
    }

    async fn write(&mut self, lines: String) -> Result<(), Failure> {
        self.sink.write(lines.as_bytes()).await?;
        self.bytes += lines.len() as u64;
        self.meter.show(|| format!("exporting: {}", summary(self.totals, self.bytes)));
        Ok(())
    }
}

fn description(listed: &StreamDetails, info: &Info) -> Result<Description, Failure> {
    Ok(Description {
        stream: listed.name.clone(),
        content_type: info.settings.content_type.clone().unwrap_or_default(),
        closed: info.is_closed,
        earliest: info.earliest_offset.clone(),
        tail: info.tail.clone(),
        created_at: info.created_at.map(rfc3339),
        appended_at: info.appended_at.map(rfc3339),
        forked_from: info.forked_from.clone(),
        fork_offset: info.fork_offset.clone(),
        settings: Kept::of(&info.settings),
        attributes: RawValue::from_string(listed.attributes.text().to_owned()).map_err(invalid)?,
    })
}

/// Replaces the values of records, which have these stored lengths, by the parts of their `content`. `None` if it has another size.
fn take_stored_form<'a>(records: &mut [(Record<'a>, usize)], content: &'a [u8], is_json: bool) -> Option<()> {
    // In an array, a comma or the bracket follows each message.
    let mut rest = if is_json { content.strip_prefix(b"[")? } else { content };
    for (record, length) in records {
        let stored = rest.split_off(..*length)?;
        (record.data, record.base64) = match is_json {
            true => (Some(serde_json::from_slice(&stored[..*length - 1]).ok()?), None),
            false => (None, Some(STANDARD.encode(stored))),
        };
    }
    rest.is_empty().then_some(())
}

fn summary(totals: Totals, bytes: u64) -> String {
    format!("{} with {}, {}", counted(totals.streams, "stream"), counted(totals.records, "record"), size(bytes))
}

/// The failure for an error of a read. The usual advice names flags of `read`.
fn lost(error: Error) -> Failure {
    match error.code() {
        Some(code @ ("offset_gone" | "stream_not_found" | "stream_gone")) => {
            reworded(&error, format!("the stream was trimmed or deleted while it was read ({code}): export again"))
        }
        Some("history_damaged") => reworded(&error, error.message().to_owned()),
        _ => error.into(),
    }
}

fn invalid(why: impl std::fmt::Display) -> Failure {
    Failure::refused(format!("the server sent invalid records: {why}"))
}
