//! The encoding of a snapshot: golden bytes, round trips and damage.

mod kept;
mod several;
mod stamps;

use proptest::prelude::*;
use ursula_common::cluster::{ClusterChange, ClusterOp, Form, NewNode};
use ursula_common::packs::PackRef;
use ursula_common::placement::SlotTable;
use ursula_common::verb::{
    Ack, Append, BucketChange, BucketLimits, BucketSettings, BucketStep, ConfigureBucket, Create, ForkFrom, Import,
    ImportRun, Lifetime, Op, Producer, PublishSnapshot, Retention, SagaStep, SnapshotCondition,
};
use ursula_common::{BucketName, Check, ClusterId, ContentType, GroupId, Millis, NodeId, Offset, SessionId, StreamKey};

use super::*;
use crate::{Command, Message as Sent, Origin};
use stamps::hex_without_stamps;

const NOW: Millis = Millis(1_700_000_000_000);

fn key(name: &str) -> StreamKey {
    StreamKey::parse("default", name).expect(name)
}

fn create(name: &str) -> Create {
    Create {
        key: key(name),
        content_type: Some(ContentType::parse("text/plain")),
        lifetime: Lifetime::Ttl(60),
        closed: false,
        body: Bytes::from_static(b"first"),
        fork: None,
        numbered: false,
        trimmed_bytes: 0,
        attributes: None,
        retention: Retention::default(),
    }
}

fn append(name: &str) -> Append {
    Append {
        key: key(name),
        content_type: Some(ContentType::parse("text/plain")),
        body: Bytes::from_static(b"x"),
        close: false,
        producer: Some(Producer { id: "p".into(), epoch: 1, seq: 0 }),
        stream_seq: Some("s".into()),
        expected_offset: None,
        expected_check: Check::NONE,
    }
}

fn apply(state: &mut State, ops: impl IntoIterator<Item = Op>) -> Vec<crate::Effect> {
    let mut effects = Vec::new();
    for (seq, op) in ops.into_iter().enumerate() {
        let origin = Some(Origin { session: SessionId(7), seq: seq as u64, acked: 0 });
        state.apply(Command { at: NOW, origin, op }, &mut effects).expect("applied");
    }
    state.view().check();
    effects
}

/// A group with something of everything that it can hold.
fn rich() -> State {
    let other =
        |order| BucketStep { bucket: bucket("other"), order, ack: Ack::Quorum, keep_deleted: None, default_ttl: None };
    let mut state = State::new(GroupId(1), 2);
    let fork = |name: &str, source: &str| {
        let fork = Some(Box::new(ForkFrom { source: key(source), offset: None, sub_offset: 0 }));
        Op::Create(Create { fork, content_type: None, lifetime: Lifetime::Forever, ..create(name) })
    };
    let until = Lifetime::ExpiresAt { text: "soon".into(), at: Millis(NOW.0 + 1) };
    apply(
        &mut state,
        [
            Op::Create(create("a")),
            Op::Create(Create { lifetime: until, ..create("b") }),
            Op::Append(append("a")),
            Op::Append(Append { close: true, ..append("b") }),
            fork("c", "a"),
            fork("d", "elsewhere"),
            Op::InstallBucket(other(4)),
            Op::DropBucket(other(5)),
        ],
    );
    // The source of `c` is here: its request comes back, and the source is deleted.
    let Some(Sent { saga, message, op, .. }) = state.outbox().next() else { panic!("a question to the source") };
    let mut effects = Vec::new();
    let command = |op| Command { at: NOW, origin: None, op };
    let crate::Answer::Done(outcome) = state.apply(command(op), &mut effects).expect("applied") else {
        panic!("granted at once")
    };
    let step = ursula_common::verb::SagaStep { saga, message, outcome };
    state.apply(command(Op::SagaStep(step)), &mut effects).expect("applied");
    state.apply(command(Op::Delete(key("a"))), &mut effects).expect("applied");
    let fork_ref =
        ursula_common::verb::ForkRef { source: key("b"), fork: key("gone"), fork_id: ursula_common::StreamId(9) };
    state.apply(command(Op::ReleaseFork(fork_ref)), &mut effects).expect("applied");
    state.view().check();
    state
}

/// The same with offload enabled: streams in one pack, in two and in none, and a removed stream.
fn packed() -> State {
    let mut state = rich();
    let mut effects = Vec::new();
    let mut apply =
        |state: &mut State, op| state.apply(Command { at: NOW, origin: None, op }, &mut effects).expect("applied");
    apply(&mut state, Op::EnableOffload);
    for (number, after) in [(1, Op::Append(append("c"))), (2, Op::Delete(key("b")))] {
        let plan = state.view().plan_pack(1 << 20, 100).expect("something to pack");
        let ends: Vec<_> = plan.streams.iter().map(|planned| planned.end).collect();
        let pack = PackRef { first: number, last: number, nonce: 5, bytes: 77, hash: [0xcd; 32] };
        apply(&mut state, Op::CommitPack(Box::new(plan.commit(pack, &ends))));
        apply(&mut state, after);
    }
    apply(&mut state, Op::Create(create("e")));
    apply(&mut state, Op::Append(append("e")));
    state.view().check();
    state
}

/// A stream with a snapshot retention. Packs have its first snapshot completely, and the two after it only in
/// part.
fn published() -> State {
    let mut state = State::new(GroupId(1), 2);
    let retention = Retention { snapshot: true, ..Retention::default() };
    apply(
        &mut state,
        [Op::Create(Create { lifetime: Lifetime::Forever, retention, ..create("a") }), Op::EnableOffload],
    );
    let mut effects = Vec::new();
    let mut apply =
        |state: &mut State, op| state.apply(Command { at: NOW, origin: None, op }, &mut effects).expect("applied");
    for (number, at) in [(1u64, 0), (0xfedc, 5), (3, 5)] {
        apply(&mut state, Op::Create(Create { key: key("a").companion(number), ..create("a") }));
        let published = PublishSnapshot {
            key: key("a"),
            at: Offset(at),
            cut: None,
            upload: number,
            content_type: ContentType::parse("a/b"),
            bytes: 5,
            digest: [number as u8; 32],
            condition: if number == 3 { SnapshotCondition::Is([0xdc; 32]) } else { SnapshotCondition::Any },
        };
        apply(&mut state, Op::PublishSnapshot(published));
        for _ in 0..2 {
            let plan = state.view().plan_pack(1 << 20, if number == 1 { 100 } else { 0 });
            let Some(plan) = plan.filter(|plan| !plan.streams.is_empty()) else { continue };
            let ends: Vec<_> = plan.streams.iter().map(|planned| planned.end).collect();
            let pack = PackRef { first: plan.pack, last: plan.pack, nonce: 5, bytes: 77, hash: [0xcd; 32] };
            apply(&mut state, Op::CommitPack(Box::new(plan.commit(pack, &ends))));
        }
    }
    state.view().check();
    state
}

fn bucket(name: &str) -> BucketName {
    BucketName::parse(name).expect(name)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Running clusters have these bytes on disk: lines may be added, but never changed.
#[test]
fn golden_bytes() {
    let mut small = State::new(GroupId(1), 2);
    apply(&mut small, [Op::Create(create("a"))]);
    assert_eq!(hex_without_stamps(small.view().encode()), SMALL.concat());
    assert_eq!(hex_without_stamps(rich().view().encode()), RICH.concat());
    assert_eq!(hex_without_stamps(packed().view().encode()), PACKED.concat());
    let plan = packed().view().plan_pack(1 << 20, 100).expect("something to pack");
    // Earlier versions wrote the names of forks into packs.
    let text = PACK.concat();
    let bytes = (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).expect("hex"));
    let mut earlier = State::decode(bytes.collect::<Vec<_>>().into()).expect("it stays readable");
    assert!(earlier.has_fork_names() && hex_without_stamps(earlier.view().encode()) == text);
    earlier.drop_fork_names();
    assert_eq!(hex_without_stamps(plan.metadata.to_vec()), hex_without_stamps(earlier.view().encode()));
    assert_eq!(hex_without_stamps(published().view().encode()), PUBLISHED.concat());
}

fn meta_group() -> State {
    let placement = [0, 1, 2].map(|group| (GroupId(group), vec![NodeId(1)])).into();
    let nodes = vec![NewNode { id: NodeId(1), address: "n:1".into(), incarnation: 5 }];
    let form = Form { cluster: ClusterId(0xab), nodes, slots: SlotTable::spread(2), placement };
    let mut state = State::new(GroupId::META, 2);
    let op = Op::Cluster(Box::new(ClusterOp { version: None, change: ClusterChange::Form(form) }));
    state.apply(Command { at: NOW, origin: None, op }, &mut Vec::new()).expect("applied");
    state.view().check();
    state
}

/// These bytes must never change either.
#[test]
fn golden_bytes_of_an_import() {
    let mut state = State::new(GroupId(1), 2);
    let run = ImportRun { import: 7, attempt: 258 };
    let pack = PackRef { first: 1, last: 1, nonce: 5, bytes: 77, hash: [0xcd; 32] };
    let more = Import { run, packs: vec![pack], records: bytes::Bytes::new() };
    apply(&mut state, [Op::BeginImport(run), Op::Import(Box::new(more))]);
    let golden = "010f0a0d080110021880d095ffbc312001024a000b12090a0764656661756c74\
                  20221e0907000000000000001880d095ffbc31220412023a002206080112022a00\
                  477245090700000000000000110201000000000000\
                  223108011001190500000000000000204d2a20cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd027a00";
    assert_eq!(hex(&state.view().encode()), golden);
    state.apply(Command { at: NOW, origin: None, op: Op::EnablePackTimes }, &mut Vec::new()).expect("applied");
    assert_eq!(hex(&state.view().encode()), golden.replace("024a00", "044a021801"));
}

/// The default bucket with settings. These bytes must never change either.
#[test]
fn golden_bytes_of_bucket_settings() {
    let mut state = State::new(GroupId::META, 2);
    let limits = BucketLimits {
        requests_per_second: Some(5),
        bytes_per_second: Some(6),
        readers: Some(7),
        ..BucketLimits::default()
    };
    let settings = BucketSettings { is_public: true, limits, ..BucketSettings::default() };
    let configure = ConfigureBucket { bucket: bucket("default"), create: None, change: settings.into() };
    for op in [Op::EnableBucketSettings, Op::ConfigureBucket(configure)] {
        state.apply(Command { at: NOW, origin: None, op }, &mut Vec::new()).expect("applied");
    }
    let golden = "010f0a0d10021880d095ffbc3120013801\
                  1512130a0764656661756c7428013206180520062807\
                  027a00";
    assert_eq!(hex(&state.view().encode()), golden);
    let read = State::decode(state.view().encode().into()).expect("read");
    assert_eq!((read.bucket(&bucket("default")), read.bucket_settings_enabled), (Ok(settings), true));
}

/// The quota of a bucket in the meta group and in a group with streams. These bytes must never change either.
#[test]
fn golden_bytes_of_quotas() {
    let apply =
        |state: &mut State, op| state.apply(Command { at: NOW, origin: None, op }, &mut Vec::new()).expect("applied");
    let (mut meta, mut group) = (State::new(GroupId::META, 2), State::new(GroupId(1), 2));
    let change = BucketChange { bytes: Some(Some(300)), ..BucketChange::default() };
    apply(&mut meta, Op::EnableBucketSettings);
    apply(&mut meta, Op::ConfigureBucket(ConfigureBucket { bucket: bucket("default"), create: None, change }));
    apply(&mut group, Op::Create(Create { lifetime: Lifetime::Forever, ..create("a") }));
    let Some(Sent { saga, message, op, .. }) = meta.outbox().next() else { panic!("the groups count") };
    let crate::Answer::Done(outcome) = apply(&mut group, op) else { panic!("counted at once") };
    apply(&mut meta, Op::SagaStep(SagaStep { saga, message, outcome }));
    let golden = [
        "01110a0f10021880d095ffbc312001280238012312210a0764656661756c74320310ac02421108011201021a08080110051801200120\
         021a2a18080232140a0764656661756c741001180122010232020801027a00",
        "010f0a0d080110021880d095ffbc3120021312110a0764656661756c743a060801100118051c1a1a0a0161100118052080d095ffbc31320a\
         746578742f706c61696e047a020801",
    ];
    assert_eq!([&meta, &group].map(|state| hex_without_stamps(state.view().encode())), golden);
    for state in [meta, group] {
        let read = State::decode(state.view().encode().into()).expect("read");
        assert!(read.view().encode() == state.view().encode() && read.outbox().eq(state.outbox()));
    }
}

/// The slots of two groups take 4096 bytes, which have a golden test of their own.
#[test]
fn golden_bytes_of_a_cluster() {
    let slots: Vec<u8> = SlotTable::spread(2).groups().iter().map(|group| group.0 as u8).collect();
    let bytes = hex(&meta_group().view().encode()).replace(&hex(&slots), "SLOTS");
    assert_eq!(bytes, META.concat());
}

#[test]
fn decodes_what_it_encoded() {
    for state in [State::new(GroupId::META, 3), meta_group(), rich(), packed(), published()] {
        let read = State::decode(state.view().encode().into()).expect("read");
        read.view().check();
        assert!(read.view().encode() == state.view().encode());
        assert_eq!(read.next_expiry(), state.next_expiry());
        assert!(read.outbox().eq(state.outbox()));
        assert_eq!(read.stats(), state.stats());
        assert_eq!(read.cluster(), state.cluster());
        assert_eq!((read.offload_lag(), read.catalogue()), (state.offload_lag(), state.catalogue()));
        assert_eq!(read.view().plan_pack(1 << 20, 100), state.view().plan_pack(1 << 20, 100));
        assert_eq!(read.view().info(&key("a"), NOW), state.view().info(&key("a"), NOW));
        assert_eq!(read.view().info(&key("b"), NOW), state.view().info(&key("b"), NOW));
        assert_eq!(
            read.view().info(&key("c"), NOW).map(|info| info.tail),
            state.view().info(&key("c"), NOW).map(|info| info.tail)
        );
    }
    let named: Vec<_> = {
        let state = published();
        let all = state.stream(&key("a")).and_then(|stream| stream.snapshots().cloned()).expect("it has some");
        all.iter().map(|known| (known.info.upload, known.since > 0)).collect()
    };
    assert_eq!(named, [(1, false), (0xfedc, true), (3, true)]);
    assert_eq!(rich().view().info(&key("c"), NOW).map(|info| info.tail), Ok(Offset(11)));
}

/// The amount of work in a sweep depends on the index, so the index must be the same on every replica.
#[test]
fn preserves_the_deadline_index() {
    let mut state = State::new(GroupId(1), 2);
    apply(&mut state, [Op::Create(create("a"))]);
    let later = Millis(NOW.0 + 30_000);
    state.apply(Command { at: later, origin: None, op: Op::Touch(key("a")) }, &mut Vec::new()).expect("applied");
    let read = State::decode(state.view().encode().into()).expect("read");
    assert_eq!(read.deadlines, state.deadlines);
    assert_eq!(read.next_expiry(), Some(Millis(NOW.0 + 60_000)));
}

#[test]
fn chunks_make_up_the_snapshot() {
    let mut state = State::new(GroupId(1), 2);
    let mut effects = Vec::new();
    for n in 0..10_000 {
        let op = Op::Create(create(&format!("a-stream-with-some-name/{n}")));
        state.apply(Command { at: NOW, origin: None, op }, &mut effects).expect("applied");
    }
    let chunks: Vec<_> = state.view().encode_chunks().collect();
    assert!(chunks.len() > 1 && chunks.iter().all(|chunk| chunk.len() < CHUNK_BYTES + 1000));
    assert!(chunks.concat() == state.view().encode());
}

#[test]
fn rejects_other_versions_and_truncation() {
    let bytes = Bytes::from(packed().view().encode());
    let decode = |bytes: Bytes| State::decode(bytes).map(|_| ());
    assert_eq!(decode(Bytes::new()), Err(CodecError::Damaged));
    assert_eq!(decode(Bytes::from_static(&[9])), Err(CodecError::UnknownVersion(9)));
    for len in 1..bytes.len() {
        assert_eq!(decode(bytes.slice(..len)), Err(CodecError::Damaged), "{len} bytes");
    }
    assert_eq!(decode([&bytes[..], &[0]].concat().into()), Err(CodecError::Damaged));
}

proptest! {
    #[test]
    fn random_bytes_never_panic(noise: Vec<u8>) {
        let _ = State::decode([&[VERSION], &noise[..]].concat().into());
    }

    /// What is accepted in spite of the damage must not break anything.
    #[test]
    fn damage_never_panics(at in 0..10_000usize, flip in 1..=255u8) {
        let mut bytes = packed().view().encode();
        let at = at % bytes.len();
        bytes[at] ^= flip;
        if let Ok(mut state) = State::decode(bytes.into()) {
            let _ = state.view().encode();
            let later = Millis(NOW.0 + 100_000);
            let commit = state.view().plan_pack(1 << 20, 100).map(|plan| {
                let ends: Vec<_> = plan.streams.iter().map(|planned| planned.end).collect();
                let pack = PackRef { first: plan.pack, last: plan.pack, nonce: 5, bytes: 77, hash: [0; 32] };
                Op::CommitPack(Box::new(plan.commit(pack, &ends)))
            });
            let ops = [Op::EnableOffload, Op::Append(append("c")), Op::Delete(key("c")), Op::Create(create("f")), Op::Expire];
            for op in ops.into_iter().chain(commit) {
                state.apply(Command { at: later, origin: None, op }, &mut Vec::new()).expect("applied");
            }
        }
    }
}

/// Version, head, bucket, stream, session, end.
const SMALL: &[&str] = &[
    "01",
    "0f0a0d080110021880d095ffbc312002",
    "0b12090a0764656661756c74",
    "271a250a0161100118052080d095ffbc3128e0a499ffbc31320a746578742f706c61696e3a02083c",
    "2822260907000000000000001880d095ffbc3122141212121008011005220a746578742f706c61696e",
    "047a020801",
];

/// Version, head, bucket, cluster, end.
const META: &[&str] = &[
    "01",
    "0d0a0b10021880d095ffbc312001",
    "0b12090a0764656661756c74",
    "c12042be200a10000000000000000000000000000000ab10011a10080112036e3a3119050000000000000022",
    "8020SLOTS2a0512010118012a0508011201012a05080212010102",
    "7a00",
];

/// The same, and a removed bucket, streams with all fields, a pending fork, and a released one.
const RICH: &[&str] = &[
    "01",
    "110a0f080110021880d095ffbc3120052802",
    "0b12090a0764656661756c74",
    "3f1a3d0a0161100118062080d095ffbc3128e0a499ffbc31320a746578742f706c61696e3a02083c480172140a0c0a0764656661",
    "756c74120163100318062006",
    "4e1a4c0a0162100218062080d095ffbc312881d095ffbc31320a746578742f706c61696e3a0d1204736f6f6e1881d095ffbc3140",
    "015201735a050a01701001620e0a050a017010011080d095ffbc31",
    "3f1a3d0a01631003180b2080d095ffbc3128e0a499ffbc31320a746578742f706c61696e3a02083c6a160a0c0a0764656661756c",
    "741201611001180628063001",
    "89012286010907000000000000001880d095ffbc3122141212121008011005220a746578742f706c61696e221608011212121008",
    "011005220a746578742f706c61696e220a080212061a0408062001220c080312081a060806100120012216080412121210080110",
    "0b220a746578742f706c61696e2204080518022206080612022a002206080712022a00",
    "442a420802120b09070000000000000010051a310a2d0a0c0a0764656661756c741201642a05666972737432160a140a07646566",
    "61756c741209656c736577686572651004",
    "1532130a0f0a0764656661756c741204676f6e651009",
    "0b3a090a056f746865721005",
    "047a020803",
];

/// The same with packs.
const PACKED: &[&str] = &[
    "01",
    "110a0f080110021880d095ffbc3120062802",
    "044a020808",
    "33523108011001190500000000000000204d2a20cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd",
    "33523108021002190500000000000000204d2a20cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd",
    "065a0408061002",
    "0b12090a0764656661756c74",
    "471a450a0161100118062080d095ffbc3128e0a499ffbc31320a746578742f706c61696e3a02083c480172140a0c0a0764656661",
    "756c741201631003180620067a06080610012801",
    "5a1a580a01631003180c2080d095ffbc3128e0a499ffbc31320a746578742f706c61696e3a02083c520173620e0a050a01701001",
    "1080d095ffbc316a160a0c0a0764656661756c7412016110011806280630017a06080c10022801",
    "401a3e0a0165100518062080d095ffbc3128e0a499ffbc31320a746578742f706c61696e3a02083c520173620e0a050a01701001",
    "1080d095ffbc317a0418072008",
    "89012286010907000000000000001880d095ffbc3122141212121008011005220a746578742f706c61696e221608011212121008",
    "011005220a746578742f706c61696e220a080212061a0408062001220c080312081a060806100120012216080412121210080110",
    "0b220a746578742f706c61696e2204080518022206080612022a002206080712022a00",
    "442a420802120b09070000000000000010051a310a2d0a0c0a0764656661756c741201642a05666972737432160a140a07646566",
    "61756c741209656c736577686572651004",
    "1532130a0f0a0764656661756c741204676f6e651009",
    "0b3a090a056f746865721005",
    "047a020803",
];

/// The metadata of its next pack.
const PACK: &[&str] = &[
    "01",
    "110a0f080110021880d095ffbc3120062802",
    "044a020808",
    "065a0408061002",
    "0b12090a0764656661756c74",
    "421a400a0165100518062080d095ffbc3128e0a499ffbc31320a746578742f706c61696e3a02083c520173620e0a050a01701001",
    "1080d095ffbc317a06080610032801",
    "89012286010907000000000000001880d095ffbc3122141212121008011005220a746578742f706c61696e221608011212121008",
    "011005220a746578742f706c61696e220a080212061a0408062001220c080312081a060806100120012216080412121210080110",
    "0b220a746578742f706c61696e2204080518022206080612022a002206080712022a00",
    "442a420802120b09070000000000000010051a310a2d0a0c0a0764656661756c741201642a05666972737432160a140a07646566",
    "61756c741209656c736577686572651004",
    "1532130a0f0a0764656661756c741204676f6e651009",
    "0b3a090a056f746865721005",
    "047a020801",
];

/// Later changes do not affect the frozen state, and freezing does not affect them.
#[test]
fn a_frozen_state_never_changes() {
    let mut state = packed();
    let before = state.view().encode();
    let frozen = state.clone();
    let mut untouched = State::decode(before.clone().into()).expect("read");
    let later = [
        Op::Append(Append { stream_seq: Some("t".into()), ..append("c") }),
        Op::Create(create("new")),
        Op::Delete(key("e")),
    ];
    for op in later {
        let after = [&mut state, &mut untouched].map(|state| {
            let before = state.view().encode();
            state
                .apply(Command { at: Millis(NOW.0 + 60_000), origin: None, op: op.clone() }, &mut Vec::new())
                .expect("applied");
            assert!(state.view().encode() != before, "{op:?}");
            state.view().encode()
        });
        assert!(after[0] == after[1], "{op:?}");
    }
    assert!(frozen.view().encode_chunks().collect::<Vec<_>>().concat() == before);
}

/// A stream with snapshots, and their companions.
const PUBLISHED: &[&str] = &[
    "01",
    "0f0a0d080110021880d095ffbc312005",
    "044a02080b",
    "33523108011001190500000000000000204d2a20cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd",
    "0b12090a0764656661756c74",
    "d7011ad4010a0161100118052080d095ffbc31320a746578742f706c61696e7a0a080510011808200b2801820104120218018a01",
    "321101000000000000001a03612f6220052a2001010101010101010101010101010101010101010101010101010101010101018a",
    "0136080511dcfe0000000000001a03612f6220052a20dcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdc",
    "dcdc30088a013608051103000000000000001a03612f6220052a2003030303030303030303030303030303030303030303030303",
    "03030303030303300b",
    "381a360a13612f2f30303030303030303030303030303031100218052080d095ffbc31320a746578742f706c61696e40017a0608",
    "0510012801",
    "361a340a13612f2f30303030303030303030303030303033100418052080d095ffbc31320a746578742f706c61696e40017a0418",
    "09200a",
    "361a340a13612f2f30303030303030303030303066656463100318052080d095ffbc31320a746578742f706c61696e40017a0418",
    "062007",
    "30222e0907000000000000001880d095ffbc3122141212121008011005220a746578742f706c61696e2206080112022a00",
    "047a020804",
];
