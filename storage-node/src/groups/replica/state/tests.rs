//! Answers to tails, from a replica that can prove its leadership and from one that cannot.

use std::cell::Cell;
use std::task::{Context, Poll, Waker};

use metrics::Gauge;
use ursula_common::verb::{Append, Create, Op, Retention};
use ursula_common::wire::reply;
use ursula_common::{Check, ContentType, NodeId};
use ursula_proto::v1;
use ursula_stream_core::Command;

use super::*;
use crate::groups::tails::{Outbox, TailGuard};
use crate::replication::raft::StateMachine;

const GROUP: GroupId = GroupId(1);

struct World {
    state: GroupState,
    leads: Rc<Cell<bool>>,
}

/// A tail with credit for one change.
type Waiting = (Arc<Outbox>, TailGuard);

fn not_leader() -> Error {
    Error::NotLeader { leader: Some(NodeId(3)), term: 4 }
}

fn key(name: &str) -> StreamKey {
    StreamKey::parse("default", name).expect("a name")
}

fn create(key: StreamKey) -> Op {
    Op::Create(Create {
        key,
        content_type: Some(ContentType::parse("text/plain")),
        lifetime: Lifetime::Forever,
        closed: false,
        body: Bytes::from_static(b"bytes"),
        fork: None,
        numbered: true,
        trimmed_bytes: 0,
        attributes: None,
        retention: Retention::default(),
    })
}

impl World {
    fn new() -> World {
        let hot = Rc::new(RefCell::new(HotBuffer::new(1 << 20)));
        let leads = Rc::new(Cell::new(true));
        let mut state = GroupState::in_memory(GROUP, 1, hot, Default::default(), Millis(0));
        let proof = leads.clone();
        state.set_leadership_check(move || if proof.get() { Ok(()) } else { Err(not_leader()) });
        let mut world = World { state, leads };
        world.apply(create(key("stream")));
        world
    }

    fn apply(&mut self, op: Op) {
        self.state.apply(vec![Command { at: Millis(1), origin: None, op }], None, None);
    }

    fn append(&mut self, body: &'static str, close: bool) {
        self.apply(Op::Append(Append {
            key: key("stream"),
            content_type: Some(ContentType::parse("text/plain")),
            body: Bytes::from_static(body.as_bytes()),
            close,
            producer: None,
            stream_seq: None,
            expected_offset: None,
            expected_check: Check::NONE,
        }));
    }

    fn wait(&mut self, name: &str, from: u64, tell_up_to_date: bool) -> Waiting {
        let known =
            self.state.streams.read(|state| state.info(&key("stream"), Millis(1))).expect("read").expect("a stream");
        let request = v1::TailRequest { stream_id: known.id.0, from, tell_up_to_date, ..Default::default() };
        let outbox = Arc::new(Outbox::new(Gauge::noop()));
        let (tail, guard) = Tail::new(0, &request, 1, outbox.clone());

        let info = self.state.streams.read(|state| state.info(&key(name), Millis(1))).expect("read");
        self.state.open_tail(&key(name), info, tail);
        (outbox, guard)
    }

    /// The immediate answer: the bytes, whether the reader is up to date, and whether the stream is closed.
    #[track_caller]
    fn ask(&mut self, name: &str, from: u64, tell: bool) -> Result<(Vec<u8>, bool, bool), Error> {
        answer(self.wait(name, from, tell))
    }
}

fn frame((outbox, _): &Waiting) -> Poll<v1::TailFrame> {
    outbox.poll_frame(&Context::from_waker(Waker::noop()))
}

#[track_caller]
fn answer(waiting: Waiting) -> Result<(Vec<u8>, bool, bool), Error> {
    let Poll::Ready(frame) = frame(&waiting) else { panic!("no answer") };
    if let Some(change) = frame.changes.first() {
        return Ok((frame.data.to_vec(), change.up_to_date, change.closed));
    }

    let Some(v1::tail_end::Reason::Failure(outcome)) = &frame.ends[0].reason else { panic!("no failure") };
    Err(reply::decode(outcome).expect("an outcome").expect_err("an error"))
}

#[test]
fn only_a_leader_reports_missing_streams_and_offsets() {
    let mut world = World::new();
    for (leads, past, gone) in
        [(true, Error::OffsetInvalid, Error::StreamNotFound), (false, not_leader(), not_leader())]
    {
        world.leads.set(leads);
        assert_eq!(world.ask("stream", 99, false), Err(past));
        assert_eq!(world.ask("another", 0, false), Err(gone));
    }
}

#[test]
fn only_a_leader_reports_up_to_date() {
    let mut world = World::new();
    for (leads, rest) in [(true, "tes"), (false, "tesmore")] {
        world.leads.set(leads);
        assert_eq!(world.ask("stream", 2, false), Ok((rest.into(), leads, false)));
        let info = world.state.streams.read(|state| state.info(&key("stream"), Millis(1))).expect("read");
        let from = info.expect("a stream").tail;
        let waiting = world.wait("stream", from.0, false);
        world.append("more", false);
        assert_eq!(answer(waiting), Ok((b"more".to_vec(), leads, false)));
    }
    // Every replica knows the end of a closed stream.
    world.append("", true);
    assert_eq!(world.ask("stream", 9, false), Ok((b"more".to_vec(), true, true)));
}

#[test]
fn a_leader_reports_up_to_date_at_once_on_request() {
    let mut world = World::new();
    assert_eq!(world.ask("stream", 5, true), Ok((Vec::new(), true, false)));
    assert_eq!(world.ask("stream", 0, true), Ok((b"bytes".to_vec(), true, false)));
    assert_eq!(frame(&world.wait("stream", 5, false)), Poll::Pending);
    world.leads.set(false);
    let waiting = world.wait("stream", 5, true);
    assert_eq!(world.state.waiting_tails(), 2);
    world.append("more", false);
    assert_eq!(answer(waiting), Ok((b"more".to_vec(), false, false)));
}

#[tokio::test]
async fn installing_a_snapshot_ends_tails() {
    let mut world = World::new();
    let waiting = world.wait("stream", 5, false);
    let encoded = world.state.streams.read(|state| state.encode()).expect("read");
    let snapshot = GroupState::decode(encoded.into(), Tables::default()).expect("a snapshot");
    world.state.restore(snapshot, GroupIndex::default());
    assert_eq!(answer(waiting), Err(Error::Unavailable));
    assert_eq!(world.state.waiting_tails(), 0);
}
