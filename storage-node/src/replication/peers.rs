//! The other nodes of the cluster: their addresses, their identities and the links to them.
//!
//! Knows nothing of Raft except the messages that it carries between groups.

mod address;
mod cores;
mod error;
mod inbound;
mod link;
mod reach;
mod snapshot;
mod starts;
mod zone;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::time::Instant;
use tonic::metadata::MetadataMap;
use tracing::warn;
use ursula_common::logs::LoggedReasons;
use ursula_common::workers::Workers;
use ursula_common::{Error, GroupId, NodeId, Zone};
use ursula_proto::{Handshake, NodeChannel, PROTOCOL, PROTOCOL_MIN, PeerClient};

use crate::metrics::Metrics;
pub(crate) use address::PeerAddress;
pub(crate) use error::PeerError;
pub(crate) use inbound::{InboundRequest, InboundSnapshot, QueuedReply, Responder, SnapshotPart};
use link::Links;
pub(crate) use link::{FRAME_MESSAGES_MAX, Link, PendingReply, Priority, QueueSpace};
pub(crate) use reach::{describe, reach};
pub(crate) use starts::is_followed;

/// The identity of this node and its address book. Clones share it.
#[derive(Clone)]
pub(crate) struct Peers(Arc<Inner>);

struct Inner {
    /// Changes only before the node joins a cluster.
    node: AtomicU64,
    incarnation: u64,
    /// Threads that run the links.
    workers: Workers,
    metrics: Arc<Metrics>,
    book: RwLock<AddressBook>,
    /// Refused callers, by node id.
    refused: LoggedReasons,
    /// The last call that was meant for another data directory: its cluster and its time.
    stray_call: Mutex<Option<(u128, Instant)>>,
    /// Set if the node has a data directory.
    starts: OnceLock<starts::CopyDetector>,
}

#[derive(Default)]
struct AddressBook {
    cluster: Option<u128>,
    /// The zone of this node.
    zone: Option<Zone>,
    /// The number of its cores, if they serve links themselves.
    cores: Option<usize>,
    /// Grows with each change.
    version: u64,
    peers: BTreeMap<NodeId, KnownPeer>,
}

struct KnownPeer {
    address: PeerAddress,
    links: Links,
    /// For unary calls.
    calls: Option<NodeChannel>,
}

impl Peers {
    /// A node with an empty address book. `incarnation` identifies its data directory; `cluster` is `None` until the
    /// node joins one. The links run on `workers`.
    pub(crate) fn new(
        node: NodeId,
        incarnation: u64,
        cluster: Option<u128>,
        workers: Workers,
        metrics: Arc<Metrics>,
    ) -> Peers {
        let book = RwLock::new(AddressBook { cluster, ..AddressBook::default() });
        let (refused, starts) = (LoggedReasons::default(), OnceLock::new());
        let (node, stray_call) = (AtomicU64::new(node.0), Mutex::default());
        Peers(Arc::new(Inner { node, incarnation, workers, metrics, book, refused, stray_call, starts }))
    }

    /// The id of this node.
    pub(crate) fn node(&self) -> NodeId {
        NodeId(self.0.node.load(Ordering::SeqCst))
    }

    /// Gives another id to this node, which has not joined a cluster.
    pub(crate) fn renumber(&self, node: NodeId) {
        self.0.node.store(node.0, Ordering::SeqCst);
    }

    /// Sets the cluster of this node.
    pub(crate) fn join(&self, cluster: u128) {
        let mut book = self.write();
        book.cluster = Some(cluster);
        book.version += 1;
    }

    /// Sets the address of a node. Links to another address are closed; links to the same address stay.
    pub(crate) fn set(&self, node: NodeId, address: PeerAddress) {
        let mut book = self.write();
        if node == self.node() || book.peers.get(&node).is_some_and(|peer| peer.address == address) {
            return;
        }
        let calls = {
            let _runtime = self.0.workers.next().enter();
            address.connect()
        };
        let links = Links::start(&self.0, node, &address, book.cores.unwrap_or(1));
        book.peers.insert(node, KnownPeer { links, calls, address });
        book.version += 1;
    }

    /// Removes a node: its links are closed, and its calls are no longer checked against a known incarnation.
    pub(crate) fn remove(&self, node: NodeId) {
        let mut book = self.write();
        book.peers.remove(&node);
        book.version += 1;
    }

    /// The link of a group to a node.
    ///
    /// # Errors
    /// If its address is unknown.
    pub(crate) fn link(&self, node: NodeId, group: GroupId, priority: Priority) -> Result<Link, PeerError> {
        let book = self.read();
        let peer = book.peers.get(&node).ok_or_else(|| unknown_address(node))?;
        Ok(peer.links.of(group, priority).clone())
    }

    /// The threads that run the links.
    pub(crate) fn workers(&self) -> &Workers {
        &self.0.workers
    }

    /// Whether this node cannot connect to a known node. That proves nothing about the process there.
    pub(crate) fn is_down(&self, node: NodeId) -> bool {
        self.read().peers.get(&node).is_some_and(|peer| peer.links.urgent.is_down())
    }

    /// A client for unary calls to a node, if its address is known.
    pub(crate) fn client(&self, node: NodeId) -> Option<PeerClient> {
        Some(ursula_proto::peer_client(self.read().peers.get(&node)?.calls.clone()?))
    }

    /// The same, but through a third node while the link is down.
    pub(crate) fn client_on_any_route(&self, node: NodeId) -> Option<PeerClient> {
        if !self.is_down(node) {
            return self.client(node);
        }
        let third =
            self.read().peers.values().find(|peer| !peer.links.urgent.is_down()).and_then(|peer| peer.calls.clone());
        match third {
            Some(channel) => Some(ursula_proto::peer_client(ursula_proto::forwarded_by(channel))),
            None => self.client(node),
        }
    }

    /// A request to a node, with the introduction of this one.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the address is unknown.
    pub(crate) fn request<T>(&self, node: NodeId, message: T) -> Result<tonic::Request<T>, Error> {
        let address = self.read().peers.get(&node).map(|peer| peer.address.clone()).ok_or(Error::Unavailable)?;
        let introduction = self.introduction(node, &address).map_err(|_| Error::Unavailable)?;
        let mut request = tonic::Request::new(message);
        introduction.write(request.metadata_mut());
        Ok(request)
    }

    fn read(&self) -> RwLockReadGuard<'_, AddressBook> {
        self.0.book.read()
    }

    fn write(&self) -> RwLockWriteGuard<'_, AddressBook> {
        self.0.book.write()
    }

    /// The version of the address book. After each change admitted callers are checked again.
    pub(crate) fn version(&self) -> u64 {
        self.read().version
    }

    /// The introduction of this node to `to`.
    ///
    /// # Errors
    /// If this node has not joined a cluster.
    fn introduction(&self, to: NodeId, address: &PeerAddress) -> Result<Handshake, PeerError> {
        let Some(cluster) = self.read().cluster else {
            return Err(PeerError::unreachable("this node has not joined a cluster yet"));
        };
        Ok(Handshake {
            version: PROTOCOL.into(),
            version_min: PROTOCOL_MIN.into(),
            cluster,
            from: self.node().0,
            from_incarnation: self.0.incarnation,
            to: to.0,
            to_incarnation: address.incarnation(),
            start: self.start(),
        })
    }

    /// Checks a caller and returns its introduction.
    ///
    /// # Errors
    /// The reason, for the caller and its log.
    pub(crate) fn admit(&self, metadata: &MetadataMap) -> Result<Handshake, String> {
        let caller = Handshake::read(metadata).ok_or("the caller does not introduce itself as a storage node")?;
        match self.check(&caller) {
            Ok(()) => Ok(caller),
            Err(reason) => {
                if caller.to_incarnation != self.0.incarnation {
                    let call = Some((caller.cluster, Instant::now()));
                    *self.0.stray_call.lock() = call;
                }
                // Other nodes know a new node before it has joined: these refusals are expected.
                if self.read().cluster.is_some() || caller.to_incarnation != self.0.incarnation {
                    self.log_refusal(caller.from, &reason);
                }
                Err(reason)
            }
        }
    }

    /// The cluster that last expected another data directory at the address of this node, and when.
    pub(crate) fn stray_call(&self) -> Option<(u128, Instant)> {
        *self.0.stray_call.lock()
    }

    /// Logs a refusal unless it repeats the last one: refused callers retry all the time.
    fn log_refusal(&self, from: u64, reason: &str) {
        if self.0.refused.is_due(&from.to_string(), reason) {
            warn!(peer = from, "a call is refused: {reason}");
        }
    }

    pub(crate) fn check(&self, caller: &Handshake) -> Result<(), String> {
        let Handshake { version, version_min, cluster, from, from_incarnation, to, to_incarnation, start: _ } = *caller;
        let own = self.node().0;
        let book = self.read();
        if version < PROTOCOL_MIN.into() || version_min > PROTOCOL.into() {
            return Err(format!(
                "node {own} speaks versions {PROTOCOL_MIN} to {PROTOCOL} of the peer protocol, node {from} speaks \
                 {version_min} to {version}: bring both to versions of the program that are one apart at most"
            ));
        }
        if let Some(ours) = book.cluster.filter(|ours| *ours != cluster) {
            return Err(format!("node {own} belongs to cluster {ours:032x}, not to {cluster:032x}"));
        }
        if to == own && to_incarnation != self.0.incarnation {
            return Err(format!(
                "node {own} has incarnation {:016x}, the caller expects {to_incarnation:016x}: a node with a new data \
                 directory joins under a new id (`ursula cluster replace-node`)",
                self.0.incarnation
            ));
        }
        if book.cluster.is_none() {
            return Err(format!("node {own} has not joined a cluster yet"));
        }
        if to != own {
            return Err(format!("this is node {own}, not node {to}: check the address"));
        }
        if from == own {
            return Err(format!("a node with the id of this one, {own}, calls: ids must differ"));
        }
        match book.peers.get(&NodeId(from)).map(|peer| peer.address.incarnation()) {
            Some(known) if known != from_incarnation => Err(format!(
                "node {from} has incarnation {from_incarnation:016x}, the cluster knows it as {known:016x}: a node with \
                 a new data directory joins under a new id (`ursula cluster replace-node`)"
            )),
            Some(_) | None => Ok(()),
        }
    }
}

fn unknown_address(node: NodeId) -> PeerError {
    PeerError::unreachable(format!("the address of node {node} is unknown"))
}

#[cfg(test)]
mod tests;
