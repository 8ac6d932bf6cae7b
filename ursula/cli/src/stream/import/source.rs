//! The input of an import as JSON values that can be read again from any place: decompresses and decodes it, and accepts every kind
//! of line end and indented values. Takes no more of a pipe than the parser has asked for, so invalid input is refused as it arrives.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read, Seek};
use std::os::unix::fs::FileExt;
use std::path::Path;

use flate2::read::MultiGzDecoder;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use ursula_common::encoding::Decoder;
use ursula_common::json;
use ursula_common::limits::APPEND_BYTES_MAX;

use crate::cluster::paint::size;
use crate::failure::Failure;

/// Size of one read.
const READ_BYTES: usize = 64 << 10;
/// The reads that wait for the parser.
const READS_AHEAD: usize = 4;
/// The first two bytes of a file with gzip, and of an export in UTF-8 that is neither marked nor indented.
const GZIP: &[u8] = b"\x1f\x8b";
const PLAIN: &[u8] = b"{\"";
/// The longest value: a record with an escape of JSON for each byte, and its other fields.
const VALUE_BYTES_MAX: usize = 7 * APPEND_BYTES_MAX;

/// The next part of the text in UTF-8, or why there is none.
type Part = Result<Vec<u8>, Failure>;

/// The place of a line.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LinePosition {
    byte: u64,
    /// Counted from 1.
    pub(super) line: u64,
}

/// A file of UTF-8.
pub(super) struct Source {
    reader: BufReader<File>,
    next: LinePosition,
    /// The text that a temporary file lacks so far.
    rest: Option<mpsc::Receiver<Part>>,
}

impl Source {
    /// Opens a file or standard input. A pipe, and text that must be converted, go to a temporary file, which has no name and so is
    /// never left behind.
    pub(super) async fn open(path: Option<&Path>) -> Result<Source, Failure> {
        let Some(path) = path.filter(|path| *path != Path::new("-")) else { return Source::copy_of(io::stdin()) };
        let failed = |error| Failure::refused(format!("cannot read {}: {error}", path.display()));
        let file = tokio::fs::File::open(path).await.map_err(failed)?.into_std().await;

        if file.metadata().map_err(failed)?.is_file() && is_plain(&file).map_err(failed)? {
            return Ok(Source::new(file, None));
        }
        Source::copy_of(file)
    }

    fn copy_of(input: impl Read + Send + 'static) -> Result<Source, Failure> {
        let copy = tempfile::tempfile().map_err(no_room)?;
        let (parts, rest) = mpsc::channel(READS_AHEAD);
        spawn_blocking(move || {
            if let Err(failure) = send_text(input, &parts) {
                // The import may have failed already.
                let _ = parts.blocking_send(Err(failure));
            }
        });
        Ok(Source::new(copy, Some(rest)))
    }

    fn new(file: File, rest: Option<mpsc::Receiver<Part>>) -> Source {
        Source { reader: BufReader::with_capacity(READ_BYTES, file), next: LinePosition { byte: 0, line: 1 }, rest }
    }

    /// The place of the next value.
    pub(super) fn place(&self) -> LinePosition {
        self.next
    }

    pub(super) fn seek(&mut self, place: LinePosition) -> Result<(), Failure> {
        self.reader.seek_relative(place.byte.wrapping_sub(self.next.byte).cast_signed()).map_err(unreadable)?;
        self.next = place;
        Ok(())
    }

    /// The next line, or all lines of an indented object. Each ends with a line feed, unless the input ends within it. `None` at
    /// the end of the input.
    pub(super) async fn value(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        let (mut value, first) = (Vec::new(), self.next.line);
        self.line(&mut value, first).await?;
        let mut depth = i64::from(value.trim_ascii() == b"{");
        while depth > 0 && value.ends_with(b"\n") {
            let length = value.len();
            self.line(&mut value, first).await?;
            depth = if value.len() == length { 0 } else { depth + nesting(&value[length..]) };
        }
        Ok((!value.is_empty()).then_some(value))
    }

    /// Adds a line to the value that begins in the line `first`.
    async fn line(&mut self, value: &mut Vec<u8>, first: u64) -> Result<(), Failure> {
        loop {
            let bytes = self.next_bytes().await?;
            let length = bytes.iter().position(|byte| matches!(byte, b'\n' | b'\r')).unwrap_or(bytes.len());
            let end = bytes.get(length).copied();
            value.extend_from_slice(&bytes[..length]);
            self.consume(length);
            if value.len() > VALUE_BYTES_MAX {
                return Err(Failure::refused(format!("line {first} is longer than {}", size(VALUE_BYTES_MAX as u64))));
            }
            if let Some(end) = end {
                self.consume(1);
                let is_pair = end == b'\r' && self.next_bytes().await?.starts_with(b"\n");
                self.consume(usize::from(is_pair));
                value.push(b'\n');
                self.next.line += 1;
            }
            if end.is_some() || length == 0 {
                return Ok(());
            }
        }
    }

    /// The bytes at the next place; empty at the end of the input.
    async fn next_bytes(&mut self) -> Result<&[u8], Failure> {
        while self.reader.fill_buf().map_err(unreadable)?.is_empty()
            && let Some(rest) = &mut self.rest
        {
            match rest.recv().await {
                // The reader is at the end of the file, and this write does not move it.
                Some(part) => self.reader.get_ref().write_all_at(&part?, self.next.byte).map_err(no_room)?,
                None => self.rest = None,
            }
        }
        Ok(self.reader.buffer())
    }

    fn consume(&mut self, length: usize) {
        self.reader.consume(length);
        self.next.byte += length as u64;
    }
}

/// How many more brackets a line of JSON opens than it closes.
fn nesting(line: &[u8]) -> i64 {
    json::outside_strings(line, 0).map(|(_, byte)| json::nesting(byte) as i64).sum()
}

/// Whether a file needs no conversion.
fn is_plain(mut file: &File) -> io::Result<bool> {
    let head = head_of(&mut file)?;
    file.rewind()?;
    Ok(head == PLAIN)
}

fn head_of(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    input.take(2).read_to_end(&mut head)?;
    Ok(head)
}

/// Unpacks and decodes the input, until it ends or the import does. Blocks.
fn send_text(mut input: impl Read, parts: &mpsc::Sender<Part>) -> Result<(), Failure> {
    let head = head_of(&mut input).map_err(unreadable)?;
    let is_gzip = head == GZIP;
    let input = Cursor::new(head).chain(input);

    match is_gzip {
        true => send_decoded(MultiGzDecoder::new(input), damaged, parts),
        false => send_decoded(input, unreadable, parts),
    }
}

fn send_decoded(
    mut text: impl Read,
    failed: fn(io::Error) -> Failure,
    parts: &mpsc::Sender<Part>,
) -> Result<(), Failure> {
    let (mut decoder, mut buffer) = (Decoder::default(), vec![0; READ_BYTES]);
    loop {
        let length = text.read(&mut buffer).map_err(failed)?;
        let (part, error) = decoder.decode(&buffer[..length], length == 0);
        if let Some(error) = error {
            return Err(unreadable(error));
        }

        if parts.blocking_send(Ok(part.into())).is_err() || length == 0 {
            return Ok(());
        }
    }
}

fn no_room(error: io::Error) -> Failure {
    Failure::refused(format!("cannot keep the input in a temporary file: {error}; name another TMPDIR"))
}

fn damaged(error: io::Error) -> Failure {
    Failure::refused(format!("the input is compressed with gzip, and is damaged or cut off: {error}"))
}

fn unreadable(error: impl std::fmt::Display) -> Failure {
    Failure::refused(format!("cannot read the input: {error}"))
}
