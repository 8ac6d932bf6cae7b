//! A new cluster as the target of a restore. Refuses one that cannot take the streams, and changes nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use ursula_cli::cluster::change::Worker;
use ursula_cli::cluster::view::{View, client};
use ursula_cli::failure::Failure;
use ursula_common::{ClusterId, FeatureLevel};
use ursula_restore::{Target, is_owner};

use super::Command;
use crate::backup::store::{Store, about, open};

/// Timeout until the nodes of the new cluster use their store, or have a feature level.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(30);

impl Command<'_> {
    /// The cluster at `--address` with its store, if it can take the streams of the cluster `from`.
    pub(super) async fn new_cluster(&self, from: ClusterId, level: FeatureLevel) -> Result<Target<'_>, Failure> {
        let view = self.look_at_new_cluster(from, level).await?;
        self.target(&view).await
    }

    /// The cluster of a view with its store, once its nodes use that.
    pub(super) async fn target(&self, view: &View) -> Result<Target<'_>, Failure> {
        let worker = self.worker()?;

        let store = open(&self.new_store(), self.patience()).await?;
        self.report.output.progress(&format!("checking that the new nodes use {}", self.flags.store));
        wait_for_store(&worker, view.cluster.id, &store, &self.flags.store).await?;
        self.probe_new_store(&store).await?;

        let connect = |address| client(&worker.dialer, address).map_err(Failure::refused);
        let mut clocks = BTreeMap::new();
        for (id, node) in view.cluster.nodes.iter().filter(|(id, _)| view.answers(**id)) {
            clocks.insert(*id, connect(&node.address)?);
        }

        let node = connect(&self.flags.address)?;
        Ok(Target {
            cluster: view.cluster.clone(),
            store,
            node,
            clocks,
            patience: self.patience(),
            guide: &self.report,
        })
    }

    /// What the nodes say, if they can take the streams of the cluster `from`.
    pub(super) async fn look_at_new_cluster(&self, from: ClusterId, level: FeatureLevel) -> Result<View, Failure> {
        let view = look_with_level(&self.worker()?, &self.flags.address, level).await?;
        if view.cluster.id == from {
            return Err(Failure::refused("the store belongs to this cluster: restore into a new cluster".to_owned()));
        }
        // That group would refuse, too, but the groups before it would have stopped serving by then.
        let mut replicas = view.nodes.values().flatten().flat_map(|node| &node.hosted);
        if let Some(used) = replicas.find(|replica| replica.had_own_streams) {
            return Err(Failure::refused(format!(
                "group {} has, or had, streams of its own, and nothing was restored: restore into a new cluster",
                used.group
            )));
        }
        Ok(view)
    }
}

/// Looks at the new cluster once it has a feature level. The level rises soon after the cluster is formed.
async fn look_with_level(worker: &Worker<'_>, address: &str, level: FeatureLevel) -> Result<View, Failure> {
    let late = Instant::now() + CLAIM_TIMEOUT;
    let mut view = worker.look(address).await?;

    while view.cluster.feature_level < level {
        let is_held = view.nodes.values().flatten().any(|node| FeatureLevel(node.feature_level) < level);
        if is_held || Instant::now() >= late {
            return Err(Failure::refused(format!(
                "the streams need feature level {level}, and nothing was restored: run all nodes of cluster {} with the \
                 version of this command and without `feature_level_max`",
                view.cluster.id
            )));
        }

        worker.pause("the feature level of the cluster has not risen yet").await?;
        view = view.again().await?;
    }
    Ok(view)
}

/// Waits until the new cluster owns the store, which means that its nodes use it.
async fn wait_for_store(worker: &Worker<'_>, cluster: ClusterId, store: &Store, url: &str) -> Result<(), Failure> {
    let late = Instant::now() + CLAIM_TIMEOUT;
    while !is_owner(cluster, &**store).await.map_err(about(url))? {
        if Instant::now() >= late {
            return Err(Failure::refused(format!(
                "the nodes of cluster {cluster} do not use {url}: start them with this setting `store`"
            )));
        }
        worker.pause(&format!("the nodes do not use {url} yet")).await?;
    }
    Ok(())
}
