//! A link to one node. Requests of many groups share frames, and replies come back in any order.
//!
//! Each frame holds all requests that have queued, so busier cores need fewer frames. Without a connection requests fail
//! at once.

mod connection;
mod outbox;

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use metrics::Gauge;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};
use ursula_common::{GroupId, NodeId};
use ursula_proto::peer::v1::message::Body;

use super::{Inner, PeerAddress, PeerError};
use crate::runtime::core_of;
use connection::LinkTask;
use outbox::Outbox;

/// Bytes of requests that may wait for their frame to one node: of urgent ones, and of the entries of all cores.
const QUEUE_BYTES_MAX: usize = 64 << 20;
/// What a request costs beyond its body.
const REQUEST_BYTES: usize = 128;
/// Requests in a frame: fewer than the receiver accepts unanswered.
pub(crate) const FRAME_MESSAGES_MAX: usize = 1024;

/// The traffic that a link carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Priority {
    /// Votes, heartbeats and other small requests.
    Urgent,
    /// Requests with log entries.
    Bulk,
}

/// The links to one node: one for urgent requests, and one for the entries of each core, on the thread of that core.
pub(super) struct Links {
    pub(super) urgent: Link,
    bulk: Vec<Link>,
    /// The links end when this sender is dropped.
    _running: watch::Sender<()>,
}

/// Sends requests to another node. Clones share the queue.
#[derive(Clone)]
pub(crate) struct Link {
    outbox: Arc<Outbox>,
    space: Arc<Semaphore>,
    queue_bytes: Gauge,
    is_down: Arc<AtomicBool>,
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

impl Links {
    pub(super) fn start(peers: &Arc<Inner>, to: NodeId, address: &PeerAddress, cores: usize) -> Links {
        let (running, stop) = watch::channel(());
        let start = |core: Option<usize>, space: Arc<Semaphore>| {
            let (outbox, is_down) = (Arc::<Outbox>::default(), Arc::<AtomicBool>::default());
            let task = LinkTask {
                peers: Arc::downgrade(peers),
                to,
                address: address.clone(),
                core,
                outbox: outbox.clone(),
                is_down: is_down.clone(),
            };

            let thread = core.map_or_else(|| peers.workers.next(), |core| peers.thread_of(core));
            thread.spawn(task.run(stop.clone()));
            Link { outbox, space, queue_bytes: peers.metrics.peer_queue_bytes.clone(), is_down }
        };

        let [urgent_space, bulk_space] = [(); 2].map(|()| Arc::new(Semaphore::new(QUEUE_BYTES_MAX)));
        let urgent = start(None, urgent_space);
        let bulk = (0..cores).map(|core| start(Some(core), bulk_space.clone())).collect();
        Links { urgent, bulk, _running: running }
    }

    pub(super) fn of(&self, group: GroupId, priority: Priority) -> &Link {
        match priority {
            Priority::Urgent => &self.urgent,
            Priority::Bulk => &self.bulk[core_of(group, self.bulk.len())],
        }
    }
}

impl Link {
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
        self.outbox.push(group, body, space)
    }
}

fn cost(bytes: usize) -> u32 {
    (bytes + REQUEST_BYTES).min(QUEUE_BYTES_MAX) as u32
}
