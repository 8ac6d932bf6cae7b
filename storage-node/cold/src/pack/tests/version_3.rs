//! Compressed blocks, and references in rows.

use bytes::Bytes;
use ursula_common::{Millis, Offset, Record, StreamId};

use super::{head, id, pack, record, stored};
use crate::pack::format::PAGE_ROWS;
use crate::pack::{Block, Builder, Pack, Reference, References, Version};
use crate::store::StoreError;

/// The references of a row after rows of ten bytes in the packs from 1 to `packs`.
fn after(packs: u64) -> References {
    let reference = |pack| Reference::new(pack, Offset(10 * pack), Millis(1000 * pack));
    (1..=packs).map(reference).fold(References::default(), |references, row| references.followed_by(row))
}

fn tokens() -> Vec<Record> {
    (0..20).map(|time| Record { time: Millis(20_000 + time), data: Bytes::from_static(b"token") }).collect()
}

#[test]
fn names_near_packs_densely_and_far_ones_sparsely() {
    let packs = |count| after(count).iter().map(|reference| reference.pack).collect::<Vec<_>>();
    assert_eq!(packs(16), (1..=16).collect::<Vec<_>>());
    assert_eq!(packs(18), [16, 17, 18]);
    assert_eq!(packs(546), [256, 512, 528, 544, 545, 546]);
}

/// Persisted: these bytes must stay readable. Another release of zstd may write other frames, so they are only read.
#[tokio::test]
async fn reads_the_golden_bytes() {
    let hex: String = include_str!("pack-3.hex").split_whitespace().collect();
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex");
    let store = stored(&(0..hex.len()).step_by(2).map(byte).collect()).await;
    let opened = Pack::open(&store, id(7, 7)).await.expect("the pack");
    assert_eq!((opened.version(), opened.lacks_references()), (Version::V3, true));
    let rows = opened.all_rows(&store).await.expect("rows");
    assert_eq!((&rows[0].references, &rows[1].references), (&after(18), &References::default()));
    let blocks = opened.places(&store, 0).await.expect("blocks");
    assert_eq!(rows.iter().filter_map(|row| row.last_block).collect::<Vec<_>>(), blocks);
    assert!(blocks[0].bytes < blocks[0].decoded_bytes && blocks[1].bytes == blocks[1].decoded_bytes);
    assert_eq!(opened.block(&store, &blocks[0]).await.expect("compressed"), tokens());
    assert_eq!(opened.block(&store, &blocks[1]).await.expect("as it is"), tokens()[..1]);
}

#[tokio::test]
async fn pages_with_references_have_different_sizes() {
    let mut builder = Builder::new(head(id(7, 7)));
    for stream in 0..3 * PAGE_ROWS as u64 + 1 {
        builder.begin_row(StreamId(stream), Offset(1000), Some(6), after(stream % 37));
        builder.push(record(1, 5));
        builder.end_row();
    }
    let packed = builder.finish(&[]);
    let store = stored(&packed.body).await;
    let opened = Pack::open(&store, id(7, 7)).await.expect("the pack");
    assert_eq!(opened.all_rows(&store).await.expect("rows"), packed.rows);
    for row in packed.rows {
        assert_eq!(opened.row(&store, row.stream).await.expect("a page"), Some(row));
    }
}

#[tokio::test]
async fn refuses_a_frame_that_contradicts_its_entry_although_the_checksum_is_right() {
    let packed = pack(Version::V3, id(7, 7), &vec![(StreamId(2), Offset(0), tokens())], &[]);
    let block = packed.rows[0].last_block.expect("version 3");
    let frame = &packed.body[block.at as usize..][..block.bytes as usize];
    let read = async |frame: &[u8], decoded_bytes| {
        let mut builder = Builder::new(head(id(7, 7)));
        builder.begin_row(StreamId(2), Offset(0), None, References::default());
        let forged = Block { bytes: frame.len() as u32, decoded_bytes, crc: crc32c::crc32c(frame), ..block };
        builder.copy_block(&forged, frame, Offset(100));
        builder.end_row();
        let store = stored(&builder.finish(&[]).body).await;
        let opened = Pack::open(&store, id(7, 7)).await?;
        super::read(&store, &opened, StreamId(2), Offset(0)).await
    };
    let size = block.decoded_bytes;
    assert_eq!(read(frame, size).await.expect("the original").1, tokens());
    let cut = &frame[..frame.len() - 1];
    for (frame, decoded_bytes) in [(cut, size), (frame, size - 1), (frame, size + 1), (frame, 1), (frame, u32::MAX)] {
        let result = read(frame, decoded_bytes).await;
        assert!(matches!(result, Err(StoreError::Damaged { .. })), "{decoded_bytes} bytes: {result:?}");
    }
}
