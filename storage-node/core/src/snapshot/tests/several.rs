//! The encoding of a stream with several snapshots. These bytes must never change.

use ursula_common::StreamId;
use ursula_common::verb::ForkCut;

use super::*;

/// A stream that retains two snapshots. A third one is retired and stays, because packs have nothing yet.
fn several() -> State {
    let mut state = State::new(GroupId(1), 2);
    let retention = Retention { max_snapshots: Some(2), ..Retention::default() };
    let mut ops = vec![Op::Create(Create { lifetime: Lifetime::Forever, retention, ..create("a") }), Op::EnableOffload];
    for (number, at) in [(1u64, 0), (2, 3), (3, 5)] {
        ops.push(Op::Create(Create { key: key("a").companion(number), ..create("a") }));
        ops.push(Op::PublishSnapshot(PublishSnapshot {
            key: key("a"),
            at: Offset(at),
            cut: Some(ForkCut { stream: StreamId(1), at: Offset(at) }),
            upload: number,
            content_type: ContentType::parse("a/b"),
            bytes: 5,
            digest: [number as u8; 32],
            condition: SnapshotCondition::Any,
        }));
    }
    ops.into_iter()
        .for_each(|op| drop(state.apply(Command { at: NOW, origin: None, op }, &mut Vec::new()).expect("applied")));
    state.view().check();
    state
}

#[test]
fn several_snapshots_are_golden() {
    let state = several();
    assert_eq!(hex_without_stamps(state.view().encode()), SEVERAL.concat());
    let read = State::decode(state.view().encode().into()).expect("read");
    assert!(read.view().encode() == state.view().encode());
    assert_eq!(read.view().snapshots(&key("a"), NOW), state.view().snapshots(&key("a"), NOW));
    let retired: Vec<_> = {
        let all = read.stream(&key("a")).and_then(|stream| stream.snapshots().cloned()).expect("it has some");
        all.iter().map(|known| known.is_retired).collect()
    };
    assert_eq!(retired, [true, false, false]);
}

#[test]
fn the_meta_group_notes_that_all_nodes_know_them() {
    let mut state = State::new(GroupId::META, 2);
    state.apply(Command { at: NOW, origin: None, op: Op::EnableMaxSnapshots }, &mut Vec::new()).expect("applied");
    assert_eq!(hex(&state.view().encode()), "010f0a0d10021880d095ffbc31200148010b12090a0764656661756c74027a00");
    assert!(State::decode(state.view().encode().into()).expect("read").max_snapshots_enabled);
}

/// Version, head, packs, bucket, the stream, its uploads, end.
const SEVERAL: &[&str] = &[
    "01",
    "0f0a0d080110021880d095ffbc312005",
    "064a04080b1002",
    "0b12090a0764656661756c74",
    "d5011ad2010a0161100118052080d095ffbc31320a746578742f706c61696e7a041801200b820104120220028a01361101000000",
    "000000001a03612f6220052a200101010101010101010101010101010101010101010101010101010101010101300538018a0136",
    "08031102000000000000001a03612f6220052a200202020202020202020202020202020202020202020202020202020202020202",
    "30088a013608051103000000000000001a03612f6220052a20030303030303030303030303030303030303030303030303030303",
    "0303030303300b",
    "361a340a13612f2f30303030303030303030303030303031100218052080d095ffbc31320a746578742f706c61696e40017a0418",
    "032004",
    "361a340a13612f2f30303030303030303030303030303032100318052080d095ffbc31320a746578742f706c61696e40017a0418",
    "062007",
    "361a340a13612f2f30303030303030303030303030303033100418052080d095ffbc31320a746578742f706c61696e40017a0418",
    "09200a",
    "047a020804",
];
