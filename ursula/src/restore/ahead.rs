//! `ursula restore --ahead`: copies while the old cluster serves, and finishes when its writes are stopped.

use std::process::ExitCode;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use ursula_cli::cluster::view::{View, client};
use ursula_cli::failure::Failure;
use ursula_common::clock::SystemClock;
use ursula_storage_node::restore::{CopyAhead, Ends, Pass};

use super::guide::OutputGuide;
use super::{RestoreFlags, copy_memory_bytes, new_cluster, plan_text, show_result, wait_for_clocks, with_advice};
use crate::backup::{Found, Store};

/// The time from the beginning of a pass to the next one, if it is short.
const PASS_INTERVAL: Duration = Duration::from_millis(500);
/// After a pass of at most this time, the last one will be short, too.
const SHORT_PASS: Duration = Duration::from_secs(30);

/// A copy, and its new cluster.
pub(super) struct Ahead<'a> {
    copy: CopyAhead<'a, OutputGuide<'a>>,
    guide: &'a OutputGuide<'a>,
    view: View,
    from: Store,
}

/// Moves a cluster.
pub(super) async fn move_cluster(
    found: Found,
    flags: &RestoreFlags,
    guide: &OutputGuide<'_>,
    begun: Instant,
) -> Result<ExitCode, Failure> {
    let mut ahead = Ahead::new(found, &flags.from.from, flags, guide).await?;

    ahead.follow("run `ursula cluster stop-writes` in the old cluster", || false).await?;
    ahead.finish(flags, begun).await
}

impl<'a> Ahead<'a> {
    /// Checks the new cluster, and changes nothing.
    pub(super) async fn new(
        Found { store, backup }: Found,
        url: &'a str,
        flags: &RestoreFlags,
        guide: &'a OutputGuide<'a>,
    ) -> Result<Ahead<'a>, Failure> {
        let worker = flags.worker(guide.output)?;
        let (view, to) = new_cluster(&worker, flags, backup.cluster, backup.feature_level()).await?;

        let node = client(&worker.dialer, &flags.address).map_err(Failure::refused)?;
        let (cluster, memory_bytes) = (view.cluster.clone(), copy_memory_bytes());
        let ends = Ends { guide, clock: &SystemClock, from: (store.clone(), url), to, cluster, node, memory_bytes };
        Ok(Ahead { copy: CopyAhead::new(ends, backup)?, guide, view, from: store })
    }

    /// Makes passes until the source is final or `has_stopped`. Tells the operator when it is time for `next_step`.
    pub(super) async fn follow(&mut self, next_step: &str, has_stopped: impl Fn() -> bool) -> Result<(), Failure> {
        let mut was_ready = false;
        let mut was_stopped = false;

        while !has_stopped() {
            let began = Instant::now();
            let pass = self.copy.pass().await.map_err(with_advice)?;
            if pass == Pass::Final {
                break;
            }

            let is_stopped = self.copy.backup().groups.values().all(|cut| cut.writes_stopped);
            let is_ready = pass == Pass::CaughtUp && began.elapsed() <= SHORT_PASS;
            if is_ready && !was_ready && !is_stopped {
                self.guide
                    .output
                    .progress(&format!("the copy has caught up, and follows; to finish the move, {next_step}"));
            } else if was_ready && !is_ready && !is_stopped {
                self.guide.output.progress("the copy has fallen behind; wait until it has caught up");
            }
            was_ready = is_ready;

            if is_stopped && !was_stopped {
                self.guide.output.progress("writes are stopped; waiting for the last packs");
            }
            was_stopped = is_stopped;

            sleep(PASS_INTERVAL.saturating_sub(began.elapsed())).await;
        }
        Ok(())
    }

    /// What the old store has now.
    pub(super) async fn read_source(&mut self) -> Result<Found, Failure> {
        self.copy.read_source().await?;
        Ok(Found { store: self.from.clone(), backup: self.copy.backup().clone() })
    }

    /// Makes the last passes after the writes were stopped, and lets the new cluster serve.
    pub(super) async fn finish(mut self, flags: &RestoreFlags, begun: Instant) -> Result<ExitCode, Failure> {
        let output = self.guide.output;
        let worker = flags.worker(output)?;
        while self.copy.pass().await.map_err(with_advice)? != Pass::Final {
            worker.pause("the old store does not have everything").await?;
        }

        let backup = self.copy.backup().clone();
        wait_for_clocks(&worker, &self.view, &backup).await?;
        let plan = self.copy.plan()?;
        output.progress(plan_text(&backup, &plan, &[]).trim_end());

        let is_new = self.copy.finish(&plan).await.map_err(with_advice)?;
        Ok(show_result(output, &backup, &plan, &[], is_new, begun))
    }
}
