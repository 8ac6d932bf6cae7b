//! An append-only temporary file of values with checksums. Reads are cheapest in the order of the writes. Blocks.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use parking_lot::Mutex;
use ursula_storage_node::offline::{put_section, take_section};

/// Memory for values that are not in the file yet.
const BUFFER_BYTES: usize = if cfg!(test) { 500 } else { 1 << 20 };
/// The least that is read from the file at once.
const READ_AHEAD_BYTES: u64 = if cfg!(test) { 300 } else { 8 << 10 };
/// The only kind of sections.
const VALUE: u8 = 1;

/// The values.
#[derive(Debug, Default)]
pub(crate) struct Spool(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    file: Option<File>,
    file_bytes: u64,
    /// What follows the file.
    buffer: Vec<u8>,
    /// The result of the last read, and its position.
    window: Bytes,
    window_at: u64,
}

impl Spool {
    /// Returns where the value is, which is never an empty range.
    pub(crate) fn push(&self, value: &[u8]) -> io::Result<Range<u64>> {
        let mut inner = self.0.lock();
        if inner.buffer.len() >= BUFFER_BYTES {
            inner.flush()?;
        }
        let start = inner.end();
        put_section(&mut inner.buffer, VALUE, value);
        Ok(start..inner.end())
    }

    /// The value at a range that [`Spool::push`] has returned.
    pub(crate) fn get(&self, range: &Range<u64>) -> io::Result<Bytes> {
        let mut section = self.0.lock().read(range)?;
        match take_section(&mut section) {
            Ok(Some((VALUE, value))) => Ok(value),
            Ok(_) | Err(_) => Err(io::ErrorKind::InvalidData.into()),
        }
    }
}

impl Inner {
    fn end(&self) -> u64 {
        self.file_bytes + self.buffer.len() as u64
    }

    fn flush(&mut self) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(tempfile::tempfile()?),
        };
        file.write_all_at(&self.buffer, self.file_bytes)?;
        self.file_bytes = self.end();
        self.buffer.clear();
        Ok(())
    }

    fn read(&mut self, range: &Range<u64>) -> io::Result<Bytes> {
        let relative_to = |at: u64| (range.start - at) as usize..(range.end - at) as usize;
        let Some(file) = self.file.as_ref().filter(|_| range.start < self.file_bytes) else {
            return Ok(Bytes::copy_from_slice(&self.buffer[relative_to(self.file_bytes)]));
        };
        if range.start < self.window_at || range.end > self.window_at + self.window.len() as u64 {
            let end = (range.start + READ_AHEAD_BYTES).clamp(range.end, self.file_bytes);
            let mut window = vec![0; (end - range.start) as usize];
            file.read_exact_at(&mut window, range.start)?;
            self.window = window.into();
            self.window_at = range.start;
        }
        Ok(self.window.slice(relative_to(self.window_at)))
    }
}
