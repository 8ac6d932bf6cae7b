//! Sends requests of one group to the leader of another group on another node.
//!
//! It starts at the known leader and follows the hint of each reply. After a few hops it gives up, because the caller
//! retries. Every request may arrive twice.
//!
//! Gateways find leaders in other ways: `gateway/src/cluster/lanes` keeps ops in order and in flight while it searches, and
//! `gateway/src/cluster/hedged_read.rs` hedges reads.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;
use ursula_common::verb::{Op, OpResult, Reply};
use ursula_common::{Error, GroupId, NodeId, Offset, StreamId, StreamKey, wire};
use ursula_proto::from_status;
use ursula_proto::peer::v1;

use crate::cluster::WeakController;
use crate::replication::peers::Peers;

/// Longest wait for a node.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Nodes that are asked in turn, each named by the one before.
const HOPS_MAX: usize = 3;

/// The start and the bytes of a record, if it is stored.
pub(crate) type RecordResult = Result<Option<(Offset, Bytes)>, Error>;

/// Sends requests to groups on other nodes. Cheap to clone.
#[derive(Clone)]
pub(crate) struct RemoteGroups {
    peers: Peers,
    /// Weak: the engine holds the directory, which holds this.
    controller: WeakController,
}

/// A request to the leader of a group.
#[derive(Clone)]
enum RemoteRequest {
    Deliver(v1::Delivery),
    Record(v1::RecordRequest),
}

enum RemoteReply {
    Delivered(Reply),
    Record(Option<(Offset, Bytes)>),
}

impl RemoteGroups {
    pub(crate) fn new(peers: Peers, controller: WeakController) -> RemoteGroups {
        RemoteGroups { peers, controller }
    }

    /// Proposes an op to a group on another node.
    ///
    /// # Errors
    /// The reply of the group, or why it could not be reached.
    pub(crate) async fn propose(&self, group: GroupId, op: &Op, hint: Option<NodeId>) -> OpResult {
        let delivery = v1::Delivery { group: group.0, op: wire::encode_op(op).into() };
        match self.ask(group, RemoteRequest::Deliver(delivery), hint).await? {
            RemoteReply::Delivered(reply) => Ok(reply),
            RemoteReply::Record(_) => Err(Error::Malformed),
        }
    }

    /// Reads the record around `at` of a stream incarnation, up to `until`.
    ///
    /// # Errors
    /// If the incarnation is gone, or its group cannot be reached.
    pub(crate) async fn record(
        &self,
        group: GroupId,
        key: &StreamKey,
        id: StreamId,
        (at, until): (Offset, Offset),
        hint: Option<NodeId>,
    ) -> RecordResult {
        let request = v1::RecordRequest {
            group: group.0,
            bucket: key.bucket.to_string(),
            name: key.name.to_string(),
            id: id.0,
            at: at.0,
            until: until.0,
        };
        match self.ask(group, RemoteRequest::Record(request), hint).await? {
            RemoteReply::Record(record) => Ok(record),
            RemoteReply::Delivered(_) => Err(Error::Malformed),
        }
    }

    /// Sends a request to the leader. It is completed even if the caller is cancelled.
    async fn ask(&self, group: GroupId, request: RemoteRequest, hint: Option<NodeId>) -> Result<RemoteReply, Error> {
        let this = self.clone();
        let asking = self.peers.workers().next().spawn(async move { this.find_leader(group, request, hint).await });
        asking.await.unwrap_or(Err(Error::OutcomeUnknown))
    }

    async fn find_leader(
        &self,
        group: GroupId,
        request: RemoteRequest,
        hint: Option<NodeId>,
    ) -> Result<RemoteReply, Error> {
        let mut next = hint.or_else(|| self.controller.leader(group));
        for _ in 0..HOPS_MAX {
            let Some(node) = next.filter(|node| *node != self.peers.node()) else { break };
            match timeout(ANSWER_TIMEOUT, self.send(node, request.clone())).await {
                Ok(Err(Error::NotLeader { leader, .. })) => next = leader.filter(|leader| *leader != node),
                Ok(answer) => return answer,
                Err(_) => return Err(Error::OutcomeUnknown),
            }
        }
        Err(Error::NOT_HERE)
    }

    async fn send(&self, node: NodeId, request: RemoteRequest) -> Result<RemoteReply, Error> {
        // The request is idempotent, so an unknown outcome needs no special error.
        let failed = |status: tonic::Status| from_status(&status);
        let mut client = self.peers.client_on_any_route(node).ok_or(Error::Unavailable)?;
        match request {
            RemoteRequest::Deliver(delivery) => {
                let delivered = client.deliver(self.peers.request(node, delivery)?).await.map_err(failed)?;
                let outcome: OpResult = wire::reply::decode(&delivered.into_inner().outcome)?;
                outcome.map(RemoteReply::Delivered)
            }
            RemoteRequest::Record(request) => {
                let v1::Record { start, data } =
                    client.record(self.peers.request(node, request)?).await.map_err(failed)?.into_inner();
                Ok(RemoteReply::Record(start.map(|start| (Offset(start), data))))
            }
        }
    }
}
