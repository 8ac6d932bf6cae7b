//! Requests of other nodes to groups of this node, and the way back for their replies.

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use ursula_common::{GroupId, NodeId};
use ursula_proto::peer::v1::message::Body;
use ursula_proto::peer::v1::refused::Reason;
use ursula_proto::peer::v1::{Message, Refused, SnapshotHead};
use ursula_proto::raft::v1::Vote;

/// A request of another node to a group.
#[derive(Debug)]
pub(crate) struct InboundRequest {
    pub(crate) from: NodeId,
    pub(crate) group: GroupId,
    pub(crate) body: Body,
    pub(crate) reply: Responder,
}

/// Sends the reply to one request. A responder that is dropped sends a refusal.
#[derive(Debug)]
pub(crate) struct Responder(Option<Pending>);

#[derive(Debug)]
struct Pending {
    id: u64,
    group: GroupId,
    replies: mpsc::UnboundedSender<QueuedReply>,
    in_flight: OwnedSemaphorePermit,
}

/// A reply that waits for its frame, with its permit.
pub(crate) type QueuedReply = (Message, OwnedSemaphorePermit);

impl Responder {
    /// `in_flight` bounds the number of unanswered requests.
    pub(crate) fn new(
        id: u64,
        group: GroupId,
        replies: mpsc::UnboundedSender<QueuedReply>,
        in_flight: OwnedSemaphorePermit,
    ) -> Responder {
        Responder(Some(Pending { id, group, replies, in_flight }))
    }

    /// Sends the reply. The link may be gone.
    pub(crate) fn send(mut self, body: Body) {
        self.put(body);
    }

    /// Replies that the request was not processed.
    pub(crate) fn refuse(self, reason: Reason, sentence: impl Into<String>) {
        self.send(Body::Refused(Refused { reason: reason.into(), sentence: sentence.into() }));
    }

    fn put(&mut self, body: Body) {
        if let Some(Pending { id, group, replies, in_flight }) = self.0.take() {
            let message = Message { id, group: group.0, body: Some(body) };
            drop(replies.send((message, in_flight)));
        }
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        let sentence = "the replica stopped before it replied".to_owned();
        self.put(Body::Refused(Refused { reason: Reason::Unavailable.into(), sentence }));
    }
}

/// A snapshot that another node sends.
#[derive(Debug)]
pub(crate) struct InboundSnapshot {
    pub(crate) from: NodeId,
    pub(crate) group: GroupId,
    pub(crate) head: SnapshotHead,
    /// Ends without [`SnapshotPart::End`] if the sender gave up.
    pub(crate) parts: mpsc::Receiver<SnapshotPart>,
    /// The vote of the replica, or why the snapshot was refused.
    pub(crate) reply: oneshot::Sender<Result<Vote, String>>,
}

/// A part of a snapshot.
#[derive(Debug)]
pub(crate) enum SnapshotPart {
    /// The next bytes.
    Data(Bytes),
    /// The snapshot is complete.
    End,
}
