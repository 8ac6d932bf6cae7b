//! Runs beside each replica. While the replica leads, it carries out the steps of `step.rs`, one at a time.

use std::future::pending;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{info, warn};
use ursula_common::cluster::{Cluster, ClusterChange, ClusterOp};
use ursula_common::{Error, GroupId, NodeId};

use super::load::{LeaderPlace, Load, LoadMeter, SAMPLE_INTERVAL};
use super::step::{Goal, Step, next};
use super::successor::{Members, SILENT_MAX};
use super::{ClusterController, Task};
use crate::replicas::ReplicaCommand;

/// Pause between steps while there is work, and while there is none.
const BUSY_PAUSE: Duration = Duration::from_millis(200);
const SETTLED_PAUSE: Duration = Duration::from_secs(2);
/// Longest wait for a command. The next step sees its result.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// A leader moves to a preferred node after that node has been ready for this time. Each transfer costs a moment
/// without a leader, so an unstable node must not attract leaders again and again.
const BALANCE_AFTER: Duration = Duration::from_secs(10);
/// For this time after a change of its load, a group moves without that wait.
const FOLLOW_LOAD_FOR: Duration = Duration::from_secs(3);
/// How long a failed transfer counts against its target.
const FAILURE_COUNTS_FOR: Duration = Duration::from_secs(20);

/// Runs as long as the group is hosted here.
pub(super) async fn run(controller: ClusterController, group: GroupId) {
    let (mut cluster, mut leads) = (controller.hosting().cluster(), controller.hosting().leads());
    let mut fitness = controller.hosting().fitness().subscribe();
    let mut reconciler = Reconciler::new(controller, group);
    loop {
        let pause = if reconciler.step().await { SETTLED_PAUSE } else { BUSY_PAUSE };
        let running = tokio::select! {
            () = sleep(pause) => true,
            () = reconciler.load_changed() => true,
            changed = cluster.changed() => changed.is_ok(),
            changed = leads.changed() => changed.is_ok(),
            changed = fitness.changed() => changed.is_ok(),
        };
        if !running {
            return;
        }
    }
}

struct Reconciler {
    controller: ClusterController,
    group: GroupId,
    /// The preferred leader, and since when it is ready.
    preferred: Option<(NodeId, Instant)>,
    /// When this node last added a learner, which needs time for its first reply.
    learner_added: Option<Instant>,
    /// The targets and times of recent transfers of leadership that failed.
    failed_transfers: Vec<(NodeId, Instant)>,
    /// Set while the group is led here, and has siblings.
    place: Option<LeaderPlace>,
    /// The term that the meter has measured.
    term: u64,
    term_began: Instant,
    meter: LoadMeter,
    sample_due: Instant,
    load_changed_at: Option<Instant>,
}

impl Reconciler {
    fn new(controller: ClusterController, group: GroupId) -> Reconciler {
        Reconciler {
            controller,
            group,
            preferred: None,
            learner_added: None,
            failed_transfers: Vec::new(),
            place: None,
            term: 0,
            term_began: Instant::now(),
            meter: LoadMeter::default(),
            sample_due: Instant::now(),
            load_changed_at: None,
        }
    }

    /// Samples the work of the group until its load changes. Can be cancelled.
    async fn load_changed(&mut self) {
        let Some(place) = self.place else { return pending().await };
        let before = self.meter.load();

        while self.meter.load() == before {
            sleep_until(self.sample_due).await;
            let Some(work) = self.controller.hosting().activity(self.group).await else { return pending().await };

            let now = Instant::now();
            self.meter.sample(now, work, place);
            self.sample_due = now + SAMPLE_INTERVAL;
        }
        self.load_changed_at = Some(Instant::now());
    }

    /// Carries out the next step. Returns whether the group is settled.
    async fn step(&mut self) -> bool {
        self.failed_transfers.retain(|(_, at)| at.elapsed() < FAILURE_COUNTS_FOR);
        let step = self.decide().await;
        if !matches!(step, Step::Balance(_)) {
            self.preferred = None;
        }
        let task = |text: String, stuck| Some(Task { text, stuck });
        match step {
            Step::Settled => {
                self.controller.set_task(self.group, None);
                return true;
            }
            Step::Wait(text) => self.controller.set_task(self.group, task(text, false)),
            Step::Stuck(_) if self.learner_added.is_some_and(|added| added.elapsed() <= SILENT_MAX) => {
                self.controller.set_task(self.group, task("waiting for the reply of a new learner".to_owned(), false));
            }
            Step::Stuck(text) => self.controller.set_task(self.group, task(text, true)),
            Step::Do(command) => {
                self.controller.set_task(self.group, task(text_of(&command), false));
                let adds_learner = matches!(command, ReplicaCommand::AddLearner(_));
                self.command(command).await;
                if adds_learner {
                    self.learner_added = Some(Instant::now());
                }
            }
            Step::Balance(node) => self.balance(node).await,
        }
        false
    }

    async fn decide(&mut self) -> Step {
        self.place = None;
        let (me, hosting) = (self.controller.me(), self.controller.hosting());
        let leads = hosting.leads().borrow().get(&self.group).is_some_and(|lead| lead.leader == Some(me));
        let Some(cluster) = self.controller.cluster().filter(|_| leads) else { return Step::Settled };
        let Some(mut goal) = Goal::of(&cluster, self.group) else { return Step::Settled };
        let Some(status) = hosting.status(self.group).await.filter(|status| status.leads()) else {
            return Step::Settled;
        };
        if cluster.groups.get(&self.group).is_some_and(|record| !record.begun) {
            let op = ClusterOp { version: None, change: ClusterChange::Begin([self.group].into()) };
            return match self.controller.propose(op).await {
                Ok(_) => Step::Wait("the group is recorded as created".to_owned()),
                Err(error) => Step::Wait(format!("the meta group must record that the group exists: {error}")),
            };
        }

        let mut members = self.controller.members(&cluster, &status);
        for (node, _) in &self.failed_transfers {
            members.health.entry(*node).and_modify(|health| health.failed_transfers += 1);
        }

        if std::mem::replace(&mut self.term, status.lead.term) != status.lead.term {
            self.term_began = Instant::now();
            self.meter.reset();
            self.load_changed_at = None;
        }
        self.follow_siblings(&mut goal, &cluster, &members);

        let goal = goal.excluding(self.controller.excluded(self.group, status.lead.term));
        next(&goal, &members)
    }

    /// Under a light load, prefers the leaders of the siblings to those of the placement.
    fn follow_siblings(&mut self, goal: &mut Goal, cluster: &Cluster, members: &Members) {
        let Some(siblings) = self.controller.siblings(cluster, self.group) else { return };
        let is_home = goal.placement.first() == Some(&members.me);
        self.place = Some(LeaderPlace { siblings: siblings.groups.len(), is_home });

        let first = siblings.leaders[0];
        let health = members.health(first);
        if health.draining || health.unfit || !self.controller.hosting().fitness().has_caught_up(first) {
            self.meter.forget_colocation();
        }

        if self.meter.load() == Load::Light {
            goal.placement = siblings.leaders;
            // While the first node is away, the siblings meet at the next one.
            goal.placement.sort_by_key(|node| *node != members.me && members.obstacle(*node).is_some());
        }
    }

    async fn balance(&mut self, node: NodeId) {
        let since = match self.preferred {
            Some((preferred, since)) if preferred == node => since,
            _ => Instant::now(),
        };
        self.preferred = Some((node, since));
        self.controller.set_task(self.group, None);

        let has_new_load = self.load_changed_at.is_some_and(|at| at.elapsed() < FOLLOW_LOAD_FOR);
        let follows_load = has_new_load && self.can_lead_at_once(node);
        if follows_load {
            let (group, load) = (self.group, self.meter.load());
            info!(situation = "transfers_for_load", %group, ?load, "the leader changes with the load");
        }

        if follows_load || since.elapsed() >= BALANCE_AFTER {
            self.preferred = None;
            self.load_changed_at = None;
            self.command(ReplicaCommand::TransferLeader(node)).await;
        }
    }

    /// A report from before this term proves nothing: the node may have given the group away because it stops.
    fn can_lead_at_once(&self, node: NodeId) -> bool {
        let fitness = self.controller.hosting().fitness();
        fitness.has_caught_up(node) && fitness.has_reported_since(node, self.term_began)
    }

    async fn command(&mut self, command: ReplicaCommand) {
        let text = text_of(&command);
        let result = timeout(COMMAND_TIMEOUT, self.controller.hosting().command(self.group, command.clone())).await;
        if let ReplicaCommand::TransferLeader(node) = command
            && !matches!(result, Ok(Ok(()) | Err(Error::NotLeader { .. })))
        {
            self.failed_transfers.push((node, Instant::now()));
        }
        match result {
            Ok(Ok(())) => info!(group = %self.group, "{text}: done"),
            Ok(Err(error)) => warn!(group = %self.group, %error, "{text}: failed, retried later"),
            Err(_) => warn!(group = %self.group, "{text}: not finished yet"),
        }
    }
}

fn text_of(command: &ReplicaCommand) -> String {
    let list =
        |nodes: &std::collections::BTreeSet<NodeId>| nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");
    match command {
        ReplicaCommand::Initialize(nodes) => format!("create the group on nodes {}", list(nodes)),
        ReplicaCommand::AddLearner(node) => format!("add node {node} as a learner"),
        ReplicaCommand::ChangeVoters(nodes) => format!("change the voters to nodes {}", list(nodes)),
        ReplicaCommand::RemoveLearners(nodes) => format!("remove nodes {}", list(nodes)),
        ReplicaCommand::TransferLeader(node) => format!("transfer leadership to node {node}"),
    }
}
