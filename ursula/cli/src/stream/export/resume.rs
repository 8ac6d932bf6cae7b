//! The file of `--resume`, and where its export continues. The file is the only state, and can end at any byte. Its
//! last stream is always exported again, because that stream may have been trimmed or replaced since.

use std::borrow::Cow;
use std::fmt::Display;
use std::fs::{File, TryLockError};
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use ursula_client::Client;

use super::flags::ExportFlags;
use super::printer::Progress;
use crate::advice::shell_path;
use crate::cluster::paint::size;
use crate::failure::Failure;
use crate::stream::archive::{Beginning, Description, Selection, Totals, VERSION, beginning, position};
use crate::stream::terminal::printable;
use crate::time_flag::rfc3339;

/// How every export begins.
const MAGIC: &[u8] = br#"{"kind":"export","#;
/// More than the largest record with an escape for each byte.
const LINE_BYTES_MAX: u64 = 128 << 20;
const BUFFER_BYTES: usize = 1 << 20;

/// The part of a file that stays.
#[derive(Default)]
pub(super) struct Checkpoint {
    /// `None` without a first line.
    pub(super) selection: Option<Selection>,
    pub(super) bytes: u64,
    pub(super) totals: Totals,
    /// The name of the last stream, or empty.
    pub(super) after: String,
}

/// A locked file.
pub(super) struct ExportFile {
    file: File,
    path: PathBuf,
}

impl ExportFile {
    pub(super) fn open(path: &Path) -> Result<ExportFile, Failure> {
        let opened = File::options().read(true).append(true).create(true).open(path);
        let file = opened.map_err(|error| failure("open", path, error))?;
        if !file.metadata().is_ok_and(|metadata| metadata.is_file()) {
            return Err(failure("resume", path, "it is not a regular file"));
        }
        // Other errors come from file systems without locks.
        if let Err(TryLockError::WouldBlock) = file.try_lock() {
            return Err(failure("resume", path, "another export is writing it"));
        }
        Ok(ExportFile { file, path: path.to_owned() })
    }

    /// Reads and checks the whole file, and changes nothing.
    pub(super) async fn checkpoint(
        &self,
        client: &Client,
        source: &str,
        flags: &ExportFlags,
        progress: &mut Progress,
    ) -> Result<Checkpoint, Failure> {
        let mut input = BufReader::with_capacity(BUFFER_BYTES, &self.file);
        let mut line = Vec::new();
        self.read_line(&mut input, &mut line)?;
        let begun = first_line(&line, flags).map_err(|why| failure("resume", &self.path, why))?;
        let Some(begun) = begun else { return Ok(Checkpoint::default()) };
        let bytes = line.len() as u64;
        let checkpoint = Checkpoint { selection: Some(begun.selection), bytes, ..Checkpoint::default() };
        let mut scan = Scan { checkpoint, bytes, ..Scan::default() };
        while self.read_line(&mut input, &mut line)? {
            if scan.take(&line).is_none() {
                let why = format!(
                    "the line at byte {} is damaged or out of place; `truncate -s {} {}` keeps what is intact",
                    scan.bytes,
                    scan.checkpoint.bytes,
                    shell_path(&self.path)
                );
                return Err(failure("resume", &self.path, why));
            }
            progress.show(|| format!("checking the file: {}", size(scan.bytes)));
            // A signal must be able to stop this loop.
            tokio::task::coop::consume_budget().await;
        }
        if scan.is_complete {
            let time = begun.exported_at.as_deref().unwrap_or("an earlier time");
            let why = format!(
                "it has the complete export of {time}, and lacks what came later: name a new file, or remove it"
            );
            return Err(failure("resume", &self.path, why));
        }

        // All streams of the file may have expired since.
        let has_same_source = begun.source.as_deref() == Some(source);
        if !has_same_source && !scan.is_of(client).await? {
            let why = "this bucket does not have its streams: use --url and --bucket as before, or name a new file";
            return Err(failure("resume", &self.path, why));
        }
        Ok(scan.checkpoint)
    }

    pub(super) fn truncate(&self, bytes: u64) -> Result<(), Failure> {
        self.file.set_len(bytes).map_err(|error| failure("write", &self.path, error))?;
        self.sync()
    }

    pub(super) fn append(&self, bytes: &[u8]) -> Result<(), Failure> {
        (&self.file).write_all(bytes).map_err(|error| failure("write", &self.path, error))
    }

    pub(super) fn sync(&self) -> Result<(), Failure> {
        self.file.sync_data().map_err(|error| failure("write", &self.path, error))
    }

    /// False at the end of the file.
    fn read_line(&self, input: &mut impl BufRead, line: &mut Vec<u8>) -> Result<bool, Failure> {
        line.clear();
        let read = input.take(LINE_BYTES_MAX).read_until(b'\n', line);
        read.map(|bytes| bytes > 0).map_err(|error| failure("read", &self.path, error))
    }
}

/// Checks the first line. `None` if it is cut off.
fn first_line(line: &[u8], flags: &ExportFlags) -> Result<Option<Beginning>, String> {
    let has_magic = line.starts_with(MAGIC) || MAGIC.starts_with(line);
    let is_whole = line.ends_with(b"\n");
    let begun = match serde_json::from_slice::<Beginning>(line) {
        Ok(begun) if has_magic && begun.version == VERSION => begun,
        Err(error) if has_magic && error.is_eof() && !is_whole => return Ok(None),
        _ => return Err(format!("it is not an unchanged, uncompressed export of version {VERSION}: name a new file")),
    };
    if !flags.matches(&begun) {
        let line = String::from_utf8_lossy(line);
        return Err(format!("it has another selection, {}: use the same flags, or name a new file", line.trim_end()));
    }
    Ok(is_whole.then_some(begun))
}

/// Follows the lines after the first.
#[derive(Default)]
struct Scan {
    checkpoint: Checkpoint,
    bytes: u64,
    totals: Totals,
    is_complete: bool,
    current: Option<Current>,
    /// The streams number 1, 2, 4, 8 and so on before the checkpoint.
    samples: Vec<Description>,
}

/// The stream after the checkpoint.
struct Current {
    description: Description,
    /// The position after its last record.
    at: u64,
}

/// The fields that show whether a line is in its place.
#[derive(Deserialize)]
struct LineHead<'a> {
    kind: &'a str,
    #[serde(borrow, default)]
    stream: Cow<'a, str>,
    offset: Option<&'a str>,
    next: Option<&'a str>,
    part: Option<u64>,
}

impl Scan {
    /// `None` for a line that an export would not have written here.
    fn take(&mut self, line: &[u8]) -> Option<()> {
        if self.is_complete || line.len() as u64 == LINE_BYTES_MAX {
            return None;
        }
        if !line.ends_with(b"\n") {
            return Some(());
        }
        let place: LineHead<'_> = serde_json::from_slice(line).ok()?;
        match place.kind {
            "stream" => self.begin_stream(serde_json::from_slice(line).ok()?)?,
            "record" => {
                self.stream_at(&place)?.at = position(place.next?).ok()?;
                self.totals.records += 1;
            }
            "gap" => {
                self.stream_at(&place)?.at = position(place.next?).ok()?;
                self.totals.gaps += 1;
            }
            "snapshot" => {
                self.stream_at(&place)?;
                self.totals.snapshots += u64::from(place.part? == 0);
            }
            "end" if serde_json::from_slice(line).ok() == Some(self.totals) => {
                self.end_stream()?;
                self.is_complete = true;
            }
            _ => return None,
        }
        self.bytes += line.len() as u64;
        Some(())
    }

    /// The current stream, if a line continues it.
    fn stream_at(&mut self, place: &LineHead<'_>) -> Option<&mut Current> {
        let at = position(place.offset?).ok()?;
        self.current.as_mut().filter(|current| current.description.stream == place.stream && current.at == at)
    }

    fn begin_stream(&mut self, description: Description) -> Option<()> {
        self.end_stream()?;
        if description.stream <= self.checkpoint.after {
            return None;
        }
        let at = beginning(description.earliest.as_ref()).ok()?;
        self.current = Some(Current { description, at });
        self.totals.streams += 1;
        Some(())
    }

    /// Moves the checkpoint behind the current stream.
    fn end_stream(&mut self) -> Option<()> {
        let Some(Current { description, at }) = self.current.take() else { return Some(()) };
        if position(&description.tail.to_string()) != Ok(at) {
            return None;
        }
        self.checkpoint.bytes = self.bytes;
        self.checkpoint.totals = self.totals;
        self.checkpoint.after.clone_from(&description.stream);
        if self.totals.streams.is_power_of_two() {
            self.samples.push(description);
        }
        Some(())
    }

    /// Whether the file comes from this bucket, although by another URL.
    async fn is_of(&self, client: &Client) -> Result<bool, Failure> {
        let current = self.current.as_ref().map(|current| &current.description);
        for sample in self.samples.iter().chain(current) {
            match client.stream(&sample.stream).info().await {
                Ok(info) if info.created_at.map(rfc3339) == sample.created_at => return Ok(true),
                Ok(_) => {}
                Err(error) if matches!(error.code(), Some("stream_not_found" | "stream_gone")) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(self.samples.is_empty())
    }
}

fn failure(verb: &str, path: &Path, why: impl Display) -> Failure {
    Failure::refused(printable(&format!("cannot {verb} {}: {why}", path.display())))
}
