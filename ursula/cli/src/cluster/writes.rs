//! `ursula cluster stop-writes` and `resume-writes`. Each group stores whether its writes are stopped, and every step can be
//! repeated.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;
use tokio::time::timeout;
use ursula_common::Error;
use ursula_common::error::Retry;
use ursula_common::verb::Op;
use ursula_proto::admin::v1::Role;

use super::change::Worker;
use super::checks;
use super::view::{View, client};
use crate::failure::Failure;

/// A step without a reply is sent again after this time, so that the command can report progress and give up.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Stops the writes of all groups, and then waits until the object store has everything.
pub(super) async fn stop(worker: &Worker<'_>, address: &str) -> Result<(), Failure> {
    let view = look(worker, address).await?;
    let mut nodes = view.nodes.iter().filter_map(|(node, answer)| Some((node, answer.as_ref().ok()?)));
    if let Some((node, _)) = nodes.find(|(_, status)| status.store_failing.is_none()) {
        return Err(Failure::refused(format!(
            "node {node} has no object store, and writes were not stopped: give all nodes the setting `store`"
        )));
    }
    in_all_groups(worker, address, &view, &Op::StopWrites, "has not stopped its writes").await?;
    in_all_groups(worker, address, &view, &Op::OffloadAll, "has stopped its writes, but is not offloaded").await?;
    let text = match worker.dry_run {
        true => "would stop writes, and offload everything",
        false => "writes are stopped, and the object store has everything that was acknowledged",
    };
    worker.output.result(text, &json!({ "writes_stopped": true, "dry_run": worker.dry_run }));
    Ok(())
}

/// Lets all groups accept writes again, and then waits until the object store knows that. Until then, a restore would take the store
/// for final.
pub(super) async fn resume(worker: &Worker<'_>, address: &str) -> Result<(), Failure> {
    let view = look(worker, address).await?;
    in_all_groups(worker, address, &view, &Op::ResumeWrites, "has not resumed its writes").await?;

    let is_recorded = worker.dry_run || matches!(timeout(STEP_TIMEOUT, await_packs(worker, view)).await, Ok(Ok(())));
    if !is_recorded {
        worker.output.progress(
            "warning: the object store still says that writes are stopped: run this command again before a restore with \
             --ahead or --keep-offsets",
        );
    }

    let text = if worker.dry_run { "would resume writes" } else { "the cluster accepts writes" };
    worker.output.result(text, &json!({ "writes_stopped": false, "dry_run": worker.dry_run }));
    Ok(())
}

/// Waits until the object store has everything, or until `give_up` completes. Groups offload on request only while their
/// writes are stopped, so this stops them meanwhile.
pub(super) async fn offload(
    worker: &Worker<'_>,
    address: &str,
    give_up: impl Future<Output = ()>,
) -> Result<(), Failure> {
    let view = look(worker, address).await?;
    let were_stopped =
        view.cluster.groups.keys().filter_map(|group| view.leader(*group)).any(|(_, leader)| leader.writes_stopped);

    let offloading = async {
        in_all_groups(worker, address, &view, &Op::StopWrites, "has not stopped its writes").await?;
        in_all_groups(worker, address, &view, &Op::OffloadAll, "is not offloaded").await
    };
    let offloaded = tokio::select! {
        offloaded = offloading => offloaded,
        () = give_up => Err(Failure::late("the offload has not finished")),
    };

    if !were_stopped {
        in_all_groups(worker, address, &view, &Op::ResumeWrites, "has not resumed its writes").await?;
    }
    offloaded
}

/// Waits until packs record that all groups accept writes.
async fn await_packs(worker: &Worker<'_>, mut view: View) -> Result<(), Failure> {
    let mut waiting = BTreeSet::from_iter(view.cluster.groups.keys().map(|group| group.0));

    loop {
        view = view.again().await?;
        let replicas = view.nodes.values().flatten().flat_map(|node| &node.hosted);
        for replica in replicas.filter(|replica| replica.role() == Role::Leader) {
            if !replica.writes_stopped && !replica.has_unpacked_settings {
                waiting.remove(&replica.group);
            }
        }

        let Some(group) = waiting.first() else { return Ok(()) };
        let waits_for = format!("group {group} accepts writes, but the object store does not know that yet");
        worker.output.progress(&waits_for);
        worker.pause(&waits_for).await?;
    }
}

/// The cluster, if all its groups can take the steps.
async fn look(worker: &Worker<'_>, address: &str) -> Result<View, Failure> {
    let view = worker.look(address).await?;
    checks::groups_can_commit(&view)?;
    Ok(view)
}

/// Sends an op to each group until it succeeds. `missing` describes a group where it has not.
async fn in_all_groups(worker: &Worker<'_>, address: &str, view: &View, op: &Op, missing: &str) -> Result<(), Failure> {
    for group in view.cluster.groups.keys().filter(|_| !worker.dry_run) {
        loop {
            let mut node = client(&worker.dialer, address).map_err(Failure::refused)?;
            let reason = match timeout(STEP_TIMEOUT, ursula_proto::import(&mut node, *group, op)).await {
                Ok(Ok(_)) => break,
                Ok(Err(error)) if error.retry() == Retry::Never => return Err(error.into()),
                Ok(Err(Error::OutcomeUnknown)) | Err(_) => "no reply yet",
                Ok(Err(error)) => error.code(),
            };
            let waits_for = format!("group {group} {missing} ({reason})");
            worker.output.progress(&waits_for);
            worker.pause(&waits_for).await?;
        }
    }
    Ok(())
}
