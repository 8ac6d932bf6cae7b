//! The encoding of ops and outcomes, which is stored and sent: these bytes must never change.

mod attributes;
mod buckets;
mod checks;
mod clusters;
mod commits;
mod erasures;
mod kept_snapshots;
mod timers;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use super::*;
use crate::Check;
use crate::cluster::{Cluster, ClusterChange, ClusterOp, Form, GroupRecord, NewNode, NodeRecord, NodeState};
use crate::limits::MERGED_OBJECTS_MAX;
use crate::packs::PackRef;
use crate::placement::SlotTable;
use crate::verb::{
    Ack, AcquireFork, Append, Appended, BucketSettings, BucketStep, CommitPack, Create, Created, EndImport, ForkCut,
    ForkFrom, ForkPoint, ForkRef, Import, ImportRun, Lifetime, MergePacks, Op, PackedStream, Producer, PublishSnapshot,
    RemoveSnapshot, Reply, Retention, SagaStep, SnapshotCondition, Trim,
};
use crate::{BucketName, ClusterId, ContentType, GroupId, Millis, NodeId, Offset, SagaId, StreamId, StreamKey};

const COMPANION: &str = "a//0000000000000102";

fn key(name: &str) -> StreamKey {
    StreamKey::parse("bk", name).expect("a name")
}

fn bucket() -> BucketName {
    BucketName::parse("bk").expect("a name")
}

fn text() -> ContentType {
    ContentType::parse("text/plain")
}

fn fork_ref() -> ForkRef {
    ForkRef { source: key("s"), fork: key("f"), fork_id: StreamId(9) }
}

fn create() -> Create {
    Create {
        key: key("f"),
        content_type: Some(text()),
        lifetime: Lifetime::Ttl(60),
        closed: true,
        body: Bytes::from_static(b"abc"),
        fork: Some(Box::new(ForkFrom { source: key("s"), offset: Some(Offset(7)), sub_offset: 2 })),
        numbered: false,
        trimmed_bytes: 0,
        attributes: None,
        retention: Retention::default(),
    }
}

fn append() -> Append {
    Append {
        key: key("a"),
        content_type: Some(text()),
        body: Bytes::from_static(b"xyz"),
        close: true,
        producer: Some(Producer { id: "p".into(), epoch: 1, seq: 2 }),
        stream_seq: Some("q".into()),
        expected_offset: Some(Offset(5)),
        expected_check: Check::NONE,
    }
}

fn ops() -> Vec<Op> {
    let change = |order, ack| BucketStep { bucket: bucket(), order, ack, keep_deleted: None, default_ttl: None };
    let expires = Lifetime::ExpiresAt { text: "2030-01-01T00:00:00Z".into(), at: Millis(1_893_456_000_000) };
    let plain =
        Create { content_type: None, lifetime: expires, closed: false, body: Bytes::new(), fork: None, ..create() };
    let bare = Append {
        content_type: None,
        body: Bytes::new(),
        producer: None,
        stream_seq: None,
        expected_offset: None,
        ..append()
    };
    let cut = Some(ForkCut { stream: StreamId(3), at: Offset(8) });
    let acquire = AcquireFork { fork_ref: fork_ref(), offset: Some(Offset(7)), sub_offset: 1, content_type: None, cut };
    let mut skipping = commit();
    skipping.streams[1].skipped = 400;
    let mut telling = commit();
    telling.streams[2].floor = Offset(500);
    let mut naming = commit();
    naming.streams[1].named = true;
    vec![
        Op::Create(create()),
        Op::Create(plain),
        Op::Create(Create { numbered: true, ..create() }),
        Op::Create(Create {
            retention: Retention { max_age: Some(60), max_bytes: Some(300), ..Retention::default() },
            ..create()
        }),
        Op::Append(append()),
        Op::Append(bare),
        Op::Delete(key("a")),
        Op::Touch(key("a")),
        Op::Trim(Trim { key: key("a"), to: Offset(300), cut: None }),
        Op::Trim(Trim { key: key("a"), to: Offset(300), cut }),
        Op::CreateBucket(bucket(), Ack::Quorum),
        Op::DeleteBucket(bucket()),
        Op::InstallBucket(change(4, Ack::Quorum)),
        Op::DropBucket(change(5, Ack::Quorum)),
        Op::AcquireFork(acquire),
        Op::ReleaseFork(fork_ref()),
        Op::Expire,
        Op::SagaStep(SagaStep { saga: SagaId(6), message: 1, outcome: Err(Error::BucketNotEmpty) }),
    ]
    .into_iter()
    .chain(cluster_ops())
    .chain([Op::EnableOffload, Op::CommitPack(Box::new(commit())), Op::CommitPack(Box::new(skipping))])
    .chain(imports())
    .chain([Op::CommitPack(Box::new(telling)), Op::MergePacks(Box::new(merge())), Op::ConfirmDeleted(vec![pack()])])
    .chain(snapshots())
    .chain([Op::CommitPack(Box::new(naming))])
    .chain([
        Op::CreateBucket(bucket(), Ack::Offloaded),
        Op::InstallBucket(change(4, Ack::Offloaded)),
        Op::EvictProducers,
        Op::EnableBucketSettings,
    ])
    .chain(buckets::ops())
    .chain([Op::EnablePackTimes])
    .chain(kept_snapshots::ops())
    .chain(erasures::ops())
    .chain(attributes::ops())
    .collect()
}

fn publish() -> PublishSnapshot {
    PublishSnapshot {
        key: key("a"),
        at: Offset(300),
        cut: Some(ForkCut { stream: StreamId(3), at: Offset(8) }),
        upload: 258,
        content_type: text(),
        bytes: 5,
        digest: [0xcd; 32],
        condition: SnapshotCondition::Is([0xab; 32]),
    }
}

fn snapshots() -> [Op; 9] {
    let retention = Retention { snapshot: true, ..Retention::default() };
    let companion = key("a").companion(258);
    let remove = RemoveSnapshot { key: key("a"), at: Offset(300), condition: SnapshotCondition::Any };
    [
        Op::PublishSnapshot(publish()),
        Op::PublishSnapshot(PublishSnapshot { cut: None, condition: SnapshotCondition::Absent, ..publish() }),
        Op::RemoveSnapshot(remove.clone()),
        Op::RemoveSnapshot(RemoveSnapshot { condition: SnapshotCondition::Is([0xab; 32]), ..remove }),
        Op::Create(Create { fork: None, retention, ..create() }),
        Op::Create(Create { fork: None, key: companion.clone(), ..create() }),
        Op::Append(Append { key: companion.clone(), ..append() }),
        Op::Delete(companion.clone()),
        Op::Touch(companion),
    ]
}

fn pack() -> PackRef {
    PackRef { first: 4, last: 4, nonce: 0x0102_0304_0506_0708, bytes: 300, hash: [0xab; 32] }
}

fn imports() -> [Op; 3] {
    let run = ImportRun { import: 7, attempt: 258 };
    let more = Import { run, packs: vec![pack()], records: Bytes::from_static(b"abc") };
    let end = EndImport { run, streams: 5, next_stream: StreamId(300) };
    [Op::BeginImport(run), Op::Import(Box::new(more)), Op::EndImport(end)]
}

fn commit() -> CommitPack {
    let pack = pack();
    let packed = |ticket, stream, bytes| PackedStream { bytes, ..PackedStream::removed(ticket, StreamId(stream)) };
    let streams = vec![packed(300, 9, 1000), packed(301, 7, 0), packed(305, 200, 5)];
    CommitPack { pack, as_of: 310, streams }
}

fn merge() -> MergePacks {
    let replaced = vec![PackRef { first: 3, last: 3, ..pack() }, pack()];
    MergePacks { replaced, object: PackRef { first: 3, nonce: 9, ..pack() } }
}

fn cluster_ops() -> impl Iterator<Item = Op> {
    let node = NewNode { id: NodeId(4), address: "n:1".into(), incarnation: 258 };
    let changes = [
        ClusterChange::AddNode(node),
        ClusterChange::SetNodeState { node: NodeId(4), state: NodeState::Draining },
        ClusterChange::SetNodeAddress { node: NodeId(4), address: "m:2".into() },
        ClusterChange::Place(BTreeMap::from([(GroupId(3), vec![NodeId(2), NodeId(300)])])),
        ClusterChange::Begin(BTreeSet::from([GroupId(3)])),
    ];
    changes.into_iter().map(|change| Op::Cluster(Box::new(ClusterOp { version: Some(7), change })))
}

fn form() -> ClusterOp {
    let nodes = vec![NewNode { id: NodeId(1), address: "".into(), incarnation: 5 }];
    let placement = BTreeMap::from([(GroupId(0), vec![NodeId(1)]), (GroupId(1), vec![NodeId(1)])]);
    let form = Form { cluster: ClusterId(0xab), nodes, slots: SlotTable::spread(1), placement };
    ClusterOp { version: None, change: ClusterChange::Form(form) }
}

fn replies() -> Vec<Result<Reply, Error>> {
    let point = ForkPoint {
        source_id: StreamId(3),
        anchor: Offset(7),
        at: Offset(8),
        content_type: text(),
        lifetime: Lifetime::Ttl(60),
        retention: Retention::default(),
        earliest: Offset::ZERO,
        depth: 2,
        former: Vec::new(),
        inherited: Vec::new(),
    };
    let appended =
        Appended { tail: Offset(11), closed: true, duplicate: true, producer: Some((1, 2)), check: Check::NONE };
    vec![
        Ok(Reply::Bucket(true)),
        Ok(Reply::Created(Created {
            new: true,
            tail: Offset(3),
            closed: true,
            content_type: text(),
            check: Check::NONE,
        })),
        Ok(Reply::Appended(appended)),
        Ok(Reply::Appended(Appended { producer: None, closed: false, duplicate: false, ..appended })),
        Ok(Reply::ForkAcquired(point.clone().into())),
        Ok(Reply::ForkAcquired(Box::new(ForkPoint {
            retention: Retention { max_age: Some(5), ..Retention::default() },
            earliest: Offset(6),
            ..point
        }))),
        Ok(Reply::Trimmed(Offset(300))),
        Ok(Reply::Done),
        Ok(Reply::SnapshotPublished { new: true, at: Offset(300) }),
        Ok(Reply::ImportBegun { newest: None, pack_times: false }),
        Ok(Reply::ImportBegun { newest: Some(pack()), pack_times: false }),
        Err(Error::StreamExists { tail: Offset(4).into(), closed: true }),
        Ok(Reply::BucketSettings(buckets::settings())),
        Ok(Reply::BucketSettings(BucketSettings::default())),
        Ok(Reply::Allotment(buckets::allotment())),
        Ok(Reply::QuotaLeft(300)),
        Ok(Reply::ImportBegun { newest: None, pack_times: true }),
        Ok(Reply::PurgeRequested(Millis(5))),
        Ok(Reply::BucketSettings(BucketSettings { keep_deleted: Some(60), ..BucketSettings::default() })),
        Ok(Reply::AttributesPatched(258)),
        Ok(Reply::ImportStatus(crate::verb::ImportStatus {
            run: ImportRun { import: 7, attempt: 258 },
            is_ended: true,
            streams: 3,
            next_stream: StreamId(4),
        })),
    ]
}

fn errors() -> Vec<Error> {
    let (tail, expected) = (Offset(4), text());
    vec![
        Error::BucketNotFound,
        Error::BucketNotEmpty,
        Error::BucketBusy,
        Error::BucketProtected,
        Error::BucketExists,
        Error::StoreMissing,
        Error::StoreUnavailable,
        Error::StreamNotFound,
        Error::StreamGone,
        Error::StreamExists { tail: tail.into(), closed: false },
        Error::StreamClosed { tail: tail.into(), producer: None },
        Error::ContentTypeMismatch { expected: expected.clone() },
        Error::StaleEpoch { current: 3 },
        Error::EpochStart,
        Error::ProducerGap { expected: 1, received: 2 },
        Error::StreamSeqConflict { tail: tail.into() },
        Error::OffsetMismatch { tail: tail.into() },
        Error::TooManyProducers,
        Error::OffsetGone { earliest: tail.into(), snapshot: None },
        Error::OffsetInvalid,
        Error::StreamFull,
        Error::SnapshotNotFound,
        Error::SnapshotStale { newest: tail.into() },
        Error::SnapshotMismatch { current: None },
        Error::SnapshotMismatch { current: Some([0xab; 32]) },
        Error::SnapshotDiffers,
        Error::SnapshotIncomplete,
        Error::ForkSourceNotFound,
        Error::ForkSourceGone,
        Error::ForkContentTypeMismatch { expected },
        Error::ForkOffsetInvalid { tail: tail.into() },
        Error::ForkSubOffsetInvalid,
        Error::TooManyForks,
        Error::ClusterRefused { reason: "no".into() },
        Error::MemoryFull,
        Error::DiskFull,
        Error::Restoring,
        Error::HistoryDamaged { from: tail.into(), until: Offset(tail.0 + 7).into(), is_lost: false },
        Error::Overloaded,
        Error::Unavailable,
        Error::OutcomeUnknown,
        Error::NOT_HERE,
        Error::NotLeader { leader: Some(NodeId(3)), term: 258 },
        Error::ResultForgotten,
        Error::Malformed,
        Error::UpgradePending,
        Error::QuotaPending,
        Error::StreamQuotaExceeded,
        Error::ByteQuotaExceeded,
        Error::OffsetGone { earliest: tail.into(), snapshot: Some(Offset(300).into()) },
        Error::WritesStopped,
        Error::NotKept,
        Error::NameInUse,
        Error::HasForks,
        Error::AttributesTooLarge,
        Error::AttributesMismatch,
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("a string takes all");
        text
    })
}

#[test]
fn ops_are_golden() {
    let encoded: Vec<String> = ops().iter().map(|op| hex(&encode_op(op))).collect();
    assert_eq!(encoded, include_str!("golden_ops.txt").lines().collect::<Vec<_>>());
}

#[test]
fn ops_for_operators_are_golden() {
    use crate::verb::{BucketTraffic, ChangeRetention, Incarnation, Lifetime, RetentionChange, Traffic};

    let key = crate::StreamKey::parse("bk", "a").unwrap();
    let traffic = Traffic { requests: 1, received_bytes: 2, sent_bytes: 3 };
    let count = Op::CountTraffic(vec![BucketTraffic { bucket: key.bucket.clone(), traffic }]);
    let change = Op::ChangeRetention(Box::new(ChangeRetention {
        stream: Incarnation { key, id: StreamId(7) },
        change: RetentionChange { lifetime: Lifetime::Ttl(60), max_age: Some(Some(9)), max_bytes: Some(None) },
        boundaries: vec![crate::RecordEnd { end: Offset(4), time: Millis(5) }],
    }));

    for (op, bytes) in [
        (count, "c2010e0a0c0a02626b1206080110021803"),
        (change, "5a1f0a0b0a070a02626b1201611007120a0a02083c120208091a001a0408041005"),
    ] {
        assert_eq!(hex(&encode_op(&op)), bytes);
        assert_eq!(decode_op(encode_op(&op).into()), Ok(op));
    }
}

/// The 4096 slots are left out of the expected bytes.
#[test]
fn forming_a_cluster_is_golden() {
    let bytes = hex(&encode_op(&Op::Cluster(Box::new(form()))));
    let slots = "01".repeat(4096);
    assert_eq!(
        bytes.replace(&slots, "SLOTS"),
        "9204b12012ae200a10000000000000000000000000000000ab120b0801190500000000000000\
         1a8020SLOTS220312010122050801120101"
    );
}

#[test]
fn outcomes_are_golden() {
    let encoded: Vec<String> = replies().iter().map(|outcome| hex(&reply::encode(outcome))).collect();
    assert_eq!(encoded, include_str!("golden_outcomes.txt").lines().collect::<Vec<_>>());
}

#[test]
fn errors_are_golden() {
    let encoded = errors().into_iter().map(|error| (error.code(), hex(&reply::encode(&Err(error)))));
    let encoded: Vec<String> = encoded.map(|(code, bytes)| format!("{code} {bytes}")).collect();
    assert_eq!(encoded, include_str!("golden_errors.txt").lines().collect::<Vec<_>>());
}

#[test]
fn ops_and_outcomes_survive_a_round_trip() {
    for op in ops().into_iter().chain([Op::Cluster(Box::new(form()))]) {
        assert_eq!(decode_op(encode_op(&op).into()), Ok(op));
    }
    for outcome in replies().into_iter().chain(errors().into_iter().map(Err)) {
        assert_eq!(reply::decode(&reply::encode(&outcome)), Ok(outcome));
    }
}

#[test]
fn decodes_a_body_without_a_copy() {
    let received = Bytes::from(encode_op(&Op::Append(append())));
    let Ok(Op::Append(decoded)) = decode_op(received.clone()) else { panic!("an append") };
    assert!(received.as_ptr_range().contains(&decoded.body.as_ptr()));
}

#[test]
fn refuses_values_that_break_a_limit_or_a_rule() {
    let long = "n".repeat(2000);
    let any_key = |bucket: &str, name: &str| AnyKey { bucket: bucket.into(), name: name.into() };
    let append = |change: fn(&mut super::Append)| {
        let mut wire = super::Append::from(append());
        change(&mut wire);
        op::Kind::Append(wire)
    };
    let keeping = |max_age, max_bytes| {
        let retention = Some(super::Retention { max_age, max_bytes, ..super::Retention::default() });
        op::Kind::Create(super::Create { retention, ..create().into() })
    };
    let publish = |change: fn(&mut super::PublishSnapshot)| {
        let mut wire = super::PublishSnapshot::from(publish());
        change(&mut wire);
        op::Kind::PublishSnapshot(wire)
    };
    let fork = |change: fn(&mut super::Create)| {
        let mut wire = super::Create::from(create());
        change(&mut wire);
        op::Kind::Create(wire)
    };
    let wrong = [
        publish(|p| p.key.name = COMPANION.into()),
        publish(|p| p.at = u64::MAX),
        publish(|p| p.upload = 0),
        publish(|p| p.digest.truncate(31)),
        publish(|p| p.condition = Some(vec![0; 31])),
        publish(|p| p.content_type = "t".repeat(257)),
        fork(|create| create.key.name = COMPANION.into()),
        fork(|create| create.fork.as_mut().expect("a fork").source.name = COMPANION.into()),
        op::Kind::Trim(super::Trim { key: Key { bucket: "bk".into(), name: COMPANION.into() }, to: 0, cut: None }),
        op::Kind::Delete(any_key("bk", "a//102")),
        keeping(Some(0), None),
        keeping(Some(crate::limits::TTL_SECONDS_MAX + 1), None),
        keeping(None, Some(0)),
        keeping(None, Some(crate::limits::RETENTION_BYTES_MAX + 1)),
        op::Kind::Trim(super::Trim { key: key("a").into(), to: u64::MAX, cut: None }),
        op::Kind::Delete(any_key("b", "a")),
        op::Kind::Delete(any_key("bk", "")),
        op::Kind::Delete(any_key("bk", &long)),
        op::Kind::CreateBucket("health".into()),
        op::Kind::CreateBucketWith(super::BucketConfig { bucket: "bk".into(), ack: 2 }),
        op::Kind::InstallBucket(super::BucketStep { bucket: "bk".into(), order: 1, ack: 2, ..Default::default() }),
        append(|a| (a.body, a.close) = (Bytes::new(), false)),
        append(|a| a.body = vec![0; crate::limits::APPEND_BYTES_MAX + 1].into()),
        append(|a| a.expected_offset = Some(u64::MAX)),
        append(|a| a.stream_seq = Some("s".repeat(257))),
        append(|a| a.content_type = Some("t".repeat(257))),
        append(|a| a.producer = Some(super::Producer { id: String::new(), epoch: 0, seq: 0 })),
        append(|a| a.producer = Some(super::Producer { id: "p".into(), epoch: 0, seq: u64::MAX })),
    ];
    for kind in wrong {
        let encoded = super::Op { kind: Some(kind.clone()) }.encode_to_vec();
        assert_eq!(decode_op(encoded.into()), Err(Error::Malformed), "{kind:?}");
    }
    for bytes in [&b""[..], b"\xff", b"\x0a\x05ab", b"\xf8\x07\x01"] {
        assert_eq!(decode_op(Bytes::from_static(bytes)), Err(Error::Malformed));
        assert_eq!(reply::decode(bytes), Err(Error::Malformed));
    }
}

#[test]
fn decodes_an_unknown_error_as_malformed() {
    assert_eq!(Error::from(reply::Failure { error: 9999, ..reply::Failure::default() }), Error::Malformed);
}

/// Bytes with unknown fields must not be stored in the log, because a replica with a later version may know them.
#[test]
fn recognises_ops_with_unknown_fields() {
    for op in ops() {
        let bytes = encode_op(&op);
        assert_eq!(OpDecoder::default().decode(&bytes.clone().into()), Ok((op.clone(), true)));
        let later = [&bytes[..], &[0xfa, 0x3f, 0]].concat();
        assert_eq!(OpDecoder::default().decode(&later.into()), Ok((op, false)));
    }
}
