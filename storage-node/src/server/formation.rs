//! A node with a list of peers founds a cluster with them, or joins theirs, and then moves groups to new nodes and away from
//! replaced ones.
//!
//! Each round asks the nodes, takes one step that `found.rs`, `join.rs` or `settle.rs` decides, and keeps nothing. So a node
//! continues after any crash, and operators can run their commands meanwhile.
//!
//! An empty directory joins under an id that was never used, because it has forgotten the votes of its old id. A node that is
//! missing from a list is never removed, because the lists differ during a rolling restart.

mod found;
mod join;
mod predecessor;
mod settle;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};
use tracing::info;
use ursula_common::cluster::{Cluster, ClusterChange, ClusterOp, NewNode};
use ursula_common::task::spawn;
use ursula_common::{ClusterId, GroupId, NodeId};
use ursula_proto::admin::v1::NodeStatus;
use ursula_proto::admin_client;
use ursula_proto::survey::Survey;

use crate::cluster::{ClusterController, Hosting};
use crate::disk::data_dir::Peer;
use crate::platform::Connect;
use crate::replication::peers::describe;
use crate::server::engine::Engine;
pub(crate) use predecessor::Predecessor;

/// Pause after a step, and while this node or the leader of the meta group waits.
const STEP_PAUSE: Duration = Duration::from_millis(20);
const WAIT_PAUSE: Duration = Duration::from_millis(250);
/// Pause of other nodes. They are needed only if the leader of the meta group has no list.
const STANDBY_PAUSE: Duration = Duration::from_secs(5);
/// The longest wait for the leader of the meta group.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// What the node at an address reports, or why it does not answer.
type Answer = Result<NodeStatus, String>;

/// What a node does next to enter a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Step {
    /// Take this id, before the node belongs to a cluster.
    Renumber(NodeId),
    /// Belong to this cluster for good.
    Join(ClusterId, Vec<NewNode>),
    /// Create the meta group with these voters.
    CreateMetaGroup(BTreeSet<NodeId>),
    /// Propose a change to the leader of the meta group, at this address.
    Propose(Arc<str>, ClusterOp),
}

/// The outcome of a round.
enum Round {
    Stepped,
    /// Something must happen elsewhere first; the text says what.
    Waits(String),
    /// Nothing is to be done until the cluster changes.
    Settled,
}

/// The task of a node with a list of peers.
pub(crate) struct SelfFormation {
    peers: Arc<[String]>,
    waits_for: watch::Receiver<Option<String>>,
    task: AbortHandle,
}

impl SelfFormation {
    /// Needs a runtime.
    pub(crate) fn start(
        peers: &[String],
        engine: Arc<Engine>,
        controller: ClusterController,
        connect: Arc<Connect>,
        predecessor: Predecessor,
    ) -> SelfFormation {
        let peers: Arc<[String]> = peers.into();
        let (report, waits_for) = watch::channel(Some("looking for its peers".to_owned()));
        let rounds = Rounds { peers: peers.clone(), engine, controller, connect, predecessor, waits_for: report };
        SelfFormation { peers, waits_for, task: spawn(rounds.run()).abort_handle() }
    }

    pub(crate) fn peers(&self) -> Arc<[String]> {
        self.peers.clone()
    }

    /// What the node waits for. `None` from the moment at which it votes in all its groups.
    pub(crate) fn waits_for(&self) -> Option<String> {
        self.waits_for.borrow().clone()
    }

    pub(crate) fn stop(&self) {
        self.task.abort();
    }
}

struct Rounds {
    peers: Arc<[String]>,
    engine: Arc<Engine>,
    controller: ClusterController,
    connect: Arc<Connect>,
    predecessor: Predecessor,
    waits_for: watch::Sender<Option<String>>,
}

impl Rounds {
    async fn run(self) {
        let (mut changes, mut logged) = (self.engine.cluster(), String::new());
        loop {
            let known = changes.borrow_and_update().clone();
            let round = match &known {
                Some(cluster) => self.settle(cluster).await,
                None if self.engine.was_member() => Ok(Round::Settled),
                None => self.enter().await,
            };
            let round = round.unwrap_or_else(Round::Waits);
            if let Round::Waits(reason) = &round
                && *reason != logged
            {
                info!("{reason}");
                logged.clone_from(reason);
            }
            let has_its_place = self.report(known.as_deref(), &round).await;
            let leads = self.controller.leader(GroupId::META) == Some(self.engine.identity().node);
            let pause = match round {
                Round::Stepped => Some(STEP_PAUSE),
                Round::Settled if has_its_place => None,
                Round::Waits(_) if has_its_place && !leads => Some(STANDBY_PAUSE),
                Round::Waits(_) | Round::Settled => Some(WAIT_PAUSE),
            };
            tokio::select! {
                biased;
                changed = changes.changed() => if changed.is_err() { return },
                () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
            }
        }
    }

    /// Updates what the node waits for. Returns whether it has its place in the cluster.
    async fn report(&self, cluster: Option<&Cluster>, round: &Round) -> bool {
        if self.waits_for.borrow().is_none() {
            return true;
        }
        let me = self.engine.identity().node;
        let cluster = cluster.filter(|cluster| cluster.nodes.contains_key(&me));
        let reason = match (cluster, round) {
            (Some(cluster), _) if !settle::is_idle(cluster, me) => self.group_without_vote(cluster, me).await,
            (Some(cluster), Round::Settled) => self.group_without_vote(cluster, me).await,
            (_, Round::Waits(reason)) => Some(reason.clone()),
            (_, Round::Stepped) => Some("joining the cluster".to_owned()),
            (None, Round::Settled) => Some("waiting for the leader of the meta group".to_owned()),
        };
        self.waits_for.send_replace(reason.clone());
        reason.is_none()
    }

    /// A sentence about a group that this node should vote in, and does not yet.
    async fn group_without_vote(&self, cluster: &Cluster, me: NodeId) -> Option<String> {
        for group in cluster.groups_of(me).collect::<Vec<_>>() {
            let voters = self.engine.status(group).await.map(|status| status.voters).unwrap_or_default();
            if !matches!(&voters[..], [voters] if voters.contains(&me)) {
                return Some(format!("copying group {group} from its leader"));
            }
        }
        None
    }

    /// A round of a node that has never known the state of a cluster.
    async fn enter(&self) -> Result<Round, String> {
        let answers = join_all(self.peers.iter().map(|address| describe(&*self.connect, address))).await;
        let me = self.engine.identity();
        let step = match join::reported_cluster(&self.peers, &answers)? {
            None => {
                let step = found::next(&me, &self.peers, &answers)?;
                if me.cluster.is_none() && matches!(step, Step::Join(..)) {
                    self.predecessor.check_none().await?;
                }
                step
            }
            Some(cluster) => join::next(&me, &self.peers, &answers, self.ask_members(&cluster).await, cluster)?,
        };
        self.take(step).await?;
        Ok(Round::Stepped)
    }

    /// A round of a member.
    async fn settle(&self, cluster: &Cluster) -> Result<Round, String> {
        if !settle::has_work(cluster) {
            return Ok(Round::Settled);
        }
        let survey =
            Survey::new(cluster.clone(), self.ask_members(cluster).await).map_err(|error| error.to_string())?;
        match settle::next(&survey)? {
            Some(change) => self.take(proposal(&survey, change)?).await.map(|()| Round::Stepped),
            None if survey.cluster.version == cluster.version => Ok(Round::Settled),
            None => Err("fetching the state of the cluster".to_owned()),
        }
    }

    async fn ask_members(&self, cluster: &Cluster) -> BTreeMap<NodeId, Answer> {
        let answers = join_all(cluster.current().map(|(_, node)| describe(&*self.connect, &node.address))).await;
        cluster.current().map(|(id, _)| id).zip(answers).collect()
    }

    async fn take(&self, step: Step) -> Result<(), String> {
        match step {
            Step::Renumber(node) => {
                let _one = self.controller.joining().await;
                self.engine.renumber(node).await.map_err(|error| format!("cannot take the id {node}: {error}"))?;
            }
            Step::Join(cluster, nodes) => {
                let _one = self.controller.joining().await;
                let peer = |NewNode { id, address, incarnation }| Peer { node: id, address, incarnation };
                let peers = nodes.into_iter().map(peer).collect();
                self.controller.join(cluster, peers).await.map_err(|error| error.to_string())?;
                info!(%cluster, node = %self.engine.identity().node, "this node has joined its cluster");
            }
            Step::CreateMetaGroup(voters) => {
                let _one = self.controller.joining().await;
                self.controller.create_meta_group(voters).await.map_err(|error| error.to_string())?;
            }
            Step::Propose(leader, op) => {
                let text = text_of(&op.change);
                let mut client = admin_client((self.connect)(&leader).map_err(|error| error.to_string())?);
                match timeout(PROPOSE_TIMEOUT, ursula_proto::propose(&mut client, op, false)).await {
                    Ok(Ok(())) => info!("{text}: done"),
                    Ok(Err(error)) => return Err(format!("{text}: {error}; it is retried")),
                    Err(_) => return Err(format!("{text}: no answer from {leader}; it is retried")),
                }
            }
        }
        Ok(())
    }
}

/// The position of this node in the list: the entry at which its own data directory answers.
fn own_position(incarnation: u64, peers: &[String], answers: &[Answer]) -> Result<usize, String> {
    let is_own = |position: &usize| answers[*position].as_ref().is_ok_and(|status| status.incarnation == incarnation);
    let own: Vec<usize> = (0..answers.len()).filter(is_own).collect();
    match own[..] {
        [position] => Ok(position),
        [] => Err(match silent_peers(peers, answers) {
            Some(silent) => format!("no address of `peers` leads to this node yet; {silent}"),
            None => "no address of `peers` leads to this node: add its own".to_owned(),
        }),
        [first, second, ..] => Err(format!(
            "{} and {} both lead to this node: name each node once in `peers`",
            peers[first], peers[second]
        )),
    }
}

/// A sentence about the peers that do not answer, with the reason of the first.
fn silent_peers(peers: &[String], answers: &[Answer]) -> Option<String> {
    let silent = || peers.iter().zip(answers).filter_map(|(address, answer)| Some((address, answer.as_ref().err()?)));
    let (_, reason) = silent().next()?;
    let addresses: Vec<&str> = silent().map(|(address, _)| address.as_str()).collect();
    Some(format!("waiting for {} ({reason})", addresses.join(", ")))
}

/// The proposal of a change for exactly the state that was surveyed.
fn proposal(survey: &Survey, change: ClusterChange) -> Result<Step, String> {
    let leader = survey.leader(GroupId::META).and_then(|(leader, _)| survey.cluster.nodes.get(&leader));
    let leader = leader.ok_or("waiting for the leader of the meta group")?;
    Ok(Step::Propose(leader.address.clone(), ClusterOp { version: Some(survey.cluster.version), change }))
}

fn text_of(change: &ClusterChange) -> String {
    match change {
        ClusterChange::Form(form) => format!("form cluster {} of {} nodes", form.cluster, form.nodes.len()),
        ClusterChange::AddNode(node) => format!("add node {} at {}", node.id, node.address),
        ClusterChange::SetNodeAddress { node, .. } => {
            format!("take the address of node {node}, whose directory is lost")
        }
        ClusterChange::SetNodeState { node, state } => format!("mark the replaced node {node} as {}", state.name()),
        ClusterChange::Place(placement) => format!("change the nodes of {} groups", placement.len()),
        ClusterChange::SetNodeZone { .. } | ClusterChange::Begin(_) | ClusterChange::RaiseFeatureLevel(_) => {
            "change the cluster".to_owned()
        }
    }
}

#[cfg(test)]
mod tests;
