//! The input of an import as JSON values that can be read again from any place: decompresses and decodes it, and accepts every kind
//! of line end and indented values.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::path::Path;

use flate2::read::MultiGzDecoder;
use tokio::io::{AsyncRead, AsyncReadExt};
use ursula_common::encoding::{self, Decoder, Malformed};
use ursula_common::json;
use ursula_common::limits::APPEND_BYTES_MAX;

use crate::cluster::paint::size;
use crate::failure::Failure;
use crate::stream::terminal::Meter;

/// Size of one read.
const READ_BYTES: usize = 64 << 10;
/// The longest value: a record with an escape of JSON for each byte, and its other fields.
const VALUE_BYTES_MAX: usize = 7 * APPEND_BYTES_MAX;

/// The place of a line.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    byte: u64,
    /// Counted from 1.
    pub(super) line: u64,
}

/// A file of UTF-8.
pub(super) struct Source {
    reader: BufReader<File>,
    next: Place,
}

impl Source {
    /// Opens a file or standard input. A pipe, and text that must be converted, go to a temporary file, which has no name and so is
    /// never left behind.
    pub(super) async fn open(path: Option<&Path>, meter: &mut Meter) -> Result<Source, Failure> {
        let mut file = seekable(path, meter).await?;
        let mut head = Vec::new();
        file.rewind().and_then(|()| (&file).take(512).read_to_end(&mut head)).map_err(unreadable)?;
        file.rewind().map_err(unreadable)?;
        let is_plain = Decoder::default().decode(&head, false).is_ok_and(|text| *text == *head);
        let mut file = match encoding::packing(&head) {
            Some("gzip") => decoded(MultiGzDecoder::new(file), damaged, meter).await?,
            Some(packing) => return Err(unreadable(Malformed::Packed(packing))),
            None if is_plain => file,
            None => decoded(file, unreadable, meter).await?,
        };
        file.rewind().map_err(unreadable)?;
        Ok(Source { reader: BufReader::with_capacity(READ_BYTES, file), next: Place { byte: 0, line: 1 } })
    }

    /// The place of the next value.
    pub(super) fn place(&self) -> Place {
        self.next
    }

    pub(super) fn seek(&mut self, place: Place) -> Result<(), Failure> {
        self.reader.seek_relative(place.byte.wrapping_sub(self.next.byte).cast_signed()).map_err(unreadable)?;
        self.next = place;
        Ok(())
    }

    /// The next line, or all lines of an indented object. Each ends with a line feed, unless the input ends within it. `None` at
    /// the end of the input.
    pub(super) fn value(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        let (mut value, first) = (Vec::new(), self.next.line);
        self.line(&mut value, first)?;
        let mut depth = i64::from(value.trim_ascii() == b"{");
        while depth > 0 && value.ends_with(b"\n") {
            let length = value.len();
            self.line(&mut value, first)?;
            depth = if value.len() == length { 0 } else { depth + nesting(&value[length..]) };
        }
        Ok((!value.is_empty()).then_some(value))
    }

    /// Adds a line to the value that begins in the line `first`.
    fn line(&mut self, value: &mut Vec<u8>, first: u64) -> Result<(), Failure> {
        loop {
            let bytes = self.reader.fill_buf().map_err(unreadable)?;
            let length = bytes.iter().position(|byte| matches!(byte, b'\n' | b'\r')).unwrap_or(bytes.len());
            let end = bytes.get(length).copied();
            value.extend_from_slice(&bytes[..length]);
            self.consume(length);
            if value.len() > VALUE_BYTES_MAX {
                return Err(Failure::refused(format!("line {first} is longer than {}", size(VALUE_BYTES_MAX as u64))));
            }
            if let Some(end) = end {
                self.consume(1);
                let is_pair = end == b'\r' && self.reader.fill_buf().map_err(unreadable)?.starts_with(b"\n");
                self.consume(usize::from(is_pair));
                value.push(b'\n');
                self.next.line += 1;
            }
            if end.is_some() || length == 0 {
                return Ok(());
            }
        }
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

/// The file itself, or the copy of a pipe.
async fn seekable(path: Option<&Path>, meter: &mut Meter) -> Result<File, Failure> {
    let mut pipe: Box<dyn AsyncRead + Unpin> = match path.filter(|path| *path != Path::new("-")) {
        None => Box::new(tokio::io::stdin()),
        Some(path) => {
            let failed = |error| Failure::refused(format!("cannot read {}: {error}", path.display()));
            let file = tokio::fs::File::open(path).await.map_err(failed)?;
            if file.metadata().await.map_err(failed)?.is_file() {
                return Ok(file.into_std().await);
            }
            Box::new(file)
        }
    };
    let (mut copy, mut buffer, mut bytes) = (tempfile::tempfile().map_err(no_room)?, vec![0; READ_BYTES], 0);
    loop {
        let length = pipe.read(&mut buffer).await.map_err(unreadable)?;
        if length == 0 {
            return Ok(copy);
        }
        copy.write_all(&buffer[..length]).map_err(no_room)?;
        bytes += length as u64;
        meter.show(|| format!("reading: {}", size(bytes)));
    }
}

/// A temporary file with the text in UTF-8.
async fn decoded(mut text: impl Read, failed: fn(io::Error) -> Failure, meter: &mut Meter) -> Result<File, Failure> {
    let (mut copy, mut buffer) = (tempfile::tempfile().map_err(no_room)?, vec![0; READ_BYTES]);
    let (mut decoder, mut bytes) = (Decoder::default(), 0);
    loop {
        let length = text.read(&mut buffer).map_err(failed)?;
        copy.write_all(&decoder.decode(&buffer[..length], length == 0).map_err(unreadable)?).map_err(no_room)?;
        if length == 0 {
            return Ok(copy);
        }
        bytes += length as u64;
        meter.show(|| format!("unpacking: {}", size(bytes)));
        // Lets Ctrl-C through.
        tokio::task::yield_now().await;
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
