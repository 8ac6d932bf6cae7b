//! Connects openraft to the links between nodes.

mod append;
mod transfer;

use std::cell::Cell;
use std::future::Future;
use std::io;
use std::rc::Rc;

use futures_util::{Stream, StreamExt, stream};
use openraft::OptionalSend;
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::impls::EmptyNode;
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use tokio::time::timeout;
use ursula_common::{GroupId, NodeId};
use ursula_proto::peer::v1::message::Body;

use super::messages::{ballot_to_wire, transfer_to_wire, voted_from_wire};
use super::types::TypeConfig;
use crate::replication::peers::{Link, PeerError, Peers, Priority};
use crate::replication::transfer::SnapshotData;
use append::AppendPipeline;

/// Creates clients for the other replicas of one group.
pub(super) struct Network {
    pub(super) group: GroupId,
    pub(super) peers: Peers,
    /// While this is set, nothing is sent that would keep or win leadership.
    pub(super) muted: Rc<Cell<bool>>,
}

/// The connection to one other replica.
pub(super) struct Client {
    target: NodeId,
    group: GroupId,
    peers: Peers,
    muted: Rc<Cell<bool>>,
    /// The priority of appends. Votes are always urgent.
    priority: Priority,
}

impl Network {
    fn client(&self, target: u64, priority: Priority) -> Client {
        let (peers, muted) = (self.peers.clone(), self.muted.clone());
        Client { target: NodeId(target), group: self.group, peers, muted, priority }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> Client {
        self.client(target, Priority::Bulk)
    }

    async fn new_heartbeat_client(&mut self, target: u64, _node: &EmptyNode) -> Client {
        self.client(target, Priority::Urgent)
    }
}

impl Client {
    /// The link for requests that keep or win leadership.
    fn link(&self, priority: Priority) -> Result<Link, PeerError> {
        if self.muted.get() { Err(muted()) } else { self.peers.link(self.target, self.group, priority) }
    }

    /// Sends a request without entries, within the timeout that openraft gives.
    async fn ask(&self, link: Link, body: Body, option: &RPCOption) -> Result<Body, PeerError> {
        let asked = async {
            let space = link.reserve(0).await;
            link.send(self.group, body, space).await
        };
        timeout(option.soft_ttl(), asked).await.unwrap_or(Err(PeerError::TimedOut))
    }

    async fn ballot(
        &self,
        link: Result<Link, PeerError>,
        body: Body,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let link = link.map_err(failed)?;
        match self.ask(link, body, option).await.map_err(failed)? {
            Body::Voted(voted) => voted_from_wire(voted).map_err(|error| NetworkError::new(&error).into()),
            _ => Err(failed(PeerError::Malformed)),
        }
    }
}

/// The error while the replica is muted.
fn muted() -> PeerError {
    PeerError::unreachable("this node should not lead now")
}

/// The error for openraft. It backs off after `Unreachable` and retries at once after other errors.
fn failed(error: PeerError) -> RPCError<TypeConfig> {
    match &error {
        PeerError::Unreachable(_) | PeerError::Refused { .. } | PeerError::Lost => Unreachable::new(&error).into(),
        PeerError::TimedOut | PeerError::Malformed => NetworkError::new(&error).into(),
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let mut answers = RaftNetworkV2::stream_append(self, stream::iter([request]), option).await?;
        answers.next().await.unwrap_or_else(|| Err(failed(PeerError::Lost)))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let link = self.link(self.priority).map_err(failed);
        let answers = link.map(|link| AppendPipeline::new(self, link, input, &option).boxed_local());
        Box::pin(async { answers })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        // The vote for itself is already on disk: the pre-vote decided whether to stand.
        let link = self.peers.link(self.target, self.group, Priority::Urgent);
        self.ballot(link, Body::Vote(ballot_to_wire(&request)), &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let link = self.link(Priority::Urgent);
        self.ballot(link, Body::PreVote(ballot_to_wire(&request)), &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        if self.muted.get() {
            return Err(Unreachable::new(&muted()).into());
        }
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = transfer::send(self, vote, snapshot) => sent.map_err(|error| Unreachable::new(&error).into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        // A muted replica may give leadership away.
        let link = self.peers.link(self.target, self.group, Priority::Urgent).map_err(failed)?;
        match self.ask(link, Body::Transfer(transfer_to_wire(&request)), &option).await.map_err(failed)? {
            Body::Transferred(_) => Ok(Ok(())),
            _ => Err(failed(PeerError::Malformed)),
        }
    }
}

/// The error as `io::Error`, for openraft.
fn refused(error: &PeerError) -> io::Error {
    io::Error::other(error.to_string())
}
