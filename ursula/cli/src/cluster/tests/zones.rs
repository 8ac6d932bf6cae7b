//! Zones and the weaknesses of a placement in `ursula cluster status`.

use super::super::zones::are_recorded;
use super::*;

/// A cluster that was placed without zones. Each node reports the zone that its letter names; `-` is none.
fn in_zones(letters: &str, groups: u32) -> View {
    let mut view = view(letters.len() as u64, groups);
    for (status, letter) in view.nodes.values_mut().flatten().zip(letters.chars()) {
        status.zone = (letter != '-').then(|| letter.to_string());
    }
    view
}

#[test]
fn gives_no_advice_on_placement_during_a_replacement() {
    let mut view = in_zones("aab", 1);
    assert!(status::text(&view, Paint::new(Color::Never)).contains("add a node in a third zone"));
    let address = ursula_common::cluster::unused_address(NodeId(3));
    view.survey.cluster.nodes.get_mut(&NodeId(3)).expect("node 3").address = address;
    assert!(!status::text(&view, Paint::new(Color::Never)).contains("add a node in a third zone"));
}

#[test]
fn the_address_column_grows_with_the_longest_address() {
    let mut view = in_zones("abc", 1);
    view.survey.cluster.nodes.get_mut(&NodeId(1)).expect("node 1").address =
        "node-0.nodes.streams.svc.local:4438".into();
    let text = status::text(&view, Paint::new(Color::Never));
    assert!(text.contains("\n1     node-0.nodes.streams.svc.local:4438  a     active"), "{text}");
    assert!(text.contains("\n2     node-2:4438                          b     active"), "{text}");
}

#[test]
fn shows_zones_and_the_groups_that_the_loss_of_one_stops() {
    let view = in_zones("aab", 1);
    assert_eq!(
        status::text(&view, Paint::new(Color::Never)),
        "\
cluster 000000000000000000000000000000ab, version 7

node  address                     zone  state     replicas  leads       log      free  version
1     node-1:4438                 a     active           2      2         -         -  0.1.0
2     node-2:4438                 a     active           2      0         -         -  0.1.0
3     node-3:4438                 b     active           2      0         -         -  0.1.0

group  leader  term  replicas          lag  not offloaded  in progress
meta   1       3     1 2 3               0              -
1      1       3     1 2 3               0              -

the loss of zone a would stop groups meta, 1

the nodes are in only two zones, so the loss of one stops groups: add a node in a third zone
"
    );
    let value = status::value(&view);
    assert_eq!([&value["nodes"][2]["zone"], &value["groups"][1]["stopped_by_zone"]], ["b", "a"]);
}

#[test]
fn the_check_fails_only_for_what_an_operator_can_mend() {
    for (letters, groups) in [("---", 1), ("----", 4), ("abc", 8), ("aaa", 8), ("a", 1)] {
        assert_eq!(status::problems(&in_zones(letters, groups)), [""; 0], "{letters}");
    }
    for (letters, groups, words) in [
        ("aabc", 4, "too many replicas share a zone in groups meta, "),
        ("aab", 4, "only two zones"),
        ("ab", 1, "a single replica"),
        ("ab-", 4, "no zone is known for node 3,"),
        ("------", 2, "too few groups for the nodes: only 2 of 6 nodes can lead"),
    ] {
        let problems = status::problems(&in_zones(letters, groups));
        assert!(matches!(&problems[..], [problem] if problem.contains(words)), "{letters}: {problems:?}");
    }
}

#[test]
fn the_record_counts_only_for_a_node_that_is_down() {
    let mut view = in_zones("a-c", 1);
    view.cluster.nodes.values_mut().for_each(|node| node.zone = "old".parse().ok());
    down(&mut view, 3);
    let value = status::value(&view);
    assert_eq!([0, 1, 2].map(|node| value["nodes"][node]["zone"].as_str()), [Some("a"), None, Some("old")]);
}

#[test]
fn commands_wait_for_the_record_of_each_zone() {
    let (mut view, nodes) = (in_zones("-b-", 1), (1..=3).map(NodeId).collect());
    assert_eq!(are_recorded(&view, &nodes), Err("the cluster is recording the zone of node 2".to_owned()));
    view.cluster.nodes.get_mut(&NodeId(2)).expect("a node").zone = "b".parse().ok();
    assert_eq!(are_recorded(&view, &nodes), Ok(()));
}

#[test]
fn advises_a_zone_for_a_node_that_is_down_without_a_record() {
    let mut view = in_zones("abc", 1);
    down(&mut view, 3);

    assert!(status::problems(&view).iter().any(|problem| problem.contains("set `zone`")));
}
