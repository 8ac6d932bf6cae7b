//! Simulates seeds of the scenario `formation`, and checks its model with planted errors.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::process::Command;

use ursula_common::cluster::{Cluster, GroupRecord, NodeRecord, NodeState, unused_address};
use ursula_common::placement::SlotTable;
use ursula_common::{ClusterId, FeatureLevel, GroupId, NodeId, wire};
use ursula_proto::admin::v1::{GroupStatus, NodeStatus, Role, Voters};
use ursula_proto::cluster_id_bytes;
use ursula_simulation::Model;

/// Seeds are simulated until each situation was reached, but no more than these.
const SEEDS: Range<u64> = 1..200;

/// What the scenario counts.
const SITUATIONS: [&str; 18] = [
    "added_nodes",
    "complete_clusters",
    "crashes_at_calls",
    "faults_in_founding",
    "faults_in_joining",
    "hidden_survivors",
    "longer_lists",
    "losses_in_founding",
    "lost_newcomers",
    "lost_quorums",
    "new_clusters",
    "overlapping_losses",
    "replacements",
    "short_lists",
    "total_losses",
    "waiting_nodes",
    "wrong_groups",
    "wrong_lists",
];

/// The output of a seed that passes.
fn simulate(seed: u64, flags: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ursula-simulate"));
    let output =
        command.args(["--scenario", "formation", "--seed", &seed.to_string()]).args(flags).output().expect("it runs");
    assert!(output.status.success(), "see: ursula-simulate --scenario formation --verbose --seed {seed}\n{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
#[ignore = "slow"]
fn seeds_pass_and_reach_every_situation() {
    let mut missed = BTreeSet::from(SITUATIONS);
    for seed in SEEDS {
        if missed.is_empty() {
            break;
        }
        let output = simulate(seed, &[]);
        let counts = output.lines().filter_map(|line| line.strip_prefix("checked: ")).flat_map(|line| line.split(", "));
        let reached: Vec<&str> = counts.filter_map(|count| Some(count.split_once(' ')?.1)).collect();
        missed.retain(|situation| !reached.contains(situation));
    }
    assert!(missed.is_empty(), "no seed reaches {missed:?}");
}

#[test]
#[ignore = "slow"]
fn a_seed_determines_the_formation() {
    let first = simulate(1, &["--trace"]);
    assert!(first.contains("fingerprint"), "{first}");
    assert_eq!(first, simulate(1, &["--trace"]));
}

fn address(host: usize) -> String {
    format!("node-{host}:4438")
}

fn record(host: usize, incarnation: u64) -> NodeRecord {
    NodeRecord { address: address(host).into(), incarnation, state: NodeState::Active, zone: None }
}

/// A cluster of nodes 1 to 5 on hosts 0 to 4, with the incarnations `first` to `first + 4`. Group 1 is on nodes 1 to 3.
fn cluster(first: u64) -> Cluster {
    let group = |nodes: u64| GroupRecord { replicas: (1..=nodes).map(NodeId).collect(), begun: true };
    Cluster {
        id: ClusterId(first.into()),
        version: 1,
        nodes: (0..5).map(|host| (NodeId(host as u64 + 1), record(host, first + host as u64))).collect(),
        slots: SlotTable::spread(1),
        groups: BTreeMap::from([(GroupId::META, group(5)), (GroupId(1), group(3))]),
        feature_level: FeatureLevel::NONE,
    }
}

/// The status of a member whose groups are in place.
fn member(cluster: &Cluster, node: u64) -> NodeStatus {
    let replica = |group: GroupId| {
        let nodes: Vec<u64> = cluster.groups[&group].replicas.iter().map(|node| node.0).collect();
        let role = if nodes[0] == node { Role::Leader } else { Role::Follower };
        GroupStatus { group: group.0, role: role.into(), voters: vec![Voters { nodes }], ..GroupStatus::default() }
    };
    NodeStatus {
        node,
        cluster: cluster_id_bytes(cluster.id),
        state: wire::cluster::encode(cluster).into(),
        hosted: cluster.groups_of(NodeId(node)).map(replica).collect(),
        ..empty(cluster.nodes[&NodeId(node)].incarnation)
    }
}

fn empty(incarnation: u64) -> NodeStatus {
    NodeStatus { node: 1, incarnation, ..NodeStatus::default() }
}

/// The model of `cluster(10)`.
fn complete_model() -> Model {
    let mut model = Model::new((0..5).map(address).collect());
    for host in 0..5 {
        assert_eq!(model.observe(host, member(&cluster(10), host as u64 + 1)), Ok(true));
    }
    assert_eq!(model.check_complete(5), Ok(()));
    model
}

/// The model of `cluster(10)`, after these hosts have lost their disks. Host 0 runs again, with the incarnation 20.
fn model_after(losses: &[usize]) -> Model {
    let mut model = complete_model();
    model.lose(losses);
    assert_eq!(model.observe(0, empty(20)), Ok(true));
    model
}

/// `cluster(10)` with another address for this node.
fn without_address(node: u64) -> Cluster {
    let mut cluster = Cluster { version: 2, ..cluster(10) };
    cluster.nodes.entry(NodeId(node)).and_modify(|record| record.address = unused_address(NodeId(node)));
    cluster
}

/// `cluster(10)` with the directory 20 as the replacement of node 1.
fn with_replacement() -> Cluster {
    let mut cluster = without_address(1);
    cluster.nodes.insert(NodeId(101), record(0, 20));
    cluster
}

#[track_caller]
fn assert_reports<T: std::fmt::Debug>(result: Result<T, String>, violation: &str) {
    assert!(result.as_ref().is_err_and(|text| text.contains(violation)), "{result:?}");
}

#[test]
fn reports_a_second_cluster_only_while_a_directory_of_the_first_survives() {
    assert_reports(model_after(&[0, 1, 2, 3]).observe(0, member(&cluster(20), 1)), "a second cluster");
    assert_eq!(model_after(&[0, 1, 2, 3, 4]).observe(0, member(&cluster(20), 1)), Ok(true));
}

#[test]
fn reports_an_empty_directory_under_an_old_id() {
    let returned = NodeStatus { cluster: cluster_id_bytes(cluster(10).id), ..empty(20) };
    assert_reports(model_after(&[0]).observe(0, returned), "the id 1 belongs to two directories");
}

#[test]
fn reports_a_replacement_only_if_a_group_has_no_quorum() {
    assert_reports(model_after(&[0, 1]).observe(4, member(&with_replacement(), 5)), "group 1 has no quorum");
    assert_eq!(model_after(&[0, 3]).observe(4, member(&with_replacement(), 5)), Ok(true));
}

#[test]
fn a_starting_node_still_has_the_replicas_that_it_does_not_report() {
    let starting = |node| NodeStatus { state: Default::default(), hosted: Vec::new(), ..member(&cluster(10), node) };
    let first_report = NodeStatus { hosted: Vec::new(), ..member(&with_replacement(), 5) };
    let after_restarts = |losses: &[usize]| {
        let mut model = model_after(losses);
        for host in (1..5).filter(|host| !losses.contains(host)) {
            assert_eq!(model.observe(host, starting(host as u64 + 1)), Ok(true));
        }
        model.observe(4, first_report.clone())
    };
    assert_eq!(after_restarts(&[0]), Ok(true));
    assert_reports(after_restarts(&[0, 1]), "group 1 has no quorum");
}

#[test]
fn a_deleted_replica_does_not_count_for_a_quorum() {
    let mut moved = Cluster { version: 2, ..cluster(10) };
    moved.groups.entry(GroupId(1)).and_modify(|record| record.replicas = [1, 2, 4].map(NodeId).into());
    let mut model = complete_model();
    // Node 3 deletes its replica, whose voters would have kept a quorum.
    for host in 0..5 {
        assert_eq!(model.observe(host, member(&moved, host as u64 + 1)), Ok(true));
    }
    model.lose(&[0, 3]);
    assert_eq!(model.observe(0, empty(20)), Ok(true));
    let replaced = Cluster { version: 3, groups: moved.groups, ..with_replacement() };
    assert_reports(model.observe(4, member(&replaced, 5)), "group 1 has no quorum");
}

#[test]
fn reports_the_replacement_of_an_intact_node() {
    assert_reports(model_after(&[0]).observe(4, member(&without_address(2), 5)), "node 2 is replaced");
}

#[test]
fn a_cluster_is_incomplete_until_the_former_node_is_removed() {
    let mut model = model_after(&[0]);
    assert_reports(model.check_complete(5), "is no member");
    assert_eq!(model.observe(0, member(&with_replacement(), 101)), Ok(true));
    assert_reports(model.check_complete(5), "node 1 is not removed");
}
