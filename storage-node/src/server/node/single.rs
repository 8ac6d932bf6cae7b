//! Steps for all groups of a node that is a cluster of its own, and so leads them. No operator can reach such a node.

use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use tokio::time::sleep;
use ursula_cold::store::{Store, StoreError};
use ursula_common::cluster::Cluster;
use ursula_common::verb::Op;
use ursula_common::{ClusterId, Error};

use super::{Node, is_led};
use crate::groups::replica::Group;
use crate::runtime;

/// Interval between checks whether the offload is complete.
const OFFLOAD_PAUSE: Duration = Duration::from_millis(10);

/// Time for a single-node cluster to elect itself in all groups. Replaying the log takes time.
const LEAD_TIMEOUT: Duration = Duration::from_secs(600);

impl Node {
    /// Forms the cluster if it is new, and waits until its groups serve.
    pub(super) async fn form_single_node_cluster(&self) -> io::Result<()> {
        let id = ClusterId(u128::from(runtime::random()) << 64 | u128::from(runtime::random()));
        self.0.cluster.form_alone(id, "").await.map_err(io::Error::other)?;
        let mut refused = self.0.signals.refused.subscribe();
        let ready = async {
            let (mut cluster, mut leads) = (self.0.signals.cluster.subscribe(), self.0.signals.leads.subscribe());
            let known = cluster.wait_for(Option::is_some).await.ok()?.clone()?;
            leads.wait_for(|leads| known.groups.keys().all(|group| is_led(leads, *group))).await.ok()?;
            self.0.signals.catching_up.subscribe().wait_for(BTreeSet::is_empty).await.ok()?;

            let compared = |group| self.0.directory.on(group, async |group: Rc<Group>| group.await_comparison().await);
            join_all(self.0.signals.hosted().into_iter().map(compared)).await;
            Some(())
        };
        // There is no other replica that could repair the group.
        let refused = async {
            let refused = refused.wait_for(|refused| !refused.is_empty()).await.ok()?;
            refused.values().next().map(|sentence| io::Error::other(sentence.as_ref().to_owned()))
        };
        let late = || io::Error::other("the groups have no leader yet; see the previous log lines");
        tokio::select! {
            biased;
            refused = refused => Err(refused.unwrap_or_else(late)),
            ready = tokio::time::timeout(LEAD_TIMEOUT, ready) => ready.ok().flatten().ok_or_else(late),
        }
    }

    /// Offloads without waiting for `offload_interval_ms`, until the object store has everything. Does nothing without a
    /// store.
    ///
    /// # Errors
    /// [`Error::StoreUnavailable`] while the store fails. The offload continues.
    pub async fn offload_all(&self) -> Result<(), Error> {
        let Some(object_store) = &self.0.object_store else { return Ok(()) };
        while !self.all_groups(|group| group.hurry_offload()).await {
            if object_store.is_failing() {
                return Err(Error::StoreUnavailable);
            }
            sleep(OFFLOAD_PAUSE).await;
        }
        Ok(())
    }

    /// Stops or resumes the writes of clients, also for later starts.
    ///
    /// # Errors
    /// That of a group. The call can be repeated.
    pub async fn set_writes_stopped(&self, is_stopped: bool) -> Result<(), Error> {
        let op = if is_stopped { Op::StopWrites } else { Op::ResumeWrites };
        let propose = |group| self.0.directory.propose_here(group, op.clone());
        try_join_all(self.0.signals.hosted().into_iter().map(propose)).await.map(drop)
    }

    /// Whether every group accepts the writes of clients.
    pub async fn accepts_writes(&self) -> bool {
        self.all_groups(|group| !group.state.borrow().streams().are_writes_stopped()).await
    }

    /// The cluster that this node is.
    pub fn cluster(&self) -> Option<Arc<Cluster>> {
        self.0.signals.cluster.borrow().clone()
    }

    /// Returns a sentence when a group has found damage in its files.
    pub async fn damaged(&self) -> String {
        let mut refused = self.0.signals.refused.subscribe();
        // The node owns the sender, so the channel stays open.
        let found = refused.wait_for(|refused| !refused.is_empty()).await.ok();
        found.and_then(|refused| Some(refused.values().next()?.as_ref().to_owned())).unwrap_or_default()
    }

    /// Claims the store for a restore into this node. Both write through one handle, as a directory requires.
    ///
    /// # Errors
    /// If the node has no store, or the store fails or belongs to another cluster.
    pub async fn claim_store(&self) -> Result<Arc<dyn Store>, StoreError> {
        let Some((object_store, cluster)) = self.0.object_store.as_ref().zip(self.cluster()) else {
            return Err(StoreError::Unavailable("the node has no store".to_owned()));
        };
        object_store.claim(cluster.id, false).await?;
        object_store.ask(|store| async move { Ok(store as Arc<dyn Store>) }).await
    }

    /// Calls `holds` for each group, and returns whether it is true for all.
    async fn all_groups(&self, holds: fn(&Group) -> bool) -> bool {
        let ask = |group| self.0.directory.on(group, async move |group: Rc<Group>| holds(&group));
        join_all(self.0.signals.hosted().into_iter().map(ask)).await.into_iter().all(|answer| answer == Ok(Some(true)))
    }
}
