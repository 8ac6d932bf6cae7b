//! Checks before changes, and the output of `ursula cluster status`.

mod damage;
mod zones;

use std::collections::BTreeMap;

use clap::Parser;
use ursula_common::cluster::{Cluster, GroupRecord, NodeRecord, NodeState, unused_address};
use ursula_common::placement::SlotTable;
use ursula_common::placement::plan::plan;
use ursula_common::{ClusterId, GroupId, Zones};
use ursula_proto::admin::v1::{Disk, FoldReport, FoldStatus, GroupStatus, NodeStatus, Progress, Role, Voters};
use ursula_proto::survey::Survey;
use ursula_proto::{Dialer, PROTOCOL, PROTOCOL_MIN};

use super::paint::{Color, Paint, size};
use super::view::View;
use super::*;

#[derive(Debug, Parser)]
struct Line {
    #[command(flatten)]
    arguments: ClusterArguments,
}

/// A healthy cluster.
fn view(nodes: u64, groups: u32) -> View {
    let ids = (1..=nodes).map(NodeId);
    let new = (0..=groups).map(|group| (GroupId(group), Vec::new())).collect();
    let placement = plan(&ids.clone().collect(), &Zones::new(), &new);
    let record = |id: NodeId| NodeRecord {
        address: format!("node-{id}:4438").into(),
        incarnation: id.0,
        state: NodeState::Active,
        zone: None,
    };
    let cluster = Cluster {
        id: ClusterId(0xab),
        version: 7,
        feature_level: ursula_common::FeatureLevel::NONE,
        nodes: ids.clone().map(|id| (id, record(id))).collect(),
        slots: SlotTable::spread(groups),
        groups: placement.into_iter().map(|(id, replicas)| (id, GroupRecord { replicas, begun: true })).collect(),
    };
    let nodes = ids.map(|id| (id, Ok(status(&cluster, id)))).collect();
    View { dialer: Dialer::default(), survey: Survey { cluster, nodes } }
}

fn status(cluster: &Cluster, id: NodeId) -> NodeStatus {
    let hosted = |(group, record): (&GroupId, &GroupRecord)| {
        let leads = record.replicas.first() == Some(&id);
        GroupStatus {
            group: group.0,
            role: if leads { Role::Leader } else { Role::Follower }.into(),
            term: 3,
            voters: vec![Voters { nodes: record.replicas.iter().map(|node| node.0).collect() }],
            learners: cluster.learners(*group).iter().map(|node| node.0).collect(),
            ..GroupStatus::default()
        }
    };
    NodeStatus {
        node: id.0,
        incarnation: id.0,
        version: "0.1.0".to_owned(),
        protocol: PROTOCOL,
        protocol_min: PROTOCOL_MIN,
        groups: cluster.data_groups(),
        hosted: cluster.groups.iter().filter(|(group, _)| cluster.hosts(id, **group)).map(hosted).collect(),
        ..NodeStatus::default()
    }
}

#[test]
fn only_a_node_without_a_cluster_is_told_to_create_one() {
    let new = NodeStatus { node: 2, ..NodeStatus::default() };
    assert!(view::without_cluster(&new, "node-2:4438").contains("`ursula cluster init`"));
    let restarted = NodeStatus { cluster: ursula_proto::cluster_id_bytes(ClusterId(0xab)), ..new };
    let text = view::without_cluster(&restarted, "node-2:4438");
    assert!(text.starts_with("node 2 at node-2:4438 is starting") && !text.contains("init"), "{text}");
}

fn down(view: &mut View, node: u64) {
    view.nodes.insert(NodeId(node), Err("no answer".to_owned()));
}

#[track_caller]
fn refused(outcome: Result<(), Failure>, words: &str) {
    let Err(Failure { text, end: crate::failure::End::Refused, .. }) = outcome else {
        panic!("{outcome:?} instead of: {words}")
    };
    assert!(text.contains(words), "{text}");
}

#[test]
fn parses_ids_with_addresses() {
    let parse = |text: &str| text.parse::<NodeAt>();
    assert_eq!(parse("3=[::1]:4438"), Ok(NodeAt { id: NodeId(3), address: "[::1]:4438".to_owned() }));
    for wrong in ["", "1", "1=", "1=host", "0=h:1", "x=h:1", "1=:1", "1=h:0", "1=h:99999"] {
        assert!(parse(wrong).is_err_and(|error| error.contains("ID=HOST:PORT")), "{wrong}");
    }
}

#[test]
fn parses_commands() {
    for line in [
        "x init --node 1=a:1 --node 2=b:1 --groups 4 --dry-run",
        "x status --address h:1 --output json",
        "x status --watch",
        "x status --watch 5 --color never",
        "x add-node --node 4=d:1 --timeout 5",
        "x remove-node 4 --dry-run",
        "x replace-node 4 --node 5=e:1",
        "x set-address --node 2=e:1 --dry-run",
        "x rebalance --dry-run",
        "x drain 2 --address h:1",
        "x undrain 2",
    ] {
        assert!(Line::try_parse_from(line.split(' ')).is_ok(), "{line}");
    }
    assert!(Line::try_parse_from(["x", "init"]).is_err(), "nodes are needed");
}

#[test]
fn refuses_another_node_or_version() {
    let at = NodeAt { id: NodeId(2), address: "node-2:4438".to_owned() };
    let view = view(3, 2);
    let status = |id| view.nodes[&NodeId(id)].clone().expect("a status");
    let of = |id| NodeStatus { version: "0.5.0".to_owned(), feature_level: 4, ..status(id) };
    assert_eq!(checks::is_named_node(&at, &of(2)), Ok(()));
    refused(checks::is_named_node(&at, &of(3)), "is node 3, not 2");
    let older = NodeStatus { version: "0.4.0".to_owned(), ..of(2) };
    refused(checks::is_named_node(&at, &older), "upgrade all servers to 0.5.0 first");
    let newer = NodeStatus { protocol: 9, protocol_min: 8, ..of(2) };
    refused(checks::is_named_node(&at, &newer), "protocol 8 to 9");
    assert_eq!(checks::are_compatible(&[of(1), NodeStatus { protocol: 8, ..of(2) }]), Ok(()));
    refused(checks::are_compatible(&[of(1), newer]), "node 1 runs version 0.5.0 and node 2");
}

#[test]
fn refuses_to_lose_a_majority() {
    let mut view = view(3, 2);
    assert_eq!(checks::groups_can_change(&view), Ok(()));
    assert_eq!(checks::have_majority_without_node(&view, NodeId(1)), Ok(()));
    down(&mut view, 2);
    refused(checks::groups_can_change(&view), "group 2 has no leader");
    assert_eq!(view.electing(), Some(GroupId(2)), "its majority answers");
    // The other nodes elect a leader.
    let Some(Ok(status)) = view.nodes.get_mut(&NodeId(3)) else { panic!("no status") };
    status.hosted[2].set_role(Role::Leader);
    status.hosted[2].term = 4;
    assert_eq!(checks::groups_can_change(&view), Ok(()));
    assert_eq!(view.electing(), None);
    refused(checks::have_majority_without_node(&view, NodeId(1)), "has only 1 of 3 voters without node 1");
    assert_eq!(checks::have_majority_without_node(&view, NodeId(2)), Ok(()));
}

#[test]
fn refuses_to_lose_a_copy() {
    let view = view(3, 2);
    let ids = |ids: &[u64]| ids.iter().map(|id| NodeId(*id)).collect();
    refused(checks::enough_nodes(&view, &ids(&[1, 2])), "the data has 3 copies, and only 2 nodes");
    assert_eq!(checks::enough_nodes(&view, &ids(&[1, 2, 4])), Ok(()));
    refused(checks::enough_nodes(&self::view(1, 2), &ids(&[])), "1 copies, and only 0 nodes");
}

#[test]
fn refuses_other_changes_while_a_node_is_drained() {
    let mut view = view(4, 2);
    view.cluster.nodes.get_mut(&NodeId(2)).expect("a node").state = NodeState::Draining;
    refused(checks::no_node_is_drained(&view, None), "ursula cluster undrain 2");
    assert_eq!(checks::no_node_is_drained(&view, Some(NodeId(2))), Ok(()));
    view.cluster.nodes.get_mut(&NodeId(2)).expect("a node").state = NodeState::Removed;
    assert_eq!(checks::no_node_is_drained(&view, None), Ok(()));
    assert!(checks::member(&view, NodeId(2)).is_err_and(|failure| failure.text.contains("it has nodes 1, 3, 4")));
}

#[test]
fn reports_changes_in_progress() {
    let mut view = view(4, 2);
    assert_eq!(change::all_in_place(&view), Ok(()));
    assert!(!checks::is_free(&view, NodeId(4)));
    let record = view.cluster.groups.get_mut(&GroupId(1)).expect("a group");
    record.replicas = [1, 2, 4].map(NodeId).to_vec();
    let missing = change::all_in_place(&view).expect_err("a change in progress");
    assert!(missing.starts_with("2 of 3 groups are in place; group 1: "), "{missing}");
    assert!(status::text(&view, Paint::new(Color::Never)).contains("its members are changing"));
}

#[test]
fn reports_a_restarted_node_until_it_has_caught_up() {
    let mut view = view(3, 2);
    assert_eq!(status::problems(&view), [""; 0]);
    let follower = *view.cluster.groups[&GroupId(1)].replicas.last().expect("a replica");
    let expected = [format!("node {follower} is catching up in group 1: wait before you stop another node")];
    let mut restarted = status(&view.cluster, follower);
    restarted.hosted.iter_mut().for_each(|replica| replica.catching_up = replica.group == 1);
    view.nodes.insert(follower, Ok(restarted.clone()));
    assert_eq!(status::problems(&view), expected);
    // A replica is not listed while it replays its log.
    restarted.hosted.retain(|replica| replica.group != 1);
    view.nodes.insert(follower, Ok(restarted));
    assert_eq!(status::problems(&view), expected);
}

#[test]
fn a_drain_waits_for_a_restarted_node_that_the_majority_needs() {
    let mut view = view(3, 2);
    let replicas = view.cluster.groups[&GroupId(1)].replicas.clone();
    let (drained, behind) = (replicas[0], replicas[2]);
    assert_eq!(checks::others_have_caught_up(&view, drained), Ok(()));

    let mut restarted = status(&view.cluster, behind);
    restarted.hosted.iter_mut().for_each(|replica| replica.catching_up = replica.group == 1);
    view.nodes.insert(behind, Ok(restarted));

    let reason = format!("node {behind} is catching up in group 1, which needs it without node {drained}");
    assert_eq!(checks::others_have_caught_up(&view, drained), Err(reason));
    assert_eq!(checks::others_have_caught_up(&view, behind), Ok(()), "that node itself can be stopped");
}

#[test]
fn moves_groups_to_a_new_node() {
    let view = view(3, 4);
    let moved = change::moves(&view, &(1..=4).map(NodeId).collect(), &Zones::new());
    let new: usize = moved.values().flatten().filter(|node| **node == NodeId(4)).count();
    assert_eq!(new, 3);
    assert!(change::moves(&view, &(1..=3).map(NodeId).collect(), &Zones::new()).is_empty());
}

#[test]
fn prints_the_status() {
    let mut view = view(3, 2);
    down(&mut view, 3);
    let Some(Ok(first)) = view.nodes.get_mut(&NodeId(1)) else { panic!("no status") };
    first.disk = Some(Disk { log_bytes: 192 << 20, free_bytes: 3 << 30, full: false });
    first.store_failing = Some(true);
    let progress = [(2, 1000), (3, 925)].map(|(node, matched)| Progress { node, matched, silent_ms: None });
    first.hosted[1].last = 1000;
    first.hosted[1].progress = progress.to_vec();
    first.hosted[1].unpacked_bytes = Some(1024);
    assert_eq!(
        status::text(&view, Paint::new(Color::Never)),
        "\
cluster 000000000000000000000000000000ab, version 7

node  address                     state     replicas  leads       log      free  version
1     node-1:4438                 active           3      2 192.0 MiB   3.0 GiB  0.1.0
2     node-2:4438                 active           3      1         -         -  0.1.0
3     node-3:4438                 active           3      0         -         -  does not answer: no answer

group  leader  term  replicas          lag  not offloaded  in progress
meta   1       3     1 2 3               0              -
1      1       3     1 2 3              75        1.0 KiB
2      2       3     2 1 3               0              -

node 1 cannot use the object store: its log has the reason
"
    );
    let value = status::value(&view);
    assert_eq!(value["nodes"][2]["unreachable"], "no answer");
    assert_eq!(value["groups"][1]["in_place"], true);
    assert_eq!((&value["groups"][1]["behind"], &value["nodes"][0]["store_failing"]), (&75.into(), &true.into()));
    let coloured = status::text(&view, Paint::new(Color::Always));
    assert!(coloured.contains("\x1b[31mdoes not answer: no answer\x1b[0m"), "{coloured}");
    assert_eq!(BTreeMap::from_iter(value["groups"][0].as_object().expect("an object").clone())["leader"], 1);
}

#[test]
fn the_status_names_the_nodes_whose_setting_limits_the_feature_level() {
    let mut view = view(3, 2);
    let text = |view: &View| status::text(view, Paint::new(Color::Never));
    assert!(!text(&view).contains("feature_level_max"), "an earlier version has a lower level without the setting");
    for node in view.nodes.values_mut().flatten() {
        node.version = env!("CARGO_PKG_VERSION").to_owned();
        node.feature_level = if node.node == 2 { 0 } else { ursula_common::FeatureLevel::LATEST.0 };
    }
    assert!(text(&view).contains("`feature_level_max` of node 2 keeps"), "{}", text(&view));
    assert_eq!(status::problems(&view), Vec::<String>::new());
    view.cluster.feature_level = ursula_common::FeatureLevel::LATEST;
    assert!(text(&view).contains("`feature_level_max` of node 2 is below the level"), "{}", text(&view));
}

#[test]
fn the_status_says_what_waits_for_a_drained_node() {
    let mut view = view(4, 2);
    for node in [1, 3].map(NodeId) {
        view.cluster.nodes.entry(node).and_modify(|record| record.state = NodeState::Draining);
    }
    view.cluster.nodes.entry(NodeId(3)).and_modify(|record| record.address = unused_address(NodeId(3)));
    let text = status::text(&view, Paint::new(Color::Never));
    assert!(text.contains("node 1 is drained: rebalancing and the replacement of lost disks wait"), "{text}");
    assert!(!text.contains("node 3 is drained"), "{text}");
}

#[test]
fn a_damaged_object_is_a_problem() {
    let mut view = view(3, 2);
    assert!(status::problems(&view).is_empty());
    let Some(Ok(first)) = view.nodes.get_mut(&NodeId(1)) else { panic!("no status") };
    first.hosted[1].damaged_objects = vec!["object x is not there".to_owned()];
    assert_eq!(status::problems(&view), ["group 1: object x is not there"]);
    assert_eq!(status::value(&view)["groups"][1]["damaged_objects"][0], "object x is not there");
}

#[test]
fn exit_codes() {
    use crate::failure::End;
    let ends = [End::Unread, End::Refused, End::Late, End::Unknown, End::Interrupted];
    assert_eq!(ends.map(|end| Failure::of(end, "").exit_code()), [0, 1, 3, 4, 130]);
}

#[test]
fn prints_sizes_with_units() {
    let sizes = [0, 1023, 1024, 1536, 200 << 20, 5 << 40].map(size);
    assert_eq!(sizes, ["0 B", "1023 B", "1.0 KiB", "1.5 KiB", "200.0 MiB", "5.0 TiB"]);
}

#[test]
fn the_status_combines_the_folds_of_all_gateways() {
    let fold =
        |name: &str, busy_ms| FoldStatus { bucket: "shop".into(), name: name.into(), busy_ms, ..FoldStatus::default() };
    let problem = Some("a/1: trap:\n\x1b[2J".to_owned());
    let failing = FoldStatus { lag_bytes: 8, failing_streams: 2, problem, ..fold("failing", 100) };
    let reports = vec![
        FoldReport { gateway: 1, folds: vec![fold("cheap", 300), fold("dear", 1000), failing.clone()] },
        FoldReport { gateway: 2, folds: vec![fold("dear", 500), failing] },
    ];
    let mut view = view(3, 2);
    view.nodes.values_mut().flatten().for_each(|node| node.fold_reports = reports.clone());
    let text = status::text(&view, Paint::new(Color::Never));
    let expected = "
fold                                      busy       lag  failing  problem
shop/failing                             0.2 s       8 B        2  a/1: trap:  [2J
shop/dear                                1.5 s       0 B        0
shop/cheap                               0.3 s       0 B        0
";
    assert!(text.ends_with(expected), "{text}");
    assert_eq!(status::problems(&view), [""; 0], "the program of a user is no problem of the cluster");
}

#[test]
fn drain_waits_for_the_elections_after_a_transfer() {
    let led_by = |leader: Option<u64>| {
        let mut view = view(3, 1);
        for status in view.nodes.values_mut().flatten() {
            let role = if Some(status.node) == leader { Role::Leader } else { Role::Follower };
            status.hosted.iter_mut().for_each(|replica| replica.set_role(role));
        }
        view
    };
    let elections_end = std::cell::Cell::new(None);
    let drained = |leader| nodes::is_drained(&led_by(leader), NodeId(1), &elections_end);
    let (leads, elects) = (Err("node 1 still leads 2 groups".into()), Err("group 0 is electing a leader".into()));
    assert_eq!([Some(1), None].map(drained), [leads.clone(), elects.clone()]);
    // An election that does not end is given up, and one after a return to the node is not.
    elections_end.set(Some(tokio::time::Instant::now()));
    assert_eq!([None, Some(1), None, Some(2)].map(drained), [Ok(()), leads, elects, Ok(())]);
}
