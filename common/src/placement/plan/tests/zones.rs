//! Plans for nodes in zones, compared with a search through all placements, and what a review says about them.

use super::super::plan;
use super::*;
use crate::placement::review::{Review, review};

/// Nodes from 1 on, each in the zone that its letter names; `-` is a node without a zone.
fn cluster(letters: &str) -> (BTreeSet<NodeId>, Zones) {
    let zone =
        |(id, letter): (u64, char)| Some((NodeId(id), letter.to_string().parse().ok().filter(|_| letter != '-')?));
    (set(1..=letters.len() as u64), (1..).zip(letters.chars()).filter_map(zone).collect())
}

fn letters(dice: &mut Dice, nodes: usize) -> String {
    let kinds = 1 + dice.below(5);
    (0..nodes).map(|_| ['a', 'b', 'c', '-', 'd'][dice.below(kinds)]).collect()
}

/// The number of zones of some nodes.
fn width<'a>(zones: &Zones, nodes: impl IntoIterator<Item = &'a NodeId>) -> usize {
    nodes.into_iter().map(|node| zones.get(node).ok_or(node)).collect::<BTreeSet<_>>().len()
}

fn data(placement: &Placement) -> impl Iterator<Item = &Vec<NodeId>> {
    placement.iter().filter(|(group, _)| **group != GroupId::META).map(|(_, replicas)| replicas)
}

fn squared_loads(nodes: &BTreeSet<NodeId>, placement: &Placement) -> usize {
    counts(nodes, data(placement).flatten()).values().map(|load| load * load).sum()
}

#[test]
fn random_clusters_survive_the_loss_of_a_zone_whenever_they_can() {
    for seed in 0..120 {
        let mut dice = Dice(seed);
        let mut now = new(1 + dice.below(16) as u32);
        // Nodes come, go and change their zones.
        for _ in 0..5 {
            let count = 1 + dice.below(9);
            let (nodes, zones) = cluster(&letters(&mut dice, count));
            let next = plan(&nodes, &zones, &now);
            let what = format!("seed {seed}: {zones:?}: {now:?} to {next:?}");
            assert!(next.keys().eq(now.keys()), "{what}");
            assert!(data(&next).all(|replicas| replicas.len() == replication_factor(count)), "{what}");
            for replicas in next.values() {
                assert_eq!(nodes.iter().filter(|node| replicas.contains(node)).count(), replicas.len(), "{what}");
                assert_eq!(width(&zones, replicas), width(&zones, &nodes).min(replicas.len()), "{what}");
                for lost in zones.values().filter(|_| width(&zones, &nodes) >= 3) {
                    let left = replicas.iter().filter(|node| zones.get(node) != Some(lost)).count();
                    assert!(2 * left > replicas.len(), "{what}");
                }
            }
            let loads = counts(&nodes, data(&next).flatten());
            for (one, other) in zones.iter().flat_map(|one| zones.iter().map(move |other| (one, other))) {
                assert!(one.1 != other.1 || loads[one.0] <= loads[other.0] + 1, "even within a zone: {what}");
            }
            assert_eq!(plan(&nodes, &zones, &next), next, "a plan stays: {what}");
            assert_eq!(review(&nodes, &zones, &next).crowded, [], "{what}");
            now = next;
        }
    }
}

#[test]
fn no_placement_is_more_even_or_moves_less() {
    for seed in 0..80 {
        let mut dice = Dice(seed);
        let count = 3 + dice.below(3);
        let (nodes, zones) = cluster(&letters(&mut dice, count));
        let groups = 1..=1 + dice.below(3) as u32;
        let mut ids = || distinct((0..3).map(|_| NodeId(1 + dice.below(6) as u64)));
        let now: Placement = groups.map(|group| (GroupId(group), ids())).collect();

        let subset = |bits: u32| nodes.iter().copied().filter(|node| (bits >> (node.0 - 1)) & 1 == 1).collect();
        let is_wide = |ids: &Vec<NodeId>| ids.len() == 3 && width(&zones, ids) == width(&zones, &nodes).min(3);
        let choices: Vec<Vec<NodeId>> = (0..1 << count).map(subset).filter(is_wide).collect();
        let tried = |number: usize| {
            let pick = |place: u32| choices[number / choices.len().pow(place) % choices.len()].clone();
            now.keys().zip(0..).map(|(group, place)| (*group, pick(place))).collect()
        };
        let cost = |placement: Placement| (squared_loads(&nodes, &placement), moves(&now, &placement));
        let best = (0..choices.len().pow(now.len() as u32)).map(tried).map(cost).min();
        assert_eq!(Some(cost(plan(&nodes, &zones, &now))), best, "seed {seed}: {zones:?}, {now:?}");
    }
}

#[test]
fn zones_that_restrict_nothing_change_no_plan() {
    let now = plan(&set(1..=3), &Zones::new(), &new(8));
    for letters in ["aaaaaa", "abcdef", "a-----"] {
        let (nodes, zones) = cluster(letters);
        assert_eq!(plan(&nodes, &zones, &now), plan(&nodes, &Zones::new(), &now), "{letters}");
    }
}

#[test]
fn a_new_node_takes_replicas_only_from_its_zone() {
    let (_, zones) = cluster("abcabc");
    let mut now = plan(&set(1..=3), &zones, &new(8));
    for last in 4..=6 {
        let next = plan(&set(1..=last), &zones, &now);
        assert_eq!(moves(&now, &next), 4);
        assert!(spread(&counts(&set(1..=last), data(&next).map(|replicas| &replicas[0]))) <= 1, "leaders: {next:?}");
        now = next;
    }
    check(&set(1..=6), &now, &now);
}

#[test]
fn the_meta_group_has_five_voters_unless_only_three_survive_a_zone() {
    for (letters, voters) in
        [("aaabc", &[1, 4, 5][..]), ("aaabbc", &[1, 2, 4, 5, 6]), ("aaaabb", &[1, 2, 3, 5, 6]), ("aabc", &[1, 3, 4])]
    {
        let (nodes, zones) = cluster(letters);
        let planned: Vec<u64> = plan(&nodes, &zones, &new(1))[&GroupId::META].iter().map(|node| node.0).collect();
        assert_eq!(planned, voters, "{letters}");
    }
}

#[test]
fn a_review_names_what_an_operator_can_mend() {
    // The meta group and group 1 are on nodes 1 to 3, groups 2 to 4 on the last three nodes.
    let of = |letters: &str| {
        let (nodes, zones) = cluster(letters);
        let on = |group: u32| if group < 2 { 0 } else { nodes.len().saturating_sub(3) };
        let replicas = |group| (GroupId(group), nodes.iter().copied().skip(on(group)).take(3).collect());
        review(&nodes, &zones, &(0..=4).map(replicas).collect())
    };
    let stopped = |groups: std::ops::RangeInclusive<u32>| {
        groups.map(|group| (GroupId(group), "a".parse().expect("a zone"))).collect::<BTreeMap<_, _>>()
    };
    let (fine, first) = (Review::default, || vec![GroupId(0), GroupId(1)]);
    assert_eq!([of("----"), of("abca")], [fine(), fine()]);
    assert_eq!(of("aabc"), Review { stopped_by: stopped(0..=1), crowded: first(), ..fine() });
    assert_eq!(of("aab"), Review { stopped_by: stopped(0..=4), lacks_third_zone: true, ..fine() });
    assert_eq!(of("aaab"), Review { stopped_by: stopped(0..=4), crowded: first(), lacks_third_zone: true, ..fine() });
    let one_zone = || Review { stopped_by: stopped(0..=4), ..fine() };
    assert_eq!([of("a"), of("aaa")], [one_zone(), one_zone()]);
    assert_eq!(of("ab-"), Review { without_zone: vec![NodeId(3)], ..fine() });
    assert_eq!(of("------"), Review { nodes_beyond_groups: 2, ..fine() });

    let three = set(1..=3);
    assert_eq!(
        review(&three, &Zones::new(), &plan(&three, &Zones::new(), &new(1))),
        fine(),
        "one group needs three nodes"
    );
}
