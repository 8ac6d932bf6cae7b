//! Ops about packs.

use super::*;

#[test]
fn refuses_invalid_packs() {
    let change = |change: &dyn Fn(&mut crate::wire::CommitPack)| {
        let mut wire = crate::wire::CommitPack::from(commit());
        change(&mut wire);
        let encoded = crate::wire::Op { kind: Some(op::Kind::CommitPack(wire)) }.encode_to_vec();
        decode_op(encoded.into())
    };
    assert!(change(&|_| {}).is_ok());
    let wrong: [&dyn Fn(&mut crate::wire::CommitPack); 13] = [
        &|commit| commit.tickets[0] = 0,
        &|commit| commit.tickets[1] = 0,
        &|commit| commit.tickets[2] = u64::MAX,
        &|commit| commit.tickets.truncate(2),
        &|commit| commit.streams.truncate(2),
        &|commit| commit.bytes.push(0),
        &|commit| commit.skipped.push(0),
        &|commit| commit.floors.push(0),
        &|commit| commit.named.push(true),
        &|commit| commit.floors = vec![0, 0, u64::MAX],
        &|commit| commit.pack.first = 0,
        &|commit| commit.pack.last = 3,
        &|commit| commit.pack.hash.truncate(31),
    ];
    for (place, wrong) in wrong.iter().enumerate() {
        assert_eq!(change(wrong), Err(Error::Malformed), "{place}");
    }
    for (more, fits) in [(0, true), (1, false)] {
        let count = crate::limits::PACK_STREAMS_MAX + more;
        let many = |commit: &mut crate::wire::CommitPack| {
            (commit.tickets, commit.streams, commit.bytes) = (vec![1; count], vec![-1; count], vec![0; count]);
        };
        assert_eq!(change(&many).is_ok(), fits, "{count} streams");
    }
}

#[test]
fn refuses_to_replace_no_or_too_many_objects() {
    for (count, fits) in [(0, false), (1, true), (MERGED_OBJECTS_MAX, true), (MERGED_OBJECTS_MAX + 1, false)] {
        let packs = vec![pack(); count];
        let merge = Op::MergePacks(Box::new(MergePacks { replaced: packs.clone(), object: pack() }));
        for op in [merge, Op::ConfirmDeleted(packs)] {
            assert_eq!(decode_op(encode_op(&op).into()).is_ok(), fits, "{count} objects");
        }
    }
}

/// A pack can have very many streams, so each must take only a few bytes.
#[test]
fn encodes_a_commit_in_few_bytes() {
    let packed =
        |n: u64| PackedStream { bytes: 100, ..PackedStream::removed(1_000_000 + 2 * n, StreamId(5_000_000 + n)) };
    let streams = (0..60_000).map(packed).collect();
    let op = Op::CommitPack(Box::new(CommitPack { streams, ..commit() }));
    let len = encode_op(&op).len();
    assert!(len < 60_000 * 3 + 100, "{len} bytes");
}
