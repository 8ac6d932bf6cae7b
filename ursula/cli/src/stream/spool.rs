//! Bytes that a command needs later: in memory while they are few, and otherwise in a temporary file without a name.

use std::io::{Read, Seek, SeekFrom, Write};
use std::ops::Range;

use bytes::Bytes;
use tempfile::SpooledTempFile;

use crate::failure::Failure;

/// The most bytes that stay in memory.
const MEMORY_BYTES_MAX: usize = 16 << 20;

/// Bytes that wait in memory, or in a temporary file.
pub struct Spool(SpooledTempFile);

impl Default for Spool {
    fn default() -> Spool {
        Spool(SpooledTempFile::new(MEMORY_BYTES_MAX))
    }
}

impl Spool {
    /// Stores bytes, and returns their place.
    pub fn put(&mut self, bytes: &[u8]) -> Result<Range<u64>, Failure> {
        let start = self.0.seek(SeekFrom::End(0)).map_err(unusable)?;
        self.0.write_all(bytes).map_err(unusable)?;
        Ok(start..start + bytes.len() as u64)
    }

    /// The bytes of these places, joined.
    pub fn get(&mut self, places: &[Range<u64>]) -> Result<Bytes, Failure> {
        let mut bytes = Vec::new();
        for place in places {
            self.0.seek(SeekFrom::Start(place.start)).map_err(unusable)?;
            (&mut self.0).take(place.end - place.start).read_to_end(&mut bytes).map_err(unusable)?;
        }
        Ok(bytes.into())
    }
}

fn unusable(error: std::io::Error) -> Failure {
    Failure::refused(format!("cannot use a temporary file: {error}; name another TMPDIR"))
}
