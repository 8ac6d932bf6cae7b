//! States against a fake node: what is computed again, and where a computation begins.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::future::join_all;
use ursula_common::clock::ManualClock;
use ursula_common::verb::{Create, Created, ForkFrom, Lifetime, Op, ReadFrom, Reply, Retention};
use ursula_common::{Check, ClientOffset, ContentType, Error, Offset, wire};
use ursula_proto::v1;
use ursula_protocol::fold::{FoldEntry, FoldName, FoldTable, PushFoldParts};

use super::states::{State, StateKey};
use super::*;
use crate::app::Gateway;
use crate::tests::{FakeNode, Stored};

struct World {
    gateway: Gateway,
    node: FakeNode,
    stream: Arc<Stored>,
    key: StreamKey,
}

fn entry(version: &str) -> FoldEntry {
    let (name, prefix) = ("fold".to_owned(), Some(String::new()));
    FoldEntry { name, prefix, version: version.to_owned(), module: None, skip_refused: false }
}

impl World {
    /// A stream of numbers, in a bucket with a fold.
    fn new(version: &str) -> World {
        let node = FakeNode::new();
        let stream = node.store("numbers", "application/json");
        ["1,", "2,3,"].into_iter().for_each(|record| stream.append(record.as_bytes()));
        let table = FoldTable { folds: vec![entry(version)] };
        let table_name = tables::KIND.name(tables::ID).expect("a name");
        node.store(table_name.as_str(), "application/json").append(&[&table.message()[..], b","].concat());
        let config = GatewayConfig::default();
        let gateway = Gateway::start(config, vec![node.seed()], Arc::new(ManualClock::default())).expect("a gateway");
        World { gateway, node, stream, key: StreamKey::parse("default", "numbers").expect("a name") }
    }

    async fn read(&self, from: ReadFrom) -> Result<(String, u64), FoldRequestError> {
        let read = self.gateway.app().folds.read(&self.key, from, false).await?;
        assert_eq!(read.state.problem, None);
        Ok((String::from_utf8(read.state.content.to_vec()).expect("text"), read.state.at.0))
    }

    /// The newest state, and its start if it is incomplete.
    async fn read_with_start(&self) -> (String, Option<u64>) {
        let read = self.gateway.app().folds.read(&self.key, ReadFrom::Now, false).await.expect("a state");
        (String::from_utf8(read.state.content.to_vec()).expect("text"), read.head().start.map(|start| start.0))
    }

    /// Gives the stream a snapshot of this type.
    fn publish(&self, upload: u64, at: u64, content_type: String, content: &str) {
        self.node.store(&format!("numbers//{upload:016x}"), "application/octet-stream").append(content.as_bytes());
        let digest = Bytes::from(vec![0; 32]);
        self.stream.publish(v1::Snapshot { at, upload, content_type, bytes: content.len() as u64, digest });
    }

    fn reads(&self) -> Vec<u64> {
        std::mem::take(&mut *self.stream.reads.lock())
    }
}

#[tokio::test]
async fn computes_a_state_once() {
    let world = World::new("sum");
    let all = join_all((0..10).map(|_| world.read(ReadFrom::Now))).await;
    assert!(all.iter().all(|read| *read == Ok(("6".to_owned(), 6))), "{all:?}");
    assert_eq!(world.reads(), [0]);
    world.stream.append(b"4,");
    assert_eq!(world.read(ReadFrom::Now).await, Ok(("10".to_owned(), 8)));
    assert_eq!(world.reads(), [6], "goes on from the cached state");
    assert_eq!(world.read(ReadFrom::At(Offset(2))).await, Ok(("1".to_owned(), 2)));
    assert_eq!(world.read(ReadFrom::At(Offset(4))).await, Ok(("3".to_owned(), 4)), "within a record");
    assert_eq!(world.stream.visits.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn the_state_at_an_offset_has_no_later_events() {
    let world = World::new("sum");
    let folds = &world.gateway.app().folds;
    let read = folds.read(&world.key, ReadFrom::Now, false).await.expect("a state");
    // What a concurrent request leaves in the cache after another append.
    let key = StateKey::newest(&world.key, read.info.id, &entry("sum"));
    folds.keep(&key, State { content: "10".into(), at: Offset(8), ..State::clone(&read.state) });
    assert_eq!(world.read(ReadFrom::At(Offset(6))).await, Ok(("6".to_owned(), 6)));
}

#[tokio::test]
async fn begins_with_a_snapshot_of_the_same_program() {
    let world = World::new("sum");
    world.publish(1, 2, format!("application/json; fold={}", origin::digest("sum")), "100");
    assert_eq!(world.read(ReadFrom::Now).await, Ok(("105".to_owned(), 6)));
    assert_eq!(world.reads(), [2]);
    for other in ["application/json".to_owned(), format!("application/json; fold={}", origin::digest("count"))] {
        let world = World::new("sum");
        world.publish(2, 2, other, "100");
        assert_eq!(world.read(ReadFrom::Now).await, Ok(("6".to_owned(), 6)), "not the state of another program");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_trim_waits_a_while_for_room_for_its_state() {
    for (refusals, is_published) in [(1, true), (usize::MAX, false)] {
        let World { gateway, mut node, key, .. } = World::new("sum");
        let publication = async {
            let (mut lane, mut uploads) = (node.lane(1000).await, 0);
            loop {
                for sent in lane.frame().await.expect("a frame") {
                    let result = match wire::decode_op(sent.op.clone()).expect("an op") {
                        Op::PublishSnapshot(publish) => return publish.at,
                        Op::Create(_) if uploads < refusals => {
                            uploads += 1;
                            Err(Error::DiskFull)
                        }
                        Op::Create(_) => {
                            let content_type = ContentType::default();
                            Ok(Reply::Created(Created {
                                new: true,
                                tail: Offset(1),
                                closed: false,
                                content_type,
                                check: Check::NONE,
                            }))
                        }
                        _ => Err(Error::StreamNotFound),
                    };
                    lane.answer_op(&sent, result);
                }
            }
        };
        tokio::select! {
            at = publication => assert_eq!((at, is_published), (Offset(2), true)),
            allowed = gateway.app().folds.before_trim(&key, Offset(2), true) => assert_eq!((allowed, is_published), (Ok(()), false)),
        }
    }
}

#[tokio::test]
async fn a_trimmed_stream_keeps_the_state_of_an_earlier_fold() {
    let world = World::new("sum");
    world.publish(1, 2, format!("application/json; fold={}", origin::digest("count")), "100");
    world.stream.trim(2);
    let read = world.gateway.app().folds.read(&world.key, ReadFrom::Now, false).await.expect("a state");
    let head = read.head();
    assert_eq!((&*read.state.content, head.at, head.version), (&b"100"[..], Offset(2), None));
    assert!(head.problem.is_some_and(|problem| problem.starts_with("invalid_state: ")), "{head:?}");
}

#[tokio::test]
async fn a_state_without_the_beginning_says_where_it_starts() {
    // The snapshot of a client says nothing about the fold, which begins with what is left.
    for client_type in ["application/json", "application/json; fold=\"balance\""] {
        let world = World::new("sum");
        world.publish(1, 2, client_type.to_owned(), "100");
        world.stream.trim(2);
        assert_eq!(world.read_with_start().await, ("5".to_owned(), Some(2)));
        world.stream.append(b"4,");
        world.stream.trim(6);
        assert_eq!(world.read_with_start().await, ("9".to_owned(), Some(2)), "goes on from the cached state");
        world.stream.append(b"5,");
        world.stream.append(b"6,");
        world.stream.trim(10);
        assert_eq!(world.read_with_start().await, ("6".to_owned(), Some(10)));
    }
}

#[tokio::test]
async fn a_more_complete_snapshot_replaces_a_cached_state() {
    let world = World::new("sum");
    world.stream.trim(2);
    assert_eq!(world.read_with_start().await, ("5".to_owned(), Some(2)));
    world.publish(1, 2, format!("application/json; fold={}; fold-start={}", origin::digest("sum"), Offset(1)), "10");
    assert_eq!(world.read_with_start().await, ("15".to_owned(), Some(1)));
    world.publish(2, 2, format!("application/json; fold={}", origin::digest("sum")), "100");
    assert_eq!(world.read_with_start().await, ("105".to_owned(), None));
}

#[tokio::test]
async fn a_replaced_snapshot_is_looked_up_again() {
    let world = World::new("sum");
    let marked = format!("application/json; fold={}", origin::digest("sum"));
    // Its bytes are gone, as if a newer snapshot had replaced it after the stream was described.
    let digest = Bytes::from(vec![0; 32]);
    world.stream.publish(v1::Snapshot { at: 2, upload: 1, content_type: marked.clone(), bytes: 3, digest });
    world.stream.trim(2);
    let replace = async {
        // With `touch`, the node counts each lookup. The second one shows that the first snapshot was not found.
        while world.stream.visits.load(Ordering::Relaxed) < 2 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        world.publish(2, 6, marked, "105");
    };
    let read = world.gateway.app().folds.read(&world.key, ReadFrom::Now, true);
    let both = tokio::time::timeout(Duration::from_secs(60), async { tokio::join!(read, replace) });
    let read = both.await.expect("a second lookup").0.expect("a state");
    assert_eq!((&*read.state.content, read.head().start), (&b"105"[..], None));
}

#[tokio::test]
async fn a_large_state_is_not_loaded_again_after_an_append() {
    let world = World::new("latest by /0");
    world.stream.append(format!("[\"{}\"],", "x".repeat(20_000)).as_bytes());
    let folds = &world.gateway.app().folds;
    world.stream.trim(6);
    let read = folds.read(&world.key, ReadFrom::Now, false).await.expect("a state");
    // The program could not load this.
    let key = StateKey::newest(&world.key, read.info.id, &entry("latest by /0"));
    folds.keep(&key, State { content: "damaged".into(), ..State::clone(&read.state) });
    world.stream.append(b"[\"y\"],");
    let (state, _) = world.read(ReadFrom::Now).await.expect("a state");
    assert!(state.len() > 40_000 && state.ends_with(r#""y":["y"]}"#), "{}", state.len());
}

#[tokio::test(start_paused = true)]
async fn a_push_is_not_acknowledged_from_the_cache() {
    let world = World::new("count");
    let (bucket, name) = (world.key.bucket.clone(), FoldName::parse("fold").expect("a name"));
    let parts = PushFoldParts { bucket, name, prefix: Some(String::new()), skip_refused: false };
    let push = async || world.gateway.app().folds.push(&parts, Bytes::from("count")).await;
    assert_eq!(push().await, Ok((entry("count"), false)));
    let table = tables::KIND.name(tables::ID).expect("a name");
    world.node.store(table.as_str(), "application/json").damage(Error::Unavailable);
    assert_eq!(push().await, Err(Error::Unavailable.into()));
}

#[tokio::test(start_paused = true)]
async fn a_fork_gets_a_fold_that_the_cache_lacks() {
    let world = World::new("sum");
    let folds = &world.gateway.app().folds;
    let name = tables::KIND.name(tables::ID).expect("a name");
    let log = world.node.store(name.as_str(), "application/json");
    let store = |table: FoldTable| log.append(&[&table.message()[..], b","].concat());
    store(FoldTable::default());
    assert!(!folds.has_fold(&world.key).await);
    store(FoldTable { folds: vec![entry("sum")] });
    let create = Create {
        key: StreamKey::parse("default", "fork").expect("a name"),
        content_type: None,
        lifetime: Lifetime::Forever,
        retention: Retention::default(),
        closed: false,
        body: Bytes::new(),
        fork: Some(Box::new(ForkFrom { source: world.key.clone(), offset: None, sub_offset: 0 })),
        numbered: true,
        trimmed_bytes: 0,
        attributes: None,
    };
    assert!(folds.before_fork(&create).await.expect("a table").is_some());
}

const START: ClientOffset = ClientOffset { at: Offset(0), check: Check::NONE };
const LOST: Error =
    Error::HistoryDamaged { from: START, until: ClientOffset { at: Offset(3), ..START }, is_lost: false };

#[tokio::test]
async fn a_lost_snapshot_is_computed_again_unless_its_events_are_trimmed() {
    for is_trimmed in [false, true] {
        let world = World::new("sum");
        world.publish(1, 2, format!("application/json; fold={}", origin::digest("sum")), "100");
        let upload = world.node.store(&format!("numbers//{:016x}", 1), "application/octet-stream");
        upload.append(b"100");
        upload.damage(LOST);

        if is_trimmed {
            world.stream.trim(2);
            assert_eq!(world.read(ReadFrom::Now).await, Err(LOST.into()));
        } else {
            assert_eq!(world.read_with_start().await, ("6".to_owned(), None));
        }
    }
}

#[tokio::test]
async fn a_lost_module_asks_for_a_push_that_uploads_it_again() {
    let world = World::new("sum");
    let (folds, bucket) = (&world.gateway.app().folds, &world.key.bucket);
    let fold = FoldEntry { module: Some("module".to_owned()), ..entry("sha256:00") };
    let module = world.node.store(modules::KIND.name("module").expect("a name").as_str(), "application/wasm");
    module.append(b"\0asm");
    assert_eq!(folds.has_module(bucket, &fold).await, Ok(true));

    module.damage(LOST);
    assert_eq!(folds.has_module(bucket, &fold).await, Ok(false));
    let Err(FoldRequestError::Refused(reason)) = folds.0.programs.get(bucket, &fold).await else {
        panic!("no refusal")
    };
    assert!(reason.to_string().ends_with("push the fold again"), "{reason}");
}
