//! The content of a block: whole records of one stream, and from version 2 on their commit times.
//!
//! Persisted: bytes that were ever written keep their meaning.
//!
//! Blocks are compressed one by one, so a read still fetches only its range.

use bytes::Bytes;
use ursula_common::compression::decompress;
use ursula_common::times::{ascend, put_gaps, put_number, take_number, take_times};
use ursula_common::{Millis, Record};

use super::{BLOCK_BYTES, Block, GAP_CRC};

/// Appends an uncompressed block of a pack that is made at `made`. Returns its time for the table of blocks.
pub(super) fn put(records: &[Record], made: Millis, out: &mut Vec<u8>) -> Millis {
    put_number(records.len() as u64, out);
    records.iter().for_each(|record| put_number(record.data.len() as u64, out));

    let mut times: Vec<Millis> = records.iter().map(|record| record.time).collect();
    ascend(&mut times, made);
    put_gaps(&times, out);

    records.iter().for_each(|record| out.extend_from_slice(&record.data));
    times.last().copied().unwrap_or(made)
}

impl Block {
    /// Whether its records have commit times of their own.
    pub(crate) fn has_times(&self) -> bool {
        self.records.is_none()
    }

    /// Its size after decompression.
    pub fn decoded_bytes(&self) -> usize {
        self.decoded_bytes as usize
    }

    /// Whether it has no bytes, and stands for records whose loss an operator has accepted.
    pub fn is_gap(&self) -> bool {
        self.bytes == 0 && self.crc == GAP_CRC
    }

    /// Whether it would compress clearly better together with its neighbours.
    pub fn is_small(&self) -> bool {
        !self.is_gap() && self.decoded_bytes() < BLOCK_BYTES / 2
    }

    /// The records in its stored bytes; `None` if these are invalid.
    pub fn decode(&self, stored: &Bytes) -> Option<Vec<Record>> {
        if self.decoded_bytes == self.bytes {
            return self.split(stored);
        }
        let content = decompress(stored, self.decoded_bytes())?;
        self.split(&content.into())
    }

    fn split(&self, bytes: &Bytes) -> Option<Vec<Record>> {
        let mut at = 0;
        let count = match self.records {
            Some(count) => count as usize,
            None => usize::try_from(take_number(bytes, &mut at)?).ok()?,
        };
        // A record has at least one byte. A wrong count must not claim much memory.
        if count > BLOCK_BYTES {
            return None;
        }
        let mut lengths = Vec::with_capacity(count);
        for _ in 0..count {
            lengths.push(take_number(bytes, &mut at)?);
        }
        let times = match self.has_times() {
            true => take_times(bytes, &mut at, count, self.time)?,
            false => vec![self.time; count],
        };
        let mut rest = bytes.slice(at..);
        let mut found = Vec::with_capacity(lengths.len());
        for (length, time) in lengths.into_iter().zip(times) {
            let length = usize::try_from(length).ok().filter(|length| *length <= rest.len())?;
            found.push(Record { time, data: rest.split_to(length) });
        }
        rest.is_empty().then_some(found)
    }
}
