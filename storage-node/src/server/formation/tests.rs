//! The pure steps, for states that are written by hand. `tests/simulation` runs them with faults.

use ursula_common::FeatureLevel;
use ursula_common::cluster::{GroupRecord, NodeRecord, NodeState, unused_address};
use ursula_common::placement::SlotTable;
use ursula_proto::admin::v1::{GroupStatus, Progress, Role, Voters};
use ursula_proto::{PROTOCOL, PROTOCOL_MIN, cluster_id_bytes};
use ursula_stream_core::change_cluster;

use super::*;
use crate::cluster::Identity;

const GROUPS: u32 = 2;
/// The incarnation of an emptied directory. Other nodes have their id as incarnation.
const EMPTY: u64 = 77;

fn peers(count: u64) -> Vec<String> {
    (1..=count).map(|node| format!("node-{node}:4438")).collect()
}

fn identity(node: u64, incarnation: u64, cluster: Option<ClusterId>) -> Identity {
    Identity {
        node: NodeId(node),
        incarnation,
        groups: GROUPS,
        cores: 1,
        cluster,
        feature_level: FeatureLevel::LATEST,
        zone: None,
    }
}

fn new_node(incarnation: u64) -> NodeStatus {
    let (protocol, protocol_min) = (PROTOCOL, PROTOCOL_MIN);
    NodeStatus {
        node: 1,
        incarnation,
        groups: GROUPS,
        protocol,
        protocol_min,
        peers: peers(3),
        feature_level: FeatureLevel::LATEST.0,
        ..NodeStatus::default()
    }
}

fn founder(incarnation: u64, cluster: ClusterId) -> NodeStatus {
    NodeStatus { cluster: cluster_id_bytes(cluster), hosted: vec![GroupStatus::default()], ..new_node(incarnation) }
}

fn founded_id() -> ClusterId {
    let answers = [1, 2, 3].map(|node| Ok(new_node(node)));
    let Ok(Step::Join(cluster, _)) = found::next(&identity(1, 1, None), &peers(3), &answers) else { panic!("no join") };
    cluster
}

fn cluster() -> Cluster {
    let node = |id: u64| {
        let address = format!("node-{id}:4438").into();
        (NodeId(id), NodeRecord { address, incarnation: id, state: NodeState::Active, zone: None })
    };
    let group = |id| (GroupId(id), GroupRecord { replicas: [1, 2, 3].map(NodeId).into(), begun: true });
    Cluster {
        id: ClusterId(9),
        version: 5,
        nodes: (1..=3).map(node).collect(),
        slots: SlotTable::spread(GROUPS),
        groups: (0..=GROUPS).map(group).collect(),
        feature_level: FeatureLevel::LATEST,
    }
}

fn changed(cluster: &Cluster, change: ClusterChange) -> Cluster {
    change_cluster(cluster, ClusterOp { version: None, change }).expect("an accepted change").expect("an effect")
}

/// The answers of the members in `up`, whose groups are in place and led by node 1.
fn members(cluster: &Cluster, up: &[u64]) -> BTreeMap<NodeId, Answer> {
    let status = |id: NodeId| {
        let replica = |(group, record): (&GroupId, &GroupRecord)| GroupStatus {
            group: group.0,
            role: if id.0 == 1 { Role::Leader } else { Role::Follower }.into(),
            voters: vec![Voters { nodes: record.replicas.iter().map(|node| node.0).collect() }],
            learners: cluster.learners(*group).iter().map(|node| node.0).collect(),
            ..GroupStatus::default()
        };
        let hosted = cluster.groups.iter().filter(|(group, _)| cluster.hosts(id, **group)).map(replica).collect();
        NodeStatus { node: id.0, hosted, ..new_node(cluster.nodes[&id].incarnation) }
    };
    cluster.members().map(|id| (id, if up.contains(&id.0) { Ok(status(id)) } else { Err("down".to_owned()) })).collect()
}

/// The next step of an emptied directory at the address of node 3.
fn returns(node: u64, cluster: &Cluster, members: BTreeMap<NodeId, Answer>) -> Result<Step, String> {
    let answers = [members[&NodeId(1)].clone(), members[&NodeId(2)].clone(), Ok(new_node(EMPTY))];
    join::next(&identity(node, EMPTY, None), &peers(3), &answers, members, cluster.clone())
}

fn settles(cluster: &Cluster, up: &[u64]) -> Result<Option<ClusterChange>, String> {
    settle::next(&Survey::new(cluster.clone(), members(cluster, up)).expect("a survey"))
}

fn with_node(cluster: &Cluster, id: u64, address: &str) -> Cluster {
    changed(
        cluster,
        ClusterChange::AddNode(NewNode { id: NodeId(id), address: address.into(), incarnation: 1000 + id }),
    )
}

fn without_address(cluster: &Cluster, node: u64) -> Cluster {
    changed(cluster, ClusterChange::SetNodeAddress { node: NodeId(node), address: unused_address(NodeId(node)) })
}

#[track_caller]
fn waits<T: std::fmt::Debug>(outcome: Result<T, String>, words: &str) {
    assert!(outcome.as_ref().is_err_and(|reason| reason.contains(words)), "{outcome:?} instead of: {words}");
}

#[test]
fn founders_take_their_positions_and_derive_one_id() {
    let answers = [1, 2, 3].map(|node| Ok(new_node(node)));
    assert_eq!(found::next(&identity(1, 3, None), &peers(3), &answers), Ok(Step::Renumber(NodeId(3))));
    let step = found::next(&identity(3, 3, None), &peers(3), &answers);
    assert!(matches!(step, Ok(Step::Join(cluster, nodes)) if cluster == founded_id() && nodes.len() == 3));
}

#[test]
fn the_derived_id_does_not_change_between_releases() {
    let node = NewNode { id: NodeId(1), address: "a:1".into(), incarnation: 2 };
    assert_eq!(ClusterId::of_founders(&[node], 8).to_string(), "166abd9f7dfaf3d87b97f99cd59e430e");
}

#[test]
fn founding_needs_every_peer_with_the_same_settings() {
    let with_third = |third| found::next(&identity(1, 1, None), &peers(3), &[Ok(new_node(1)), Ok(new_node(2)), third]);
    waits(with_third(Err("refused".to_owned())), "waiting for node-3:4438 (refused)");
    waits(with_third(Ok(NodeStatus { peers: peers(4), ..new_node(3) })), "node-3:4438 has other `peers`");
    waits(with_third(Ok(NodeStatus { groups: 5, ..new_node(3) })), "node-3:4438 is set up for 5 groups");
    waits(with_third(Ok(NodeStatus { protocol_min: PROTOCOL + 1, ..new_node(3) })), "not compatible");
    waits(with_third(Ok(new_node(1))), "both lead to this node");
    waits(with_third(Ok(new_node(2))), "lead to one data directory");
    waits(found::next(&identity(1, 8, None), &peers(1), &[Ok(new_node(1))]), "add its own");
}

#[test]
fn one_surviving_directory_prevents_a_second_cluster() {
    let answers = [Ok(new_node(EMPTY)), Ok(new_node(EMPTY + 1)), Ok(founder(3, founded_id()))];
    waits(found::next(&identity(1, EMPTY, None), &peers(3), &answers), "node-3:4438 belongs to cluster");
}

#[test]
fn the_first_node_creates_the_meta_group_after_all_have_joined() {
    let id = founded_id();
    let next = |node, answers: &[Answer]| found::next(&identity(node, node, Some(id)), &peers(3), answers);
    waits(next(1, &[Ok(founder(1, id)), Ok(founder(2, id)), Ok(new_node(3))]), "waiting for node-3:4438 to join");
    let mut all = [1, 2, 3].map(|node| Ok(founder(node, id)));
    assert_eq!(next(1, &all), Ok(Step::CreateMetaGroup([1, 2, 3].map(NodeId).into())));
    waits(next(2, &all), "leader of the meta group");

    let leader = GroupStatus { term: 1, role: Role::Leader.into(), ..GroupStatus::default() };
    all[1] = Ok(NodeStatus { hosted: vec![leader], ..founder(2, id) });
    waits(next(1, &all), "leader of the meta group");
    assert!(matches!(next(2, &all), Ok(Step::Propose(_, ClusterOp { change: ClusterChange::Form(_), .. }))));
    all[0] = Ok(new_node(1));
    waits(found::next(&identity(1, 1, None), &peers(3), &all), "outdated copy");
}

#[test]
fn an_empty_directory_replaces_its_node_under_a_new_id() {
    let (mut cluster, mut node) = (cluster(), 1);
    let joined = loop {
        match returns(node, &cluster, members(&cluster, &[1, 2])).expect("a step") {
            Step::Renumber(id) => node = id.0,
            Step::Propose(_, op) => {
                assert_eq!(op.version, Some(cluster.version));
                cluster = changed(&cluster, op.change);
            }
            Step::Join(id, _) => break id,
            Step::CreateMetaGroup(_) => panic!("a second meta group"),
        }
    };
    assert_eq!((joined, node), (cluster.id, 103));
    while let Some(change) = settles(&cluster, &[1, 2, 103]).expect("no wait") {
        assert!(settle::has_work(&cluster));
        cluster = changed(&cluster, change);
    }
    assert!(!settle::has_work(&cluster));
    assert_eq!(Vec::from_iter(cluster.members()), [1, 2, 103].map(NodeId));
    assert_eq!(cluster.groups_of(NodeId(103)).count(), 3);
    assert_eq!(&*cluster.nodes[&NodeId(103)].address, "node-3:4438");
}

#[test]
fn a_node_is_replaced_only_if_it_is_gone_and_the_others_have_a_quorum() {
    let cluster = cluster();
    waits(returns(1, &cluster, members(&cluster, &[1])), "cannot replace node 3 yet: group 0 has only 1 of 3 voters");
    waits(returns(1, &cluster, members(&cluster, &[1, 2, 3])), "it has answered a moment ago");
    let mut heard = members(&cluster, &[1, 2]);
    let leader = heard.get_mut(&NodeId(1)).expect("node 1").as_mut().expect("an answer");
    leader.hosted[1].progress.push(Progress { node: 3, matched: 1, silent_ms: Some(100) });
    waits(returns(1, &cluster, heard), "it has answered a moment ago");
}

#[test]
fn a_copy_from_before_the_join_is_refused() {
    let mut cluster = cluster();
    cluster.nodes.get_mut(&NodeId(3)).expect("node 3").incarnation = EMPTY;
    waits(returns(3, &cluster, members(&cluster, &[1, 2])), "outdated copy of that of node 3");
}

#[test]
fn groups_stay_until_the_replacement_follows_the_meta_group() {
    let cluster = without_address(&cluster(), 3);
    waits(settles(&cluster, &[1, 2]), "waiting for the replacement of node 3");
    waits(settles(&with_node(&cluster, 103, "node-3:4438"), &[1, 2]), "node 103 is fetching");
}

#[test]
fn a_new_node_gets_no_groups_while_another_is_drained() {
    let grown = with_node(&cluster(), 4, "node-4:4438");
    assert!(settle::has_work(&grown));
    assert!(matches!(settles(&grown, &[1, 2, 3, 4]), Ok(Some(ClusterChange::Place(_)))));
    let drained = changed(&grown, ClusterChange::SetNodeState { node: NodeId(2), state: NodeState::Draining });
    waits(settles(&drained, &[1, 2, 3, 4]), "node 2 is drained");
}

#[tokio::test(start_paused = true)]
async fn a_founder_listens_for_calls_before_it_joins() {
    let metrics = crate::metrics::Metrics::new(1).expect("metrics");
    let peers =
        crate::replication::peers::Peers::new(NodeId(1), EMPTY, None, ursula_common::workers::Workers::here(), metrics);
    let predecessor = Predecessor::new(peers, None);
    sleep(Duration::from_millis(2900)).await;
    assert!(predecessor.check_none().await.is_err_and(|reason| reason.starts_with("waiting for calls")));
    sleep(Duration::from_millis(100)).await;
    assert_eq!(predecessor.check_none().await, Ok(()));
}
