//! Ops about soft-deleted streams, erasures and purges.

use super::*;
use crate::verb::{BucketChange, ConfigureBucket, EraseUnchanged, GarbageStep, Incarnation, MarkErasure, PurgeStep};
use crate::{Fingerprints, PackSet};

pub(super) fn ops() -> impl Iterator<Item = Op> {
    let stream = Incarnation { key: key("a"), id: StreamId(9) };
    let keep = |seconds| {
        let change = BucketChange { keep_deleted: Some(seconds), ..BucketChange::default() };
        Op::ConfigureBucket(ConfigureBucket { bucket: bucket(), create: None, change })
    };
    let ops = [
        Op::Undelete(stream.clone()),
        Op::Erase(stream),
        Op::RequestPurge,
        Op::InstallBucket(BucketStep {
            bucket: bucket(),
            order: 4,
            ack: Ack::Quorum,
            keep_deleted: Some(60),
            default_ttl: None,
        }),
        keep(Some(60)),
        keep(None),
        Op::Purge(PurgeStep::Begin),
    ];
    let steps = [PurgeStep::End, PurgeStep::Mark, PurgeStep::MarkWithStore, PurgeStep::Rewritten, PurgeStep::Deleted];
    ops.into_iter().chain(steps.map(|step| Op::Purge(step(Millis(5)))))
}

#[test]
fn ops_of_the_index_of_garbage_have_stable_bytes_and_need_level_4() {
    let erased = Fingerprints::decode(&[7, 8, 0]).expect("a fingerprint");
    let report = crate::verb::StoreReport { keeps_versions: true, postponed_by: Millis(4) };
    let ops: [(Op, &[u8]); 7] = [
        (Op::RequestErasure(erased.clone()), &[0xba, 1, 5, 10, 3, 7, 8, 0]),
        (Op::MarkErasure(MarkErasure { purge: Millis(5), erased }), &[0xa2, 6, 7, 8, 5, 18, 3, 7, 8, 0]),
        (Op::Garbage(GarbageStep::Suspect(PackSet::of(2..=3))), &[0xaa, 6, 6, 8, 1, 18, 2, 2, 1]),
        (Op::Garbage(GarbageStep::Select), &[0xaa, 6, 2, 8, 2]),
        (Op::Garbage(GarbageStep::EndRound { round: 9, left: PackSet::default() }), &[0xaa, 6, 4, 8, 3, 24, 9]),
        (Op::Garbage(GarbageStep::Postpone(PackSet::of(2..=3))), &[0xaa, 6, 6, 8, 4, 18, 2, 2, 1]),
        (Op::Purge(PurgeStep::EndWith(Millis(5), report)), &[0x82, 6, 8, 8, 7, 16, 5, 24, 1, 32, 4]),
    ];

    for (op, bytes) in ops {
        assert_eq!(encode_op(&op), bytes, "{op:?}");
        assert_eq!(decode_op(bytes.to_vec().into()), Ok(op));
    }
}

#[test]
fn only_streams_of_clients_are_undeleted_and_erased() {
    let internal = StreamKey::parse_any("bk", "~ds/waker/all/bootstrap").expect("a name");
    for key in [key("a").soft_deleted(StreamId(9)), key("a").companion(1), internal] {
        let op = Op::Erase(Incarnation { key, id: StreamId(9) });
        assert_eq!(decode_op(encode_op(&op).into()), Err(Error::Malformed), "{op:?}");
    }
}

#[test]
fn ops_of_level_3_have_these_bytes() {
    let stream = Incarnation { key: key("a"), id: StreamId(9) };
    let erase = EraseUnchanged { stream, attributes_tag: Some(1), tail: Some(Offset(2)) };
    let change = BucketChange { default_ttl: Some(Some(60)), ..BucketChange::default() };
    let configure = ConfigureBucket { bucket: bucket(), create: None, change };
    let cases: [(Op, &[u8]); 3] = [
        (Op::Maintenance(128), b"\x88\x06\x80\x01"),
        (
            Op::EraseUnchanged(erase),
            b"\xaa\x01\x18\x0a\x0b\x0a\x07\x0a\x02bk\x12\x01a\x10\x09\x11\x01\0\0\0\0\0\0\0\x18\x02",
        ),
        (Op::ConfigureBucket(configure), b"\x82\x01\x0a\x0a\x02bk\x1a\x04\x42\x02\x08\x3c"),
    ];
    for (op, bytes) in cases {
        assert_eq!(encode_op(&op), bytes);
        assert_eq!(decode_op(bytes.into()), Ok(op));
    }
    assert_eq!(decode_op(encode_op(&Op::Maintenance(0)).into()), Err(Error::Malformed));
}

#[test]
fn the_start_of_level_five_has_these_bytes() {
    let bytes: &[u8] = b"\xb2\x06\x00";

    assert_eq!(Op::BeginLevelFive.feature_level(), crate::FeatureLevel::FIFTH);
    assert_eq!(encode_op(&Op::BeginLevelFive), bytes);
    assert_eq!(decode_op(bytes.into()), Ok(Op::BeginLevelFive));
}
