//! A link to one node. Requests of many groups share frames, and replies come back in any order.
//!
//! One task owns the connection. Each frame holds all requests that have queued, so busier cores need fewer frames.
//! Without a connection requests fail at once.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::StreamExt;
use metrics::Gauge;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Streaming};
use tracing::{info, warn};
use ursula_common::backoff::Backoff;
use ursula_common::metrics::OpenGauge;
use ursula_common::{GroupId, NodeId};
use ursula_proto::compression::{Traffic, compress};
use ursula_proto::peer::v1::message::Body;
use ursula_proto::peer::v1::{Frame, Message, Refused};
use ursula_proto::{Start, explain, peer_client};

use super::{Inner, PeerAddress, PeerError, Peers};

/// Bytes of requests that may wait for their frame.
const QUEUE_BYTES_MAX: usize = 64 << 20;
/// What a request costs beyond its body.
const REQUEST_BYTES: usize = 128;
/// A frame is closed at this size,
const FRAME_BYTES_MAX: usize = 1 << 20;
/// or at this number of requests: less than the receiver accepts unanswered.
pub(crate) const FRAME_MESSAGES_MAX: usize = 1024;
/// Frames that wait for the connection.
const FRAMES_MAX: usize = 2;
/// Requests that are batch from the queue at a time.
const BATCH_MAX: usize = 1024;
/// How long the other node may take to accept the link.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// The link is closed after this time without any message, if a request is unanswered.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// How often silence is checked.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// Pauses between attempts to connect.
const RECONNECT: Backoff = Backoff::from_millis(50, 800);

/// The traffic that a link carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Priority {
    /// Votes, heartbeats and other small requests.
    Urgent,
    /// Requests with log entries.
    Bulk,
}

/// Sends requests to another node. Clones share the queue.
#[derive(Clone)]
pub(crate) struct Link {
    queue: mpsc::UnboundedSender<QueuedRequest>,
    space: Arc<Semaphore>,
    queue_bytes: Gauge,
    is_down: Arc<AtomicBool>,
}

struct QueuedRequest {
    group: GroupId,
    body: Body,
    reply: oneshot::Sender<Result<Body, PeerError>>,
    space: QueueSpace,
}

/// The reply to a request. Dropping it abandons the request.
pub(crate) struct PendingReply(oneshot::Receiver<Result<Body, PeerError>>);

impl Future for PendingReply {
    type Output = Result<Body, PeerError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map(|reply| reply.unwrap_or(Err(PeerError::Lost)))
    }
}

/// Space for one request in the queue of a link, until the request is in its frame.
pub(crate) struct QueueSpace {
    permit: OwnedSemaphorePermit,
    queue_bytes: Gauge,
}

impl QueueSpace {
    fn new(permit: OwnedSemaphorePermit, queue_bytes: Gauge) -> QueueSpace {
        queue_bytes.increment(permit.num_permits() as f64);
        QueueSpace { permit, queue_bytes }
    }

    fn bytes(&self) -> usize {
        self.permit.num_permits()
    }
}

impl Drop for QueueSpace {
    fn drop(&mut self) {
        self.queue_bytes.decrement(self.bytes() as f64);
    }
}

impl Link {
    pub(super) fn start(
        peers: &Arc<Inner>,
        to: NodeId,
        address: PeerAddress,
        priority: Priority,
        stop: watch::Receiver<()>,
    ) -> Link {
        let (queue, requests) = mpsc::unbounded_channel();
        let space = Arc::new(Semaphore::new(QUEUE_BYTES_MAX));
        let is_down = Arc::<AtomicBool>::default();
        let task = LinkTask {
            peers: Arc::downgrade(peers),
            to,
            address,
            priority,
            requests,
            failure: None,
            is_down: is_down.clone(),
            next_id: 1,
        };
        peers.workers.next().spawn(task.run(stop));
        Link { queue, space, queue_bytes: peers.metrics.peer_queue_bytes.clone(), is_down }
    }

    /// Whether the link has lost its connection, or failed to open one.
    pub(super) fn is_down(&self) -> bool {
        self.is_down.load(Ordering::Relaxed)
    }

    /// Reserves space for a request with this many bytes of entries, unless the queue is full.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<QueueSpace> {
        let permit = self.space.clone().try_acquire_many_owned(cost(bytes)).ok()?;
        Some(QueueSpace::new(permit, self.queue_bytes.clone()))
    }

    /// Waits for space for a request with this many bytes of entries.
    pub(crate) fn reserve(&self, bytes: usize) -> impl Future<Output = QueueSpace> + use<> {
        let (space, queue_bytes) = (self.space.clone(), self.queue_bytes.clone());
        async move {
            let permit = space.acquire_many_owned(cost(bytes)).await.expect("invariant: never closed");
            QueueSpace::new(permit, queue_bytes)
        }
    }

    /// Sends a request. Requests arrive in the order of these calls.
    pub(crate) fn send(&self, group: GroupId, body: Body, space: QueueSpace) -> PendingReply {
        let (reply, pending) = oneshot::channel();
        // A link that has ended drops the request, which fails its reply.
        drop(self.queue.send(QueuedRequest { group, body, reply, space }));
        PendingReply(pending)
    }
}

struct LinkTask {
    peers: Weak<Inner>,
    to: NodeId,
    address: PeerAddress,
    priority: Priority,
    requests: mpsc::UnboundedReceiver<QueuedRequest>,
    /// Why there is no connection, as logged last.
    failure: Option<String>,
    is_down: Arc<AtomicBool>,
    next_id: u64,
}

/// An open connection.
struct Connection {
    frames: mpsc::Sender<Frame>,
    replies: Streaming<Frame>,
    _open: OpenGauge,
}

/// A request without a reply.
struct InFlightRequest {
    reply: oneshot::Sender<Result<Body, PeerError>>,
    since: Instant,
}

impl LinkTask {
    async fn run(mut self, mut stop: watch::Receiver<()>) {
        tokio::select! {
            _ = stop.changed() => {}
            () = self.keep_connected() => {}
        }
    }

    /// Keeps the link connected until all handles are dropped.
    async fn keep_connected(&mut self) {
        let mut backoff = RECONNECT;
        loop {
            let failure = match self.open().await {
                Ok(connection) => {
                    self.report(None);
                    backoff.reset();
                    match self.serve(connection).await {
                        Some(failure) => failure,
                        None => return,
                    }
                }
                Err(failure) => failure,
            };
            self.report(Some(failure));
            if !self.refuse_for(backoff.next_limit()).await {
                return;
            }
        }
    }

    async fn open(&self) -> Result<Connection, String> {
        let gone = || "this node has stopped".to_owned();
        let peers = Peers(self.peers.upgrade().ok_or_else(gone)?);
        let (frames, outgoing) = mpsc::channel(FRAMES_MAX);
        let metrics = &peers.0.metrics;
        let traffic =
            Traffic { frame_bytes: metrics.peer_frame_bytes.clone(), sent_bytes: metrics.peer_sent_bytes.clone() };
        let (outgoing, negotiation) = compress(ReceiverStream::new(outgoing).boxed(), traffic);
        let mut request = Request::new(outgoing);
        let introduction = peers.introduction(self.to, &self.address).map_err(|error| error.to_string())?;
        introduction.write(request.metadata_mut());
        peers.write_starts(request.metadata_mut());
        peers.write_zone(request.metadata_mut());
        let channel = self.address.connect().ok_or_else(|| format!("{} is not an address", self.address))?;
        let mut client = peer_client(channel);
        let opened = timeout(OPEN_TIMEOUT, client.exchange(request)).await;
        let replies = opened.map_err(|_| format!("no answer from {} within {OPEN_TIMEOUT:?}", self.address))?.map_err(
            |status| {
                peers.note_refused_start(self.to, &status);
                explain(&status)
            },
        )?;
        // The start of the other node is stored before the first request: it identifies the process that replies.
        peers.merge_callee_starts(self.to, self.address.incarnation(), replies.metadata()).await?;
        if self.priority == Priority::Bulk {
            negotiation.conclude(replies.metadata());
        }
        let open = OpenGauge::new(metrics.peer_links.clone());
        Ok(Connection { frames, replies: replies.into_inner(), _open: open })
    }

    /// Serves a connection until it is lost, and returns the reason, or `None` if all handles are dropped. Unanswered
    /// requests fail.
    async fn serve(&mut self, mut connection: Connection) -> Option<String> {
        let mut in_flight: BTreeMap<u64, InFlightRequest> = BTreeMap::new();
        let mut outgoing: VecDeque<(Message, QueueSpace)> = VecDeque::new();
        let mut batch = Vec::new();
        let mut watch = interval(WATCH_INTERVAL);
        watch.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut last_message, mut probe) = (Instant::now(), false);
        let (mut sent_start, mut start_changed) = (self.start(), false);
        loop {
            tokio::select! {
                biased;
                replies = connection.replies.message() => match replies {
                    Ok(Some(frame)) => {
                        last_message = Instant::now();
                        frame.messages.into_iter().for_each(|message| resolve(&mut in_flight, message));
                    }
                    Ok(None) => return Some("the node closed the link".to_owned()),
                    Err(status) => return Some(explain(&status)),
                },
                slot = connection.frames.reserve(), if probe || start_changed || !outgoing.is_empty() => match slot {
                    Ok(slot) => {
                        slot.send(self.pack(&mut outgoing, start_changed));
                        (probe, start_changed) = (false, false);
                    }
                    Err(_) => return Some("the connection was lost".to_owned()),
                },
                count = self.requests.recv_many(&mut batch, BATCH_MAX), if outgoing.len() < BATCH_MAX => {
                    if count == 0 {
                        return None;
                    }
                    let now = Instant::now();
                    for QueuedRequest { group, body, reply, space } in batch.drain(..) {
                        let id = self.next_id;
                        self.next_id += 1;
                        in_flight.insert(id, InFlightRequest { reply, since: now });
                        outgoing.push_back((Message { id, group: group.0, body: Some(body) }, space));
                    }
                }
                _ = watch.tick() => {
                    in_flight.retain(|_, request| !request.reply.is_closed());
                    let oldest = in_flight.values().next().map(|request| request.since);
                    // A process that was paused must read what has arrived before it blames the other node.
                    let silence = oldest.map(|oldest| oldest.max(last_message).elapsed()).unwrap_or_default();
                    if silence > SILENCE_MAX {
                        return Some(format!("no answer for {SILENCE_MAX:?}"));
                    }
                    probe = silence > WATCH_INTERVAL;
                    let start = self.start();
                    if self.priority == Priority::Urgent && start != sent_start {
                        (sent_start, start_changed) = (start, true);
                    }
                }
            }
        }
    }

    fn start(&self) -> Option<Start> {
        Peers(self.peers.upgrade()?).start()
    }

    /// The next frame; with the known starts if they changed.
    fn pack(&self, outgoing: &mut VecDeque<(Message, QueueSpace)>, start_changed: bool) -> Frame {
        let (mut messages, mut bytes) = (Vec::with_capacity(outgoing.len().min(FRAME_MESSAGES_MAX)), 0);
        while bytes < FRAME_BYTES_MAX
            && messages.len() < FRAME_MESSAGES_MAX
            && let Some((message, space)) = outgoing.pop_front()
        {
            bytes += space.bytes();
            messages.push(message);
        }
        let mut frame = Frame { messages, ..Frame::default() };
        if let Some(peers) = self.peers.upgrade().map(Peers) {
            peers.0.metrics.peer_frame_messages.record(frame.messages.len() as f64);
            if start_changed {
                (frame.starts, frame.starts_seen) = peers.known_starts().to_texts();
            }
        }
        frame
    }

    /// Fails all requests during a pause. Returns false if all handles are dropped.
    async fn refuse_for(&mut self, pause: Duration) -> bool {
        let until = Instant::now() + pause;
        let why = PeerError::unreachable(self.failure.as_deref().unwrap_or_default());
        loop {
            match tokio::time::timeout_at(until, self.requests.recv()).await {
                Ok(Some(request)) => drop(request.reply.send(Err(why.clone()))),
                Ok(None) => return false,
                Err(_) => return true,
            }
        }
    }

    /// Logs a new reason once, not at each attempt, and only for one of the two links of a peer.
    fn report(&mut self, failure: Option<String>) {
        if self.priority == Priority::Urgent && failure != self.failure {
            match &failure {
                Some(reason) => warn!(peer = %self.to, address = %self.address, %reason, "cannot reach a node"),
                None => info!(peer = %self.to, address = %self.address, "a node is reachable again"),
            }
        }
        self.is_down.store(failure.is_some(), Ordering::Relaxed);
        self.failure = failure;
    }
}

fn resolve(in_flight: &mut BTreeMap<u64, InFlightRequest>, message: Message) {
    let Some(request) = in_flight.remove(&message.id) else { return };
    let reply = match message.body {
        Some(Body::Refused(Refused { sentence, .. })) if sentence.is_empty() => Err(PeerError::Malformed),
        Some(Body::Refused(refused)) => {
            Err(PeerError::Refused { reason: refused.reason(), sentence: refused.sentence.into() })
        }
        Some(body) => Ok(body),
        None => Err(PeerError::Malformed),
    };
    // The caller may have given up.
    drop(request.reply.send(reply));
}

fn cost(bytes: usize) -> u32 {
    (bytes + REQUEST_BYTES).min(QUEUE_BYTES_MAX) as u32
}
