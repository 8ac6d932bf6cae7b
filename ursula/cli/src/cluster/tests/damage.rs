//! The advice of a refused repair leads to a whole group, for every combination of faults.

use ursula_proto::admin::v1::RefusedGroup;

use super::*;

const GROUP: GroupId = GroupId(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Replica {
    Whole,
    Damaged,
    /// Damaged, and silent.
    Stopped,
    Down,
}

/// The replicas of nodes 1, 2 and 3. The first that runs leads, if a majority runs.
fn view_of(replicas: [Replica; 3]) -> View {
    let runs = |node: &u64| matches!(replicas[*node as usize - 1], Replica::Whole | Replica::Damaged);
    let running: Vec<u64> = (1..=3).filter(runs).collect();
    let leader = running.first().copied().filter(|_| running.len() >= 2);
    let mut view = view(3, 1);
    for (node, replica) in (1..).zip(replicas) {
        let Some(Ok(status)) = view.nodes.get_mut(&NodeId(node)) else { panic!("no status") };
        let hosted = &mut status.hosted[1];
        hosted.set_role(if leader == Some(node) { Role::Leader } else { Role::Follower });
        hosted.leader = leader;
        for other in running.iter().filter(|other| **other != node) {
            hosted.progress.push(Progress { node: *other, matched: 0, silent_ms: Some(0) });
        }
        match replica {
            Replica::Whole => {}
            Replica::Damaged | Replica::Stopped => status.refused.push(RefusedGroup { group: 1, reason: "".into() }),
            Replica::Down => down(&mut view, node),
        }
    }
    view
}

/// Repairs a node as the command advises. Returns `false` if the advice is a restore.
fn follow_advice(replicas: &mut [Replica; 3], wanted: usize) -> bool {
    let mut node = wanted;
    for _ in 0..5 {
        match checks::can_rebuild(&view_of(*replicas), GROUP, NodeId(node as u64)) {
            Ok(()) => {
                assert!(replicas.contains(&Replica::Whole), "the last copy may be deleted: {replicas:?}");
                replicas[node - 1] = Replica::Whole;
                if node == wanted {
                    return true;
                }
                node = wanted;
            }
            Err(failure) if failure.text.contains("start the nodes") && replicas.contains(&Replica::Down) => {
                *replicas = replicas.map(|replica| if replica == Replica::Down { Replica::Whole } else { replica });
            }
            Err(failure) if failure.text.contains("`ursula restore`") => return false,
            Err(failure) => {
                let (_, rest) = failure.text.split_once("`ursula cluster repair ").expect(&failure.text);
                node = rest[..1].parse().unwrap();
            }
        }
    }
    panic!("the advice for node {wanted} is circular: {replicas:?}")
}

#[test]
fn a_group_with_a_quorum_and_a_whole_copy_is_repaired() {
    let all = [Replica::Whole, Replica::Damaged, Replica::Stopped, Replica::Down];
    for number in 0..64 {
        let replicas = [number % 4, number / 4 % 4, number / 16].map(|index| all[index]);
        let is_damaged = |node: &usize| matches!(replicas[node - 1], Replica::Damaged | Replica::Stopped);
        let damaged: Vec<usize> = (1..=3).filter(is_damaged).collect();
        let stopped = replicas.iter().filter(|replica| **replica == Replica::Stopped).count();
        for node in &damaged {
            let mut changed = replicas;
            assert_eq!(follow_advice(&mut changed, *node), damaged.len() < 3 && stopped < 2, "{node} of {replicas:?}");
        }
    }
}

#[test]
fn damaged_replicas_count_for_a_replacement_but_not_for_a_drain() {
    let view = view_of([Replica::Whole, Replica::Damaged, Replica::Damaged]);
    assert_eq!(checks::groups_can_change(&view), Ok(()));
    refused(checks::have_majority_without_node(&view, NodeId(2)), "first run `ursula cluster repair 3`");
    assert_eq!(checks::groups_can_change(&view_of([Replica::Whole, Replica::Damaged, Replica::Down])), Ok(()));

    let view = view_of([Replica::Damaged; 3]);
    refused(checks::groups_can_change(&view), "`ursula restore`");
    assert_eq!(checks::groups_can_commit(&view), Ok(()));
}
