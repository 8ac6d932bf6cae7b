//! What tails are sent, and when they end.

mod random;

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use metrics::Gauge;
use ursula_common::wire::reply;
use ursula_common::{GroupId, Millis};
use ursula_proto::v1;
use ursula_proto::v1::tail_end::Reason;

use super::outbox::{CHANGE_BYTES, FRAME_BYTES_MAX};
use super::tail::CHANGE_DATA_MAX;
use super::*;
use crate::groups::hot::HotBuffer;

const GROUP: GroupId = GroupId(1);

/// A group with streams whose names are their numbers, and one call.
struct World {
    tails: Tails,
    hot: HotBuffer,
    ends: HashMap<u64, u64>,
    outbox: Arc<Outbox>,
    opened: u64,
}

impl World {
    fn new(hot_bytes: usize) -> World {
        let outbox = Arc::new(Outbox::new(Gauge::noop()));
        World {
            tails: Tails::default(),
            hot: HotBuffer::evicting(hot_bytes),
            ends: HashMap::default(),
            outbox,
            opened: 0,
        }
    }

    fn end(&self, stream: u64) -> u64 {
        self.ends.get(&stream).copied().unwrap_or(0)
    }

    /// Tails get their numbers from 0 on. Odd streams have a sliding time to live.
    fn open(&mut self, stream: u64, from: u64, credit_bytes: u64) -> TailGuard {
        let request = v1::TailRequest { stream_id: stream, from, ..Default::default() };
        let (mut tail, guard) = Tail::new(self.opened, &request, credit_bytes, self.outbox.clone());
        self.opened += 1;

        let end = StreamEnd { offset: Offset(self.end(stream)), is_closed: false };
        tail.send(end, &Source { hot: &self.hot, group: GROUP, is_confirmed: true });
        if !tail.has_ended() {
            self.tails.add(&key(stream), stream % 2 == 1, tail);
        }
        guard
    }

    fn apply(&mut self, appends: &[(u64, &[u8])]) {
        for (stream, bytes) in appends {
            let at = self.end(*stream);
            self.hot.append(GROUP, StreamId(*stream), Offset(at), Millis(1), bytes);
            self.ends.insert(*stream, at + bytes.len() as u64);
            self.tails.note_append(StreamId(*stream), Offset(self.end(*stream)));
        }

        self.tails.send_changes(&Source { hot: &self.hot, group: GROUP, is_confirmed: true });
        self.hot.evict();
    }

    fn frame(&self) -> v1::TailFrame {
        match self.outbox.poll_frame(&Context::from_waker(Waker::noop())) {
            Poll::Ready(frame) => frame,
            Poll::Pending => v1::TailFrame::default(),
        }
    }

    fn sliding(&self) -> Vec<StreamKey> {
        self.tails.sliding().cloned().collect()
    }
}

fn key(stream: u64) -> StreamKey {
    StreamKey::parse("default", &stream.to_string()).expect("a name")
}

fn failure(tail: u64, error: Error) -> v1::TailEnd {
    v1::TailEnd { tail, reason: Some(Reason::Failure(reply::encode(&Err(error)).into())) }
}

#[test]
fn an_entry_sends_each_tail_one_change() {
    let mut world = World::new(usize::MAX);
    let _guards = [world.open(4, 0, 1000), world.open(4, 0, 1000), world.open(5, 0, 1000)];

    world.apply(&[(4, b"one"), (5, b"other"), (6, b"unwatched"), (4, b"two")]);

    let frame = world.frame();
    let changes: Vec<_> = frame.changes.iter().map(|change| (change.tail, change.start, change.bytes)).collect();
    assert_eq!(changes, [(0, 0, 6), (1, 0, 6), (2, 0, 5)]);
    assert_eq!(frame.data, "onetwoonetwoother");
    assert_eq!(world.tails.len(), 3, "they stay");
}

#[test]
fn a_large_event_or_a_busy_stream_leaves_the_frame_to_the_others() {
    let mut world = World::new(usize::MAX);
    let _guards = [world.open(1, 0, 10_000), world.open(2, 0, 10_000), world.open(3, 0, 10_000)];

    world.apply(&[(1, &vec![1; 16 << 20])]);
    for _ in 0..1000 {
        world.apply(&[(2, &[2; 1000])]);
    }
    world.apply(&[(3, b"token")]);

    let frame = world.frame();
    assert!(frame.data.ends_with(b"token") && frame.data.len() == 10_005);
    let ends: Vec<_> = frame.ends.into_iter().map(|end| (end.tail, end.reason)).collect();
    assert_eq!(ends, [(0, Some(Reason::ReadUntil(16 << 20))), (1, None)]);
}

#[test]
fn a_stalled_gateway_with_many_tails_holds_one_frame() {
    let mut world = World::new(usize::MAX);
    let _guards: Vec<_> = (0..50_000).map(|stream| world.open(stream, 0, 100_000)).collect();

    for stream in (0..50_000).cycle().take(100_000) {
        world.apply(&[(stream, &[7; 100])]);
    }

    let frame = world.frame();
    assert_eq!(frame.changes.len(), FRAME_BYTES_MAX.div_ceil(100 + CHANGE_BYTES));
    assert_eq!((frame.ends.len(), world.tails.len()), (50_000, 0));
}

#[test]
fn tails_receive_the_reason_why_their_stream_ended() {
    let mut world = World::new(usize::MAX);
    let _guards = [world.open(3, 0, 1000), world.open(5, 0, 1000)];

    world.tails.end(StreamId(3), &Error::StreamGone);
    world.tails.end(StreamId(3), &Error::StreamGone);
    assert_eq!(world.frame().ends, [failure(0, Error::StreamGone)]);
    assert_eq!((world.tails.len(), world.sliding()), (1, vec![key(5)]));

    world.tails = Tails::default();
    assert_eq!(world.frame().ends, [failure(1, Error::Unavailable)], "a dropped tail does not look quiet");
}

#[test]
fn drops_abandoned_tails_and_stops_renewal() {
    let mut world = World::new(usize::MAX);
    let stays = world.open(3, 0, 1000);
    let leave = [world.open(3, 0, 1000), world.open(4, 0, 1000), world.open(5, 0, 1000)];
    assert_eq!(world.tails.forget_abandoned(), []);
    assert_eq!((world.tails.len(), world.sliding()), (4, vec![key(3), key(5)]));

    drop(leave);
    assert_eq!(world.tails.forget_abandoned(), [key(5)]);
    assert_eq!((world.tails.len(), world.sliding()), (1, vec![key(3)]));

    drop(stays);
    world.tails.forget_abandoned();
    assert!(world.tails.streams.is_empty() && world.sliding().is_empty(), "an idle stream costs nothing here");
    assert_eq!(world.frame(), v1::TailFrame::default());
}
