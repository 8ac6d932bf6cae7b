//! The encoding of the parts of a pack. Does no I/O.
//!
//! Persisted: bytes that were ever written keep their meaning. A new meaning needs a new version.

use crc32c::crc32c;
use ursula_common::{ClusterId, GroupId, Millis, Offset, StreamId};

use super::{Block, Hash, Head, Link, PackId, References, Row, Version, migrate};

pub(super) const MAGIC: [u8; 8] = *b"ursulapk";

pub(super) const START_BYTES: usize = 16;
pub(super) const TRAILER_BYTES: usize = 256;
/// The size of the checksum after each page of a table.
pub(super) const CRC_BYTES: usize = 4;
/// The rows in a page of either table; the last page may have fewer.
pub(super) const PAGE_ROWS: usize = 100;

/// What the list of pages has of a page of rows.
#[derive(Debug, Clone, Copy)]
pub(super) struct RootEntry {
    pub(super) first: StreamId,
    /// The size of the references in all earlier pages.
    pub(super) references_before: u32,
}

/// The end of a pack, with the positions of its parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Trailer {
    pub(super) version: Version,
    pub(super) head: Head,
    /// When compaction wrote the object.
    pub(super) rewritten: Option<Millis>,
    pub(super) rows: u32,
    pub(super) blocks: u32,
    /// The position of the encoded state of the streams. The blocks are before it, the index after it.
    pub(super) records_at: u32,
    pub(super) records_bytes: u32,
    pub(super) records_crc: u32,
    pub(super) root_crc: u32,
    /// The size of the references of all rows.
    pub(super) references_bytes: u32,
    pub(super) lacks_references: bool,
}

impl Trailer {
    pub(super) fn encode(&self) -> [u8; TRAILER_BYTES] {
        let Head { cluster, id, made, as_of, prev, merged } = &self.head;
        let mut bytes = [0; TRAILER_BYTES];
        bytes[..8].copy_from_slice(&MAGIC);
        bytes[8..12].copy_from_slice(&self.version.number().to_le_bytes());
        bytes[12..16].copy_from_slice(&id.group.0.to_le_bytes());
        bytes[16..32].copy_from_slice(&cluster.0.to_le_bytes());
        bytes[32..40].copy_from_slice(&id.first.to_le_bytes());
        bytes[40..48].copy_from_slice(&id.last.to_le_bytes());
        bytes[48..56].copy_from_slice(&id.nonce.to_le_bytes());
        bytes[56..64].copy_from_slice(&made.0.to_le_bytes());
        for (link, at) in [(prev, 64), (merged, 144)] {
            if let Some(Link { id, hash }) = link {
                bytes[at..at + 8].copy_from_slice(&id.first.to_le_bytes());
                bytes[at + 8..at + 16].copy_from_slice(&id.last.to_le_bytes());
                bytes[at + 16..at + 24].copy_from_slice(&id.nonce.to_le_bytes());
                bytes[at + 24..at + 56].copy_from_slice(hash);
            }
        }
        bytes[200..208].copy_from_slice(&as_of.to_le_bytes());
        bytes[208..216].copy_from_slice(&self.rewritten.unwrap_or_default().0.to_le_bytes());
        bytes[216..220].copy_from_slice(&self.references_bytes.to_le_bytes());
        bytes[220] = self.lacks_references.into();
        let numbers = [self.rows, self.blocks, self.records_at, self.records_bytes, self.records_crc, self.root_crc];
        for (number, place) in numbers.iter().zip(bytes[120..144].as_chunks_mut().0) {
            *place = number.to_le_bytes();
        }
        let crc = crc32c(&bytes[..TRAILER_BYTES - CRC_BYTES]);
        bytes[TRAILER_BYTES - CRC_BYTES..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes the end of a pack.
    ///
    /// # Errors
    /// A sentence about what is wrong.
    pub(super) fn decode(bytes: &[u8]) -> Result<Trailer, String> {
        if bytes.len() != TRAILER_BYTES || bytes[..8] != MAGIC {
            return Err("it does not end like a pack".to_owned());
        }
        let number = number32(bytes, 8);
        let version = Version::of(number).ok_or_else(|| {
            format!("it has format {number}, and this build reads formats up to {}", Version::V3.number())
        })?;
        let body = checked(bytes).ok_or("its last part is damaged")?;
        let group = GroupId(number32(body, 12));
        let id = |at: usize| PackId {
            group,
            first: number64(body, at),
            last: number64(body, at + 8),
            nonce: number64(body, at + 16),
        };
        let link = |at: usize| {
            let mut hash: Hash = [0; 32];
            hash.copy_from_slice(&body[at + 24..at + 56]);
            Some(Link { id: id(at), hash }).filter(|link| link.id.first > 0)
        };
        let cluster = ClusterId(u128::from(number64(body, 24)) << 64 | u128::from(number64(body, 16)));
        Ok(Trailer {
            version,
            head: Head {
                cluster,
                id: id(32),
                made: Millis(number64(body, 56)),
                as_of: number64(body, 200),
                prev: link(64),
                merged: link(144),
            },
            rewritten: Some(Millis(number64(body, 208))).filter(|time| time.0 > 0),
            rows: number32(body, 120),
            blocks: number32(body, 124),
            records_at: number32(body, 128),
            records_bytes: number32(body, 132),
            records_crc: number32(body, 136),
            root_crc: number32(body, 140),
            references_bytes: number32(body, 216),
            lacks_references: body[220] == 1,
        })
    }

    pub(super) fn blocks_at(&self) -> u64 {
        u64::from(self.records_at) + u64::from(self.records_bytes)
    }

    pub(super) fn rows_at(&self) -> u64 {
        self.blocks_at() + table_bytes(self.blocks, self.version.block_row_bytes())
    }

    pub(super) fn root_at(&self) -> u64 {
        self.rows_at() + table_bytes(self.rows, self.version.row_bytes()) + u64::from(self.references_bytes)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.root_at() + (pages(self.rows) * self.version.root_entry_bytes() + TRAILER_BYTES) as u64
    }
}

/// The number of pages in a table.
pub(super) fn pages(rows: u32) -> usize {
    (rows as usize).div_ceil(PAGE_ROWS)
}

/// The size of a table.
fn table_bytes(rows: u32, row_bytes: usize) -> u64 {
    (rows as usize * row_bytes + pages(rows) * CRC_BYTES) as u64
}

/// Appends a table in pages, each followed by its checksum.
pub(super) fn encode_table<R>(rows: &[R], out: &mut Vec<u8>, encode_page: impl Fn(&[R], &mut Vec<u8>)) {
    for page in rows.chunks(PAGE_ROWS) {
        let start = out.len();
        encode_page(page, out);
        let crc = crc32c(&out[start..]);
        out.extend_from_slice(&crc.to_le_bytes());
    }
}

/// The content before a checksum, if the checksum is correct.
pub(super) fn checked(part: &[u8]) -> Option<&[u8]> {
    let (body, crc) = part.split_last_chunk::<CRC_BYTES>()?;
    (crc32c(body) == u32::from_le_bytes(*crc)).then_some(body)
}

/// Appends the table of rows. The references of a page follow its rows.
pub(super) fn encode_rows(rows: &[Row], out: &mut Vec<u8>) {
    encode_table(rows, out, |page, out| {
        for row in page {
            encode_row(row, out);
        }
        for row in page {
            out.extend_from_slice(row.references.encoded());
        }
    });
}

fn encode_row(row: &Row, out: &mut Vec<u8>) {
    out.extend_from_slice(&row.stream.0.to_le_bytes());
    out.extend_from_slice(&row.start.0.to_le_bytes());
    out.extend_from_slice(&row.end.0.to_le_bytes());
    out.extend_from_slice(&row.prev.unwrap_or_default().to_le_bytes());
    out.extend_from_slice(&row.first_block.to_le_bytes());
    out.extend_from_slice(&row.blocks.to_le_bytes());
    if let Some(block) = &row.last_block {
        encode_block_row(block, out);
        out.extend_from_slice(&(row.references.encoded().len() as u16).to_le_bytes());
    }
}

/// Decodes a page of `count` rows; `None` if its length does not fit them.
pub(super) fn decode_rows(trailer: &Trailer, count: usize, page: &[u8]) -> Option<Vec<Row>> {
    let version = trailer.version;
    let (entries, mut references) = page.split_at_checked(count * version.row_bytes())?;
    let mut rows = Vec::with_capacity(count);
    for bytes in entries.chunks_exact(version.row_bytes()) {
        let mut row = Row {
            stream: StreamId(number64(bytes, 0)),
            start: Offset(number64(bytes, 8)),
            end: Offset(number64(bytes, 16)),
            prev: Some(number64(bytes, 24)).filter(|prev| *prev > 0),
            references: References::default(),
            first_block: number32(bytes, 32),
            blocks: number32(bytes, 36),
            last_block: None,
        };
        if version >= Version::V3 {
            row.last_block = Some(decode_block_row(version, trailer.head.made, &bytes[40..70]));
            let length = u16::from_le_bytes([bytes[70], bytes[71]]);
            let (own, others) = references.split_at_checked(length.into())?;
            row.references = References::from_encoded(own);
            references = others;
        }
        rows.push(row);
    }
    references.is_empty().then_some(rows)
}

/// Appends the list of pages.
pub(super) fn encode_root(rows: &[Row], out: &mut Vec<u8>) {
    let mut references_before = 0u32;
    for page in rows.chunks(PAGE_ROWS) {
        out.extend_from_slice(&page[0].stream.0.to_le_bytes());
        out.extend_from_slice(&references_before.to_le_bytes());
        references_before += page.iter().map(|row| row.references.encoded().len() as u32).sum::<u32>();
    }
}

/// Decodes the list of pages; `None` unless the pages follow each other within their table.
pub(super) fn decode_root(trailer: &Trailer, bytes: &[u8]) -> Option<Vec<RootEntry>> {
    let decode = |entry: &[u8]| RootEntry {
        first: StreamId(number64(entry, 0)),
        references_before: if trailer.version >= Version::V3 { number32(entry, 8) } else { 0 },
    };
    let root: Vec<RootEntry> = bytes.chunks_exact(trailer.version.root_entry_bytes()).map(decode).collect();
    let positions = root.iter().map(|entry| entry.references_before).chain([trailer.references_bytes]);
    positions.is_sorted().then_some(root)
}

/// Appends the table of blocks.
pub(super) fn encode_blocks(blocks: &[Block], out: &mut Vec<u8>) {
    encode_table(blocks, out, |page, out| {
        for block in page {
            encode_block_row(block, out);
        }
    });
}

fn encode_block_row(block: &Block, out: &mut Vec<u8>) {
    out.extend_from_slice(&block.start.0.to_le_bytes());
    out.extend_from_slice(&block.at.to_le_bytes());
    out.extend_from_slice(&block.bytes.to_le_bytes());
    out.extend_from_slice(&block.crc.to_le_bytes());
    // Six bytes are enough for 8900 years.
    out.extend_from_slice(&block.time.0.to_le_bytes()[..6]);
    out.extend_from_slice(&block.decoded_bytes.to_le_bytes());
}

/// Decodes a block entry of a pack that was made at `made`.
pub(super) fn decode_block_row(version: Version, made: Millis, bytes: &[u8]) -> Block {
    if version < Version::LATEST {
        return migrate::decode_block_row(version, made, bytes);
    }

    Block {
        start: Offset(number64(bytes, 0)),
        at: number32(bytes, 8),
        bytes: number32(bytes, 12),
        crc: number32(bytes, 16),
        time: Millis(number48(bytes, 20)),
        decoded_bytes: number32(bytes, 26),
        records: None,
    }
}

pub(super) fn number32(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("invariant: four bytes"))
}

pub(super) fn number48(bytes: &[u8], at: usize) -> u64 {
    u64::from(number32(bytes, at)) | u64::from(bytes[at + 4]) << 32 | u64::from(bytes[at + 5]) << 40
}

pub(super) fn number64(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("invariant: eight bytes"))
}
