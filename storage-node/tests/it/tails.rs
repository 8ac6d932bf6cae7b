//! Tails: bytes from behind and at the tail, and the end of a tail.

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use ursula_common::verb::Op;
use ursula_common::{Error, Offset, StreamId, StreamKey};
use ursula_proto::v1;

use super::tail_client::Tail;
use super::world::{BINARY, World, append, appended, close, created, eventually, fork, key, within};

async fn stream(world: &mut World, name: &str) -> StreamKey {
    let key = key(name);
    world.create(&key, BINARY).await;
    key
}

async fn waiting(world: &World, readers: f64) {
    eventually("readers wait", async || world.metric("ursula_node_waiting_tails") == readers).await;
}

/// Takes events until there are `len` bytes; asserts that they are contiguous from `from` on.
async fn take(tail: &mut Tail, from: u64, len: usize) -> Vec<u8> {
    let mut taken = Vec::new();
    while taken.len() < len {
        let event = tail.event().await;
        assert_eq!(event.start, from + taken.len() as u64, "no gap and no repeat");
        assert!(!event.closed);
        taken.extend_from_slice(&event.data);
    }
    assert_eq!(taken.len(), len);
    taken
}

#[tokio::test]
async fn a_tail_receives_new_records() {
    let mut world = World::start().await;
    let key = stream(&mut world, "live").await;
    world.append(&key, BINARY, "before").await;
    let mut tail = world.tail(&key, 6).await;
    for record in ["one", "two", "three"] {
        let from = world.append(&key, BINARY, record).await.tail.0 - record.len() as u64;
        let event = tail.event().await;
        assert_eq!((event.start, &event.data[..], event.closed), (from, record.as_bytes(), false));
        assert!(event.up_to_date);
    }
}

#[tokio::test]
async fn a_lagging_tail_catches_up_and_continues() {
    let mut world = World::start().await;
    let key = stream(&mut world, "behind").await;
    const LEN: usize = 40_000;
    let records: Vec<Bytes> = (0..30u8).map(|i| Bytes::from(vec![i; LEN])).collect();
    for record in &records {
        world.append(&key, BINARY, record.clone()).await;
    }
    let whole = records.concat();
    let mut tail = world.tail(&key, 3 * LEN as u64).await;
    let mut at = 3 * LEN;
    while at < whole.len() {
        let event = tail.event().await;
        assert_eq!(event.start as usize, at);
        assert!(event.data == whole[at..at + event.data.len()]);
        at += event.data.len();
        assert_eq!(at % LEN, 0, "events end between records");
        assert!(event.data.len() < (256 << 10) + LEN, "events are bounded");
        assert_eq!(event.up_to_date, at == whole.len());
    }
    world.append(&key, BINARY, "more").await;
    let event = tail.event().await;
    assert_eq!((event.start as usize, &event.data[..]), (whole.len(), &b"more"[..]));
}

#[tokio::test]
async fn closing_a_stream_ends_its_tails() {
    let mut world = World::start().await;
    for (name, last) in [("with", "last words"), ("without", "")] {
        let key = stream(&mut world, name).await;
        let (mut waiter, mut late) = (world.tail(&key, 0).await, world.tail(&key, 0).await);
        let waits = tokio::spawn(async move { (waiter.event().await, waiter.next().await) });
        waiting(&world, 1.0).await;
        appended(world.submit(close(&key, last)).await);
        let (event, end) = waits.await.expect("no panic");
        assert_eq!((&event.data[..], event.closed, event.up_to_date), (last.as_bytes(), true, true));
        assert_eq!(end, Ok(None), "nothing comes after the end");
        // A reader that asks only now gets the same answer, at the end and before it.
        assert_eq!(late.event().await, event);
        let mut at_end = world.tail(&key, last.len() as u64).await;
        let event = at_end.event().await;
        assert_eq!((&event.data[..], event.closed), (&b""[..], true));
        assert_eq!(at_end.next().await, Ok(None));
    }
}

#[tokio::test]
async fn a_lagging_tail_learns_of_the_close_at_the_end() {
    let mut world = World::start().await;
    let key = stream(&mut world, "closed").await;
    for i in 0..20u8 {
        world.append(&key, BINARY, vec![i; 50_000]).await;
    }
    appended(world.submit(close(&key, "")).await);
    let mut tail = world.tail(&key, 0).await;
    let mut taken = 0;
    while let Some(event) = tail.next().await.expect("no error") {
        taken += event.data.len();
        assert_eq!(event.closed, taken == 20 * 50_000);
    }
    assert_eq!(taken, 20 * 50_000);
}

#[tokio::test]
async fn deleting_a_stream_ends_its_tails() {
    let mut world = World::start().await;
    let key = stream(&mut world, "deleted").await;
    let mut tail = world.tail(&key, 0).await;
    let ended = tokio::spawn(async move { (tail.error().await, tail.next().await) });
    waiting(&world, 1.0).await;
    world.delete(&key).await;
    assert_eq!(ended.await.expect("no panic"), (Error::StreamNotFound, Ok(None)));

    let key = stream(&mut world, "detached").await;
    let mut tail = world.tail(&key, 0).await;
    let forked = super::world::key("its-fork");
    created(world.submit(fork(&forked, &key, None, 0)).await);
    let ended = tokio::spawn(async move { tail.error().await });
    waiting(&world, 1.0).await;
    world.delete(&key).await;
    assert_eq!(ended.await.expect("no panic"), Error::StreamGone);
}

#[tokio::test]
async fn a_tail_follows_one_incarnation() {
    let mut world = World::start().await;
    let key = stream(&mut world, "again").await;
    let old = world.describe(&key).await.expect("a stream").id;
    let mut waiter = world.tail(&key, 0).await;
    let ended = tokio::spawn(async move { waiter.error().await });
    waiting(&world, 1.0).await;
    // In one frame, so that they may form one entry.
    let group = world.group_of(&key);
    let mut lane = world.lane(1).await;
    let ops = [Op::Delete(key.clone()), super::world::create(&key, BINARY), append(&key, BINARY, "other bytes")];
    lane.send(&[(0, group, ops[0].clone()), (1, group, ops[1].clone()), (2, group, ops[2].clone())]).await;
    for _ in 0..3 {
        lane.answer().await.expect("an answer").1.expect("done");
    }
    assert_eq!(ended.await.expect("no panic"), Error::StreamNotFound);
    assert_eq!(world.tail_of(&key, old, 0).error().await, Error::StreamNotFound);
    let first = world.describe(&key).await.expect("a stream").earliest;
    assert_eq!(world.tail(&key, first.0).await.event().await.data, "other bytes");
}

#[tokio::test]
async fn a_tail_refuses_offsets_outside_the_stream() {
    let mut world = World::start().await;
    let key = stream(&mut world, "source").await;
    world.append(&key, BINARY, "inherited").await;
    assert_eq!(world.tail(&key, 10).await.error().await, Error::OffsetInvalid);
    let forked = super::world::key("fork");
    created(world.submit(fork(&forked, &key, Some(0), 5)).await);
    assert_eq!(world.tail(&forked, 4).await.error().await, Error::OffsetInvalid);
    let mut tail = world.tail(&forked, 5).await;
    world.append(&forked, BINARY, "own").await;
    assert_eq!(take(&mut tail, 5, 3).await, b"own");
    let unknown = super::world::key("unknown");
    assert_eq!(world.tail_of(&unknown, StreamId(1), 0).error().await, Error::StreamNotFound);
}

#[tokio::test]
async fn two_tails_receive_the_same_bytes() {
    let mut world = World::start().await;
    let key = stream(&mut world, "shared").await;
    let group = world.group_of(&key);
    let whole: String = (0..500).map(|i| format!("<{i}>")).collect();
    let readers: Vec<_> = [world.tail(&key, 0).await, world.tail(&key, 0).await]
        .into_iter()
        .map(|mut tail| {
            let len = whole.len();
            tokio::spawn(async move { take(&mut tail, 0, len).await })
        })
        .collect();
    waiting(&world, 2.0).await;
    let mut lane = world.lane(1).await;
    for i in 0..500 {
        lane.send(&[(i, group, append(&key, BINARY, format!("<{i}>")))]).await;
    }
    for _ in 0..500 {
        appended(lane.answer().await.expect("an answer").1);
    }
    for reader in readers {
        assert_eq!(reader.await.expect("no panic"), whole.as_bytes());
    }
}

#[tokio::test]
async fn a_client_that_knows_of_an_append_can_read_it() {
    let mut world = World::start().await;
    let key = stream(&mut world, "read-your-writes").await;
    let mut tail = world.tail(&key, 0).await;
    for i in 0..100u64 {
        assert_eq!(world.append(&key, BINARY, "ab").await.tail, Offset(2 * i + 2));
        assert_eq!(world.content(&key, 2 * i).await, b"ab");
        assert_eq!(take(&mut tail, 2 * i, 2).await, b"ab");
        assert_eq!(world.describe(&key).await.expect("a stream").tail, Offset(2 * i + 2));
    }
}

#[tokio::test]
async fn drops_abandoned_tails() {
    let mut world = World::start().await;
    let keys = [world.key_in(1, "left"), world.key_in(2, "left")];
    let mut readers = Vec::new();
    for i in 0..20 {
        let key = &keys[i % 2];
        world.submit(super::world::create(key, BINARY)).await.expect("a stream");
        let mut tail = world.tail(key, 0).await;
        readers.push(tokio::spawn(async move { drop(tail.next().await) }));
    }
    waiting(&world, 20.0).await;
    assert_eq!(world.metric("ursula_node_tails"), 20.0);
    let left = readers.split_off(5);
    left.iter().for_each(|reader| reader.abort());
    waiting(&world, 5.0).await;
    assert_eq!(world.metric("ursula_node_tails"), 5.0);
    readers.iter().for_each(|reader| reader.abort());
    waiting(&world, 0.0).await;
    assert_eq!(world.metric("ursula_node_tails"), 0.0);
    // The streams themselves are unaffected.
    world.append(&keys[0], BINARY, "x").await;
    assert_eq!(world.tail(&keys[0], 0).await.event().await.data, "x");
}

#[tokio::test]
async fn one_call_has_the_tails_of_all_groups() {
    let mut world = World::start().await;
    let keys = [world.key_in(1, "shared"), world.key_in(2, "shared")];
    let mut opened = vec![v1::OpenTail { tail: 9, request: None, credit_bytes: 1000 }];
    for (tail, key) in (0..).zip(&keys) {
        world.create(key, BINARY).await;
        let stream_id = world.describe(key).await.expect("a stream").id.0;
        let request = v1::TailRequest { target: Some(world.target(key, None)), stream_id, ..Default::default() };
        opened.push(v1::OpenTail { tail, request: Some(request), credit_bytes: 1000 });
    }

    let (orders, outgoing) = mpsc::channel(1);
    let call = within(world.client.clone().tails(ReceiverStream::new(outgoing))).await;
    let mut call = call.expect("a call").into_inner();
    let (received, mut frames) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok(Some(frame)) = call.message().await {
            drop(received.send(frame));
        }
    });

    orders.send(v1::TailOrders { opened, closed: Vec::new() }).await.expect("an open call");
    let first = within(frames.recv()).await.expect("a frame");
    assert_eq!((first.accepted, first.ends[0].tail), (vec![9, 0, 1], 9), "an invalid tail fails alone");
    waiting(&world, 2.0).await;

    for (tail, record) in [(0, "one"), (1, "two"), (0, "three")] {
        world.append(&keys[tail], BINARY, record).await;
        let frame = within(frames.recv()).await.expect("a frame");
        assert_eq!((frame.changes[0].tail, &frame.data[..]), (tail as u64, record.as_bytes()));
    }

    orders.send(v1::TailOrders { opened: Vec::new(), closed: vec![0] }).await.expect("an open call");
    waiting(&world, 1.0).await;
    drop(orders);
    assert_eq!(within(frames.recv()).await, None);
    waiting(&world, 0.0).await;
    assert_eq!(world.metric("ursula_node_tails"), 0.0);
}
