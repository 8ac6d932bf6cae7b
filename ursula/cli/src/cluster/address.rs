//! `ursula cluster set-address`: records another address of a node that has kept its data directory. No replica moves.

use ursula_common::GroupId;
use ursula_common::cluster::ClusterChange;
use ursula_proto::admin::v1::NodeStatus;

use super::change::Worker;
use super::nodes::{check_reachable, done, holder};
use super::view::{View, describe};
use super::{NodeAt, checks};
use crate::failure::Failure;

pub(super) async fn set(worker: &Worker<'_>, seed: &str, moved: &NodeAt) -> Result<(), Failure> {
    let NodeAt { id, address } = moved;
    let mut view = View::take(&worker.dialer, seed).await?;
    checks::member(&view, *id)?;
    let status = describe(&view.dialer, address).await.map_err(|reason| {
        Failure::refused(format!(
            "cannot reach node {id} at {address} ({reason}): start it there with its data directory"
        ))
    })?;
    checks::is_named_node(moved, &status)?;
    if let Some(holder) = holder(&view, moved) {
        return Err(Failure::refused(format!(
            "{address} is the address of node {holder}: first give that node another one, or remove it"
        )));
    }
    check_reachable(&view, moved, &status).await?;
    let Some(record) = view.cluster.nodes.get_mut(id).filter(|record| record.incarnation == status.incarnation) else {
        return Err(Failure::refused(format!(
            "node {id} at {address} has another data directory than the cluster knows: start it with that directory, or with a \
             new id and replace the old node with `ursula cluster replace-node {id}`"
        )));
    };
    // The node still reaches the others, so it may lead the meta group. The view has to look for it where it is.
    record.address = address.as_str().into();
    let view = worker.after_elections(view.again().await?).await?;
    if view.leader(GroupId::META).is_none() {
        return Err(Failure::refused(
            "the meta group has no leader: a majority of its voters must run at the addresses that the cluster knows",
        ));
    }
    if worker.dry_run {
        return done(worker, &format!("dry run: node {id} gets the address {address}"), *id);
    }
    let change = ClusterChange::SetNodeAddress { node: *id, address: address.as_str().into() };
    let view = worker.propose(view, change).await?;
    worker.until(view, |view| is_known(view, moved)).await?;
    done(worker, &format!("node {id} is at {address}: correct it in the setting `nodes` of gateways that name it"), *id)
}

/// `Ok` once the node has learned its address from the meta group, which shows that the leader reaches it there.
fn is_known(view: &View, NodeAt { id, address }: &NodeAt) -> Result<(), String> {
    let knows = |status: &NodeStatus| {
        let cluster = status.known_cluster().ok().flatten();
        cluster.is_some_and(|cluster| cluster.nodes.get(id).is_some_and(|record| *record.address == **address))
    };
    match view.nodes.get(id) {
        Some(Ok(status)) if knows(status) => Ok(()),
        _ => Err(format!("the other nodes are connecting to node {id} at {address}")),
    }
}
