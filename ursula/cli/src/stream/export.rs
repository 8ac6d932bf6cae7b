//! `ursula stream export`: prints streams in the format of docs/formats/export.md, and the last line only if nothing is
//! missing. Its memory does not depend on the number or the size of the streams.

mod flags;
mod printer;
mod ranks;
mod read_ahead;
mod reader;
mod resume;
mod snapshots;

use tokio::task::LocalSet;
use ursula_client::{Client, Error, Found, List, StreamDetails};
use ursula_common::Clock;
use ursula_common::clock::SystemClock;

pub(super) use self::flags::ExportFlags;
use self::printer::{Printer, Progress};
use self::ranks::{RankSorter, Ranks};
use self::read_ahead::{Prefetched, ReadAhead};
use self::reader::Reader;
use self::resume::{Checkpoint, ExportFile};
use super::archive::{Beginning, Line, Totals, VERSION};
use super::http::{ServerFlags, reworded};
use super::sink::json_line;
use super::terminal::{counted, printable};
use crate::failure::{End, Failure};
use crate::time_flag::{date_of, rfc3339};

/// Takes the lines of streams.
trait Target {
    /// Announces bytes that are about to be read into memory. Fails if there is no room for them.
    fn reserve(&mut self, bytes: u64) -> Result<(), Failure>;
    async fn write(&mut self, lines: String) -> Result<(), Failure>;
    /// Takes a message for the user.
    fn say(&mut self, text: &str);
    fn totals(&mut self) -> &mut Totals;
}

/// Prints the selected streams.
pub(super) async fn export(client: &Client, server: &ServerFlags, flags: &ExportFlags) -> Result<(), Failure> {
    // Otherwise regular exports would keep every stream alive.
    let client = &client.without_renewal();
    let mut progress = Progress::new(flags.resume.is_some());
    let file = flags.resume.as_deref().map(ExportFile::open).transpose()?;
    let source = format!("{}/{}", client.url(), server.bucket().unwrap_or_default());
    let checkpoint = match &file {
        Some(file) => file.checkpoint(client, &source, flags, &mut progress).await?,
        None => Checkpoint::default(),
    };
    let read_ahead = ReadAhead::new(server.client_without_retries()?.without_renewal());
    let printer = Printer::new(file, progress, &checkpoint);
    let exporter = Exporter { client, read_ahead, printer };
    let exported = LocalSet::new().run_until(Box::pin(exporter.run(flags, source, checkpoint))).await;
    exported.map_err(|failure| match failure.end {
        End::Unread | End::Different | End::Undecided => failure,
        End::Refused | End::Late | End::Unknown | End::Interrupted => {
            Failure { text: printable(&format!("{}; {}", failure.text, flags.incomplete())), ..failure }
        }
    })
}

struct Exporter<'a> {
    client: &'a Client,
    read_ahead: ReadAhead,
    printer: Printer,
}

impl Exporter<'_> {
    async fn run(mut self, flags: &ExportFlags, source: String, checkpoint: Checkpoint) -> Result<(), Failure> {
        let exported_at = Some(rfc3339(date_of(SystemClock.now())));
        let selection = checkpoint.selection.unwrap_or_else(|| flags.selection());
        let list = flags.list(&selection)?;
        // A request that is refused from the beginning prints nothing.
        let ranks = self.ranks(list.clone(), &checkpoint.after).await?;
        self.printer.begin()?;
        if checkpoint.bytes == 0 {
            let beginning = Beginning {
                version: VERSION,
                prefix: flags.prefix.clone(),
                exported_at,
                source: Some(source),
                selection,
            };
            self.printer.write(json_line(&Line::Export(Box::new(beginning)))).await?;
        }
        self.streams(self.client.streams(list.after(checkpoint.after)), ranks).await?;
        self.printer.end().await
    }

    /// Ranks and counts the streams whose names follow `after`.
    async fn ranks(&mut self, list: List, after: &str) -> Result<Ranks, Failure> {
        let mut recent = self.client.streams(list.recent().with_repeats());
        let mut sorter = RankSorter::new();
        let mut time = None;
        let mut rank = 0;
        while let Some(listed) = recent.next().await.transpose()? {
            rank = if time.replace(listed.appended_at) == Some(listed.appended_at) { rank + 1 } else { 0 };
            if listed.name.as_str() <= after {
                continue;
            }
            if rank > 0 {
                sorter.push(listed.name, rank)?;
            }
            self.printer.expected_streams += 1;
            let found = self.printer.expected_streams;
            self.printer.progress.show(|| format!("exporting: {} found", counted(found, "stream")));
        }
        sorter.finish()
    }

    async fn streams(&mut self, mut streams: Found<StreamDetails>, mut ranks: Ranks) -> Result<(), Failure> {
        while let Some(listed) = streams.next().await.transpose()? {
            let rank = ranks.take(&listed.name)?;
            self.read_ahead.push(listed, rank);
            while self.read_ahead.is_full()
                && let Some(next) = self.read_ahead.pop().await
            {
                self.print(next).await?;
            }
        }
        while let Some(next) = self.read_ahead.pop().await {
            self.print(next).await?;
        }
        Ok(())
    }

    async fn print(&mut self, next: Prefetched) -> Result<(), Failure> {
        if let Some(buffer) = next.buffer {
            return buffer.write_to(&mut self.printer).await;
        }
        let mut reader = Reader { client: self.client, target: &mut self.printer };
        let printed = Box::pin(reader.stream(&next.listed, next.rank)).await;
        printed.map_err(|failure| Failure { text: format!("{}: {}", next.listed.name, failure.text), ..failure })
    }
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
