//! The engine of a node as the cluster controller uses it. Plain data and one trait; knows no cores and no consensus
//! library.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use tokio::sync::watch;
use ursula_common::cluster::{Cluster, ClusterOp};
use ursula_common::verb::{Op, OpResult};
use ursula_common::{ClusterId, Error, FeatureLevel, GroupId, NodeId, Zone};
use ursula_proto::NodeChannel;

use crate::disk::data_dir::{Peer, Standing, Tombstone};
use crate::replicas::{Activity, Leads, Refusals, ReplicaCommand, ReplicaStatus};
use crate::replication::fitness::Fitness;

/// The identity of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) node: NodeId,
    /// The incarnation of its data directory.
    pub(crate) incarnation: u64,
    /// The number of groups that hold streams.
    pub(crate) groups: u32,
    /// The number of cores of this process.
    pub(crate) cores: usize,
    /// The cluster of this node, if it has joined one.
    pub(crate) cluster: Option<ClusterId>,
    /// The highest level that this build supports and its settings permit.
    pub(crate) feature_level: FeatureLevel,
    pub(crate) zone: Option<Zone>,
}

/// The engine of a node, as the cluster controller uses it.
#[tonic::async_trait]
pub(crate) trait Hosting: Send + Sync + 'static {
    /// The identity of this node.
    fn identity(&self) -> Identity;

    /// Stores for good that the node belongs to a cluster; fails if it belongs to another one. `alone` is for a node
    /// without others, which none can reach.
    async fn claim(&self, cluster: ClusterId, alone: bool) -> io::Result<()>;

    /// Stores the standing of the node in its cluster.
    async fn stand(&self, standing: Standing) -> io::Result<()>;

    /// The fitness of this node to lead, with the reports of the others.
    fn fitness(&self) -> &Fitness;

    /// The stored addresses of the other nodes.
    fn remembered(&self) -> Vec<Peer>;

    /// Stores the addresses of the other nodes. After a restart of all nodes they must talk to each other before the
    /// log with the addresses can be applied.
    async fn remember(&self, peers: Vec<Peer>) -> io::Result<()>;

    /// Connects to these nodes, and disconnects from all others.
    fn connect(&self, peers: &[Peer]);

    /// The channel to a connected node.
    fn channel(&self, node: NodeId) -> Option<NodeChannel>;

    /// The cluster as the meta group here has applied it.
    fn cluster(&self) -> watch::Receiver<Option<Arc<Cluster>>>;

    /// Adopts the cluster as another node reports it, if that is newer. A removed node gets nothing more from the meta
    /// group.
    fn learn(&self, _cluster: Arc<Cluster>) {}

    /// Adopts the feature level that another node reports. A node without the meta group still leads other groups.
    fn learn_level(&self, _level: FeatureLevel) {}

    /// The leaders of the groups that are hosted here.
    fn leads(&self) -> watch::Receiver<Leads>;

    /// Groups with data in the data directory.
    fn stored(&self) -> BTreeSet<GroupId>;

    /// Groups whose replica could not be started or has lost data.
    fn refused(&self) -> Refusals;

    /// Starts the replica of a group, if it does not run. A replica that cannot be started is listed as refused, and
    /// its reason is returned.
    async fn host(&self, group: GroupId) -> Result<(), Error>;

    /// Fences the replica of a group, if there is one: it refuses the requests of others. Or ends that. Earlier
    /// requests have been processed when this returns.
    async fn hold(&self, group: GroupId, held: bool) -> Result<(), Error>;

    /// Stops the replica of a group, if there is one, and deletes its data. Only the note remains what a new replica
    /// must have before it votes.
    async fn forget(&self, forgotten: Tombstone) -> Result<(), Error>;

    /// The groups that are hosted here.
    fn hosted(&self) -> BTreeSet<GroupId>;

    /// The status of the replica of a group; `None` if there is none.
    async fn status(&self, group: GroupId) -> Option<ReplicaStatus>;

    /// The work of the replica of a group; `None` if there is none.
    async fn activity(&self, group: GroupId) -> Option<Activity>;

    /// Whether a replica was restarted and has not caught up with a leader since.
    fn is_catching_up(&self) -> bool;

    /// Runs a command at the replica of a group.
    async fn command(&self, group: GroupId, command: ReplicaCommand) -> Result<(), Error>;

    /// Proposes a change of the cluster to the meta group here.
    async fn propose(&self, op: ClusterOp) -> OpResult;

    /// Proposes a step of an import to a group, wherever its leader is.
    async fn import(&self, group: GroupId, op: Op) -> OpResult;
}
