//! Reads a segment from its first record to its end, and distinguishes damage from a write that a crash cut
//! off.
//!
//! Reads in chunks, so memory does not depend on the size of records. Does not know what records mean.

use std::io;
use std::ops::Range;

use crc32c::{crc32c, crc32c_append};

use crate::io::File;
use crate::record::{self, Header, Kind};
use crate::salvage;
use crate::segment;
use crate::state::STATE_BYTES_MAX;

/// Size of a read.
const CHUNK_BYTES: usize = 256 << 10;
/// Payloads up to this size are passed to the visitor.
const SMALL_BYTES: u32 = STATE_BYTES_MAX as u32;

/// What a scan finds at one position.
#[derive(Debug)]
pub(crate) enum Item<'a> {
    /// A record. A large payload is left out.
    Record { at: u32, header: Header, payload: &'a [u8] },
    /// A record with a valid header, whose payload is damaged.
    BadPayload { at: u32, header: Header },
    /// Damaged records, up to the next item.
    Lost { at: u32 },
}

/// How a segment ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct End {
    /// The position after the last record.
    pub(crate) at: u32,
    /// Where the batch of the last record begins: everything before it was synced.
    pub(crate) batch: u32,
    pub(crate) sealed: bool,
    /// The last item is a damaged header, so the seal may be among the lost records.
    pub(crate) damaged: bool,
}

impl End {
    /// Whether a file of `len` bytes lacks a part of its segment of `size` bytes. A sealed one may be shorter.
    pub(crate) fn is_cut_off(self, len: u32, size: u32) -> bool {
        len < size && !self.sealed && !self.damaged
    }
}

/// A scan of a segment.
pub(crate) struct Scan<'a> {
    window: Window<'a>,
    seed: u32,
    size: u32,
    /// The whole segment was synced before something newer was written. So an invalid record is damage, and so
    /// is a missing seal.
    complete: bool,
    /// The last position that a later record proves to have been synced, once it was determined.
    synced_until: Option<u32>,
}

impl<'a> Scan<'a> {
    /// A scan of the first `len` bytes of a file.
    pub(crate) fn new(file: &'a dyn File, header: &segment::Header, len: u32, complete: bool) -> Scan<'a> {
        let window = Window { file, bytes: Vec::new(), start: 0, end: len, holes: Vec::new() };
        Scan { window, seed: record::seed(header.salt, header.id), size: len, complete, synced_until: None }
    }

    /// Visits all items.
    pub(crate) fn run(self, visit: &mut dyn FnMut(Item<'_>)) -> io::Result<End> {
        self.run_from(segment::HEADER_BYTES, visit)
    }

    /// Visits all items from the record at `at` on.
    pub(crate) fn run_from(mut self, mut at: u32, visit: &mut dyn FnMut(Item<'_>)) -> io::Result<End> {
        let mut batch = at;
        loop {
            let header = self.header(at)?;
            if let Some(header) = header {
                let next = at + header.record_bytes();
                if self.payload_crc(at, header.len)? == header.payload_crc {
                    let payload = match header.len {
                        0..=SMALL_BYTES => self.window.get(at + record::HEADER_BYTES, header.len)?,
                        _ => &[],
                    };
                    visit(Item::Record { at, header, payload });
                    batch = header.batch;
                    if header.kind == Kind::Seal {
                        return Ok(End { at: next, batch, sealed: true, damaged: false });
                    }
                    at = next;
                    continue;
                }
            }
            // A crash leaves no unreadable bytes, and these may hide the proof of their own sync.
            let bytes = header.map_or(record::HEADER_BYTES, |header| header.record_bytes());
            if !self.window.has_hole(at..at + bytes) && !self.was_synced(at)? {
                return Ok(End { at, batch, sealed: false, damaged: false });
            }
            match header {
                Some(header) => {
                    visit(Item::BadPayload { at, header });
                    at += header.record_bytes();
                }
                None => {
                    visit(Item::Lost { at });
                    let Some((next, _)) = self.next_header(at + record::ALIGN)? else {
                        return Ok(End { at: self.size, batch, sealed: false, damaged: self.is_damaged_header(at)? });
                    };
                    at = next;
                }
            }
        }
    }

    /// Whether there is a valid record at a position.
    pub(crate) fn is_whole(&mut self, at: u32) -> io::Result<bool> {
        let Some(header) = self.header(at)? else { return Ok(false) };
        Ok(self.payload_crc(at, header.len)? == header.payload_crc)
    }

    /// Whether this record is at this position, with a valid payload.
    pub(crate) fn has(&mut self, at: u32, header: &Header) -> io::Result<bool> {
        let there = self.header(at)? == Some(*header);
        Ok(there && self.payload_crc(at, header.len)? == header.payload_crc)
    }

    /// Whether the bytes at this position were synced before something else was written.
    fn was_synced(&mut self, at: u32) -> io::Result<bool> {
        if self.complete {
            return Ok(true);
        }
        let synced_until = match self.synced_until {
            Some(synced_until) => synced_until,
            None => {
                // The starts of batches ascend, so the last one is the highest.
                let mut synced_until = 0;
                let mut from = at;
                while let Some((next, header)) = self.next_header(from)? {
                    synced_until = synced_until.max(header.batch);
                    from = next + record::ALIGN;
                }
                *self.synced_until.insert(synced_until)
            }
        };
        Ok(synced_until > at)
    }

    /// The first valid header from a position on.
    fn next_header(&mut self, mut at: u32) -> io::Result<Option<(u32, Header)>> {
        while at + record::HEADER_BYTES <= self.size {
            if let Some(header) = self.header(at)? {
                return Ok(Some((at, header)));
            }
            at += record::ALIGN;
        }
        Ok(None)
    }

    /// The header of a record that begins here and ends within the segment.
    fn header(&mut self, at: u32) -> io::Result<Option<Header>> {
        if at + record::HEADER_BYTES > self.size {
            return Ok(None);
        }
        let header = Header::decode(self.window.get(at, record::HEADER_BYTES)?, self.seed, at);
        let room = self.size - at - record::HEADER_BYTES;
        Ok(header.filter(|header| header.len <= room && header.record_bytes() <= self.size - at))
    }

    /// Whether the bytes of a header are all here, and invalid. If the end of the file cuts a record, they are missing or valid.
    fn is_damaged_header(&mut self, at: u32) -> io::Result<bool> {
        Ok(at + record::HEADER_BYTES <= self.size
            && Header::decode(self.window.get(at, record::HEADER_BYTES)?, self.seed, at).is_none())
    }

    fn payload_crc(&mut self, at: u32, len: u32) -> io::Result<u32> {
        let (mut from, to) = (at + record::HEADER_BYTES, at + record::HEADER_BYTES + len);
        let mut crc = crc32c(&[]);
        while from < to {
            let part = self.window.get(from, (to - from).min(CHUNK_BYTES as u32))?;
            crc = crc32c_append(crc, part);
            from += part.len() as u32;
        }
        Ok(crc)
    }
}

/// A part of a file in memory.
struct Window<'a> {
    file: &'a dyn File,
    bytes: Vec<u8>,
    start: u32,
    end: u32,
    /// The unreadable parts that were met so far. They read as zeros.
    holes: Vec<Range<u32>>,
}

impl Window<'_> {
    fn has_hole(&self, within: Range<u32>) -> bool {
        self.holes.iter().any(|hole| hole.start < within.end && within.start < hole.end)
    }

    /// Bytes before the end, at most a chunk of them.
    fn get(&mut self, at: u32, len: u32) -> io::Result<&[u8]> {
        let have = self.start + self.bytes.len() as u32;
        if at < self.start || at + len > have {
            self.start = at;
            let most = (self.end - at).min(CHUNK_BYTES as u32);
            self.bytes.resize(most as usize, 0);
            self.holes.extend(salvage::read(self.file, &mut self.bytes, at)?);
        }
        let from = (at - self.start) as usize;
        Ok(&self.bytes[from..from + len as usize])
    }
}

/// The header block of a file; `None` if the file is too short.
pub(crate) fn read_header(file: &dyn File) -> io::Result<Option<segment::HeaderBlock>> {
    let mut block = [0; segment::HEADER_BYTES as usize];
    if file.len()? < block.len() as u64 {
        return Ok(None);
    }
    file.read_at(&mut block, 0)?;
    Ok(Some(segment::Header::decode(&block)))
}

/// Makes the content of a writer's last segment durable, and seals the segment if its writer did not.
pub(crate) fn seal(file: &dyn File, header: &segment::Header, end: End) -> io::Result<()> {
    // The last batch may be in memory only. If its sync failed, another sync would do nothing and report
    // success. So the batch is written again.
    let mut at = if end.batch == segment::HEADER_BYTES { 0 } else { end.batch };
    let mut bytes = vec![0; CHUNK_BYTES];
    while at < end.at {
        let part = &mut bytes[..(end.at - at).min(CHUNK_BYTES as u32) as usize];
        // Unreadable bytes stay so: the next process could take zeros for the end of the log.
        let hole = salvage::read(file, part, at)?.into_iter().next();
        let part = &part[..hole.as_ref().map_or(part.len(), |hole| (hole.start - at) as usize)];
        file.write_at(part, u64::from(at))?;
        at += (part.len() + hole.map_or(0, |hole| hole.len())) as u32;
    }
    file.sync_data()?;
    // Damage that reaches to the end leaves no place for a seal.
    if end.sealed || end.damaged {
        return Ok(());
    }
    // Only after the sync, because a seal says that everything before it is durable.
    let mut seal = Header::new(Kind::Seal, Default::default(), 0, 0, &[]);
    seal.batch = end.at;
    file.write_at(&seal.encode(record::seed(header.salt, header.id), end.at), u64::from(end.at))?;
    file.sync_data()?;
    // A process that restarts in a loop must not fill the disk with segments that are nearly empty.
    file.set_len(u64::from(end.at + record::HEADER_BYTES).next_multiple_of(segment::HEADER_BYTES.into()))?;
    file.sync_data()
}
