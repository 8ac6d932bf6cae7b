//! The commit times in an index file. A file can lack them.

use std::io;

use crc32c::crc32c;
use ursula_common::Millis;
use ursula_common::times::{ascend, put_gaps, take_times};

use super::format::{Header, is_sealed, number32, number64, seal};
use super::{Extent, NewRow};
use crate::io::File;

/// The size of the entry for each row.
const ENTRY_BYTES: usize = 24;

/// The entry of a row.
struct Entry {
    /// The commit time of the last record; 0 if it is not known.
    last: Millis,
    gaps_at: u32,
    gaps_bytes: u32,
    gaps_crc: u32,
}

impl Entry {
    fn encode(&self) -> [u8; ENTRY_BYTES] {
        let mut bytes = [0; ENTRY_BYTES];
        bytes[..8].copy_from_slice(&self.last.0.to_le_bytes());
        bytes[8..12].copy_from_slice(&self.gaps_at.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.gaps_bytes.to_le_bytes());
        bytes[16..20].copy_from_slice(&self.gaps_crc.to_le_bytes());
        seal(&mut bytes);
        bytes
    }

    fn decode(bytes: &[u8; ENTRY_BYTES]) -> Option<Entry> {
        is_sealed(bytes).then(|| Entry {
            last: Millis(number64(bytes, 0)),
            gaps_at: number32(bytes, 8),
            gaps_bytes: number32(bytes, 12),
            gaps_crc: number32(bytes, 16),
        })
    }

    /// The entry of a row. `None` if it is damaged.
    fn read(file: &dyn File, header: &Header, row: u32) -> io::Result<Option<Entry>> {
        let mut bytes = [0; ENTRY_BYTES];
        file.read_at(&mut bytes, u64::from(header.times_at) + u64::from(row) * ENTRY_BYTES as u64)?;
        Ok(Entry::decode(&bytes))
    }
}

/// Appends the times of all rows to a file.
pub(super) fn encode(rows: &[NewRow], file: &mut Vec<u8>) {
    let mut gaps = Vec::new();
    let gaps_at = file.len() + rows.len() * ENTRY_BYTES;
    for row in rows {
        let start = gaps.len();
        let mut times: Vec<Millis> = row.extents.iter().map(|extent| extent.time).collect();
        ascend(&mut times, Millis(0));
        put_gaps(&times, &mut gaps);
        let entry = Entry {
            last: times.last().copied().unwrap_or_default(),
            gaps_at: (gaps_at + start) as u32,
            gaps_bytes: (gaps.len() - start) as u32,
            gaps_crc: crc32c(&gaps[start..]),
        };
        file.extend_from_slice(&entry.encode());
    }
    file.extend_from_slice(&gaps);
}

/// The commit time of the last record of a row; 0 if it is not known. `None` if it is damaged.
pub(super) fn last(file: &dyn File, header: &Header, row: u32) -> io::Result<Option<Millis>> {
    if header.times_at == 0 {
        return Ok(Some(Millis(0)));
    }
    Ok(Entry::read(file, header, row)?.map(|entry| entry.last))
}

/// Adds the commit times to all extents of a row. `None` if they are damaged.
pub(super) fn fill(file: &dyn File, header: &Header, row: u32, extents: &mut [Extent]) -> io::Result<Option<()>> {
    if header.times_at == 0 {
        return Ok(Some(()));
    }
    let Some(entry) = Entry::read(file, header, row)? else { return Ok(None) };
    let mut gaps = vec![0; entry.gaps_bytes as usize];
    file.read_at(&mut gaps, entry.gaps_at.into())?;
    let times = take_times(&gaps, &mut 0, extents.len(), entry.last).filter(|_| crc32c(&gaps) == entry.gaps_crc);
    Ok(times.map(|times| extents.iter_mut().zip(times).for_each(|(extent, time)| extent.time = time)))
}
