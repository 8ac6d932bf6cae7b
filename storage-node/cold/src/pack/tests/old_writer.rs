//! Writes packs of versions 1 and 2, for the tests of their readers and of their conversion.

use bytes::Bytes;
use crc32c::crc32c;
use ursula_common::Record;
use ursula_common::times::put_number;

use crate::pack::format::{PAGE_ROWS, START_BYTES, Trailer, encode_table};
use crate::pack::{Block, Builder, Packed, Row, Version, block, hash};

impl Builder {
    /// Completes the pack in any version. Before version 3, rows lose their references.
    pub fn finish_as(self, version: Version, metadata: &[u8]) -> Packed {
        if version == Version::LATEST {
            return self.finish(metadata);
        }

        let mut body = self.body[..START_BYTES].to_vec();
        body[8..12].copy_from_slice(&version.number().to_le_bytes());
        let blocks: Vec<Block> = self.blocks.iter().map(|block| self.put_block(version, block, &mut body)).collect();

        let records_at = body.len() as u32;
        body.extend_from_slice(metadata);

        let plain = |row: Row| Row { last_block: None, references: Default::default(), ..row };
        let rows: Vec<Row> = self.rows.into_iter().map(plain).collect();
        encode_table(&blocks, &mut body, |page, out| page.iter().for_each(|block| put_block_row(block, out)));
        encode_table(&rows, &mut body, |page, out| page.iter().for_each(|row| put_row(row, out)));

        let root: Vec<u8> = rows.chunks(PAGE_ROWS).flat_map(|page| page[0].stream.0.to_le_bytes()).collect();
        body.extend_from_slice(&root);

        let trailer = Trailer {
            version,
            head: self.head,
            rewritten: None,
            rows: rows.len() as u32,
            blocks: blocks.len() as u32,
            records_at,
            records_bytes: metadata.len() as u32,
            records_crc: crc32c(metadata),
            root_crc: crc32c(&root),
            references_bytes: 0,
            lacks_references: false,
        };
        body.extend_from_slice(&trailer.encode());

        Packed { hash: hash(&body), body: body.into(), rows }
    }

    fn put_block(&self, version: Version, block: &Block, out: &mut Vec<u8>) -> Block {
        let stored = Bytes::copy_from_slice(&self.body[block.at as usize..][..block.bytes as usize]);
        let records = block.decode(&stored).expect("a block of this builder");

        let at = out.len();
        let (time, count) = if version == Version::V1 {
            put_without_times(&records, out);
            (self.head.made, Some(records.len() as u32))
        } else {
            (block::put(&records, self.head.made, out), None)
        };

        let bytes = (out.len() - at) as u32;
        Block { time, at: at as u32, bytes, decoded_bytes: bytes, records: count, crc: crc32c(&out[at..]), ..*block }
    }
}

fn put_without_times(records: &[Record], out: &mut Vec<u8>) {
    records.iter().for_each(|record| put_number(record.data.len() as u64, out));
    records.iter().for_each(|record| out.extend_from_slice(&record.data));
}

fn put_block_row(block: &Block, out: &mut Vec<u8>) {
    out.extend_from_slice(&block.start.0.to_le_bytes());
    out.extend_from_slice(&block.at.to_le_bytes());
    out.extend_from_slice(&block.bytes.to_le_bytes());

    if let Some(count) = block.records {
        out.extend_from_slice(&count.to_le_bytes());
        out.extend_from_slice(&block.crc.to_le_bytes());
    } else {
        out.extend_from_slice(&block.crc.to_le_bytes());
        out.extend_from_slice(&block.time.0.to_le_bytes()[..6]);
    }
}

fn put_row(row: &Row, out: &mut Vec<u8>) {
    for number in [row.stream.0, row.start.0, row.end.0, row.prev.unwrap_or_default()] {
        out.extend_from_slice(&number.to_le_bytes());
    }

    out.extend_from_slice(&row.first_block.to_le_bytes());
    out.extend_from_slice(&row.blocks.to_le_bytes());
}
