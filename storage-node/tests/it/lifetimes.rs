//! Expiry of streams, under a clock that the test controls.

use std::sync::Arc;
use std::time::Duration;

use ursula_common::clock::ManualClock;
use ursula_common::selection::Part;
use ursula_common::verb::{Create, Lifetime, Op, ReadFrom};
use ursula_common::{Clock, Error, Millis, Selection, StreamKey};
use ursula_proto::node_client;
use ursula_proto::v1::ListChangedRequest;

use super::world::{BINARY, Range, World, append, appended, create, created, eventually, fork};

const TTL: Duration = Duration::from_secs(100);
const MOST: Duration = Duration::from_secs(60);

async fn world() -> (World, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::at(Millis(1_000_000)));
    let world = World::with_clock(clock.clone()).await;
    (world, clock)
}

fn with_lifetime(key: &StreamKey, lifetime: Lifetime) -> Op {
    let Op::Create(create) = create(key, BINARY) else { unreachable!() };
    Op::Create(Create { lifetime, ..create })
}

async fn sliding(world: &mut World, group: u32, name: &str) -> StreamKey {
    let key = world.key_in(group, name);
    created(world.submit(with_lifetime(&key, Lifetime::Ttl(TTL.as_secs()))).await);
    key
}

/// Waits until the time to live of a stream in group 1 was renewed at this time.
async fn await_renewal(world: &World, key: &StreamKey, now: Millis) {
    let selection = Selection::new(key.bucket.clone(), vec![Part::name(key.name.as_str())]);
    let request =
        ListChangedRequest { group: 1, selection: Some((&selection).into()), since_ms: now.0, ..Default::default() };
    eventually("the access is noted", async || {
        let changed = node_client(world.node.channel()).list_changed(request.clone()).await.expect("a list");
        !changed.into_inner().items.is_empty()
    })
    .await;
}

#[tokio::test]
async fn an_unused_stream_expires() {
    let (mut world, clock) = world().await;
    let key = sliding(&mut world, 1, "idle").await;
    world.append(&key, BINARY, "bytes").await;
    clock.advance(TTL - Duration::from_millis(1));
    assert_eq!(world.describe(&key).await.expect("a stream").lifetime, Lifetime::Ttl(TTL.as_secs()));
    clock.advance(Duration::from_millis(1));
    assert_eq!(world.describe(&key).await, Err(Error::StreamNotFound), "from the moment on, not from a sweep");
    assert_eq!(world.read(&key, Range::from(0)).await.expect_err("expired"), Error::StreamNotFound);
    assert_eq!(world.submit(append(&key, BINARY, "late")).await, Err(Error::StreamNotFound));
    assert!(world.create(&key, BINARY).await.new, "its name is free");
}

#[tokio::test]
async fn expiry_frees_the_memory_of_streams() {
    let (mut world, clock) = world().await;
    let (empty, now) = (world.metric("ursula_node_hot_used_bytes"), clock.now());
    for group in 1..=4 {
        let key = sliding(&mut world, group, "sliding").await;
        world.append(&key, BINARY, vec![0; 5000]).await;
        let key = world.key_in(group, "absolute");
        let until = Lifetime::ExpiresAt { text: "later".into(), at: now.after(TTL) };
        created(world.submit(with_lifetime(&key, until)).await);
        world.append(&key, BINARY, vec![0; 5000]).await;
        world.append(&key, BINARY, "an append does not put off a fixed end").await;
    }
    eventually("streams are counted", async || world.metric("ursula_node_streams") == 8.0).await;
    assert!(world.metric("ursula_node_hot_used_bytes") >= empty + 8.0 * 5000.0);
    clock.advance(TTL);
    eventually("streams are gone", async || world.metric("ursula_node_streams") == 0.0).await;
    assert_eq!(world.metric("ursula_node_hot_used_bytes"), empty);
}

#[tokio::test]
async fn appends_and_reads_renew_a_sliding_time_to_live() {
    let (mut world, clock) = world().await;
    let key = sliding(&mut world, 1, "used").await;
    // Three times the unused lifetime.
    for _ in 0..3 {
        clock.advance(MOST);
        appended(world.submit(append(&key, BINARY, "x")).await);
        clock.advance(MOST);
        let read = Range { touch: true, ..Range::at(ReadFrom::Start) };
        world.read(&key, read).await.expect("a page");
        await_renewal(&world, &key, clock.now()).await;
    }
    clock.advance(TTL);
    assert_eq!(world.describe(&key).await, Err(Error::StreamNotFound));
}

#[tokio::test]
async fn describing_a_stream_does_not_renew_it() {
    let (mut world, clock) = world().await;
    let key = sliding(&mut world, 1, "looked-at").await;
    clock.advance(MOST);
    world.describe(&key).await.expect("a stream");
    world.read(&key, Range::from(0)).await.expect("a page");
    clock.advance(TTL - MOST);
    assert_eq!(world.describe(&key).await, Err(Error::StreamNotFound));
}

#[tokio::test]
async fn a_waiting_reader_keeps_its_stream_alive() {
    let (mut world, clock) = world().await;
    let tailed = sliding(&mut world, 1, "tailed").await;
    let mut tail = world.tail(&tailed, 0).await;
    let unread = tokio::spawn(async move { (tail.event().await, tail) });
    eventually("the reader waits", async || world.metric("ursula_node_waiting_tails") == 1.0).await;
    for _ in 0..5 {
        clock.advance(MOST);
        await_renewal(&world, &tailed, clock.now()).await;
        world.describe(&tailed).await.expect("it lives on");
    }
    world.append(&tailed, BINARY, "at last").await;
    let (event, tail) = unread.await.expect("no panic");
    assert_eq!(event.data, "at last");
    drop(tail);
    eventually("the reader has gone", async || world.metric("ursula_node_waiting_tails") == 0.0).await;
    clock.advance(TTL);
    assert_eq!(world.describe(&tailed).await, Err(Error::StreamNotFound));
}

#[tokio::test]
async fn a_tail_ends_when_its_stream_expires() {
    let (mut world, clock) = world().await;
    let key = world.key_in(1, "fixed");
    let until = Lifetime::ExpiresAt { text: "later".into(), at: clock.now().after(TTL) };
    created(world.submit(with_lifetime(&key, until)).await);
    let mut tail = world.tail(&key, 0).await;
    let ended = tokio::spawn(async move { tail.error().await });
    eventually("the reader waits", async || world.metric("ursula_node_waiting_tails") == 1.0).await;
    clock.advance(TTL);
    // The name is free before the expiry op.
    assert!(world.create(&key, BINARY).await.new);
    world.append(&key, BINARY, "not for the old reader").await;
    assert_eq!(ended.await.expect("no panic"), Error::StreamNotFound);
}

#[tokio::test]
async fn a_fork_outlives_its_expired_source() {
    let (mut world, clock) = world().await;
    let source = sliding(&mut world, 1, "source").await;
    world.append(&source, BINARY, "inherited").await;
    let forked = world.key_in(2, "fork");
    let Op::Create(plain) = fork(&forked, &source, None, 0) else { unreachable!() };
    let long = Lifetime::Ttl(10 * TTL.as_secs());
    created(world.submit(Op::Create(Create { lifetime: long, ..plain })).await);
    clock.advance(TTL);
    assert_eq!(world.describe(&source).await, Err(Error::StreamGone));
    eventually("the sweep comes by", async || {
        let other = world.key_in(3, "other");
        world.submit(fork(&other, &source, None, 0)).await == Err(Error::ForkSourceNotFound)
    })
    .await;
    assert_eq!(world.content(&forked, 0).await, b"inherited");
    clock.advance(10 * TTL);
    assert_eq!(world.describe(&forked).await, Err(Error::StreamNotFound));
    eventually("the source goes", async || world.describe(&source).await == Err(Error::StreamNotFound)).await;
}
