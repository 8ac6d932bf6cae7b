//! The cluster controller of a node. It follows the desired state in the meta group and reconciles this node with it:
//! it hosts the groups that belong here, creates new groups, moves members and leaders of the groups that are led
//! here, and reports the leaders to gateways.
//!
//! Uses the engine only through [`Hosting`]. Decisions are pure (`step.rs`, `successor.rs`, `load.rs`); loops carry them out.

mod agent;
mod alone;
mod feature_level;
mod hosting;
mod join;
mod leave;
mod load;
mod members;
mod neighbours;
mod reconciler;
pub(crate) mod remote_groups;
mod retire;
mod siblings;
mod step;
mod successor;
mod topology;
mod zone;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use ursula_common::cluster::{Cluster, ClusterOp};
use ursula_common::task::spawn;
use ursula_common::verb::OpResult;
use ursula_common::{Error, GroupId, NodeId};
use ursula_proto::admin_client;

use crate::replicas::Leads;
pub(crate) use hosting::{Hosting, Identity};
pub(crate) use siblings::Siblings;
pub(crate) use topology::watch as watch_topology;

/// The cluster controller of a node. Clones share it.
#[derive(Clone)]
pub(crate) struct ClusterController(Arc<Inner>);

/// A handle that does not keep the controller alive.
#[derive(Clone)]
pub(crate) struct WeakController(Weak<Inner>);

impl WeakController {
    /// See [`ClusterController::leader`].
    pub(crate) fn leader(&self, group: GroupId) -> Option<NodeId> {
        ClusterController(self.0.upgrade()?).leader(group)
    }
}

struct Inner {
    hosting: Arc<dyn Hosting>,
    /// The leaders that other nodes report.
    reported_leads: watch::Sender<Leads>,
    tasks: Mutex<BTreeMap<GroupId, Task>>,
    /// The excluded replica of each group that is led here.
    excluded: Mutex<BTreeMap<GroupId, Exclusion>>,
    agent: Mutex<Option<AbortHandle>>,
    /// Held while the node joins a cluster.
    joining: tokio::sync::Mutex<()>,
    /// The cluster as other nodes report it, while the meta group is not served here.
    reported_cluster: Mutex<Option<Arc<Cluster>>>,
    /// Set before a node that stops transfers its groups.
    is_stopping: AtomicBool,
    /// Each lane of an old gateway has a clone.
    old_lanes: Arc<()>,
}

/// How long a replica stays excluded, unless the request is repeated.
const EXCLUDED_FOR: Duration = Duration::from_secs(15);

/// A replica that a group excludes. The exclusion ends with the term of the leader that got the request: a later
/// leader may have added the replica again.
struct Exclusion {
    node: NodeId,
    term: u64,
    until: Instant,
}

/// What the leader of a group is doing, for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Task {
    pub(crate) text: String,
    /// Whether an operator has to act.
    pub(crate) stuck: bool,
}

impl ClusterController {
    /// Starts to follow the meta group, as soon as the node belongs to a cluster. Needs a runtime.
    pub(crate) fn start(hosting: Arc<dyn Hosting>) -> ClusterController {
        let controller = ClusterController(Arc::new(Inner {
            hosting,
            reported_leads: watch::channel(Leads::new()).0,
            tasks: Mutex::default(),
            excluded: Mutex::default(),
            agent: Mutex::default(),
            joining: tokio::sync::Mutex::default(),
            reported_cluster: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            old_lanes: Arc::default(),
        }));
        let agent = spawn(agent::run(controller.clone())).abort_handle();
        *controller.0.agent.lock() = Some(agent);
        controller
    }

    /// A handle that does not keep the node alive.
    pub(crate) fn downgrade(&self) -> WeakController {
        WeakController(Arc::downgrade(&self.0))
    }

    /// Keeps the feature level from rising while the result lives.
    pub(crate) fn hold_level_for_gateway(&self) -> Arc<()> {
        self.0.old_lanes.clone()
    }

    /// Whether a gateway that lacks the feature level of this release is connected.
    pub(crate) fn has_old_gateway(&self) -> bool {
        Arc::strong_count(&self.0.old_lanes) > 1
    }

    /// Stops the controller. Replicas keep running.
    pub(crate) fn stop(&self) {
        if let Some(agent) = self.0.agent.lock().take() {
            agent.abort();
        }
    }

    pub(crate) fn hosting(&self) -> &dyn Hosting {
        &*self.0.hosting
    }

    /// Waits until no other request lets the node join a cluster.
    pub(crate) async fn joining(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.0.joining.lock().await
    }

    /// The cluster as the meta group here has it, or as other nodes report it.
    pub(crate) fn cluster(&self) -> Option<Arc<Cluster>> {
        let own = self.hosting().cluster().borrow().clone();
        own.or_else(|| self.0.reported_cluster.lock().clone())
    }

    fn set_reported_cluster(&self, cluster: Option<Arc<Cluster>>) {
        *self.0.reported_cluster.lock() = cluster;
    }

    /// The leader of a group, as this node knows it or as others report it.
    pub(crate) fn leader(&self, group: GroupId) -> Option<NodeId> {
        let own = self.hosting().leads().borrow().get(&group).copied();
        own.max(self.0.reported_leads.borrow().get(&group).copied())?.leader
    }

    /// What the leader of a group is doing, if it is on this node.
    pub(crate) fn task(&self, group: GroupId) -> Option<Task> {
        self.0.tasks.lock().get(&group).cloned()
    }

    fn set_task(&self, group: GroupId, task: Option<Task>) {
        let mut tasks = self.0.tasks.lock();
        match task {
            Some(task) => drop(tasks.insert(group, task)),
            None => drop(tasks.remove(&group)),
        }
    }

    /// Excludes a replica from a group that is led here in `term`, for a limited time.
    pub(crate) fn exclude_replica(&self, group: GroupId, term: u64, node: NodeId) {
        let mut excluded = self.0.excluded.lock();
        excluded.insert(group, Exclusion { node, term, until: Instant::now() + EXCLUDED_FOR });
    }

    /// The replica that a group excludes now, if the group is led here in `term`.
    fn excluded(&self, group: GroupId, term: u64) -> Option<NodeId> {
        let mut excluded = self.0.excluded.lock();
        excluded.retain(|_, exclusion| Instant::now() < exclusion.until);
        excluded.get(&group).filter(|exclusion| exclusion.term == term).map(|exclusion| exclusion.node)
    }

    /// Deletes a replica that cannot be started, and creates a new one.
    ///
    /// # Errors
    /// If the replica works, or may still have a vote.
    pub(crate) async fn recreate_replica(&self, group: GroupId) -> Result<(), Error> {
        let refuse = |reason: String| Err(Error::ClusterRefused { reason: reason.into() });
        let (me, hosting) = (self.me(), self.hosting());
        if !hosting.refused().contains_key(&group) {
            return refuse(format!("node {me} does not refuse group {group}: there is nothing to repair"));
        }
        let Some(forgotten) = retire::fenced(self, group, retire::confirmed_by_quorum(self, group)).await else {
            return refuse(format!(
                "the leader of group {group} has not removed node {me} yet, or is damaged: try again"
            ));
        };
        retire::forget(self, forgotten).await?;
        hosting.host(group).await
    }

    fn siblings(&self, cluster: &Cluster, group: GroupId) -> Option<Siblings> {
        let hosting = self.hosting();
        Siblings::of(cluster, group, hosting.identity().cores, hosting.fitness())
    }

    fn me(&self) -> NodeId {
        self.hosting().identity().node
    }

    /// Proposes a change of the cluster to the leader of the meta group.
    async fn propose(&self, op: ClusterOp) -> OpResult {
        let leader = self.leader(GroupId::META).ok_or(Error::NOT_HERE)?;
        if leader == self.me() {
            return self.hosting().propose(op).await;
        }
        let channel = self.hosting().channel(leader).ok_or(Error::Unavailable)?;
        ursula_proto::propose(&mut admin_client(channel), op, false).await.map(|()| ursula_common::verb::Reply::Done)
    }
}

#[cfg(test)]
mod tests;
