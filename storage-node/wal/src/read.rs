//! Reads records and parts of records. Checks all bytes that it returns, and never writes to a segment.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use crc32c::crc32c;

use crate::dir::Shared;
use crate::io::File;
use crate::record::{self, Header, Location};
use crate::segment::{self, SegmentId};

/// Why bytes cannot be read from the log.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The segment was removed, or the bytes were redacted.
    #[error("segment {0} is not there any more")]
    Gone(SegmentId),
    /// The bytes are not those that were written.
    #[error("bytes of segment {segment} at {at} are damaged")]
    Damaged {
        /// The segment.
        segment: SegmentId,
        /// The position in it.
        at: u32,
    },
    /// The disk failed.
    #[error("segment {segment} cannot be read: {error}")]
    Io {
        /// The segment.
        segment: SegmentId,
        /// The error.
        error: io::Error,
    },
}

/// The open files of segments, the last used at the end.
pub(crate) struct OpenFiles<T>(Vec<(SegmentId, T)>);

impl<T> Default for OpenFiles<T> {
    fn default() -> OpenFiles<T> {
        OpenFiles(Vec::new())
    }
}

impl<T: Clone> OpenFiles<T> {
    pub(crate) fn get(&mut self, segment: SegmentId) -> Option<T> {
        let at = self.0.iter().position(|(id, _)| *id == segment)?;
        self.0[at..].rotate_left(1);
        self.0.last().map(|(_, file)| file.clone())
    }

    pub(crate) fn keep(&mut self, segment: SegmentId, file: T, most: usize) {
        self.close(segment);
        let excess = (self.0.len() + 1).saturating_sub(most.max(1));
        self.0.drain(..excess);
        self.0.push((segment, file));
    }

    pub(crate) fn close(&mut self, segment: SegmentId) {
        self.0.retain(|(id, _)| *id != segment);
    }
}

impl Shared {
    pub(crate) fn read_record(&self, at: Location) -> Result<Bytes, ReadError> {
        let Location { segment, at, len } = at;
        let Some(start) = at.checked_sub(record::HEADER_BYTES) else {
            return Err(ReadError::Damaged { segment, at });
        };
        let (bytes, seed) = self.read(segment, start, len as usize + record::HEADER_BYTES as usize)?;
        let bytes = Bytes::from(bytes);
        let payload = bytes.slice(record::HEADER_BYTES as usize..);
        let whole = Header::decode(&bytes, seed, start)
            .is_some_and(|header| header.len == len && header.payload_crc == crc32c(&payload));
        if whole { Ok(payload) } else { Err(self.unless_gone(segment, at)) }
    }

    pub(crate) fn read_part(&self, segment: SegmentId, at: u32, len: u32, crc: u32) -> Result<Bytes, ReadError> {
        let (bytes, _) = self.read(segment, at, len as usize)?;
        if crc32c(&bytes) == crc {
            return Ok(Bytes::from(bytes));
        }
        // The stream may have been removed since the caller looked it up.
        let is_redacted = self.table().segments.get(&segment).is_some_and(|segment| segment.redacted.is_some());
        match is_redacted && bytes.iter().all(|byte| *byte == 0) {
            true => Err(ReadError::Gone(segment)),
            false => Err(self.unless_gone(segment, at)),
        }
    }

    /// Bytes of a segment, and the seed of its checksums.
    fn read(&self, segment: SegmentId, at: u32, len: usize) -> Result<(Vec<u8>, u32), ReadError> {
        let known = self.table().segments.get(&segment).map(|segment| (segment.header, segment.len));
        let (header, size) = known.ok_or(ReadError::Gone(segment))?;
        if u64::from(at) + len as u64 > size {
            return Err(ReadError::Damaged { segment, at });
        }
        let failed = |error| match self.is_there(segment) {
            true => ReadError::Io { segment, error },
            false => ReadError::Gone(segment),
        };
        let file = self.file(segment).map_err(failed)?;
        let mut bytes = vec![0; len];
        file.read_at(&mut bytes, u64::from(at)).map_err(failed)?;
        Ok((bytes, record::seed(header.salt, segment)))
    }

    /// Reports damage, unless the segment was removed during the read: its file may hold another segment by
    /// now.
    fn unless_gone(&self, segment: SegmentId, at: u32) -> ReadError {
        if self.is_there(segment) { ReadError::Damaged { segment, at } } else { ReadError::Gone(segment) }
    }

    fn is_there(&self, segment: SegmentId) -> bool {
        self.table().segments.contains_key(&segment)
    }

    fn file(&self, segment: SegmentId) -> io::Result<Arc<dyn File>> {
        if let Some(file) = self.files().get(segment) {
            return Ok(file);
        }
        let file = self.io.open(&self.path.join(segment::file_name(segment)))?;
        self.files().keep(segment, file.clone(), self.options.files_max);
        Ok(file)
    }
}
