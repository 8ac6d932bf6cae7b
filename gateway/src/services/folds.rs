//! The states that folds compute from streams: for readers, and as snapshots of the streams.
//!
//! ```text
//! table of the bucket -> program, compiled once -> state from the cache, or computed from the best base
//! ```
//!
//! Appends never wait for this: programs run on threads of their own, and nothing here runs in a storage node.
//!
//! So replication does not depend on the determinism of a program. A published state is an ordinary snapshot, so retention and
//! restores work with it.

mod activity;
mod bases;
mod compute;
mod due;
mod error;
mod modules;
mod origin;
mod patches;
mod preserve;
mod preview;
mod programs;
mod publisher;
mod push;
mod quanta;
mod read;
mod report;
mod snapshots;
mod states;
mod tables;

use std::sync::Arc;
use std::time::Duration;

use ursula_common::budget::Budget;
use ursula_common::metrics::Registry;
use ursula_common::task::spawn;
use ursula_common::{BucketName, Clock, StreamKey};
use ursula_protocol::ProtocolError;
use ursula_protocol::fold::{FoldName, chosen};

use crate::cluster::Cluster;
use crate::cluster::pages::PageReader;
use crate::config::GatewayConfig;
use crate::metrics::Metrics;
use crate::metrics::transient::FoldSeries;
use crate::platform::Executor;
use activity::Activity;
use bases::Bases;
use compute::Computer;
pub(crate) use error::FoldRequestError;
use modules::Modules;
pub(crate) use preserve::check_snapshot;
use preview::Previews;
use programs::Programs;
pub(crate) use read::StreamState;
use snapshots::Snapshots;
use states::States;
use tables::{CachedTable, Tables};

/// The folds of all buckets. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Folds(Arc<Inner>);

struct Inner {
    cluster: Cluster,
    pages: PageReader,
    metrics: Arc<Metrics>,
    activity: Arc<Activity>,
    tables: Tables,
    modules: Modules,
    programs: Arc<Programs>,
    states: Arc<States>,
    snapshots: Snapshots,
    computer: Computer,
    bases: Bases,
    previews: Arc<Previews>,
    /// A permit for each state that is being copied to a fork.
    fork_copies: Budget,
    /// How long a request waits for a state.
    timeout: Duration,
    /// A snapshot is due after this many new bytes.
    snapshot_after_bytes: u64,
}

impl Folds {
    /// Starts to publish snapshots. Needs a tokio runtime.
    pub(crate) fn start(
        config: &GatewayConfig,
        cluster: Cluster,
        pages: PageReader,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
        threads: Executor,
    ) -> Folds {
        let activity = Arc::new(Activity::new(metrics.clone()));
        let states = Arc::new(States::new(config.fold_cache_bytes));
        let modules = Modules::new(cluster.clone(), pages.clone(), clock);
        let snapshots = Snapshots::new(cluster.clone(), pages.clone(), metrics.fold_snapshots.clone());
        let bases = Bases::new(cluster.clone(), snapshots.clone(), states.clone());
        let programs = Arc::new(Programs::new(config, modules.clone(), threads.clone()));
        let computer = Computer::new(
            config,
            pages.clone(),
            bases.clone(),
            programs.clone(),
            threads,
            activity.clone(),
            metrics.clone(),
        );
        let folds = Folds(Arc::new(Inner {
            tables: Tables::new(cluster.clone()),
            programs,
            previews: Arc::new(Previews::new(config, &computer, &bases)),
            computer,
            cluster,
            pages,
            metrics,
            activity,
            modules,
            states,
            snapshots,
            bases,
            fork_copies: Budget::with_limits(preserve::FORK_COPIES),
            timeout: config.op_timeout(),
            snapshot_after_bytes: config.fold_snapshot_after_bytes,
        }));
        spawn(publisher::run(Arc::downgrade(&folds.0)));
        spawn(report::run(Arc::downgrade(&folds.0)));
        folds
    }

    /// Updates the metrics of states.
    pub(crate) fn report(&self, transient: &Registry) {
        let Inner { activity, metrics, states, programs, computer, previews, fork_copies, .. } = &*self.0;
        for fold in activity.report() {
            let series = FoldSeries::register(transient, &fold.bucket, &fold.name);
            series.busy_ms.absolute(fold.busy_ms);
            series.lag_bytes.set(fold.lag_bytes as f64);
            series.failing_streams.set(fold.failing_streams as f64);
        }

        metrics.fold_state_bytes.set(states.bytes() as f64);
        metrics.fold_computations.set(states.computations() as f64);
        metrics.fold_instance_bytes.set(computer.instance_bytes() as f64);
        metrics.fold_program_bytes.set(programs.bytes() as f64);
        metrics.preview_state_bytes.set(previews.states.bytes() as f64);
        metrics.preview_computations.set(previews.states.computations() as f64);
        metrics.fold_fork_copies.set(fork_copies.used() as f64);
    }

    /// The current folds of a bucket, or the cached ones while its group is unavailable.
    pub(crate) async fn newest_table(&self, bucket: &BucketName) -> Result<CachedTable, FoldRequestError> {
        self.0.tables.newest(bucket).await
    }

    /// Whether a fold of the bucket belongs to a stream of this name. False if that cannot be found out at present,
    /// and true if the folds are lost, so that readers of states learn of that.
    pub(crate) async fn has_fold(&self, key: &StreamKey) -> bool {
        let cached = match self.0.tables.recent(&key.bucket).await {
            Ok(cached) => cached,
            Err(error) => return error == ProtocolError::FoldsLost.into(),
        };
        let table = cached.possibly_outdated();
        table.select(key.name.as_str(), None).is_some()
            || table.folds.iter().any(|fold| fold.prefix.is_none())
                && self.0.cluster.describe(key).await.is_ok_and(|info| chosen(&info.content_type).is_some())
    }

    /// Checks that a new stream may choose this fold, which another gateway may have stored a moment ago.
    pub(crate) async fn check_choice(&self, key: &StreamKey, fold: &FoldName) -> Result<(), FoldRequestError> {
        let recent = self.0.tables.recent(&key.bucket).await?;
        if recent.possibly_outdated().check_choice(key.name.as_str(), fold).is_err() {
            self.0.cluster.describe_bucket(&key.bucket).await?;
            let newest = self.newest_table(&key.bucket).await?;
            newest.possibly_outdated().check_choice(key.name.as_str(), fold)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
