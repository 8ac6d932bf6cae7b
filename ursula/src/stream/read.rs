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
use ursula_client::{Client, ContentKind as Kind, Offset, Stream};

use super::say;
use super::sink::{Sink, lines_of};
use crate::cluster::failure::{End, Failure};

/// Requests pages of 4 MiB instead of the whole stream, which bounds memory and what a lost connection costs.
const PAGE: u64 = 4 << 20;
/// Requests pages of this many objects, which are larger than small records.
const PAGE_RECORDS: u64 = 10_000;
/// How long a signal waits for output that the next program of a pipeline does not take.
const PRINT_PATIENCE: Duration = Duration::from_secs(5);

/// What `ursula stream read` prints.
#[derive(Debug, Args)]
pub(super) struct ReadFlags {
    /// Stop after this many messages of a JSON stream, records with --records, or else bytes. Bytes end with a record.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Print each message or record as a JSON object on one line, with its offset and time.
    #[arg(long)]
    records: bool,
}

/// A reader of one stream.
pub(super) struct Reader<'a> {
    client: &'a Client,
    stream: Stream,
    sink: &'a Sink,
    began: String,
    /// The time to begin at, instead of an offset.
    time: Option<String>,
    /// The offset after the printed content; empty until the first response to a read from a time.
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
}

impl Reader<'_> {
    /// A reader that begins at `offset`, or at `time` if there is one.
    pub(super) fn new<'a>(
        client: &'a Client,
        name: &str,
        sink: &'a Sink,
        offset: &str,
        time: Option<&str>,
    ) -> Reader<'a> {
        let (time, began) = (time.map(str::to_owned), if time.is_some() { String::new() } else { offset.to_owned() });
        let (next, printing) = (RefCell::new(began.clone()), Mutex::default());
        Reader { client, stream: client.stream(name), sink, began, time, next, printing }
    }

    /// The query parameter with the current position.
    fn position(&self) -> String {
        let next = self.next();
        match &self.time {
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
                let text =
                    format!("{}; everything before {next} is printed: continue with --offset {next}", failure.text);
                Failure { text, ..failure }
            }
            End::Refused | End::Late | End::Unknown | End::Interrupted | End::Unread => failure,
        }
    }

    /// Reads up to the tail, or to the limit. True if the stream is closed and ends there.
    ///
    /// # Errors
    /// Those of the gateway and of the sink.
    pub(super) async fn read(&self, flags: &ReadFlags) -> Result<bool, Failure> {
        let (format, page_max) = if flags.records { ("&format=records", PAGE_RECORDS) } else { ("", PAGE) };
        self.check_name().await?;
        let (mut left, mut has_printed) = (flags.limit.unwrap_or(u64::MAX), false);
        loop {
            let page = self.page(&format!("&limit={}{format}", left.min(page_max))).await?;
            let content = printed(page.kind, &page.body)?;
            let count = match flags.records || page.kind == Kind::Json {
                true => content.iter().filter(|byte| **byte == b'\n').count(),
                false => content.len(),
            };
            // Only the first record may exceed a limit in bytes.
            if has_printed && count as u64 > left {
                return Ok(false);
            }
            self.print(&content, page.next).await?;
            left = left.saturating_sub(count as u64);
            if page.up_to_date || left == 0 {
                return Ok(page.closed);
            }
            has_printed = true;
        }
    }

    /// Reads up to the tail and continues with new content, until the stream is closed.
    ///
    /// # Errors
    /// Those of the gateway and of the sink.
    pub(super) async fn follow(&self) -> Result<(), Failure> {
        self.check_name().await?;
        if self.is_at_beginning() {
            // The server knows more notations of a time than the library. Its response has the offset to continue at, and tells
            // of a trim.
            let page = self.page(&format!("&limit={PAGE}")).await?;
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
        let name = self.stream.name();
        let snapshot = self.stream.info().await.ok().and_then(|info| info.snapshot_offset);
        let hint = match snapshot.filter(|at| *at >= Offset::from(earliest)) {
            Some(at) => format!("; `ursula stream snapshot {name}` prints the state up to {at}"),
            None => String::new(),
        };
        say(&format!("earlier messages are gone: the stream was trimmed, and begins at {earliest}{hint}"));
    }

    async fn page(&self, how: &str) -> Result<Page, Failure> {
        let path = format!("{}?{}{how}", self.stream.path(), self.position());
        let response = self.client.send(&Request::new(Method::GET, path, Repeat::Read)).await?;
        let (next, up_to_date) = (response.next_offset()?.to_string(), response.is("stream-up-to-date"));
        if next == self.next() && !(up_to_date && matches!(&*response.body, b"" | b"[]")) {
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

/// The content of a response as it is printed.
fn printed(kind: Kind, content: &[u8]) -> Result<Cow<'_, [u8]>, Failure> {
    match kind {
        Kind::Json if !content.is_empty() => Ok(lines_of(content)?.into()),
        Kind::Json | Kind::Text | Kind::Binary => Ok(content.into()),
    }
}
