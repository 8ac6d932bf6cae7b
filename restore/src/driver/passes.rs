//! A copy that is made while its source serves. Each pass copies what the source has got since the last one, and removes what it
//! has lost. Must not decide when the source stops.
//!
//! One process makes all passes, because a second command would have to read all pack indexes of both stores during the outage.
//! Packs do not say which removals are erasures, so a pass treats all as such.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Restore;
use crate::copy::Follower;
use crate::error::{BackupError, RestoreError};
use crate::plan::Plan;
use crate::source::Source;

/// A source that compacts can look damaged for a moment. This number of passes in a row proves damage.
const DAMAGED_PASSES_MAX: u32 = 5;
/// After a pass of at most this time, the last one will be short, too.
const SHORT_PASS: Duration = Duration::from_secs(30);

/// The state of a copy after a pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pass {
    /// The next pass has work already.
    Behind,
    /// It has all that the source had when the pass began.
    CaughtUp,
    /// That, and the source has stopped its writes.
    Final,
}

impl Restore<'_> {
    /// Makes passes until the source is final or `has_stopped`. Tells the operator when it is time for `next_step`. From the
    /// first pass on, the new cluster serves no streams. Only for [`Mode::Ahead`](crate::Mode::Ahead).
    ///
    /// # Errors
    /// See [`RestoreError`].
    pub async fn follow(&mut self, next_step: &str, has_stopped: impl Fn() -> bool) -> Result<(), RestoreError> {
        if self.target.committed().await?.is_some() {
            return Ok(());
        }

        let guide = self.target.guide;
        let (mut was_ready, mut was_stopped) = (false, false);
        while !has_stopped() {
            let began = Instant::now();
            let pass = self.pass().await?;
            if pass == Pass::Final {
                break;
            }

            let is_stopped = self.source.backup.is_stopped();
            let is_ready = pass == Pass::CaughtUp && began.elapsed() <= SHORT_PASS;
            if is_stopped && !was_stopped {
                guide.progress("writes are stopped; waiting for the last packs");
            } else if is_ready && !was_ready && !is_stopped {
                guide.progress(&format!("the copy has caught up, and follows; to finish the move, {next_step}"));
            } else if was_ready && !is_ready && !is_stopped {
                guide.progress("the copy has fallen behind; wait until it has caught up");
            }
            (was_ready, was_stopped) = (is_ready, is_stopped);

            sleep(guide.pass_interval().saturating_sub(began.elapsed())).await;
        }
        Ok(())
    }

    /// Reads what the source has got since the last pass, and copies nothing.
    ///
    /// # Errors
    /// If the store or a temporary file fails.
    pub async fn read_source(&mut self) -> Result<&Source, RestoreError> {
        let Source { store, backup, .. } = &mut self.source;
        match &mut self.follower {
            Some(follower) => follower.update(store, backup).await?,
            None => drop(backup.update(store, false, &mut |_| Ok(())).await?),
        }
        Ok(&self.source)
    }

    /// Makes passes until the copy has everything of a source whose writes are stopped.
    pub(super) async fn last_passes(&mut self) -> Result<(), RestoreError> {
        let since = Instant::now();

        while self.pass().await? != Pass::Final {
            self.target.pause("the old store does not have everything", since).await?;
        }
        Ok(())
    }

    async fn pass(&mut self) -> Result<Pass, RestoreError> {
        self.read_source().await?;

        if let Some(damage) = self.source.backup.damages.first() {
            self.damaged_passes += 1;
            return match self.damaged_passes < DAMAGED_PASSES_MAX {
                true => Ok(Pass::Behind),
                false => Err(BackupError::SourceDamaged(damage.what.clone()).into()),
            };
        }
        self.damaged_passes = 0;

        let plan = Plan::provisional(&self.source.backup, &self.target.cluster, self.ids.clone());
        let follower = match self.follower.take() {
            Some(follower) => follower,
            None => self.begin_follower(&plan).await?,
        };
        let follower = self.follower.insert(follower);

        follower.copier.set_times(self.options.clock.now(), None);
        follower.copy(&self.source.store, plan, |line| self.target.guide.progress(line)).await?;

        Ok(if follower.lacks_object {
            Pass::Behind
        } else if self.source.backup.is_final() {
            Pass::Final
        } else {
            Pass::CaughtUp
        })
    }

    async fn begin_follower(&self, plan: &Plan) -> Result<Follower, RestoreError> {
        let begun = self.target.begin(self.origin().new_run()).await?;
        let copier = self.begin_copy(plan, &begun, self.options.clock.now(), None).await?;

        Ok(Follower::new(copier, &self.source.backup))
    }
}
