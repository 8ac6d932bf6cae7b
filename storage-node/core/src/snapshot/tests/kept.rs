//! Soft-deleted streams and purges in snapshots. These bytes must never change.

use ursula_common::verb::PurgeStep;

use super::*;

#[test]
fn golden_bytes_of_a_kept_stream_and_a_purge() {
    let mut state = State::new(GroupId(1), 2);
    let keeps =
        BucketStep { bucket: bucket("default"), order: 4, ack: Ack::Quorum, keep_deleted: Some(60), default_ttl: None };
    let mark = Op::Purge(PurgeStep::Mark(NOW));
    for op in [Op::InstallBucket(keeps), Op::Create(create("a")), Op::Delete(key("a")), mark] {
        state.apply(Command { at: NOW, origin: None, op }, &mut Vec::new()).expect("applied");
    }
    let golden = "010f0a0d080110021880d095ffbc3120020f120d0a0764656661756c741004483c491a470a13016101303030303030303030\
                  30303030303031100118052080d095ffbc3128e0a499ffbc31320a746578742f706c61696e3a02083c980180d095ffbc31a0\
                  01e0a499ffbc310a8a01074080d095ffbc31047a020801";
    assert_eq!(hex_without_stamps(state.view().encode()), golden);
}

#[test]
fn golden_bytes_of_requests_for_purges() {
    let mut state = State::new(GroupId::META, 2);
    for op in [Op::RequestPurge, Op::Purge(PurgeStep::Begin), Op::RequestPurge] {
        state.apply(Command { at: NOW, origin: None, op }, &mut Vec::new()).expect("applied");
    }
    let golden = "010d0a0b10021880d095ffbc3120010b12090a0764656661756c74238a01200882d095ffbc311881d095ffbc3120012880d0\
                  95ffbc3130013882d095ffbc31027a00";
    assert_eq!(hex_without_stamps(state.view().encode()), golden);
}
