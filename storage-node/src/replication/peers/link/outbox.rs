//! The requests of a link from their sending to their reply. The body of the connection takes its frames from here, so
//! no task stands between a replica and the socket. Knows nothing of connecting.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;
use ursula_common::GroupId;
use ursula_proto::peer::v1::message::Body;
use ursula_proto::peer::v1::{Frame, Message, Refused};

use super::{FRAME_MESSAGES_MAX, PeerError, PendingReply, QueueSpace};

/// A frame is closed at this size.
const FRAME_BYTES_MAX: usize = 1 << 20;

/// Bounded by the [`QueueSpace`] of its requests.
#[derive(Default)]
pub(super) struct Outbox(Mutex<State>);

#[derive(Default)]
struct State {
    phase: Phase,
    /// The number of the current connection. The body of an earlier one must take no frame.
    connection: u64,
    /// The body of that connection, while it waits for a frame.
    body: Option<Waker>,
    unsent: VecDeque<(Message, QueueSpace)>,
    /// A frame that is due even without requests.
    notice: Option<Frame>,
    unanswered: BTreeMap<u64, Unanswered>,
    last_id: u64,
}

#[derive(Default)]
enum Phase {
    /// Requests wait.
    #[default]
    Opening,
    Open,
    /// Requests fail at once.
    Closed(PeerError),
}

struct Unanswered {
    reply: oneshot::Sender<Result<Body, PeerError>>,
    since: Instant,
}

impl Outbox {
    pub(super) fn push(&self, group: GroupId, body: Body, space: QueueSpace) -> PendingReply {
        let (reply, pending) = oneshot::channel();
        self.change(|state| {
            if let Phase::Closed(why) = &state.phase {
                return drop(reply.send(Err(why.clone())));
            }

            state.last_id += 1;
            let id = state.last_id;
            state.unanswered.insert(id, Unanswered { reply, since: Instant::now() });
            state.unsent.push_back((Message { id, group: group.0, body: Some(body) }, space));
        });
        PendingReply(pending)
    }

    /// Begins a connection, and returns its number. Its body gets no frame before [`Outbox::opened`].
    pub(super) fn opening(&self) -> u64 {
        self.change(|state| {
            state.phase = Phase::Opening;
            state.connection += 1;
            state.connection
        })
    }

    pub(super) fn opened(&self) {
        self.change(|state| state.phase = Phase::Open);
    }

    /// Ends the connection. Unanswered requests fail with `failure`, and later ones with `refusal`.
    pub(super) fn close(&self, failure: &PeerError, refusal: PeerError) {
        let unanswered = self.change(|state| {
            state.phase = Phase::Closed(refusal);
            state.unsent.clear();
            state.notice = None;
            std::mem::take(&mut state.unanswered)
        });

        for request in unanswered.into_values() {
            // The caller may have given up.
            drop(request.reply.send(Err(failure.clone())));
        }
    }

    /// Makes a frame due, which the other node answers even if it is empty. `fill` may add to it.
    pub(super) fn notify(&self, fill: impl FnOnce(&mut Frame)) {
        self.change(|state| fill(state.notice.get_or_insert_default()));
    }

    /// The next frame of a connection, with all requests that fit. `None` once the connection has ended.
    pub(super) fn poll_frame(&self, connection: u64, context: &mut Context<'_>) -> Poll<Option<Frame>> {
        let mut state = self.0.lock();
        if state.connection != connection || matches!(state.phase, Phase::Closed(_)) {
            return Poll::Ready(None);
        }
        if matches!(state.phase, Phase::Opening) || (state.unsent.is_empty() && state.notice.is_none()) {
            state.body = Some(context.waker().clone());
            return Poll::Pending;
        }

        let mut frame = state.notice.take().unwrap_or_default();
        frame.messages.reserve_exact(state.unsent.len().min(FRAME_MESSAGES_MAX));
        let mut bytes = 0;
        while bytes < FRAME_BYTES_MAX
            && frame.messages.len() < FRAME_MESSAGES_MAX
            && let Some((message, space)) = state.unsent.pop_front()
        {
            bytes += space.bytes();
            frame.messages.push(message);
        }
        Poll::Ready(Some(frame))
    }

    /// Hands replies to their callers.
    pub(super) fn resolve(&self, replies: Vec<Message>) {
        let mut state = self.0.lock();
        for Message { id, body, .. } in replies {
            if let Some(request) = state.unanswered.remove(&id) {
                // The caller may have given up.
                drop(request.reply.send(outcome(body)));
            }
        }
    }

    /// When the oldest request was sent whose caller still waits. Forgets those without a caller.
    pub(super) fn oldest(&self) -> Option<Instant> {
        let mut state = self.0.lock();
        state.unanswered.retain(|_, request| !request.reply.is_closed());
        state.unanswered.values().next().map(|request| request.since)
    }

    /// Changes the state, and lets the body look at it.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.0.lock();
        let result = change(&mut state);
        let body = state.body.take();
        drop(state);

        if let Some(body) = body {
            body.wake();
        }
        result
    }
}

fn outcome(reply: Option<Body>) -> Result<Body, PeerError> {
    match reply {
        Some(Body::Refused(Refused { sentence, .. })) if sentence.is_empty() => Err(PeerError::Malformed),
        Some(Body::Refused(refused)) => {
            Err(PeerError::Refused { reason: refused.reason(), sentence: refused.sentence.into() })
        }
        Some(body) => Ok(body),
        None => Err(PeerError::Malformed),
    }
}
