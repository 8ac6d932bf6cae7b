//! Changes a cluster: proposes an op to the leader of the meta group, and waits until the nodes have carried it out.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use ursula_common::cluster::{ClusterChange, ClusterOp, Placement};
use ursula_common::placement::plan::{changes, plan};
use ursula_common::{ClusterId, Error, GroupId, NodeId, Zones};
use ursula_proto::admin::v1::{JoinRequest, NodeStatus, Peer};
use ursula_proto::{Dialer, cluster_id_bytes, from_status};

use super::checks;
use super::view::{View, client};
use super::zones::{self, Findings};
use crate::failure::{End, Failure};
use crate::output::Output;

/// Interval in which the nodes are polled.
const PAUSE: Duration = Duration::from_millis(300);
/// How long a command waits for groups to elect a leader before it is refused.
pub(super) const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// Carries out one command.
pub struct Worker<'a> {
    /// Gets the progress.
    pub output: &'a Output,
    /// Calls the nodes.
    pub dialer: Dialer,
    pub(crate) dry_run: bool,
    deadline: Instant,
}

impl<'a> Worker<'a> {
    /// The command fails if it still waits after `time`.
    pub fn new(output: &'a Output, dialer: Dialer, dry_run: bool, time: Duration) -> Worker<'a> {
        Worker { output, dialer, dry_run, deadline: Instant::now() + time }
    }

    /// Waits before the next poll, or fails if the time is over. `waits_for` describes what is missing.
    pub async fn pause(&self, waits_for: &str) -> Result<(), Failure> {
        if Instant::now() >= self.deadline {
            return Err(Failure::late(format!(
                "not done in time: {waits_for}. The nodes continue by themselves where they can; see `ursula cluster \
                 status`, and run the same command again to wait for the end"
            )));
        }
        sleep(PAUSE).await;
        Ok(())
    }

    /// Fetches the state of the cluster that the node at `address` belongs to, after elections in progress.
    pub async fn look(&self, address: &str) -> Result<View, Failure> {
        self.after_elections(View::take(&self.dialer, address).await?).await
    }

    /// Waits some time for elections in progress.
    pub(super) async fn after_elections(&self, mut view: View) -> Result<View, Failure> {
        let late = self.deadline.min(Instant::now() + ELECTION_TIMEOUT);
        while let Some(group) = view.electing().filter(|_| Instant::now() < late) {
            self.output.progress(&format!("group {group} is electing a leader"));
            sleep(PAUSE).await;
            view = view.again().await?;
        }
        Ok(view)
    }

    /// Makes a node a member of the cluster, without replicas.
    pub(crate) async fn join(
        &self,
        address: &str,
        node: &NodeStatus,
        cluster: ClusterId,
        voters: &[Peer],
        initialize: bool,
    ) -> Result<(), Failure> {
        let request = JoinRequest {
            cluster: cluster_id_bytes(cluster),
            node: node.node,
            incarnation: node.incarnation,
            voters: voters.to_vec(),
            initialize,
        };
        loop {
            let mut client = client(&self.dialer, address).map_err(Failure::refused)?;
            match client.join(request.clone()).await.map_err(|status| from_status(&status)) {
                Ok(_) => return Ok(()),
                Err(Error::Unavailable) => {
                    self.output.progress(&format!("node {} at {address} does not answer: retrying", node.node));
                    self.pause(&format!("node {} at {address} does not answer", node.node)).await?;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Changes the cluster, unless the change was made already. Returns the new state.
    pub(crate) async fn propose(&self, view: View, change: ClusterChange) -> Result<View, Failure> {
        self.propose_op(view, ClusterOp { version: None, change }).await
    }

    /// Places all groups on the current nodes except `leaving`. If another command changes the cluster meanwhile, the
    /// placement is planned again.
    pub(crate) async fn place(&self, mut view: View, leaving: Option<NodeId>) -> Result<View, Failure> {
        loop {
            let draining = checks::draining(&view).next().filter(|_| leaving.is_none());
            if let Some(node) = draining {
                let waits_for = format!("node {node} is drained: groups move after it is undrained or removed");
                self.output.progress(&waits_for);
                self.pause(&waits_for).await?;
                view = view.again().await?;
                continue;
            }
            let nodes = view.cluster.active().filter(|node| Some(*node) != leaving).collect();
            let placement = moves(&view, &nodes, &zones::of(&view, None));
            if placement.is_empty() {
                return Ok(view);
            }
            let planned = view.cluster.version;
            let op = ClusterOp { version: Some(planned), change: ClusterChange::Place(placement) };
            match self.propose_op(view.clone(), op).await {
                Err(refused) if refused.end == End::Refused => {
                    view = view.again().await?;
                    if view.cluster.version == planned {
                        return Err(refused);
                    }
                    self.output.progress("the cluster has changed meanwhile: planning the placement again");
                }
                outcome => return outcome,
            }
        }
    }

    /// Prints the weaknesses that the best placement of these groups on `nodes` has.
    pub(super) fn warn(&self, nodes: &BTreeSet<NodeId>, zones: &Zones, now: &Placement) {
        for problem in Findings::new(nodes, zones, &plan(nodes, zones, now)).problems() {
            self.output.progress(&format!("warning: {problem}"));
        }
    }

    async fn propose_op(&self, mut view: View, op: ClusterOp) -> Result<View, Failure> {
        loop {
            match propose_once(&view, op.clone()).await {
                // The leader has applied the op, so its state is the newest.
                Ok(()) => return view.again().await,
                Err(Error::NotLeader { .. } | Error::Unavailable | Error::OutcomeUnknown | Error::Overloaded) => {
                    self.output.progress("waiting for a leader of the meta group");
                    self.pause("the meta group has no leader that answers").await?;
                    view = view.again().await?;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Polls the cluster until `holds` returns `Ok`, and prints its errors as progress.
    pub(crate) async fn until(
        &self,
        mut view: View,
        holds: impl Fn(&View) -> Result<(), String>,
    ) -> Result<View, Failure> {
        loop {
            match holds(&view) {
                Ok(()) => return Ok(view),
                Err(missing) => {
                    self.output.progress(&missing);
                    self.pause(&missing).await?;
                }
            }
            view = view.again().await?;
        }
    }
}

async fn propose_once(view: &View, op: ClusterOp) -> Result<(), Error> {
    let (leader, _) = view.leader(GroupId::META).ok_or(Error::Unavailable)?;
    let address = view.cluster.nodes.get(&leader).map(|node| node.address.clone()).unwrap_or_default();
    let mut client = client(&view.dialer, &address).map_err(|_| Error::Unavailable)?;
    ursula_proto::propose(&mut client, op, false).await
}

/// The groups whose replicas have to change for a placement on `nodes`.
pub(crate) fn moves(view: &View, nodes: &BTreeSet<NodeId>, zones: &Zones) -> Placement {
    changes(nodes, zones, &view.cluster.placement())
}

/// `Ok` if every group has its desired members.
pub(crate) fn all_in_place(view: &View) -> Result<(), String> {
    view.all_in_place()
}
