//! Writes the lines of an export to standard output or to its file, counts them, and shows the progress.

use std::io::{IsTerminal, stderr, stdout};
use std::time::Duration;

use tokio::time::Instant;

use super::Target;
use super::resume::{Checkpoint, ExportFile};
use crate::cluster::paint::size;
use crate::failure::Failure;
use crate::stream::archive::{Line, Totals};
use crate::stream::sink::{Sink, json_line};
use crate::stream::terminal::Meter;

/// How often a log gets a line of progress.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Printer {
    /// Replaces standard output.
    file: Option<ExportFile>,
    sink: Sink,
    totals: Totals,
    bytes: u64,
    /// An estimate, because streams come and go.
    pub(super) expected_streams: u64,
    pub(super) progress: Progress,
}

impl Printer {
    pub(super) fn new(file: Option<ExportFile>, progress: Progress, checkpoint: &Checkpoint) -> Printer {
        let Checkpoint { totals, bytes, .. } = *checkpoint;
        Printer { file, sink: Sink::new(), totals, bytes, expected_streams: totals.streams, progress }
    }

    /// Removes what the file has after the checkpoint.
    pub(super) fn begin(&mut self) -> Result<(), Failure> {
        let Some(file) = &self.file else { return Ok(()) };
        if self.totals.streams > 0 {
            self.progress.say(&format!("continuing after {}", self.totals.text()));
        }
        file.truncate(self.bytes)
    }

    /// Writes the last line, which must not reach the disk before the others.
    pub(super) async fn end(&mut self) -> Result<(), Failure> {
        self.sync()?;
        self.write(json_line(&Line::End(self.totals))).await?;
        self.sync()?;
        self.progress.say(&format!("exported {}, {}", self.totals.text(), size(self.bytes)));
        Ok(())
    }

    fn sync(&self) -> Result<(), Failure> {
        self.file.as_ref().map_or(Ok(()), ExportFile::sync)
    }
}

impl Target for Printer {
    /// Only one stream is printed at a time, and each of its pages is written before the next is read.
    fn reserve(&mut self, _bytes: u64) -> Result<(), Failure> {
        Ok(())
    }

    async fn write(&mut self, lines: String) -> Result<(), Failure> {
        match &self.file {
            Some(file) => file.append(lines.as_bytes())?,
            None => self.sink.write(lines.as_bytes()).await?,
        }
        self.bytes += lines.len() as u64;
        let Totals { streams, records, .. } = self.totals;
        let expected = self.expected_streams.max(streams);
        let line = || format!("exporting: stream {streams} of {expected}, {records} records, {}", size(self.bytes));
        self.progress.show(line);
        Ok(())
    }

    fn say(&mut self, text: &str) {
        self.progress.say(text);
    }

    fn totals(&mut self) -> &mut Totals {
        &mut self.totals
    }
}

/// Progress on standard error: one changing line on a terminal, and otherwise a new line now and then.
pub(super) struct Progress {
    meter: Meter,
    /// `None` on a terminal.
    logged_at: Option<Instant>,
}

impl Progress {
    pub(super) fn new(has_file: bool) -> Progress {
        // Progress would stand between the lines.
        let meter = Meter::new(has_file || !stdout().is_terminal());
        Progress { meter, logged_at: (!stderr().is_terminal()).then(Instant::now) }
    }

    pub(super) fn show(&mut self, line: impl FnOnce() -> String) {
        if self.logged_at.is_some_and(|at| at.elapsed() >= LOG_INTERVAL) {
            self.logged_at = Some(Instant::now());
            self.meter.say(&line());
        } else {
            self.meter.show(line);
        }
    }

    pub(super) fn say(&mut self, text: &str) {
        self.meter.say(text);
    }
}
