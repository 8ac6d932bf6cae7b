//! `ursula stream export`: prints streams in the format of docs/formats/export.md. Holds one page of one stream at a time, and prints
//! the last line only if nothing is missing.

mod snapshots;

use std::collections::BTreeMap;
use std::io::IsTerminal;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Method;
use serde_json::value::RawValue;
use ursula_client::request::{Repeat, Request, Response, encoded};
use ursula_client::{Client, ContentKind, Error, Info, List, Offset, Stream, StreamDetails};
use ursula_common::Clock;
use ursula_common::clock::SystemClock;

use self::snapshots::Snapshots;
use super::archive::{
    Beginning, Description, Kept, Line, Record, SnapshotPart, Totals, VERSION, beginning, other_charset, position,
};
use super::copy::fork_without_snapshot;
use super::filter::unconfirmed;
use super::http::reworded;
use super::sink::{Sink, json_line};
use super::terminal::{Meter, printable};
use crate::cluster::paint::size;
use crate::failure::{End, Failure};
use crate::time_flag::{date_of, rfc3339};

/// The records of one request. The server also ends a page after 4 MiB of content.
const PAGE_RECORDS: u32 = 10_000;
/// The bytes of a snapshot in one line. Other tools limit the length of lines.
const PART_BYTES: usize = 1 << 20;
/// How often the beginning of a stream is read while new snapshots trim it.
const BEGIN_ATTEMPTS: u32 = 10;

struct Exporter<'a> {
    client: &'a Client,
    sink: Sink,
    meter: Meter,
    totals: Totals,
    bytes: u64,
}

/// A stream at the moment when its export begins.
struct Begun {
    info: Info,
    snapshots: Snapshots,
    /// Its first records, unless it is empty.
    page: Option<Response>,
}

/// Prints all streams with a prefix.
pub(super) async fn export(client: &Client, prefix: &str) -> Result<(), Failure> {
    // Progress would stand between the lines.
    let meter = Meter::new(!std::io::stdout().is_terminal());
    let mut exporter = Exporter { client, sink: Sink::new(), meter, totals: Totals::default(), bytes: 0 };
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
        // A request that is refused from the beginning prints nothing.
        let ranks = self.ranks(prefix).await?;
        let mut streams = self.client.streams(prefix);
        let mut next = streams.next().await.transpose()?;
        self.write(json_line(&Line::Export(Beginning { version: VERSION, prefix: prefix.to_owned(), exported_at })))
            .await?;
        while let Some(listed) = next {
            let exported = self.stream(&listed, ranks.get(&listed.name).copied()).await;
            exported.map_err(|failure| Failure { text: format!("{}: {}", listed.name, failure.text), ..failure })?;
            next = streams.next().await.transpose()?;
        }
        self.write(json_line(&Line::End(self.totals))).await?;
        self.meter.say(&format!("exported {}", summary(self.totals, self.bytes)));
        Ok(())
    }

    /// For streams whose last appends are of one millisecond, how many of them are more recent.
    async fn ranks(&self, prefix: &str) -> Result<BTreeMap<String, u64>, Error> {
        let (mut ranks, mut time, mut rank) = (BTreeMap::new(), None, 0);
        let mut recent = self.client.streams(List::prefix(prefix).recent());
        while let Some(listed) = recent.next().await.transpose()? {
            rank = if time.replace(listed.appended_at) == Some(listed.appended_at) { rank + 1 } else { 0 };
            ranks.extend((rank > 0).then_some((listed.name, rank)));
        }
        Ok(ranks)
    }

    /// Prints a stream up to the tail that it has now.
    async fn stream(&mut self, listed: &StreamDetails, rank: Option<u64>) -> Result<(), Failure> {
        let stream = self.client.stream(&listed.name);
        let Begun { info, snapshots, page } = match self.begin(&stream).await {
            Err(failure) if matches!(failure.code.as_deref(), Some("stream_not_found" | "stream_gone")) => {
                self.meter.say(&format!("{} was deleted during the export, and is left out", listed.name));
                return Ok(());
            }
            begun => begun?,
        };
        if snapshots.lacks_state {
            self.meter.say(&format!(
                "{} has no room for a snapshot with the state of its fold: the state of a copy will be incomplete",
                listed.name
            ));
        }
        if snapshots.is_empty() && info.earliest_offset.is_some() && info.earliest_offset <= info.fork_offset {
            self.meter.say(&fork_without_snapshot(&listed.name));
        }
        self.totals.streams += 1;
        self.write(json_line(&Line::Stream(Box::new(description(listed, &info, rank)?)))).await?;
        let printed = self.records(&stream, &info, page, snapshots).await;
        // Forks of one source have the same offsets, so the server cannot tell that a page is meant to be of another one.
        if info.fork_offset.is_some() && stream.info().await.map_err(lost)?.created_at != info.created_at {
            return Err(Failure::refused("the stream was deleted and created again while it was read: export again"));
        }
        printed
    }

    /// Prints the records from the first page to the tail, and each snapshot after the records that it covers.
    async fn records(
        &mut self,
        stream: &Stream,
        info: &Info,
        mut page: Option<Response>,
        mut snapshots: Snapshots,
    ) -> Result<(), Failure> {
        let mut at = beginning(info.earliest_offset.as_ref()).map_err(invalid)?;
        let end = position(&info.tail.to_string()).map_err(invalid)?;
        self.snapshot(stream, &mut snapshots, at).await?;
        while let Some(response) = page {
            if response.header("stream-has-more").is_none() {
                return Err(unconfirmed());
            }
            let (began, mut lines) = (at, String::new());
            for (line, next) in self.lines(stream, info, &response.body, &mut at).await? {
                lines += &line;
                if snapshots.has(next) {
                    self.write(std::mem::take(&mut lines)).await?;
                    self.snapshot(stream, &mut snapshots, next).await?;
                }
            }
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
        if snapshots.is_empty() { Ok(()) } else { Err(invalid("none of them ends at the offset of a snapshot")) }
    }

    /// Prints the snapshot at a position, if there is one.
    async fn snapshot(&mut self, stream: &Stream, snapshots: &mut Snapshots, at: u64) -> Result<(), Failure> {
        let Some((held, data)) = snapshots.take(at)? else { return Ok(()) };
        self.totals.snapshots += 1;
        for (part, bytes) in (0..).zip(data.chunks(PART_BYTES).chain(data.is_empty().then_some(&[][..]))) {
            self.write(json_line(&Line::Snapshot(SnapshotPart {
                stream: stream.name().to_owned(),
                offset: held.offset.clone(),
                time: held.time.clone(),
                content_type: held.content_type.clone(),
                bytes: data.len() as u64,
                part,
                base64: STANDARD.encode(bytes),
            })))
            .await?;
        }
        Ok(())
    }

    /// Reads the beginning of a stream, until no new snapshot has trimmed it meanwhile.
    async fn begin(&self, stream: &Stream) -> Result<Begun, Failure> {
        for _ in 0..BEGIN_ATTEMPTS {
            let (first, mut snapshots) = (stream.info().await.map_err(lost)?, Snapshots::new());
            let mut info = first.clone();
            if first.snapshot_offset.is_some() {
                snapshots.read(stream).await?;
                // The tail must not be before a snapshot.
                info = stream.info().await.map_err(lost)?;
            }
            snapshots.add_state(self.client, stream, &info).await?;
            let mut page = None;
            if beginning(info.earliest_offset.as_ref()) != position(&info.tail.to_string()) {
                // A retention may trim the stream between the requests.
                let read = self.page(stream, "-1", &info.tail).await.map_err(lost)?;
                let earliest = read.header("stream-earliest-offset").map(Offset::from);
                (info.earliest_offset, page) = (earliest.map(|at| at.min(info.tail.clone())), Some(read));
            }
            snapshots.trim(beginning(info.earliest_offset.as_ref()).map_err(invalid)?);
            let has_changed = first.snapshot_offset.is_some() || first.earliest_offset != info.earliest_offset;
            let lacks_snapshot = snapshots.is_empty() && has_changed && {
                let now = stream.info().await.map_err(lost)?;
                now.snapshot_offset.is_some() && now.snapshot_offset >= now.earliest_offset
            };
            if !lacks_snapshot && first.created_at == info.created_at {
                return Ok(Begun { info, snapshots, page });
            }
        }
        Err(Failure::refused("its snapshots are replaced faster than they can be read: export again"))
    }

    async fn page(&self, stream: &Stream, from: &str, tail: &Offset) -> Result<Response, Error> {
        self.read(stream, from, &tail.to_string(), &format!("&format=records&limit={PAGE_RECORDS}")).await
    }

    async fn read(&self, stream: &Stream, from: &str, until: &str, how: &str) -> Result<Response, Error> {
        let path = format!("{}?offset={}&until={}{how}", stream.path(), encoded(from), encoded(until));
        self.client.send(&Request::new(Method::GET, path, Repeat::Read)).await
    }

    /// The lines for a page, each with the position after it. The page must begin at the position `at`, which moves.
    async fn lines(
        &mut self,
        stream: &Stream,
        info: &Info,
        page: &Bytes,
        at: &mut u64,
    ) -> Result<Vec<(String, u64)>, Failure> {
        let mut end = *at;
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
        let line = |(record, length)| {
            end += length as u64;
            (json_line(&Line::Record(record)), end)
        };
        Ok(records.into_iter().map(line).collect())
    }

    async fn write(&mut self, lines: String) -> Result<(), Failure> {
        self.sink.write(lines.as_bytes()).await?;
        self.bytes += lines.len() as u64;
        self.meter.show(|| format!("exporting: {}", summary(self.totals, self.bytes)));
        Ok(())
    }
}

fn description(listed: &StreamDetails, info: &Info, recent_rank: Option<u64>) -> Result<Description, Failure> {
    Ok(Description {
        stream: listed.name.clone(),
        content_type: info.settings.content_type.clone().unwrap_or_default(),
        closed: info.is_closed,
        earliest: info.earliest_offset.clone(),
        tail: info.tail.clone(),
        created_at: info.created_at.map(rfc3339),
        appended_at: info.appended_at.map(rfc3339),
        recent_rank,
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
    format!("{}, {}", totals.text(), size(bytes))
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
