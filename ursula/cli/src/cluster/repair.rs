//! `ursula cluster repair`: rebuilds damaged replicas from those of other nodes. The group excludes the replica, the node deletes
//! it, and a new replica joins as a learner until it has caught up. After an interruption the command can be run again.

use ursula_common::{Error, GroupId, NodeId};
use ursula_proto::admin::v1::{ForgetRequest, SetAsideRequest};
use ursula_proto::from_status;

use super::change::{Worker, all_in_place};
use super::checks;
use super::nodes::done;
use super::view::{View, client, voters};
use crate::failure::Failure;

pub(super) async fn repair(worker: &Worker<'_>, address: &str, node: NodeId) -> Result<(), Failure> {
    let view = worker.look(address).await?;
    checks::member(&view, node)?;
    let status = match view.nodes.get(&node) {
        Some(Ok(status)) => status,
        Some(Err(_)) | None => {
            return Err(Failure::refused(format!(
                "node {node} does not answer: start it; if it does not start, replace it with `ursula cluster replace-node`"
            )));
        }
    };
    if status.refused.is_empty() {
        worker.until(view, all_in_place).await?;
        return done(worker, &format!("node {node} has no damaged replica: there is nothing to repair"), node);
    }
    // One group must not hold up the others: two nodes could each wait for the repair of the other.
    let mut groups = Vec::new();
    let mut obstacle = Ok(());
    for group in status.refused.iter().map(|refused| GroupId(refused.group)) {
        match checks::can_rebuild(&view, group, node) {
            Ok(()) => groups.push(group),
            Err(failure) => obstacle = obstacle.and(Err(failure)),
        }
    }
    if groups.is_empty() {
        return obstacle;
    }
    let names: Vec<String> = groups.iter().map(GroupId::to_string).collect();
    let names = names.join(", ");
    let what = if worker.dry_run {
        format!("dry run: node {node} deletes and rebuilds its replicas of groups {names}")
    } else {
        let mut view = view;
        for group in &groups {
            view = rebuild(worker, view, node, *group).await?;
        }
        worker.until(view, |view| are_in_place(view, &groups)).await?;
        format!("node {node} has rebuilt its replicas of groups {names}")
    };
    match obstacle {
        Ok(()) => done(worker, &what, node),
        Err(failure) => Err(Failure::refused(format!("{what}, but {}", failure.text))),
    }
}

fn are_in_place(view: &View, groups: &[GroupId]) -> Result<(), String> {
    groups.iter().try_for_each(|group| view.in_place(*group).map_err(|what| format!("group {group}: {what}")))
}

async fn rebuild(worker: &Worker<'_>, mut view: View, node: NodeId, group: GroupId) -> Result<View, Failure> {
    loop {
        let waits_for = match exclude_replica(&view, node, group).await {
            Ok(()) if is_member(&view, node, group) => format!("group {group} is excluding its replica at node {node}"),
            Ok(()) => match forget(&view, node, group).await {
                Ok(()) => {
                    worker.output.progress(&format!("node {node} is rebuilding its replica of group {group}"));
                    return view.again().await;
                }
                Err(error) => error.to_string(),
            },
            Err(error) => format!("group {group} cannot exclude its replica at node {node}: {error}"),
        };
        worker.output.progress(&waits_for);
        worker.pause(&waits_for).await?;
        view = view.again().await?;
        if view.answers(node) && view.refusal(node, group).is_none() {
            // The replica is being rebuilt; the reply to `forget` was lost.
            return Ok(view);
        }
        // More damage may have come to light. A missing leader is only an election.
        if view.leader(group).is_some_and(|(leader, _)| view.refusal(leader, group).is_some()) {
            checks::can_rebuild(&view, group, node)?;
        }
    }
}

fn is_member(view: &View, node: NodeId, group: GroupId) -> bool {
    let leader = view.leader(group).map(|(_, leader)| leader);
    leader.is_none_or(|leader| {
        leader.voters.len() != 1 || voters(leader).contains(&node) || leader.learners.contains(&node.0)
    })
}

async fn exclude_replica(view: &View, node: NodeId, group: GroupId) -> Result<(), Error> {
    let (leader, _) = view.leader(group).ok_or(Error::Unavailable)?;
    let request = SetAsideRequest { group: group.0, node: node.0 };
    let answer = client(&view.dialer, address(view, leader)).map_err(|_| Error::Unavailable)?.set_aside(request).await;
    answer.map(drop).map_err(|status| from_status(&status))
}

async fn forget(view: &View, node: NodeId, group: GroupId) -> Result<(), Error> {
    let mut client = client(&view.dialer, address(view, node)).map_err(|_| Error::Unavailable)?;
    let answer = client.forget(ForgetRequest { group: group.0 }).await;
    answer.map(drop).map_err(|status| from_status(&status))
}

fn address(view: &View, node: NodeId) -> &str {
    view.cluster.nodes.get(&node).map_or("", |known| &known.address)
}
