//! The steps by which a node enters a cluster, for operators and for nodes with a list of peers. Callers hold the lock of
//! joining.

use std::collections::BTreeSet;

use ursula_common::{ClusterId, Error, GroupId, NodeId};

use super::ClusterController;
use crate::disk::data_dir::Peer;
use crate::replicas::ReplicaCommand;

impl ClusterController {
    /// Stores for good that the node belongs to a cluster with these nodes, and starts its replica of the meta group. Can be
    /// repeated.
    ///
    /// # Errors
    /// If the node belongs to another cluster, or cannot write its directory.
    pub(crate) async fn join(&self, cluster: ClusterId, mut nodes: Vec<Peer>) -> Result<(), Error> {
        let (hosting, me) = (self.hosting(), self.me());
        nodes.retain(|peer| peer.node != me);
        let disk = |error: std::io::Error| Error::ClusterRefused {
            reason: format!("node {me} cannot store the request: {error}").into(),
        };
        if hosting.cluster().borrow().is_none() {
            hosting.remember(nodes.clone()).await.map_err(disk)?;
            hosting.claim(cluster, false).await.map_err(disk)?;
            hosting.connect(&nodes);
        }
        hosting.host(GroupId::META).await
    }

    /// Creates the meta group, unless the replica here knows it already. Only one node of a cluster may do so.
    ///
    /// # Errors
    /// If the engine fails.
    pub(crate) async fn create_meta_group(&self, voters: BTreeSet<NodeId>) -> Result<(), Error> {
        if self.hosting().status(GroupId::META).await.is_some_and(|status| status.pristine) {
            self.hosting().command(GroupId::META, ReplicaCommand::Initialize(voters)).await?;
        }
        Ok(())
    }
}
