//! The lane to one node: reopens its connection, respects the credit that the node grants, and decides which session
//! sends next.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::stream::{AbortHandle, abortable};
use futures_util::{StreamExt, stream};
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tracing::{debug, warn};
use ursula_common::limits::{FRAME_BYTES_MAX, FRAME_OPS_MAX};
use ursula_common::{Error, NodeId};
use ursula_proto::compression::{Traffic, compress};
use ursula_proto::in_process::{self, Messages};
use ursula_proto::{NodeClient, from_status, v1, with_gateway_level};

use super::session::Session;
use super::window::{Attempt, LaneId};
use super::{Event, Events};
use crate::cluster::link::NodeLink;
use crate::metrics::Metrics;

/// Frames queued for the connection.
const FRAMES_MAX: usize = 8;
/// How long a node may take to accept a lane.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// Backoff before a lane is reopened.
const REOPEN_PAUSE_MIN: Duration = Duration::from_millis(50);
const REOPEN_PAUSE_MAX: Duration = Duration::from_millis(400);
/// The bytes and ops in flight of one session are limited to this multiple of the remaining credit, so that other
/// sessions always get some.
const CREDIT_SHARE: usize = 3;

/// An event of a connection.
pub(super) enum LaneEvent {
    Opened,
    Replies(v1::ReplyBatch),
    /// The address answers with another node id. The connection has ended.
    WrongNode,
    /// The connection has ended.
    Lost,
}

/// The connection to one node, its credit, and the sessions that wait to send.
pub(super) struct Lane {
    id: LaneId,
    pub(super) link: NodeLink,
    state: Connection,
    reopen_pause: Duration,
    credit: Amount,
    in_flight: Amount,
    /// Sessions with ops to send, by index, in the order of their turns.
    ready: VecDeque<usize>,
    /// Sessions that wait for credit.
    blocked: Vec<usize>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Amount {
    ops: usize,
    bytes: usize,
}

enum Connection {
    Closed { reopen_at: Instant },
    Opening { since: Instant, frames: mpsc::Sender<v1::OpBatch>, connection: AbortHandle },
    Open { frames: mpsc::Sender<v1::OpBatch>, connection: AbortHandle },
}

/// Wakes the dispatcher when a connection takes a frame from a full queue.
#[derive(Default)]
pub(super) struct QueueSpace {
    is_awaited: AtomicBool,
    freed: Notify,
}

impl QueueSpace {
    /// A stream with an event for each time that a full queue has space again.
    pub(super) fn events(self: Arc<Self>) -> Events {
        let freed = async |space: Arc<QueueSpace>| {
            space.freed.notified().await;
            Some((Event::QueueSpace, space))
        };
        stream::unfold(self, freed).boxed()
    }

    fn frame_taken(&self) {
        if self.is_awaited.swap(false, Ordering::AcqRel) {
            self.freed.notify_one();
        }
    }
}

impl Lane {
    pub(super) fn new(node: NodeId, link: NodeLink, now: Instant) -> Lane {
        Lane {
            id: LaneId { node, connection: 0 },
            link,
            state: Connection::Closed { reopen_at: now },
            reopen_pause: REOPEN_PAUSE_MIN,
            credit: Amount::default(),
            in_flight: Amount::default(),
            ready: VecDeque::new(),
            blocked: Vec::new(),
        }
    }

    pub(super) fn is_open(&self) -> bool {
        matches!(self.state, Connection::Open { .. })
    }

    /// Whether ops are in flight.
    pub(super) fn has_in_flight(&self) -> bool {
        self.in_flight.ops > 0
    }

    /// Whether `id` is the current connection.
    pub(super) fn is(&self, id: LaneId) -> bool {
        self.id == id
    }

    /// Whether the lane is closed, and its backoff has elapsed.
    pub(super) fn is_due_to_open(&self, now: Instant) -> bool {
        matches!(self.state, Connection::Closed { reopen_at } if reopen_at <= now)
    }

    /// Opens a closed lane. Returns the events of the connection.
    pub(super) fn open(
        &mut self,
        mut client: NodeClient,
        now: Instant,
        space: &Arc<QueueSpace>,
        metrics: &Metrics,
    ) -> Events {
        self.id.connection += 1;
        let (frames, outgoing) = mpsc::channel(FRAMES_MAX);
        let space = space.clone();
        let outgoing = ReceiverStream::new(outgoing).inspect(move |_| space.frame_taken()).boxed();
        let traffic =
            Traffic { frame_bytes: metrics.lane_frame_bytes.clone(), sent_bytes: metrics.lane_sent_bytes.clone() };
        let (outgoing, negotiation) = compress(outgoing, traffic);
        let request = with_gateway_level(in_process::request(outgoing.boxed()));
        let connecting = async move { client.lane(request).await };
        let id = self.id;
        let answers = stream::once(connecting).flat_map(move |opened| match opened {
            Ok(answers) => {
                negotiation.conclude(answers.metadata());
                stream::iter([LaneEvent::Opened]).chain(reply_events(in_process::response_messages(answers))).boxed()
            }
            Err(status) => {
                debug!(node = %id.node, code = %status.code(), "cannot open a lane");
                let is_wrong_node = matches!(from_status(&status), Error::NotLeader { .. });
                stream::iter([if is_wrong_node { LaneEvent::WrongNode } else { LaneEvent::Lost }]).boxed()
            }
        });
        let (events, connection) = abortable(answers.map(move |event| Event::Lane(id, event)));
        self.state = Connection::Opening { since: now, frames, connection };
        events.boxed()
    }

    /// Records that the node accepted the lane. Credit follows in its first reply.
    pub(super) fn opened(&mut self) {
        let closed = Connection::Closed { reopen_at: Instant::now() };
        self.state = match std::mem::replace(&mut self.state, closed) {
            Connection::Opening { frames, connection, .. } => Connection::Open { frames, connection },
            state => state,
        };
    }

    /// Whether the node has taken too long to accept the lane.
    pub(super) fn open_timed_out(&self, now: Instant) -> bool {
        matches!(self.state, Connection::Opening { since, .. } if now >= since + OPEN_TIMEOUT)
    }

    /// Closes the connection. Callers requeue the ops that were in flight.
    pub(super) fn close(&mut self, now: Instant) {
        if let Connection::Opening { connection, .. } | Connection::Open { connection, .. } = &self.state {
            connection.abort();
        }
        self.state = Connection::Closed { reopen_at: now + self.reopen_pause };
        self.reopen_pause = (2 * self.reopen_pause).min(REOPEN_PAUSE_MAX);
        (self.credit, self.in_flight) = Default::default();
        self.ready.extend(self.blocked.drain(..));
    }

    /// Records new credit, and that replies free credit.
    pub(super) fn update_credit(&mut self, batch: &v1::ReplyBatch) {
        if batch.credit_ops > 0 {
            let bytes = usize::try_from(batch.credit_bytes).unwrap_or(usize::MAX);
            self.credit = Amount { ops: batch.credit_ops as usize, bytes };
            self.reopen_pause = REOPEN_PAUSE_MIN;
        }
        let ops = batch.sessions.iter().map(|session| session.replies.len()).sum();
        self.in_flight.ops = self.in_flight.ops.saturating_sub(ops);
        let bytes = usize::try_from(batch.answered_bytes).unwrap_or(usize::MAX);
        self.in_flight.bytes = self.in_flight.bytes.saturating_sub(bytes);
        self.ready.extend(self.blocked.drain(..));
    }

    /// Queues a session that has ops to send.
    pub(super) fn enqueue(&mut self, index: usize, session: &mut Session) {
        if session.queued.replace(self.id.node) != Some(self.id.node) {
            self.ready.push_back(index);
        }
    }

    /// Sends queued ops in as few frames as possible. Returns the number of ops in each frame.
    pub(super) fn flush(&mut self, sessions: &mut [Session], space: &QueueSpace, now: Instant) -> Vec<usize> {
        let mut sent = Vec::new();
        let Connection::Open { frames, .. } = &self.state else { return sent };
        let frames = frames.clone();
        while !self.ready.is_empty() {
            let Some(slot) = reserve_slot(&frames, space) else { break };
            let frame = self.next_frame(sessions, now);
            let ops = frame.sessions.iter().map(|session| session.ops.len()).sum();
            if ops == 0 {
                break;
            }
            slot.send(frame);
            sent.push(ops);
        }
        sent
    }

    /// Sends the oldest op of a session alone, as a leader probe.
    pub(super) fn send_probe(&mut self, session: &mut Session, space: &QueueSpace) -> Option<LaneId> {
        let Connection::Open { frames, .. } = &self.state else { return None };
        if !self.may_send((0, 0), session.window.oldest()?.op.len()) {
            return None;
        }

        let slot = reserve_slot(frames, space)?;
        let op = session.window.send_oldest()?;
        self.in_flight.ops += 1;
        self.in_flight.bytes += op.op.len();
        slot.send(v1::OpBatch { sessions: vec![session.frame(vec![op])], ..v1::OpBatch::default() });
        Some(self.id)
    }

    /// Fills a frame with the next ops, within credit and the size of a frame.
    fn next_frame(&mut self, sessions: &mut [Session], now: Instant) -> v1::OpBatch {
        let attempt = Attempt { lane: self.id, since: now };
        let mut frame = v1::OpBatch::default();
        let mut in_frame = Amount::default();
        for _ in 0..self.ready.len() {
            let Some(index) = self.ready.pop_front() else { break };
            let session = &mut sessions[index];
            if session.queued.take_if(|node| *node == self.id.node).is_none() || !session.sends_to(self.id.node, now) {
                continue;
            }
            let unsent = session.window.len() - session.window.in_flight().0;
            let mut ops = Vec::with_capacity(unsent.min(FRAME_OPS_MAX));
            let (mut full, mut blocked) = (false, false);
            while let Some(pending) = session.window.next_unsent() {
                let bytes = pending.op.len();
                full = in_frame.ops > 0 && (in_frame.bytes + bytes > FRAME_BYTES_MAX || in_frame.ops >= FRAME_OPS_MAX);
                blocked = !full && !self.may_send(session.window.in_flight(), bytes);
                if full || blocked {
                    break;
                }
                let Some(op) = session.window.send_next(attempt) else { break };
                in_frame = Amount { ops: in_frame.ops + 1, bytes: in_frame.bytes + bytes };
                self.in_flight.ops += 1;
                self.in_flight.bytes += bytes;
                ops.push(op);
            }
            session.queued = (full || blocked).then_some(self.id.node);
            if !ops.is_empty() {
                frame.sessions.push(session.frame(ops));
            }
            if blocked {
                self.blocked.push(index);
            }
            if full {
                self.ready.push_back(index);
                break;
            }
        }
        frame
    }

    fn may_send(&self, in_flight: (usize, usize), bytes: usize) -> bool {
        let Amount { ops, bytes: used } = self.in_flight;
        if ops == 0 {
            return self.credit.ops > 0;
        }
        let left = Amount { ops: self.credit.ops.saturating_sub(ops), bytes: self.credit.bytes.saturating_sub(used) };
        left.ops > 0
            && left.bytes >= bytes
            && in_flight.0 < left.ops.saturating_mul(CREDIT_SHARE)
            && in_flight.1 < left.bytes.saturating_mul(CREDIT_SHARE)
    }
}

impl Drop for Lane {
    fn drop(&mut self) {
        if let Connection::Opening { connection, .. } | Connection::Open { connection, .. } = &self.state {
            connection.abort();
        }
    }
}

/// Reserves a slot in the frame queue. If the queue is full, `space` sends an event when there is a slot.
fn reserve_slot<'a>(
    frames: &'a mpsc::Sender<v1::OpBatch>,
    space: &QueueSpace,
) -> Option<mpsc::Permit<'a, v1::OpBatch>> {
    let slot = frames.try_reserve().ok();
    if slot.is_some() || frames.is_closed() {
        return slot;
    }
    space.is_awaited.store(true, Ordering::Release);
    // The connection may have taken a frame in between.
    frames.try_reserve().ok()
}

fn reply_events(answers: Messages<v1::ReplyBatch>) -> impl stream::Stream<Item = LaneEvent> {
    stream::unfold(Some(answers), async |answers| {
        let mut answers = answers?;
        Some(match answers.next().await {
            Some(Ok(batch)) => (LaneEvent::Replies(batch), Some(answers)),
            None => (LaneEvent::Lost, None),
            Some(Err(status)) => {
                warn!(code = %status.code(), message = status.message(), "a lane was lost");
                (LaneEvent::Lost, None)
            }
        })
    })
}
