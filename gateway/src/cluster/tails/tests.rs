//! Tails that share a call.

use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};

use ursula_common::{GroupId, StreamKey};

use super::table::{CREDIT_BYTES, Table};
use super::*;
use crate::tests::{FakeNode, Stored, metrics, quiet, within};

const BINARY: &str = "application/octet-stream";

struct World {
    node: FakeNode,
    link: NodeLink,
    tails: Tails,
}

impl World {
    fn new(memory_bytes: usize) -> World {
        let node = FakeNode::new();
        World { link: node.link(), node, tails: Tails { memory: Budget::new(memory_bytes), ..Tails::new(metrics()) } }
    }

    async fn open(&self, name: &str) -> (Arc<Stored>, Messages<v1::TailEvent>) {
        let stored = self.node.store(name, BINARY);
        stored.has_tail_limits.store(true, Ordering::Relaxed);

        let key = StreamKey::parse("default", name).expect("a name");
        let target = TargetRef { group: GroupId(1), key, inherited: None };
        let request = v1::TailRequest { target: Some(target.clone().into()), stream_id: 1, ..Default::default() };
        (stored, within(self.tails.open(self.link.clone(), target, request)).await.expect("a tail"))
    }
}

/// Takes events up to the end of a stream, and checks them. Returns the last one.
async fn take_all(events: &mut Messages<v1::TailEvent>, stored: &Stored, next: &mut usize) -> v1::TailEvent {
    let content = stored.content();
    loop {
        let event = within(events.next()).await.expect("an open tail").expect("an event");
        assert_eq!(event.start as usize, *next, "no gap and no repetition");
        assert!(content[*next..].starts_with(&event.data));

        *next += event.data.len();
        if *next == content.len() {
            return event;
        }
        assert!(!event.closed);
    }
}

#[tokio::test(start_paused = true)]
async fn tails_share_a_call_that_ends_with_the_last_one() {
    let world = World::new(MEMORY_BYTES_MAX);
    let mut tails = Vec::new();
    for number in 0..300 {
        tails.push(world.open(&number.to_string()).await);
    }

    for (number, (stored, events)) in tails.iter_mut().enumerate() {
        stored.append(number.to_string().as_bytes());
        take_all(events, stored, &mut 0).await;
    }
    assert_eq!(world.node.tail_calls(), 1);

    drop(tails);
    let _later = world.open("later").await;
    assert_eq!(world.node.tail_calls(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_tail_continues_after_its_credit_and_through_pages() {
    let world = World::new(MEMORY_BYTES_MAX);
    let (stored, mut events) = world.open("busy").await;
    let mut next = 0;

    for number in 0..30 {
        stored.append(&[number; 10_000]);
        take_all(&mut events, &stored, &mut next).await;
    }
    assert_eq!((stored.tails.lock().len(), stored.reads.lock().len()), (3, 0));

    for number in 0..6 {
        stored.append(&vec![number; 100_000]);
    }
    assert!(take_all(&mut events, &stored, &mut next).await.up_to_date);
    assert_eq!(stored.reads.lock().len(), 2);

    stored.append(&vec![7; 1 << 20]);
    stored.close();
    assert!(take_all(&mut events, &stored, &mut next).await.closed);
    assert_eq!((world.node.tail_calls(), world.tails.memory.used()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_stalled_feed_holds_its_credit_and_delays_no_other() {
    let world = World::new(MEMORY_BYTES_MAX);
    let (busy, mut stalled) = world.open("stalled").await;
    let (other, mut events) = world.open("other").await;

    let mut next = 0;
    for number in 0..100 {
        busy.append(&[number; 10_000]);
        other.append(b"token");
        take_all(&mut events, &other, &mut next).await;
        quiet().await;
    }

    assert_eq!(world.tails.memory.used() as u64, CREDIT_BYTES.next_multiple_of(10_000));
    take_all(&mut stalled, &busy, &mut 0).await;
}

#[tokio::test(start_paused = true)]
async fn tails_without_memory_continue_with_pages() {
    let world = World::new(40_000);
    let mut tails = Vec::new();
    for number in 0..20 {
        let (stored, events) = world.open(&number.to_string()).await;
        stored.append(&[number; 10_000]);
        tails.push((stored, events));
    }

    quiet().await;
    assert_eq!(world.tails.memory.used(), 30_000);

    for (stored, events) in &mut tails {
        take_all(events, stored, &mut 0).await;
    }
    assert_eq!(tails.iter().map(|(stored, _)| stored.reads.lock().len()).sum::<usize>(), 17);
}

#[test]
fn changes_with_a_gap_are_not_joined() {
    let (mut table, context) = (Table::default(), Context::from_waker(Waker::noop()));
    let tail = table.open(v1::TailRequest::default(), Budget::new(100).open());

    let changes = [0, 2, 5].map(|start| v1::TailChange { tail, start, bytes: 2, ..Default::default() }).to_vec();
    table.deliver(v1::TailFrame { changes, data: "abcdef".into(), ..Default::default() }).expect("a whole frame");

    let mut next = || table.poll_delivery(tail, &context).map_err(|status| from_status(&status));
    assert_eq!(next(), Poll::Ready(Ok(Delivery::Event(v1::TailEvent { data: "abcd".into(), ..Default::default() }))));
    assert_eq!(next(), Poll::Ready(Err(Error::Unavailable)));
}
