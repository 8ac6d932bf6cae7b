//! The file format of checkpoints: round trips, and refusal of damage.

use std::io::Write as _;
use std::path::Path;

use ursula_wal::{FaultIo, Io};

use super::*;

fn checkpoint() -> Checkpoint {
    let extent = |offset, at, len| Extent { offset, at, len, crc: at ^ 7, time: Millis(1_000_000 + offset * 400) };
    let newest = Some(RowRef { segment: SegmentId(2), part: 1, row: 9 });
    Checkpoint {
        meta: Bytes::from_static(b"meta"),
        state: vec![3; (2 << 20) + 17].into(),
        tables: Vec::new(),
        places: StoredIndex {
            tables: None,
            streams: [
                (StreamId(1), IndexedStream { newest, oldest: SegmentId(1) }),
                (StreamId(5), IndexedStream { newest: None, oldest: SegmentId(4) }),
            ]
            .into(),
            unindexed: vec![
                (SegmentId(4), vec![(StreamId(1), vec![extent(10, 4096, 3), extent(13, 4200, 1)])]),
                (SegmentId(6), vec![(StreamId(1), vec![extent(14, 64, 2)]), (StreamId(5), vec![extent(0, 99, 1)])]),
            ],
        },
    }
}

fn with_tables() -> Checkpoint {
    let file = |number| TableRef::decode(&[8, number, 16, 100, 24, 80][..]).expect("a table");
    let spans = Spans { first: 1, begins: [(1, 2)].into(), ends: [(2, 1), (3, 1)].into() };
    let tables = Some(ChainTables { files: vec![file(2)], spans, removed: vec![StreamId(9)] });
    let places = StoredIndex { streams: Vec::new(), tables, unindexed: Vec::new() };
    Checkpoint { meta: Bytes::from_static(b"meta"), state: Bytes::from_static(b"head"), tables: vec![file(1)], places }
}

#[test]
fn a_checkpoint_with_tables_has_these_bytes() {
    let hex: String = with_tables().encode().iter().map(|byte| format!("{byte:02x}")).collect();
    let expected = concat!(
        "555253434b50540201040000006d657461d467a63d02040000006865616480ec72d505270000000a06080110641850120608",
        "021064185018012204080110022a04080210012a0408031001320109a89d79090f00000000e0736328",
    );
    assert_eq!(hex, expected);
}

impl Checkpoint {
    /// The bytes of the file. The state is written in parts that do not match its sections.
    fn encode(&self) -> Vec<u8> {
        let Checkpoint { meta, state, tables, places } = self.clone();
        let state: StateParts = Box::new(move |put| state.chunks(700_001).try_for_each(put));
        let mut file = Vec::new();
        Draft { meta, state, tables, places }.write(&mut |bytes| file.write_all(bytes)).expect("no disk is asked");
        file
    }
}

#[test]
fn round_trips() {
    for checkpoint in [checkpoint(), with_tables(), Checkpoint::default()] {
        assert_eq!(Checkpoint::decode(checkpoint.encode().into()).expect("a checkpoint"), checkpoint);
    }
}

#[test]
fn splits_many_streams_into_sections() {
    let stream = |stream| (StreamId(stream), IndexedStream { newest: None, oldest: SegmentId(1) });
    let extents = |stream| (StreamId(stream), vec![Extent { offset: stream, at: 1, len: 1, crc: 0, time: Millis(0) }]);
    let streams = 0..3 * SECTION_STREAMS as u64;
    let places = StoredIndex {
        tables: None,
        streams: streams.clone().map(stream).collect(),
        unindexed: vec![(SegmentId(1), streams.map(extents).collect())],
    };
    let checkpoint = Checkpoint { places, ..Checkpoint::default() };
    assert_eq!(Checkpoint::decode(checkpoint.encode().into()).expect("a checkpoint"), checkpoint);
}

#[test]
fn detects_any_flipped_bit() {
    let small = Checkpoint { state: Bytes::from_static(b"state"), ..checkpoint() };
    let file = small.encode();
    for bit in 0..file.len() * 8 {
        let mut flipped = file.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(Checkpoint::decode(flipped.into()).is_err(), "bit {bit}");
    }
}

#[test]
fn refuses_truncated_and_extended_files() {
    let file = Checkpoint { state: Bytes::from_static(b"state"), ..checkpoint() }.encode();
    for len in 0..file.len() {
        assert!(Checkpoint::decode(file[..len].to_vec().into()).is_err(), "{len} bytes");
    }
    let longer = [file.as_slice(), &[0]].concat();
    assert!(Checkpoint::decode(longer.into()).is_err());
}

#[test]
fn reads_the_description_alone() {
    let io = FaultIo::new(1 << 20);
    io.create_dir(Path::new("dir")).expect("a directory");
    let read = |bytes: &[u8]| {
        let path = Path::new("dir/checkpoint");
        drop(io.remove(path));
        let file = io.create(path).expect("a file");
        file.write_at(bytes, 0).expect("a write");
        Checkpoint::read_meta(&*file)
    };
    let file = Checkpoint { state: Bytes::from_static(b"state"), ..checkpoint() }.encode();
    assert_eq!(read(&file).expect("a checkpoint"), "meta");
    let head = MAGIC.len() + sections::HEAD_BYTES + b"meta".len() + sections::CRC_BYTES;
    assert_eq!(read(&file[..head]).expect("the rest is not looked at"), "meta");
    for bit in 0..head * 8 {
        let mut flipped = file.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(read(&flipped).is_err(), "bit {bit}");
    }
    for len in 0..head {
        assert!(read(&file[..len]).is_err(), "{len} bytes");
    }
}
