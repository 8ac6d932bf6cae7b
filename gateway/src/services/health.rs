//! The health of the cluster: asks every node for its status, and judges the answers like `ursula cluster status --check`.
//! Changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, join_all};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use ursula_common::{Error, GroupId, NodeId};
use ursula_proto::admin::v1::NodeStatus;
use ursula_proto::explain;
use ursula_proto::survey::{Problem, Runbook, Survey, erasures, voters, zones};
use ursula_protocol::health::{
    ClusterHealth, DiskHealth, GroupHealth, HealthProblem, NodeHealth, ReplicaHealth, ReplicaRole, Traffic, Verdict,
};

use crate::cluster::Cluster;
use crate::cluster::link::NodeLink;
use crate::cluster::view::View;
use crate::metrics::Metrics;

/// A node that does not answer in this time counts as down.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the result of an inquiry answers further requests.
const FRESH_TIME: Duration = Duration::from_secs(1);

/// Yields its result, and when it ended.
type Inquiry = Shared<BoxFuture<'static, (Result<Arc<ClusterHealth>, Error>, Instant)>>;
type Answers = BTreeMap<NodeId, Result<NodeStatus, String>>;

/// Runs one inquiry at a time, which concurrent requests share.
pub(crate) struct Health {
    cluster: Cluster,
    metrics: Arc<Metrics>,
    id: u32,
    started: Instant,
    last: Mutex<Option<Inquiry>>,
}

impl Health {
    pub(crate) fn new(cluster: Cluster, metrics: Arc<Metrics>) -> Health {
        Health { cluster, metrics, id: rand::random(), started: Instant::now(), last: Mutex::default() }
    }

    /// The health of the cluster, also if no node answers.
    pub(crate) async fn get(&self) -> Result<Arc<ClusterHealth>, Error> {
        self.inquiry().await.0
    }

    fn inquiry(&self) -> Inquiry {
        let mut last = self.last.lock();
        last.take_if(|inquiry| inquiry.peek().is_some_and(|(_, ended)| ended.elapsed() >= FRESH_TIME));
        let begin = || {
            let view = self.cluster.known();
            let traffic = self.traffic();
            let inquiry = async move { (inquire(&view, traffic).await.map(Arc::new), Instant::now()) }.boxed().shared();
            // The task completes the inquiry if its clients leave. Otherwise a later request would resume it after its timeouts.
            tokio::spawn(inquiry.clone());
            inquiry
        };
        last.get_or_insert_with(begin).clone()
    }

    fn traffic(&self) -> Traffic {
        let [appends, appended_bytes, delivered_bytes] = self.metrics.registry.read_counters([
            "ursula_gateway_appends_total",
            "ursula_gateway_appended_bytes_total",
            "ursula_gateway_delivered_bytes_total",
        ]);

        let gateway = format!("{:08x}", self.id);
        let uptime_ms = self.started.elapsed().as_millis() as u64;
        Traffic { gateway, uptime_ms, appends, appended_bytes, delivered_bytes }
    }
}

async fn inquire(view: &View, traffic: Traffic) -> Result<ClusterHealth, Error> {
    let asked: Vec<_> = view.links().map(|(_, link)| ask(link)).collect();
    let asked = join_all(asked).await;
    let mut answers: Answers = view.links().map(|(node, _)| node).zip(asked).collect();
    let known = answers.values().flatten().filter_map(|status| status.known_cluster().ok().flatten());
    let ours = known.filter(|cluster| view.cluster().is_none_or(|id| id == cluster.id));
    let Some(cluster) = ours.max_by_key(|cluster| cluster.version) else {
        return Ok(unreachable(view, &answers, traffic));
    };
    let unknown = || Err("this gateway does not know its address yet".to_owned());
    let members = cluster.members().map(|node| (node, answers.remove(&node).unwrap_or_else(unknown))).collect();
    Ok(describe(view, &Survey::new(cluster, members)?, traffic))
}

async fn ask(link: &NodeLink) -> Result<NodeStatus, String> {
    match timeout(ANSWER_TIMEOUT, link.status()).await {
        Ok(answer) => answer.map_err(|status| explain(&status)),
        Err(_) => Err(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs())),
    }
}

fn describe(view: &View, survey: &Survey, traffic: Traffic) -> ClusterHealth {
    let zones = zones::of(survey, None);
    let node = |id: NodeId| {
        let record = survey.cluster.nodes.get(&id)?;
        // A node that is alone does not know its address.
        let address = if record.address.is_empty() { view.link(id)?.address() } else { &record.address };
        Some(NodeHealth {
            id: id.0,
            address: address.to_owned(),
            zone: zones.get(&id).map(|zone| zone.as_str().to_owned()),
            up: survey.answers(id),
            state: record.state.name(),
            version: survey.status(id).map(|status| status.version.clone()),
            disk: survey.status(id).and_then(disk),
        })
    };
    let nodes: Vec<NodeHealth> = survey.cluster.members().filter_map(node).collect();
    let groups: Vec<GroupHealth> = survey.cluster.groups.keys().map(|id| group(survey, *id)).collect();
    let (problems, leaderless) = (survey.problems(), groups.iter().filter(|group| group.leader.is_none()).count());
    let (status, summary) = match (problems.first(), leaderless) {
        (None, _) => {
            (Verdict::Healthy, "Every node answers, and every group has a leader and its replicas.".to_owned())
        }
        (Some(first), 0) => (Verdict::Degraded, format!("Every group has a leader, but {}.", first.message)),
        (Some(first), _) => {
            let verb = if leaderless == 1 { "has" } else { "have" };
            let cause =
                if first.runbook == Runbook::TargetDown { format!(", and {}", first.message) } else { String::new() };
            let mut summary = format!("{leaderless} of {} groups {verb} no leader{cause}.", groups.len());
            if !cause.is_empty() {
                summary += " That is the view of this gateway, which may be cut off itself.";
            }
            (Verdict::Unavailable, summary)
        }
    };

    let problems = problems.into_iter().map(problem).collect();
    let erasures = erasures::pending(survey).filter(|pending| !erasures::is_overdue(pending)).map(erasures::sentence);
    ClusterHealth { status, summary, problems, erasures, nodes, groups, traffic }
}

fn disk(status: &NodeStatus) -> Option<DiskHealth> {
    let disk = status.disk.as_ref()?;
    Some(DiskHealth { free_bytes: disk.free_bytes, log_bytes: disk.log_bytes, full: disk.full })
}

fn group(survey: &Survey, id: GroupId) -> GroupHealth {
    let leader = survey.leader(id);
    let desired = survey.cluster.members().filter(|node| survey.cluster.hosts(*node, id));
    let voters = match leader {
        Some((_, status)) => voters(status),
        None => survey.cluster.members().filter(|node| survey.cluster.has_replica(*node, id)).collect(),
    };
    let learners = leader.iter().flat_map(|(_, status)| &status.learners).map(|node| NodeId(*node));
    let members: BTreeSet<NodeId> = desired.chain(learners).chain(voters.iter().copied()).collect();
    let replica = |node: NodeId| {
        if leader.is_some_and(|(leader, _)| leader == node) {
            return ReplicaHealth { node: node.0, role: ReplicaRole::Leader, lag: Some(0) };
        }
        let lag = leader.and_then(|(_, status)| {
            let progress = status.progress.iter().find(|progress| progress.node == node.0)?;
            Some(status.last.saturating_sub(progress.matched))
        });
        let role = if voters.contains(&node) { ReplicaRole::Follower } else { ReplicaRole::Learner };
        ReplicaHealth { node: node.0, role, lag }
    };
    GroupHealth {
        id: id.0,
        leader: leader.map(|(node, _)| node.0),
        replicas: members.into_iter().map(replica).collect(),
    }
}

/// The health if no node tells the state of the cluster. Nodes and groups are those that the gateway remembers.
fn unreachable(view: &View, answers: &Answers, traffic: Traffic) -> ClusterHealth {
    let down = answers.iter().filter_map(|(node, answer)| Some(Problem::no_answer(*node, answer.as_ref().err()?)));
    let lost = Runbook::NotReady.problem("this gateway reaches no node that knows the cluster".to_owned());
    let node = |(id, link): (NodeId, &NodeLink)| {
        let version = answers.get(&id).and_then(|answer| answer.as_ref().ok()).map(|status| status.version.clone());
        let address = link.address().to_owned();
        NodeHealth { id: id.0, address, zone: None, up: version.is_some(), state: "unknown", version, disk: None }
    };
    let group = |id: GroupId| {
        let nodes: BTreeSet<&NodeId> =
            view.placement(id).into_iter().flat_map(|placement| &placement.replicas).collect();
        let replica = |node: &NodeId| ReplicaHealth { node: node.0, role: ReplicaRole::Follower, lag: None };
        GroupHealth { id: id.0, leader: None, replicas: nodes.into_iter().map(replica).collect() }
    };
    ClusterHealth {
        status: Verdict::Unavailable,
        summary: "This gateway reaches no node that knows the cluster.".to_owned(),
        problems: down.chain([lost]).map(problem).collect(),
        erasures: None,
        nodes: view.links().map(node).collect(),
        groups: view.groups().map(group).collect(),
        traffic,
    }
}

fn problem(Problem { message, runbook }: Problem) -> HealthProblem {
    HealthProblem { message, runbook: runbook.anchor() }
}
