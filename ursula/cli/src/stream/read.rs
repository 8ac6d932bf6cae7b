//! Reads a stream page by page, or follows it live. Remembers the offset after the printed content, so that a user can continue there.

use std::borrow::Cow;
use std::cell::RefCell;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use http::Method;
use tokio::sync::Mutex;
use tokio::time::timeout;
use ursula_client::request::{Repeat, Request, encoded};
use ursula_client::{Client, ContentKind as Kind, Filter, Follow, LastOptions, Offset, Position, Stream};

use super::events::{self, Lines};
use super::filter::{FilterFlags, unconfirmed};
use super::http::ServerFlags;
use super::sink::{Sink, lines_of};
use super::{printable, say};
use crate::advice::Advice;
use crate::failure::{End, Failure};
use crate::format::Format;
use crate::time_flag;

/// Requests pages of 4 MiB instead of the whole stream, which bounds memory and what a lost connection costs.
const PAGE: u64 = 4 << 20;
/// Requests pages of this many objects, which are larger than small records.
const PAGE_RECORDS: u64 = 10_000;
/// How long a signal waits for output that the next program of a pipeline does not take.
const PRINT_PATIENCE: Duration = Duration::from_secs(5);

/// What `ursula stream read` and `tail` print.
#[derive(Debug, Args)]
pub(super) struct SelectionFlags {
    /// Begin with the first record of this time or later, such as 2030-01-31T12:00:00Z, 14:32Z, 10m (ago), or milliseconds
    /// since 1970.
    #[arg(long, value_name = "TIME", conflicts_with = "offset", value_parser = time_flag::for_server)]
    pub(super) at: Option<String>,
    /// Begin with the last N messages of a JSON stream, or records of any other.
    #[arg(long, short = 'n', value_name = "N", conflicts_with_all = ["offset", "at"])]
    last: Option<u64>,
    #[command(flatten)]
    filter: FilterFlags,
    /// Print each message or record as a JSON object on one line, with its offset and time.
    #[arg(long, visible_alias = "json")]
    records: bool,
}

/// Where `ursula stream read` ends.
#[derive(Debug, Args)]
pub(super) struct ReadFlags {
    /// Stop after this many messages of a JSON stream, records with --records, or else bytes. Bytes end with a record. With a
    /// filter, stop after this many matches.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Stop before this offset or time. With --last, print the last messages before it.
    #[arg(long, value_name = "POSITION", value_parser = time_flag::for_server)]
    pub(super) until: Option<String>,
}

/// A reader of one stream.
pub(super) struct Reader<'a> {
    client: &'a Client,
    server: &'a ServerFlags,
    stream: Stream,
    sink: &'a Sink,
    began: String,
    selection: &'a SelectionFlags,
    filter: Filter,
    /// The offset after the printed content; empty until the first response to a read from a time or of the last messages.
    next: RefCell<String>,
    /// Locked while the output may be ahead of `next`.
    printing: Mutex<()>,
}

/// The response to a read.
struct Page {
    kind: Kind,
    body: Bytes,
    next: String,
    up_to_date: bool,
    closed: bool,
    /// Whether the response covers the rest of a read with a filter or an end.
    is_rest: bool,
}

impl Reader<'_> {
    /// A reader that begins at `offset`, unless the selection has another beginning.
    pub(super) fn new<'a>(
        client: &'a Client,
        server: &'a ServerFlags,
        name: &str,
        sink: &'a Sink,
        offset: &str,
        selection: &'a SelectionFlags,
    ) -> Reader<'a> {
        let began = if selection.at.is_some() || selection.last.is_some() { String::new() } else { offset.to_owned() };
        let (next, printing) = (RefCell::new(began.clone()), Mutex::default());
        Reader {
            client,
            server,
            stream: client.stream(name),
            sink,
            began,
            selection,
            filter: selection.filter.filter(),
            next,
            printing,
        }
    }

    /// The query parameter with the current position.
    fn position(&self) -> String {
        let next = self.next();
        match &self.selection.at {
            Some(time) if next.is_empty() => format!("at={}", encoded(time)),
            _ => format!("offset={}", encoded(&next)),
        }
    }

    /// The offset after the printed content.
    pub(super) fn next(&self) -> String {
        self.next.borrow().clone()
    }

    /// Waits until the output ends at [`Reader::next`]. False if the output is blocked.
    pub(super) async fn finish_printing(&self) -> bool {
        timeout(PRINT_PATIENCE, self.printing.lock()).await.is_ok()
    }

    /// Adds to a failure where to continue.
    pub(super) fn reached(&self, failure: Failure) -> Failure {
        let next = self.next();
        match failure.end {
            End::Refused | End::Late if next != self.began => {
                // The failure names another offset if this one is gone.
                let is_gone = failure.code.as_deref() == Some("offset_gone");
                let advice = if is_gone { String::new() } else { format!(": continue with --offset {next}") };
                let text = format!("{}; everything before {next} is printed{advice}", failure.text);
                Failure { text, ..failure }
            }
            _ => failure,
        }
    }

    /// Reads up to the tail, the end or the limit. True if the stream is closed and ends there.
    ///
    /// # Errors
    /// Those of the gateway and of the sink.
    pub(super) async fn read(&self, flags: &ReadFlags) -> Result<bool, Failure> {
        self.check_name().await?;
        let until = match self.selection.last {
            Some(count) => Some(self.go_back(count, flags.until.as_deref()).await?.to_string()),
            None => flags.until.clone(),
        };
        self.read_pages(until.as_deref(), flags.limit).await
    }

    async fn read_pages(&self, until: Option<&str>, limit: Option<u64>) -> Result<bool, Failure> {
        let page_max = if self.selection.records { PAGE_RECORDS } else { PAGE };
        let (mut left, mut has_printed) = (limit.unwrap_or(u64::MAX), false);
        loop {
            let page = self.page(&format!("&limit={}", left.min(page_max)), until).await?;
            let content = printed(page.kind, &page.body)?;
            let count = match self.selection.records || page.kind == Kind::Json {
                true => lines_in(&content),
                false if self.filter.is_empty() => content.len() as u64,
                false if limit.is_some() && !page.is_rest && !content.is_empty() => self.matches_in(&page).await?,
                false => 0,
            };
            // Only the first record may exceed a limit in bytes.
            if has_printed && count > left {
                return Ok(false);
            }
            self.print(&content, page.next).await?;
            left = left.saturating_sub(count);
            if page.up_to_date || page.is_rest || left == 0 {
                return Ok(page.closed);
            }
            has_printed = true;
        }
    }

    /// The number of records in a filtered page, whose content does not keep them apart.
    async fn matches_in(&self, page: &Page) -> Result<u64, Failure> {
        let from = match (&*self.next(), &self.selection.at) {
            ("", Some(time)) => position_of(time)?,
            ("-1", _) => Position::Start,
            (next, _) => Offset::from(next).into(),
        };
        let events = self.stream.read(from).to(Offset::from(&*page.next)).matching(self.filter.clone());
        Ok(events.into_vec().await?.len() as u64)
    }

    /// Reads up to the tail and continues with new content, until the stream is closed.
    ///
    /// # Errors
    /// Those of the gateway and of the sink.
    pub(super) async fn follow(&self) -> Result<(), Failure> {
        self.check_name().await?;
        if let Some(count) = self.selection.last {
            self.go_back(count, None).await?;
        }
        if self.selection.records || !self.filter.is_empty() {
            return self.poll().await;
        }
        if self.is_at_beginning() {
            // The server knows more notations of a time than the library. Its response has the offset to continue at, and tells
            // of a trim.
            let page = self.page(&format!("&limit={PAGE}"), None).await?;
            self.print(&printed(page.kind, &page.body)?, page.next).await?;
            if page.up_to_date && page.closed {
                return Ok(());
            }
        }
        let mut contents = self.stream.contents(Offset::from(&*self.next()));
        while let Some(content) = contents.next().await? {
            self.print(&printed(content.kind, &content.bytes)?, content.next.to_string()).await?;
        }
        Ok(())
    }

    /// Follows with long polls, which return matches and records of every type unchanged.
    async fn poll(&self) -> Result<(), Failure> {
        let mut is_end = self.read_pages(None, None).await?;
        while !is_end {
            let page = self.page(&format!("&live=long-poll&limit={PAGE_RECORDS}"), None).await?;
            self.print(&printed(page.kind, &page.body)?, page.next).await?;
            is_end = page.closed;
        }
        Ok(())
    }

    /// Moves to the first of the last `count` messages before `end`, and returns the offset after them. They are printed by a read
    /// from there, because that returns them as they are stored, and needs no memory for all of them.
    async fn go_back(&self, count: u64, end: Option<&str>) -> Result<Offset, Failure> {
        let options = LastOptions::default().matching(self.filter.clone());
        let end = end.map_or(Ok(Position::Now), position_of)?;
        let first_options = if count == 0 { LastOptions::default() } else { options.clone() };
        let mut page = self.stream.last_with(count.clamp(1, PAGE_RECORDS), &first_options.before(end)).await?;
        let (after, mut start, mut left) = (page.next.clone(), page.next.clone(), count);
        while let Some(oldest) = page.events.first().filter(|_| left > 0) {
            let is_all = (page.events.len() as u64) < left.min(PAGE_RECORDS);
            (start, left) = (oldest.offset.clone(), left - page.events.len() as u64);
            if is_all || left == 0 {
                break;
            }
            page = self.stream.last_with(left.min(PAGE_RECORDS), &options.clone().before(&start)).await?;
        }
        if let Some(earliest) = page.earliest_offset.filter(|_| left > 0) {
            self.note_trim(&earliest.to_string()).await;
        }
        self.next.replace(start.to_string());
        Ok(after)
    }

    /// Whether nothing was read yet, and the server chooses the first offset from the start or a time.
    fn is_at_beginning(&self) -> bool {
        matches!(&*self.next(), "" | "-1")
    }

    /// Fails for a missing stream `NAME/state`, whose reads the server answers with the state of `NAME`.
    async fn check_name(&self) -> Result<(), Failure> {
        if self.stream.name().ends_with("/state") {
            self.stream.info().await?;
        }
        Ok(())
    }

    /// Says that the output lacks the beginning of the stream. A snapshot has another form than the content, so it is only named.
    async fn note_trim(&self, earliest: &str) {
        let print_snapshot = self.server.in_bucket(Advice::new("stream snapshot").operand(self.stream.name()));
        let snapshot = self.stream.info().await.ok().and_then(|info| info.snapshot_offset);
        let hint = match snapshot.filter(|at| *at >= Offset::from(earliest)) {
            Some(at) => format!("; `{print_snapshot}` prints the state up to {at}"),
            None => String::new(),
        };
        say(&format!("earlier messages are gone: the stream was trimmed, and begins at {earliest}{hint}"));
    }

    async fn page(&self, how: &str, until: Option<&str>) -> Result<Page, Failure> {
        let format = if self.selection.records { "&format=records" } else { "" };
        let choice = until.map(|until| format!("&until={}", encoded(until))).unwrap_or_default() + &self.filter.query();
        let path = format!("{}?{}{how}{format}{choice}", self.stream.path(), self.position());
        let response = self.client.send(&Request::new(Method::GET, path, Repeat::Read)).await?;
        let (next, up_to_date) = (response.next_offset()?.to_string(), response.is("stream-up-to-date"));
        let has_more = response.header("stream-has-more");
        if !choice.is_empty() && has_more.is_none() && response.status != 204 {
            return Err(unconfirmed());
        }
        let is_rest = has_more == Some("false");
        if next == self.next() && !((up_to_date || is_rest) && matches!(&*response.body, b"" | b"[]")) {
            return Err(Failure::refused(format!("the server does not advance beyond the offset {next}: check --url")));
        }
        if let Some(earliest) = response.header("stream-earliest-offset").filter(|_| self.is_at_beginning()) {
            self.note_trim(earliest).await;
        }
        Ok(Page {
            kind: Kind::of(response.header("content-type").unwrap_or_default()),
            next,
            up_to_date,
            closed: response.is("stream-closed"),
            is_rest,
            body: response.body,
        })
    }

    /// Prints the content before the offset `next`.
    async fn print(&self, printed: &[u8], next: String) -> Result<(), Failure> {
        let _printing = self.printing.lock().await;
        self.sink.write(printed).await?;
        self.next.replace(next);
        Ok(())
    }
}

/// Prints the messages of all streams with a prefix as they arrive.
///
/// # Errors
/// Those of the gateway and of the output.
pub(super) async fn follow_prefix(
    client: &Client,
    prefix: &str,
    offset: &str,
    selection: &SelectionFlags,
) -> Result<(), Failure> {
    let from = match (&selection.at, offset) {
        (Some(time), _) => position_of(time)?,
        (None, "now") => Position::Now,
        (None, "-1") => Position::Start,
        (None, _) => {
            return Err(Failure::refused("each stream has its own offsets: with --prefix, use -1, now or --at"));
        }
    };
    let format = if selection.records { Format::Json } else { Format::Text };
    let mut events = client.follow(Follow::prefix(prefix).from(from).matching(selection.filter.filter()));
    let mut lines = Lines::new();
    while let Some(event) = lines.next_of(&mut events, || None).await? {
        if event.after_trim {
            say(&printable(&format!("earlier messages of {} are gone: the stream was trimmed", event.stream)));
        }
        lines.push(&events::line(&event, format)?);
    }
    Ok(())
}

/// The position for a flag with an offset or a time.
pub(super) fn position_of(text: &str) -> Result<Position, Failure> {
    if text.parse::<ursula_common::ClientOffset>().is_ok() {
        return Ok(Offset::from(text).into());
    }
    let time =
        time_flag::past(text).map_err(|why| Failure::refused(format!("{text:?} is no offset and no time: {why}")))?;
    Ok(Position::Time(time_flag::date_of(time).into()))
}

fn lines_in(content: &[u8]) -> u64 {
    content.iter().filter(|byte| **byte == b'\n').count() as u64
}

/// The content of a response as it is printed.
fn printed(kind: Kind, content: &[u8]) -> Result<Cow<'_, [u8]>, Failure> {
    match kind {
        Kind::Json if !content.is_empty() => Ok(lines_of(content)?.into()),
        Kind::Json | Kind::Text | Kind::Binary => Ok(content.into()),
    }
}
