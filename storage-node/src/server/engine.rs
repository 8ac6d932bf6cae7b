//! Implements [`Hosting`] for the cluster side of the node: replicas on cores, links to peers, the data directory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{oneshot, watch};
use tracing::warn;
use ursula_common::cluster::{Cluster, ClusterOp};
use ursula_common::verb::{Op, OpResult};
use ursula_common::{ClusterId, Error, FeatureLevel, GroupId, NodeId};
use ursula_proto::NodeChannel;

use crate::cluster::{Hosting, Identity};
use crate::disk::data_dir::{DataDir, Peer, Standing, Tombstone};
use crate::groups::core::NodeSignals;
use crate::groups::directory::{Directory, Request};
use crate::groups::replica::Group;
use crate::platform::Connect;
use crate::replicas::{Activity, Leads, Refusals, ReplicaCommand, ReplicaStatus};
use crate::replication::fitness::Fitness;
use crate::replication::peers::{PeerAddress, Peers};

/// The cores, peers and data directory of a node.
pub(crate) struct Engine {
    dir: Option<DataDir>,
    stored: BTreeSet<GroupId>,
    directory: Directory,
    peers: Peers,
    signals: NodeSignals,
    connect: Arc<Connect>,
    state: Mutex<State>,
}

struct State {
    identity: Identity,
    remembered: Vec<Peer>,
    channels: BTreeMap<NodeId, (Arc<str>, NodeChannel)>,
}

impl Engine {
    /// `stored` are the groups that have state in `dir`.
    ///
    /// # Errors
    /// If the stored addresses of other nodes cannot be read.
    pub(crate) fn new(
        identity: Identity,
        dir: Option<DataDir>,
        stored: BTreeSet<GroupId>,
        directory: Directory,
        peers: Peers,
        signals: NodeSignals,
        connect: Arc<Connect>,
    ) -> io::Result<Engine> {
        let remembered = dir.as_ref().map(DataDir::read_peers).transpose()?.unwrap_or_default();
        let state = Mutex::new(State { identity, remembered, channels: BTreeMap::new() });
        Ok(Engine { dir, stored, directory, peers, signals, connect, state })
    }

    /// Gives another id to a node that belongs to no cluster, and so has no replicas and no links. The caller holds
    /// the lock of joining.
    ///
    /// # Errors
    /// If the node belongs to a cluster, or its directory cannot be written.
    pub(crate) async fn renumber(&self, node: NodeId) -> io::Result<()> {
        let dir = self.dir.clone().ok_or_else(|| io::Error::other("this node has no data directory"))?;
        dir.clone().blocking(move || dir.renumber(node)).await?;
        self.peers.renumber(node);
        self.state().identity.node = node;
        Ok(())
    }

    /// Whether this node has ever applied the state of its cluster.
    pub(crate) fn was_member(&self) -> bool {
        self.dir.as_ref().is_some_and(|dir| dir.identity().is_member())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    async fn order(
        &self,
        group: GroupId,
        request: impl FnOnce(oneshot::Sender<Result<(), Error>>) -> Request,
    ) -> Result<(), Error> {
        let (reply, done) = oneshot::channel();
        self.directory.send(group, request(reply)).await?;
        done.await.unwrap_or(Err(Error::Unavailable))
    }
}

#[tonic::async_trait]
impl Hosting for Engine {
    fn identity(&self) -> Identity {
        self.state().identity.clone()
    }

    async fn claim(&self, cluster: ClusterId, alone: bool) -> io::Result<()> {
        let known = self.state().identity.cluster;
        if let Some(known) = known.filter(|known| *known != cluster) {
            return Err(io::Error::other(format!("this node belongs to the cluster {known}")));
        }
        if let Some(dir) = self.dir.clone() {
            dir.clone().blocking(move || dir.join(&cluster.to_string(), alone)).await?;
        }
        self.state().identity.cluster = Some(cluster);
        self.signals.belongs_to.send_replace(Some(cluster));
        self.peers.join(cluster.0);
        Ok(())
    }

    async fn stand(&self, standing: Standing) -> io::Result<()> {
        let Some(dir) = self.dir.clone() else { return Ok(()) };
        dir.clone().blocking(move || dir.stand(standing)).await
    }

    fn fitness(&self) -> &Fitness {
        &self.signals.fitness
    }

    fn remembered(&self) -> Vec<Peer> {
        self.state().remembered.clone()
    }

    async fn remember(&self, peers: Vec<Peer>) -> io::Result<()> {
        if let Some(dir) = self.dir.clone() {
            let peers = peers.clone();
            dir.clone().blocking(move || dir.write_peers(&peers)).await?;
        }
        self.state().remembered = peers;
        Ok(())
    }

    fn connect(&self, peers: &[Peer]) {
        let mut channels = BTreeMap::new();
        let before = std::mem::take(&mut self.state().channels);
        for Peer { node, address, incarnation } in peers {
            let place = PeerAddress::remote(address, *incarnation, self.connect.clone());
            let channel = match before.get(node).filter(|(known, _)| known == address) {
                Some((_, channel)) => Ok(channel.clone()),
                None => (self.connect)(address).map_err(io::Error::other),
            };
            match (place, channel) {
                (Ok(place), Ok(channel)) => {
                    self.peers.set(*node, place);
                    channels.insert(*node, (address.clone(), channel));
                }
                (Err(error), _) | (_, Err(error)) => warn!(%node, %address, %error, "invalid address of a node"),
            }
        }
        for gone in before.keys().filter(|node| !channels.contains_key(node)) {
            self.peers.remove(*gone);
        }
        self.state().channels = channels;
    }

    fn channel(&self, node: NodeId) -> Option<NodeChannel> {
        self.state().channels.get(&node).map(|(_, channel)| channel.clone())
    }

    fn cluster(&self) -> watch::Receiver<Option<Arc<Cluster>>> {
        self.signals.cluster.subscribe()
    }

    fn learn(&self, cluster: Arc<Cluster>) {
        self.signals.cluster.send_if_modified(|known| {
            let is_newer = known.as_ref().is_none_or(|known| known.version < cluster.version);
            if is_newer {
                *known = Some(cluster);
            }
            is_newer
        });
    }

    fn learn_level(&self, level: FeatureLevel) {
        self.signals.reported_level.send_modify(|known| *known = level.max(*known));
    }

    fn leads(&self) -> watch::Receiver<Leads> {
        self.signals.leads.subscribe()
    }

    fn stored(&self) -> BTreeSet<GroupId> {
        self.stored.clone()
    }

    fn refused(&self) -> Refusals {
        self.signals.refused.borrow().clone()
    }

    async fn host(&self, group: GroupId) -> Result<(), Error> {
        self.order(group, |reply| Request::Host(group, reply)).await
    }

    async fn hold(&self, group: GroupId, held: bool) -> Result<(), Error> {
        self.directory.on(group, async move |group| group.replica.hold(held)).await.map(drop)
    }

    async fn forget(&self, forgotten: Tombstone) -> Result<(), Error> {
        self.order(GroupId(forgotten.group), |reply| Request::Forget(forgotten, reply)).await
    }

    fn hosted(&self) -> BTreeSet<GroupId> {
        self.signals.hosted()
    }

    async fn status(&self, group: GroupId) -> Option<ReplicaStatus> {
        let status = async |group: Rc<Group>| {
            let unpacked_bytes = group.state.borrow().streams().offload_lag().map(|packing| packing.bytes);
            let writes_stopped = group.state.borrow().streams().are_writes_stopped();
            let had_own_streams = group.state.borrow().streams().had_own_streams();
            let is_restored = group.state.borrow().streams().is_restored();
            let is_restoring = group.state.borrow().streams().is_importing();
            let has_unpacked_settings = group.state.borrow().streams().buckets_offload_target().is_some();
            let damaged_objects = group.leader().map(|leader| leader.pack_health.report()).unwrap_or_default();
            let ahead = group.ahead();
            let replica = group.replica.report(group.id).await;
            ReplicaStatus {
                unpacked_bytes,
                writes_stopped,
                had_own_streams,
                is_restored,
                is_restoring,
                has_unpacked_settings,
                ahead,
                damaged_objects,
                ..replica
            }
        };
        self.directory.on(group, status).await.ok()?
    }

    async fn activity(&self, group: GroupId) -> Option<Activity> {
        self.directory.on(group, async |group: Rc<Group>| group.activity()).await.ok()?
    }

    fn is_catching_up(&self) -> bool {
        !self.signals.catching_up.borrow().is_empty()
    }

    async fn command(&self, group: GroupId, command: ReplicaCommand) -> Result<(), Error> {
        let command = async move |group: Rc<Group>| group.replica.command(command).await;
        self.directory.on(group, command).await?.unwrap_or(Err(Error::NOT_HERE))
    }

    async fn propose(&self, op: ClusterOp) -> OpResult {
        self.directory.propose_here(GroupId::META, Op::Cluster(Box::new(op))).await
    }

    async fn import(&self, group: GroupId, op: Op) -> OpResult {
        self.directory.propose(group, op).await
    }
}
