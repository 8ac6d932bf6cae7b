//! The storage node's end of a lane: receives ops in frames, and sends all ready replies in one frame.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tokio::sync::mpsc;
use tonic::Status;
use tracing::debug;
use ursula_common::limits::{FRAME_OPS_MAX, SESSION_RESULTS_MAX};
use ursula_common::metrics::OpenGauge;
use ursula_common::task::spawn;
use ursula_common::traces::Traces;
use ursula_common::verb::{Op, OpResult, Sender};
use ursula_common::wire::{OpDecoder, reply};
use ursula_common::{Error, GroupId, SessionId};
use ursula_proto::compression::Decompressor;
use ursula_proto::{to_status, v1};
use ursula_stream_core::Origin;

use super::Messages;
use crate::groups::directory::{Directory, Request};
use crate::groups::proposal::{LaneOp, Proposal, ReplyTo};
use crate::metrics::Metrics;
use crate::runtime::read_at_flush;

/// Limit of unanswered ops on a lane. Several groups may stall, each with a full session, without blocking the
/// others.
const CREDIT_OPS: usize = 4 * SESSION_RESULTS_MAX;
/// Limit of the bytes of these ops.
const CREDIT_BYTES: usize = 64 << 20;
/// About the size of the encoded reply to an append.
const REPLY_BYTES: usize = 24;

type Answers = mpsc::UnboundedSender<(LaneOp, OpResult)>;

/// Ops of a lane without a reply yet.
#[derive(Default)]
struct InFlight {
    ops: AtomicUsize,
    bytes: AtomicUsize,
}

impl InFlight {
    /// Counts the ops of a frame.
    ///
    /// # Errors
    /// [`Error::Overloaded`] if the gateway exceeds its credit or reads no replies.
    fn add(&self, ops: usize, bytes: usize) -> Result<(), Error> {
        let all_ops = self.ops.fetch_add(ops, Ordering::Relaxed) + ops;
        let all_bytes = self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let kept = all_ops <= CREDIT_OPS && (all_bytes <= CREDIT_BYTES || all_ops == 1);
        if kept { Ok(()) } else { Err(Error::Overloaded) }
    }
}

/// Serves a lane until the gateway ends it. Accepted ops are still executed after that. `level_hold` lives until then.
pub(super) fn open(
    frames: Messages<v1::OpBatch>,
    level_hold: Option<Arc<()>>,
    directory: Directory,
    metrics: Arc<Metrics>,
    traces: Traces,
) -> Messages<v1::ReplyBatch> {
    let (answers, ready) = mpsc::unbounded_channel();
    let (failed, failure) = mpsc::channel(1);
    let in_flight = Arc::new(InFlight::default());
    let open = OpenGauge::new(metrics.lanes.clone());
    let outgoing = Outgoing { ready, answered: Vec::new(), failure, in_flight: in_flight.clone(), _open: open };
    spawn(async move {
        if let Err(status) = take_frames(frames, directory, metrics, traces, answers, &in_flight).await {
            // The gateway may be gone already.
            drop(failed.send(status).await);
        }
        drop(level_hold);
    });
    let hello = v1::ReplyBatch {
        credit_ops: CREDIT_OPS as u32,
        credit_bytes: CREDIT_BYTES as u64,
        ..v1::ReplyBatch::default()
    };
    let replies = read_at_flush(stream::unfold(outgoing, next_frame).boxed());
    stream::once(async { Ok(hello) }).chain(replies).boxed()
}

async fn take_frames(
    mut frames: Messages<v1::OpBatch>,
    directory: Directory,
    metrics: Arc<Metrics>,
    traces: Traces,
    answers: Answers,
    in_flight: &InFlight,
) -> Result<(), Status> {
    let mut decompressor = Decompressor::default();
    loop {
        let frame = match frames.next().await {
            Some(Ok(frame)) => decompressor.restore(frame).await?,
            None => return Ok(()),
            Some(Err(status)) => {
                debug!(%status, "a lane broke");
                return Ok(());
            }
        };
        let ops = || frame.sessions.iter().flat_map(|session| &session.ops);
        let count = ops().count();
        metrics.frame_ops.record(count as f64);
        in_flight.add(count, ops().map(|op| op.op.len()).sum()).map_err(to_status)?;
        for (group, proposals) in sort_by_core(frame, &directory, &answers, &traces)? {
            directory.send(group, Request::Propose(proposals)).await.map_err(to_status)?;
        }
    }
}

/// Sorts the ops of a frame by core. Each batch is addressed to one of the core's groups.
///
/// Bytes that are not an op come from a gateway of another version; the lane ends.
fn sort_by_core(
    frame: v1::OpBatch,
    directory: &Directory,
    answers: &Answers,
    traces: &Traces,
) -> Result<Vec<(GroupId, Vec<Proposal>)>, Status> {
    let mut sorted: BTreeMap<usize, (GroupId, Vec<Proposal>)> = BTreeMap::new();
    let mut decoder = OpDecoder::default();

    // The vectors of proposals must not grow.
    let mut counts: BTreeMap<usize, usize> = BTreeMap::new();
    for session in &frame.sessions {
        *counts.entry(directory.core_of(GroupId(session.group))).or_default() += session.ops.len();
    }

    for v1::SessionOps { group, session, acked, ops } in frame.sessions {
        let (group, session) = (GroupId(group), SessionId(session));
        let (here, core) = (directory.has(group), directory.core_of(group));

        for v1::SequencedOp { seq, op, traceparent } in ops {
            let mut reply = ReplyTo::Lane(answers.clone(), LaneOp { session, seq, bytes: op.len() });
            if let Some(mut span) = traces.part("op", traceparent.as_deref()) {
                span.note("ursula.group", i64::from(group.0));
                reply = ReplyTo::Traced(Box::new((span, reply)));
            }
            let (decoded, encoded) = client_op(&mut decoder, op).map_err(to_status)?;
            if !here {
                reply.send(Err(Error::NOT_HERE));
                continue;
            }
            let origin = Some(Origin { session, seq, acked });
            let of_core = sorted.entry(core).or_insert_with(|| (group, Vec::with_capacity(counts[&core])));
            of_core.1.push(Proposal { group, origin, op: decoded, encoded, term: None, reply });
        }
    }
    Ok(sorted.into_values().collect())
}

/// Decodes an op; also returns its bytes if the log can store them unchanged. Accepts only ops that clients can
/// cause. Other ops are internal to groups.
fn client_op(decoder: &mut OpDecoder, bytes: Bytes) -> Result<(Box<Op>, Option<Bytes>), Error> {
    let (op, whole) = decoder.decode(&bytes).map(|(op, whole)| (Box::new(op), whole))?;
    if op.may_come_from(Sender::Gateway) { Ok((op, whole.then_some(bytes))) } else { Err(Error::Malformed) }
}

/// Replies of a lane that are ready to be sent.
struct Outgoing {
    ready: mpsc::UnboundedReceiver<(LaneOp, OpResult)>,
    /// Those of the next frame. It keeps its memory between frames.
    answered: Vec<(LaneOp, OpResult)>,
    failure: mpsc::Receiver<Status>,
    in_flight: Arc<InFlight>,
    _open: OpenGauge,
}

async fn next_frame(mut outgoing: Outgoing) -> Option<(Result<v1::ReplyBatch, Status>, Outgoing)> {
    let Outgoing { ready, answered, failure, in_flight, .. } = &mut outgoing;
    let status = tokio::select! {
        biased;
        count = ready.recv_many(answered, FRAME_OPS_MAX) => if count == 0 { failure.recv().await } else { None },
        Some(status) = failure.recv() => Some(status),
    };
    if let Some(status) = status {
        return Some((Err(status), outgoing));
    }
    if answered.is_empty() {
        return None;
    }
    let bytes = answered.iter().map(|(op, _)| op.bytes).sum();
    in_flight.ops.fetch_sub(answered.len(), Ordering::Relaxed);
    in_flight.bytes.fetch_sub(bytes, Ordering::Relaxed);
    let sessions = by_session(answered);
    answered.clear();

    Some((Ok(v1::ReplyBatch { sessions, answered_bytes: bytes as u64, ..v1::ReplyBatch::default() }), outgoing))
}

/// Joins adjacent replies of one session.
fn by_session(answered: &[(LaneOp, OpResult)]) -> Vec<v1::SessionReplies> {
    let mut outcomes = Vec::with_capacity(answered.len() * REPLY_BYTES);
    let mut lengths = Vec::with_capacity(answered.len());
    for (_, result) in answered {
        let start = outcomes.len();
        reply::put(result, &mut outcomes);
        lengths.push(outcomes.len() - start);
    }

    let (mut outcomes, mut lengths) = (Bytes::from(outcomes), lengths.into_iter());
    let mut sessions = Vec::new();
    for of_session in answered.chunk_by(|(one, _), (next, _)| one.session == next.session) {
        let replies = of_session.iter().zip(&mut lengths);
        let replies = replies.map(|((op, _), len)| v1::SequencedReply { seq: op.seq, outcome: outcomes.split_to(len) });

        sessions.push(v1::SessionReplies { session: of_session[0].0.session.0, replies: replies.collect() });
    }
    sessions
}
