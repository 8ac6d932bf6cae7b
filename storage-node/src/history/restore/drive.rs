//! Restores the streams of a backup into a new cluster, through any of its nodes. Every step can be repeated, so an
//! interrupted run continues when it is started again. A [`Guide`] reports progress and decides on waits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::time::Instant;
use ursula_common::verb::{BucketSettings, ConfigureBucket, EndImport, GarbageStep, Import, ImportRun, Op, Reply};
use ursula_common::{BucketName, Clock, ClusterId, Error, GroupId, Millis};
use ursula_proto::AdminClient;
use ursula_proto::admin::v1::ConditionRequest;

use super::copy::{Copier, CopyOptions};
use super::future_times::{self, FutureTimes, Rewind};
use super::{Backup, BackupError, ImportTarget, Plan, Store, owner};
use crate::runtime;

/// The groups that import at the same time.
const IMPORTS_MAX: usize = 8;
/// The buckets that are created or configured at the same time.
const BUCKETS_MAX: usize = 32;

/// The interface to the program that restores.
pub trait Guide {
    /// The error of a failed restore.
    type Failure;

    /// Reports progress.
    fn progress(&self, line: &str);

    /// Reports something that the operator must know, although the restore goes on.
    fn warning(&self, line: &str);

    /// Waits before a retry, or gives up. The wait for this began at `since`.
    fn pause(&self, waits_for: &str, since: Instant) -> impl Future<Output = Result<(), Self::Failure>>;

    /// Creates an error with a reason.
    fn refused(&self, why: String) -> Self::Failure;
}

/// A restore through one node.
pub struct Restore<'a, G> {
    /// Reports progress and decides on waits.
    pub guide: &'a G,
    /// Any node of the new cluster.
    pub node: AdminClient,
    /// The store of the old cluster.
    pub from: &'a Arc<dyn Store>,
    /// The content of that store.
    pub backup: &'a Backup,
    /// The plan for its streams.
    pub plan: &'a Plan,
    /// About the memory for the bytes of streams. More of it lets more objects be in flight.
    pub memory_bytes: u64,
}

impl<G: Guide> Restore<'_, G> {
    /// Whether a store belongs to the new cluster; false if it is unused.
    ///
    /// # Errors
    /// If it belongs to another cluster, or the store fails.
    pub async fn owns(&self, store: &dyn Store) -> Result<bool, G::Failure> {
        is_owner(self.plan.cluster, store).await.map_err(|why| self.guide.refused(why))
    }

    /// Restores to the store of the new cluster. Returns false if an earlier run had completed.
    ///
    /// # Errors
    /// Errors of the guide. The new cluster then serves no streams yet.
    pub async fn work(&self, to: Arc<dyn Store>, clock: &dyn Clock) -> Result<bool, G::Failure> {
        let failed = |error: BackupError| self.guide.refused(error.to_string());
        let (run, begun) = self.begin_run().await?;
        if begun.is_empty() {
            return Ok(false);
        }

        let (now, rewind) = self.settle_times(clock, &begun).await?;
        let options = CopyOptions::new(now, rewind, self.memory_bytes);
        let mut copier = Copier::begin(to, self.plan, &begun, options).await.map_err(failed)?;
        copier.copy(self.from, |line| self.guide.progress(line)).await.map_err(failed)?;

        self.complete(copier, run, &begun).await?;
        Ok(true)
    }

    /// Like [`Restore::work`], with the bytes that were copied ahead.
    pub(super) async fn work_with(&self, mut copier: Copier, clock: &dyn Clock) -> Result<bool, G::Failure> {
        let failed = |error: BackupError| self.guide.refused(error.to_string());
        let (run, begun) = self.begin_run().await?;
        if begun.is_empty() {
            return Ok(false);
        }

        let (now, rewind) = self.settle_times(clock, &begun).await?;
        copier.set_times(now, rewind);
        copier.set_plan(self.plan.clone());
        copier.suspect_unrestored().map_err(|error| failed(error.into()))?;
        copier.scrub().await.map_err(failed)?;

        self.complete(copier, run, &begun).await?;
        Ok(true)
    }

    /// Begins a new attempt. Returns the groups that are not restored yet.
    async fn begin_run(&self) -> Result<(ImportRun, BTreeMap<GroupId, ImportTarget>), G::Failure> {
        let import = self.plan.import().map_err(|error| self.guide.refused(error.to_string()))?;
        let run = ImportRun { import, attempt: runtime::random() };

        self.create_buckets().await?;
        let begun = self.begin_all(run).await?;
        for group in self.plan.groups.keys().filter(|group| !begun.contains_key(group)) {
            self.guide.progress(&format!("group {group} had been restored before"));
        }
        Ok((run, begun))
    }

    /// Lets all groups import, unless an earlier run has completed them.
    pub(super) async fn begin_all(&self, run: ImportRun) -> Result<BTreeMap<GroupId, ImportTarget>, G::Failure> {
        let mut begun = BTreeMap::new();
        for &group in self.plan.groups.keys() {
            begun.extend(self.begin(group, run).await?.map(|target| (group, target)));
        }
        Ok(begun)
    }

    /// Gives the groups their streams, once the copy has all bytes. Damage ends the restore, before anything is served.
    async fn complete(
        &self,
        mut copier: Copier,
        run: ImportRun,
        begun: &BTreeMap<GroupId, ImportTarget>,
    ) -> Result<(), G::Failure> {
        self.check_bytes(&copier)?;
        copier.finish().await.map_err(|error| self.guide.refused(error.to_string()))?;
        self.hand_over_garbage(&copier, begun).await?;

        let imports = stream::iter(begun.keys().copied()).map(|group| self.import(&copier, group, run));
        imports.buffer_unordered(IMPORTS_MAX).try_collect::<()>().await?;

        self.configure_buckets().await?;
        for group in begun.keys() {
            let streams = self.plan.groups.get(group).copied().unwrap_or_default() as u64;
            let end = EndImport { run, streams, next_stream: self.plan.next_stream };
            self.step(*group, Op::EndImport(end)).await?;
        }
        Ok(())
    }

    /// The new cluster removes garbage while it serves. It learns of it before that, because a later run may find nothing to do.
    async fn hand_over_garbage(
        &self,
        copier: &Copier,
        begun: &BTreeMap<GroupId, ImportTarget>,
    ) -> Result<(), G::Failure> {
        for &group in begun.keys() {
            self.step(group, Op::Garbage(GarbageStep::Suspect(copier.garbage(group)))).await?;
        }

        if copier.needs_scrub() {
            self.step(GroupId::META, Op::RequestPurge).await?;
            self.guide.warning(
                "the new store still has streams that were deleted or erased during the copy: the new cluster erases them, \
                 and `ursula cluster status` shows that erasure until it is done",
            );
        }
        Ok(())
    }

    /// The time of the new packs, and what times of streams go back to.
    async fn settle_times(
        &self,
        clock: &dyn Clock,
        begun: &BTreeMap<GroupId, ImportTarget>,
    ) -> Result<(Millis, Option<Rewind>), G::Failure> {
        match self.future_times(clock).await? {
            None => Ok((clock.now(), None)),
            Some(FutureTimes::Rewind(rewind)) => Ok((clock.now(), Some(rewind))),
            Some(FutureTimes::Continue(time)) => {
                for group in begun.keys() {
                    self.step(*group, Op::RecordClock(time)).await?;
                }
                Ok((time, None))
            }
        }
    }

    /// Decides about the times of the backup that are in the future, and tells the operator.
    async fn future_times(&self, clock: &dyn Clock) -> Result<Option<FutureTimes>, G::Failure> {
        if !future_times::is_ahead(self.backup, clock.now()) {
            return Ok(None);
        }

        // The clock of this machine may be the wrong one, and durations that begin too early end early.
        let now = self.time_of_node().await?.max(clock.now());
        let decided =
            FutureTimes::of(self.backup, self.plan, now).map_err(|error| self.guide.refused(error.to_string()))?;
        if let Some(decided) = decided {
            self.guide.warning(decided.warning(self.plan));
        }
        Ok(decided)
    }

    async fn time_of_node(&self) -> Result<Millis, G::Failure> {
        let since = Instant::now();
        loop {
            if let Ok(condition) = self.node.clone().condition(ConditionRequest {}).await {
                return Ok(Millis(condition.into_inner().clock_ms.unwrap_or_default()));
            }
            self.guide.pause("the node does not tell its time", since).await?;
        }
    }

    /// Begins to import a group. `None` if it was restored before.
    async fn begin(&self, group: GroupId, run: ImportRun) -> Result<Option<ImportTarget>, G::Failure> {
        Ok(match self.step(group, Op::BeginImport(run)).await? {
            Reply::ImportBegun { newest, .. } => Some(ImportTarget { newest }),
            _ => None,
        })
    }

    async fn create_buckets(&self) -> Result<(), G::Failure> {
        let mut buckets: BTreeSet<&BucketName> = self.plan.buckets.iter().chain(self.backup.buckets.keys()).collect();
        buckets.remove(&BucketName::default_bucket());

        let create = |bucket: &BucketName| Op::CreateBucket(bucket.clone(), self.backup.ack(bucket));
        self.change_buckets(buckets.into_iter().map(create).collect()).await
    }

    /// Gives the buckets their settings before clients can use them.
    async fn configure_buckets(&self) -> Result<(), G::Failure> {
        let configure = |(bucket, settings): (&BucketName, &BucketSettings)| {
            let configure = ConfigureBucket { bucket: bucket.clone(), create: None, change: (*settings).into() };
            (*settings != BucketSettings::new(settings.ack)).then_some(Op::ConfigureBucket(configure))
        };
        self.change_buckets(self.backup.buckets.iter().filter_map(configure).collect()).await
    }

    async fn change_buckets(&self, ops: Vec<Op>) -> Result<(), G::Failure> {
        let steps = stream::iter(ops).map(|op| self.step(GroupId::META, op));
        steps.buffer_unordered(BUCKETS_MAX).try_for_each(|_| std::future::ready(Ok(()))).await
    }

    fn check_bytes(&self, copier: &Copier) -> Result<(), G::Failure> {
        match copier.damaged_streams().map_err(|error| self.guide.refused(BackupError::from(error).to_string()))? {
            None => Ok(()),
            Some((count, first)) => Err(self.guide.refused(format!(
                "the store is damaged: bytes of {count} streams are missing, such as of {}. The new cluster serves nothing \
                 until it is restored: list the damage with `ursula backup verify`, and restore the other streams with \
                 --without-damaged",
                first.label()
            ))),
        }
    }

    /// Gives a group its packs and its streams.
    async fn import(&self, copier: &Copier, group: GroupId, run: ImportRun) -> Result<(), G::Failure> {
        for step in copier.steps(group) {
            let (packs, records) = step.map_err(|error| self.guide.refused(error.to_string()))?;
            self.step(group, Op::Import(Box::new(Import { run, packs, records }))).await?;
        }

        self.guide.progress(&format!("group {group} has its streams"));
        Ok(())
    }

    /// Takes a step, with retries while nodes do not answer or elect leaders.
    async fn step(&self, group: GroupId, op: Op) -> Result<Reply, G::Failure> {
        let since = Instant::now();
        loop {
            match ursula_proto::import(&mut self.node.clone(), group, &op).await {
                Ok(reply) => return Ok(reply),
                Err(
                    error @ (Error::NotLeader { .. }
                    | Error::Unavailable
                    | Error::OutcomeUnknown
                    | Error::Overloaded
                    | Error::BucketBusy
                    | Error::UpgradePending
                    | Error::StoreUnavailable
                    | Error::MemoryFull
                    | Error::DiskFull),
                ) => {
                    self.guide.progress(&format!("group {group}: {error}"));
                    self.guide.pause(&format!("group {group} does not answer"), since).await?;
                }
                Err(error) => return Err(self.guide.refused(error.to_string())),
            }
        }
    }
}

/// Whether a store belongs to the new cluster of a restore; false if it is unused.
///
/// # Errors
/// A sentence, if it belongs to another cluster or the store fails.
pub async fn is_owner(cluster: ClusterId, store: &dyn Store) -> Result<bool, String> {
    match owner(store).await.map_err(|error| error.to_string())? {
        None => Ok(false),
        Some(owner) if owner == cluster => Ok(true),
        Some(owner) => Err(format!(
            "the store belongs to cluster {owner}, not to {cluster}: name the `store` of the new nodes with --store"
        )),
    }
}
