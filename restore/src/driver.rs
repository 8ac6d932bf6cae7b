//! The order of every restore: plan, copy, import, and let the groups serve. Must be safe to kill anywhere, and to run again.
//!
//! Until the first group serves, another run begins the imports anew, and keeps the packs that are stored. The first group
//! serves only when all groups have their streams. From then on, another run only lets the others serve, whatever the
//! source has lost since.

mod earlier;
mod passes;

use ursula_common::verb::{EndImport, ImportRun, Op};
use ursula_common::{Clock, Millis};

use crate::copy::{Copier, CopyOptions, Follower};
use crate::error::{BackupError, RestoreError};
use crate::origin::{Mode, Origin};
use crate::plan::{FutureTimes, Ids, Plan, Rewind};
use crate::source::{Backup, Source};
use crate::target::{Begun, Target};

/// How a restore works.
pub struct Options<'a> {
    /// What becomes of offsets.
    pub mode: Mode,
    /// The clock of this machine.
    pub clock: &'a dyn Clock,
    /// About the memory for the bytes of streams. More of it lets more objects be in flight.
    pub memory_bytes: u64,
    /// The size of a step of the import. It must fit into a record of the log.
    pub step_bytes: usize,
}

/// A restore, before it has finished. After an error it must be dropped; a new one continues it.
pub struct Restore<'a> {
    source: Source,
    target: Target<'a>,
    options: Options<'a>,
    ids: Ids,
    /// The copy that is made ahead, from its first pass on.
    follower: Option<Follower>,
    /// The last passes that have all found damage.
    damaged_passes: u32,
}

/// The result of a restore.
#[derive(Debug)]
pub struct Restored {
    /// What the source had at last.
    pub backup: Backup,
    /// What has become of its streams.
    pub plan: Plan,
    /// False if an earlier run had finished.
    pub is_new: bool,
}

impl<'a> Restore<'a> {
    /// Changes nothing yet.
    ///
    /// # Errors
    /// If the ids of the streams have no room for a copy that is made ahead.
    pub fn new(source: Source, target: Target<'a>, options: Options<'a>) -> Result<Restore<'a>, RestoreError> {
        let no_room = "the ids of the streams have no room for another copy made ahead: restore after `stop-writes`";
        let ids = match options.mode {
            Mode::NewOffsets | Mode::KeepOffsets => Ids::Consecutive,
            Mode::Ahead => Ids::fixed(&source.backup, &source.url).ok_or(RestoreError::Refused(no_room.to_owned()))?,
        };

        Ok(Restore { source, target, options, ids, follower: None, damaged_passes: 0 })
    }

    /// Does all that is left, and lets the new cluster serve. A copy that is made ahead needs a source whose writes are stopped.
    ///
    /// # Errors
    /// See [`RestoreError`].
    pub async fn finish(mut self) -> Result<Restored, RestoreError> {
        if let Some(committed) = self.target.committed().await? {
            let plan = self.plan()?;
            if let Some(is_new) = self.finish_earlier(committed, &plan).await? {
                return Ok(Restored { backup: self.source.backup, plan, is_new });
            }
        }

        if self.options.mode == Mode::Ahead {
            self.last_passes().await?;
        }
        self.target.wait_for_clocks(self.source.backup.made().unwrap_or_default()).await?;

        let plan = self.plan()?;
        self.target.guide.planned(&self.source.backup, &plan);

        let run = self.origin().new_run();
        self.target.create_buckets(&self.source.backup, &plan).await?;
        let begun = self.target.begin(run).await?;

        if !begun.is_empty() {
            let copier = self.copy(&plan, &begun).await?;
            self.import(copier, &plan, run, &begun).await?;
        }
        Ok(Restored { backup: self.source.backup, plan, is_new: !begun.is_empty() })
    }

    fn plan(&self) -> Result<Plan, RestoreError> {
        let Source { backup, damaged, .. } = &self.source;
        let mut plan = Plan::new(backup, damaged, &self.target.cluster, self.ids.clone())?;

        plan.step_bytes = self.options.step_bytes;
        if self.options.mode == Mode::NewOffsets {
            plan.renumber();
        }
        Ok(plan)
    }

    fn origin(&self) -> Origin {
        Origin::of(&self.source, self.options.mode)
    }

    /// Gives the new store all bytes. Damage ends the restore, before anything is served.
    async fn copy(&mut self, plan: &Plan, begun: &Begun) -> Result<Copier, RestoreError> {
        let (now, rewind) = self.settle_times(plan, begun).await?;

        let copier = match self.follower.take() {
            Some(follower) => follower.conclude(plan, now, rewind).await?,
            None => {
                let mut copier = self.begin_copy(plan, begun, now, rewind).await?;
                copier.copy(&self.source.store, |line| self.target.guide.progress(line)).await?;
                if !self.source.damaged.is_empty() {
                    copier.suspect_unrestored().map_err(BackupError::from)?;
                }
                copier
            }
        };

        match copier.damaged_streams().map_err(BackupError::from)? {
            None => Ok(copier),
            Some((count, first)) => Err(RestoreError::Refused(format!(
                "the store is damaged: bytes of {count} streams are missing, such as of {}. The new cluster serves nothing \
                 until it is restored: list the damage with `ursula backup verify`, and restore the other streams with \
                 --without-damaged, which continues this copy",
                first.label()
            ))),
        }
    }

    async fn begin_copy(
        &self,
        plan: &Plan,
        begun: &Begun,
        now: Millis,
        rewind: Option<Rewind>,
    ) -> Result<Copier, RestoreError> {
        let options = CopyOptions::new(now, rewind, self.options.memory_bytes);
        let copier = Copier::begin(self.target.store.clone(), plan, begun, options).await?;

        if copier.has_replaced_another() {
            self.target.guide.warning(
                "the new store had an unfinished copy from another --from, or of another state of it: that is deleted, and \
                 the copy begins again",
            );
        }
        Ok(copier)
    }

    /// Gives the groups their streams, and then lets them serve.
    async fn import(&self, mut copier: Copier, plan: &Plan, run: ImportRun, begun: &Begun) -> Result<(), RestoreError> {
        copier.finish().await?;
        self.target.hand_over_garbage(&copier, begun).await?;
        self.target.import(&copier, run, begun).await?;
        self.target.configure_buckets(&self.source.backup).await?;

        let ends = begun.keys().map(|group| {
            let streams = plan.groups.get(group).copied().unwrap_or_default() as u64;
            (*group, EndImport { run, streams, next_stream: plan.next_stream })
        });
        self.end_all(ends.collect()).await
    }

    /// The time of the new packs, and what times of streams go back to. Tells the operator of times in the future.
    async fn settle_times(&self, plan: &Plan, begun: &Begun) -> Result<(Millis, Option<Rewind>), RestoreError> {
        let (backup, clock) = (&self.source.backup, self.options.clock);
        if !FutureTimes::is_ahead(backup, clock.now()) {
            return Ok((clock.now(), None));
        }

        // The clock of this machine may be the wrong one, and durations that begin too early end early.
        let now = self.target.time_of(&self.target.node).await?.max(clock.now());
        let Some(decided) = FutureTimes::of(backup, plan, now)? else { return Ok((clock.now(), None)) };
        self.target.guide.warning(decided.warning(plan));

        match decided {
            FutureTimes::Rewind(rewind) => Ok((clock.now(), Some(rewind))),
            FutureTimes::Continue(time) => {
                for group in begun.keys() {
                    self.target.step(*group, Op::RecordClock(time)).await?;
                }
                Ok((time, None))
            }
        }
    }
}
