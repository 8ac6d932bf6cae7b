//! Turns one stream into its lines, a page at a time. Does not know whether they are printed or held for later.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Method;
use serde_json::value::{RawValue, to_raw_value};
use ursula_client::request::{Repeat, Request, Response, encoded};
use ursula_client::{Attributes, Client, ContentKind, Error, Info, List, Offset, Stream, StreamDetails};
use ursula_common::ClientOffset;

use super::snapshots::Snapshots;
use super::{Target, invalid, lost};
use crate::failure::Failure;
use crate::stream::archive::{
    Description, Gap, Kept, Line, Record, SnapshotPart, beginning, converted_charset, position,
};
use crate::stream::copy::fork_without_snapshot;
use crate::stream::filter::unconfirmed;
use crate::stream::sink::json_line;
use crate::stream::timers::Listed;
use crate::time_flag::rfc3339;

/// The records of one request. The server also ends a page after 4 MiB of content.
const PAGE_RECORDS: u32 = 10_000;
/// The bytes of a snapshot in one line. Other tools limit the length of lines.
const PART_BYTES: usize = 1 << 20;
/// How often the beginning of a stream is read while new snapshots trim it.
const BEGIN_ATTEMPTS: u32 = 10;

pub(super) struct Reader<'a, T> {
    pub(super) client: &'a Client,
    pub(super) target: &'a mut T,
}

/// A stream at the moment when its export begins.
struct Begun {
    info: Info,
    snapshots: Snapshots,
    attributes: Attributes,
    timers: Vec<Box<RawValue>>,
    /// Its first records, unless it is empty.
    page: Option<Page>,
}

/// What a stream has at an offset.
enum Page {
    Records(Response),
    /// An operator has accepted the loss of the records up to this offset.
    LostUntil(Offset),
}

impl<T: Target> Reader<'_, T> {
    /// Prints a stream up to the tail that it has now.
    pub(super) async fn stream(&mut self, listed: &StreamDetails, rank: Option<u64>) -> Result<(), Failure> {
        let stream = self.client.stream(&listed.name);
        let Begun { info, snapshots, attributes, timers, page } = match self.begin(&stream, listed).await {
            Err(failure) if matches!(failure.code.as_deref(), Some("stream_not_found" | "stream_gone")) => {
                self.target.say(&format!("{} was deleted during the export, and is left out", listed.name));
                return Ok(());
            }
            begun => begun?,
        };
        if snapshots.lacks_state {
            self.target.say(&format!(
                "{} has no room for a snapshot with the state of its fold: the state of a copy will be incomplete",
                listed.name
            ));
        }
        if snapshots.is_empty() && info.earliest_offset.is_some() && info.earliest_offset <= info.fork_offset {
            self.target.say(&fork_without_snapshot(&listed.name));
        }
        self.target.totals().streams += 1;
        let description = description(&listed.name, &info, &attributes, rank, timers)?;
        self.target.write(json_line(&Line::Stream(Box::new(description)))).await?;
        let printed = self.records(&stream, &info, page, snapshots).await;
        // Forks of one source share offsets, so the server cannot tell that a page is meant to be of another one.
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
        mut page: Option<Page>,
        mut snapshots: Snapshots,
    ) -> Result<(), Failure> {
        let mut at = beginning(info.earliest_offset.as_ref()).map_err(invalid)?;
        let end = position(&info.tail.to_string()).map_err(invalid)?;
        let mut offset = info.earliest_offset.clone().unwrap_or_else(|| first_offset(&info.tail));
        self.snapshot(stream, &mut snapshots, at).await?;

        while let Some(read) = page {
            let began = at;
            offset = match read {
                Page::Records(response) => self.page_lines(stream, info, &response, &mut snapshots, &mut at).await?,
                Page::LostUntil(next) => {
                    let gap = Gap { stream: stream.name().to_owned(), offset, next: next.min(info.tail.clone()) };
                    self.gap(stream, gap, &mut snapshots, &mut at).await?
                }
            };

            page = match at {
                _ if at == end => None,
                _ if at == began || at > end => {
                    return Err(invalid(format!("the records do not end at {}", info.tail)));
                }
                _ => Some(self.page(stream, &offset.to_string(), &info.tail).await.map_err(lost)?),
            };
        }
        if snapshots.is_empty() { Ok(()) } else { Err(invalid("none of them ends at the offset of a snapshot")) }
    }

    /// Prints a page with its snapshots, and returns the offset after it.
    async fn page_lines(
        &mut self,
        stream: &Stream,
        info: &Info,
        response: &Response,
        snapshots: &mut Snapshots,
        at: &mut u64,
    ) -> Result<Offset, Failure> {
        if response.header("stream-has-more").is_none() {
            return Err(unconfirmed());
        }

        let mut lines = String::new();
        for (line, next) in self.lines(stream, info, &response.body, at).await? {
            lines += &line;
            if snapshots.has(next) {
                self.target.write(std::mem::take(&mut lines)).await?;
                self.snapshot(stream, snapshots, next).await?;
            }
        }
        self.target.write(lines).await?;
        Ok(response.next_offset()?)
    }

    /// Prints a gap, and returns the offset after it. A copy has no place for the snapshots within it or at its end.
    async fn gap(
        &mut self,
        stream: &Stream,
        gap: Gap,
        snapshots: &mut Snapshots,
        at: &mut u64,
    ) -> Result<Offset, Failure> {
        let next = gap.next.clone();
        *at = position(&next.to_string()).map_err(invalid)?;
        snapshots.trim(*at + 1);

        let name = stream.name();
        self.target.say(&format!("{name} has lost its records from {} to {next}, and its snapshots there", gap.offset));
        self.target.totals().gaps += 1;
        self.target.write(json_line(&Line::Gap(gap))).await?;
        Ok(next)
    }

    /// Prints the snapshot at a position, if there is one.
    async fn snapshot(&mut self, stream: &Stream, snapshots: &mut Snapshots, at: u64) -> Result<(), Failure> {
        let Some((held, data)) = snapshots.take(at)? else { return Ok(()) };
        self.target.totals().snapshots += 1;
        for (part, bytes) in (0..).zip(data.chunks(PART_BYTES).chain(data.is_empty().then_some(&[][..]))) {
            self.target
                .write(json_line(&Line::Snapshot(SnapshotPart {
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
    async fn begin(&mut self, stream: &Stream, listed: &StreamDetails) -> Result<Begun, Failure> {
        // Before the tail, so that the export cannot lack both a timer and its event.
        let mut timers = if listed.timers > 0 { Some(pending_timers(stream).await?) } else { None };

        for _ in 0..BEGIN_ATTEMPTS {
            let (first, mut snapshots) = (stream.info().await.map_err(lost)?, Snapshots::new());
            if timers.is_none() && !is_as_listed(listed, &first) {
                timers = Some(pending_timers(stream).await?);
                continue;
            }

            let mut info = first.clone();
            if first.snapshot_offset.is_some() {
                snapshots.read(stream, self.target).await?;
                // The tail must not be before a snapshot.
                info = stream.info().await.map_err(lost)?;
            }
            let attributes = self.attributes(listed, &mut info).await?;

            snapshots.add_state(self.client, stream, &info, self.target).await?;
            let start = beginning(info.earliest_offset.as_ref()).map_err(invalid)?;
            let end = position(&info.tail.to_string()).map_err(invalid)?;
            self.target.reserve(end.saturating_sub(start))?;
            let mut page = None;
            if start != end {
                // A retention may trim the stream between the requests.
                let read = self.page(stream, "-1", &info.tail).await.map_err(lost)?;
                if let Page::Records(response) = &read {
                    let earliest = response.header("stream-earliest-offset").map(Offset::from);
                    info.earliest_offset = earliest.map(|at| at.min(info.tail.clone()));
                }
                page = Some(read);
            }
            snapshots.trim(beginning(info.earliest_offset.as_ref()).map_err(invalid)?);
            let has_changed = first.snapshot_offset.is_some() || first.earliest_offset != info.earliest_offset;
            let lacks_snapshot = snapshots.is_empty() && has_changed && {
                let now = stream.info().await.map_err(lost)?;
                now.snapshot_offset.is_some() && now.snapshot_offset >= now.earliest_offset
            };
            if !lacks_snapshot && first.created_at == info.created_at {
                return Ok(Begun { info, snapshots, attributes, timers: timers.unwrap_or_default(), page });
            }
        }
        Err(Failure::refused("its snapshots are replaced faster than they can be read: export again"))
    }

    /// The attributes that a stream has together with the end in `info`. If it has changed, both come from a new list, because only
    /// that has them of one moment. A new stream of the same name was not selected, so it counts as a deletion.
    async fn attributes(&self, listed: &StreamDetails, info: &mut Info) -> Result<Attributes, Failure> {
        if is_as_listed(listed, info) {
            return Ok(listed.attributes.clone());
        }

        let first = self.client.streams(List::prefix(&listed.name).limit(1)).next().await.transpose()?;
        let Some(now) = first.filter(|now| now.name == listed.name && now.created_at == listed.created_at) else {
            return Err(Failure { code: Some("stream_gone".to_owned()), ..Failure::refused("the stream was deleted") });
        };

        (info.tail, info.is_closed, info.appended_at) = (now.tail, now.is_closed, now.appended_at);
        Ok(now.attributes)
    }

    async fn page(&self, stream: &Stream, from: &str, tail: &Offset) -> Result<Page, Error> {
        match self.read(stream, from, &tail.to_string(), &format!("&format=records&limit={PAGE_RECORDS}")).await {
            Ok(response) => Ok(Page::Records(response)),
            Err(error) => error.end_of_loss().map(Page::LostUntil).ok_or(error),
        }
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
        let (mut records, mut is_stored_form) = (Vec::new(), converted_charset(content_type).is_none());
        // A line of the server lacks only these fields. To serialize it again would double the CPU time of an export.
        let head = format!(r#"{{"kind":"record","stream":{},"#, serde_json::json!(stream.name()));
        let mut lines = Vec::new();
        for line in str::from_utf8(page).map_err(invalid)?.lines().filter(|line| !line.is_empty()) {
            let record: Record<'_> = serde_json::from_str(line).map_err(invalid)?;
            let fields = line.strip_prefix('{').ok_or_else(|| invalid("a line is no object"))?;
            let (offset, next) = (position(&record.offset).map_err(invalid)?, position(&record.next).map_err(invalid)?);
            if offset != *at || next <= offset {
                return Err(invalid(format!("the record at {} does not follow the one before", record.offset)));
            }
            let length = (next - offset) as usize;
            // In records, the server escapes the line separators of Unicode.
            is_stored_form &= !is_json || record.data.is_some_and(|data| data.get().len() + 1 == length);
            records.push((Record { stream: stream.name().into(), ..record }, length));
            lines.push(([head.as_str(), fields, "\n"].concat(), next));
            *at = next;
        }
        let content = match (records.first(), records.last()) {
            (Some((first, _)), Some((last, _))) if !is_stored_form => {
                Some(self.read(stream, &first.offset, &last.next, "").await.map_err(lost)?.body)
            }
            _ => None,
        };
        self.target.totals().records += records.len() as u64;
        let Some(content) = &content else { return Ok(lines) };
        take_stored_form(&mut records, content, is_json).ok_or_else(|| invalid("the content has other records"))?;
        let line = |(record, length)| {
            end += length as u64;
            (json_line(&Line::Record(record)), end)
        };
        Ok(records.into_iter().map(line).collect())
    }
}

/// The offset of the first byte of the stream with this tail.
fn first_offset(tail: &Offset) -> Offset {
    let Ok(tail) = tail.to_string().parse::<ClientOffset>() else { return tail.clone() };
    Offset::from(ClientOffset { at: tail.at.first(), ..tail }.to_string().as_str())
}

/// Whether the attributes and timers in the list belong to this content.
fn is_as_listed(listed: &StreamDetails, info: &Info) -> bool {
    let is_same_content = listed.tail == info.tail && listed.earliest_offset == info.earliest_offset;

    is_same_content && listed.is_closed == info.is_closed && listed.created_at == info.created_at
}

async fn pending_timers(stream: &Stream) -> Result<Vec<Box<RawValue>>, Failure> {
    let found = stream.timers().await.map_err(lost)?;
    found.timers.iter().map(|timer| to_raw_value(&Listed::of(timer)).map_err(invalid)).collect()
}

fn description(
    name: &str,
    info: &Info,
    attributes: &Attributes,
    recent_rank: Option<u64>,
    timers: Vec<Box<RawValue>>,
) -> Result<Description, Failure> {
    Ok(Description {
        stream: name.to_owned(),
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
        attributes: RawValue::from_string(attributes.text().to_owned()).map_err(invalid)?,
        timers,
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
