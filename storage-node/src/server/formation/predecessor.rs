//! Looks for an earlier cluster that no listed node remembers, because all their directories are lost. A new cluster in its
//! place would tell clients that their streams do not exist.

use std::time::Duration;

use tokio::time::{Instant, timeout};
use ursula_common::ClusterId;

use crate::history::object_store::ObjectStore;
use crate::replication::peers::Peers;

/// A cluster that has a member at this address calls it within this time.
const CALL_INTERVAL_MAX: Duration = Duration::from_secs(3);
/// The longest wait for the object store in one round.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// The places where an earlier cluster shows.
pub(crate) struct Predecessor {
    peers: Peers,
    object_store: Option<ObjectStore>,
    started: Instant,
}

impl Predecessor {
    pub(crate) fn new(peers: Peers, object_store: Option<ObjectStore>) -> Predecessor {
        Predecessor { peers, object_store, started: Instant::now() }
    }

    /// `Ok` if no other cluster calls this address or owns the object store.
    pub(super) async fn check_none(&self) -> Result<(), String> {
        if let Some((cluster, _)) = self.peers.stray_call().filter(|(_, at)| at.elapsed() < 2 * CALL_INTERVAL_MAX) {
            return Err(format!(
                "cluster {} expects one of its nodes at this address: name all its nodes in `peers`",
                ClusterId(cluster)
            ));
        }
        // However long the list is: its other entries may be new machines.
        if self.started.elapsed() < CALL_INTERVAL_MAX {
            return Err("waiting for calls of a cluster that may exist already".to_owned());
        }
        let Some(object_store) = &self.object_store else { return Ok(()) };
        match timeout(STORE_TIMEOUT, object_store.owner()).await {
            Ok(Ok(None)) => Ok(()),
            Ok(Ok(Some(cluster))) => Err(format!(
                "the object store belongs to cluster {cluster}: start its nodes with their data directories. If these are lost, \
                 choose another prefix in `store`, and run `ursula restore --from` with the old one"
            )),
            Ok(Err(error)) => Err(format!("cannot check that the object store is unused: {error}")),
            Err(_) => Err("cannot check that the object store is unused: it does not answer".to_owned()),
        }
    }
}
