//! Calls of operators, and the protocol versions of nodes.

use ursula_common::cluster::{Cluster, ClusterOp};
use ursula_common::limits::MESSAGE_BYTES_MAX;
use ursula_common::verb::{Op, OpResult};
use ursula_common::{ClusterId, Error, GroupId, wire};

use crate::admin::v1::admin_client::AdminClient as Generated;
use crate::admin::v1::admin_server::{Admin, AdminServer};
use crate::admin::v1::{ImportReply, ImportRequest, NodeStatus, ProposeReply, ProposeRequest};
use crate::{NodeChannel, from_status};

/// The newest protocol version between nodes. Two nodes use the newest version that both support, and refuse each other
/// if there is none.
pub const PROTOCOL: u32 = 2;
/// The oldest supported version: that of [`OLDEST_PEER`](crate::OLDEST_PEER).
pub const PROTOCOL_MIN: u32 = 2;

/// A client of the admin service, over any channel.
pub type AdminClient = Generated<NodeChannel>;

/// The admin service, with the size limits of messages.
pub fn admin_server<A: Admin>(admin: A) -> AdminServer<A> {
    AdminServer::new(admin).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// Creates a client of the admin service.
pub fn admin_client(channel: NodeChannel) -> AdminClient {
    AdminClient::new(channel)
}

/// Proposes a change of the cluster to a node. With `dry_run` the node only checks the change.
///
/// # Errors
/// The error of the node, or [`Error::OutcomeUnknown`] if the reply was lost.
pub async fn propose(client: &mut AdminClient, op: ClusterOp, dry_run: bool) -> Result<(), Error> {
    let op = wire::encode_op(&Op::Cluster(Box::new(op))).into();
    let lost = |status: tonic::Status| match from_status(&status) {
        Error::Unavailable if !dry_run => Error::OutcomeUnknown,
        error => error,
    };
    let ProposeReply { outcome } = client.propose(ProposeRequest { op, dry_run }).await.map_err(lost)?.into_inner();
    let outcome: OpResult = wire::reply::decode(&outcome)?;
    outcome.map(drop)
}

/// Sends a step of an import to a group. The node forwards it to the leader.
///
/// # Errors
/// The error of the group, or [`Error::OutcomeUnknown`] if the reply was lost. A step can be repeated.
pub async fn import(client: &mut AdminClient, group: GroupId, op: &Op) -> OpResult {
    let request = ImportRequest { group: group.0, op: wire::encode_op(op).into() };
    let lost = |status: tonic::Status| match from_status(&status) {
        Error::Unavailable => Error::OutcomeUnknown,
        error => error,
    };
    let ImportReply { outcome } = client.import(request).await.map_err(lost)?.into_inner();
    wire::reply::decode(&outcome)?
}

impl NodeStatus {
    /// The cluster that the node belongs to.
    ///
    /// # Errors
    /// [`Error::Malformed`] if the id is invalid.
    pub fn cluster_id(&self) -> Result<Option<ClusterId>, Error> {
        if self.cluster.is_empty() { Ok(None) } else { cluster_id(&self.cluster).map(Some) }
    }

    /// The state of the cluster, as far as the node knows it.
    ///
    /// # Errors
    /// [`Error::Malformed`] if the state cannot be decoded.
    pub fn known_cluster(&self) -> Result<Option<Cluster>, Error> {
        let decode = |bytes| wire::cluster::decode(bytes);
        if self.state.is_empty() { Ok(None) } else { decode(self.state.clone()).map(Some) }
    }
}

/// Decodes a cluster id.
///
/// # Errors
/// [`Error::Malformed`] unless it has 16 bytes.
pub fn cluster_id(bytes: &[u8]) -> Result<ClusterId, Error> {
    bytes.try_into().map(|bytes| ClusterId(u128::from_be_bytes(bytes))).map_err(|_| Error::Malformed)
}

/// Encodes a cluster id for [`cluster_id`].
pub fn cluster_id_bytes(cluster: ClusterId) -> bytes::Bytes {
    cluster.0.to_be_bytes().to_vec().into()
}
