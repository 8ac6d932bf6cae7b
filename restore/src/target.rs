//! The new cluster, and the steps by which its groups import streams. Every step can be repeated. Must not choose their order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::time::{Instant, sleep, timeout};
use ursula_cold::store::Store;
use ursula_common::cluster::Cluster;
use ursula_common::error::Retry;
use ursula_common::verb::{BucketSettings, ConfigureBucket, GarbageStep, Import, ImportRun, ImportStatus, Op, Reply};
use ursula_common::{BucketName, Error, GroupId, Millis, NodeId};
use ursula_proto::AdminClient;
use ursula_proto::admin::v1::ConditionRequest;

use crate::copy::{Copier, ImportTarget};
use crate::error::RestoreError;
use crate::guide::Guide;
use crate::plan::Plan;
use crate::source::Backup;

/// The groups that import at the same time.
const IMPORTS_MAX: usize = 8;
/// The buckets that are created or configured at the same time.
const BUCKETS_MAX: usize = 32;
/// The time between two attempts.
const PAUSE: Duration = Duration::from_millis(200);
/// How long a restore waits for a clock that is behind the backup.
const CLOCK_WAIT_MAX: Duration = Duration::from_secs(60);
/// How long a node may take to tell its time.
const CLOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// The groups that import.
pub(crate) type Begun = BTreeMap<GroupId, ImportTarget>;

/// What a restore fills.
pub struct Target<'a> {
    /// The new cluster.
    pub cluster: Cluster,
    /// Its store.
    pub store: Arc<dyn Store>,
    /// The node that takes the steps.
    pub node: AdminClient,
    /// The nodes whose clocks count.
    pub clocks: BTreeMap<NodeId, AdminClient>,
    /// The limit of each wait. The time of the work does not count: a copy can take days.
    pub patience: Duration,
    /// Gets the progress.
    pub guide: &'a dyn Guide,
}

impl Target<'_> {
    /// The groups with streams. A restore begins and ends them in this order.
    pub(crate) fn groups(&self) -> impl Iterator<Item = GroupId> + use<> {
        (1..=self.cluster.data_groups()).map(GroupId)
    }

    /// `None` if the group has never begun an import.
    pub(crate) async fn status(&self, group: GroupId) -> Result<Option<ImportStatus>, RestoreError> {
        let question = Import { run: ImportRun { import: 0, attempt: 0 }, packs: Vec::new(), records: Bytes::new() };

        match self.step(group, Op::Import(Box::new(question))).await? {
            Reply::ImportStatus(status) => Ok(Some(status)),
            _ => Ok(None),
        }
    }

    /// The import of the first group, if that has ended. All groups had their streams by then.
    pub(crate) async fn committed(&self) -> Result<Option<ImportStatus>, RestoreError> {
        Ok(self.status(GroupId(1)).await?.filter(|status| status.is_ended))
    }

    /// Lets all groups import, unless an earlier run has ended them. A group forgets the streams of earlier attempts.
    pub(crate) async fn begin(&self, run: ImportRun) -> Result<Begun, RestoreError> {
        let mut begun = Begun::new();

        for group in self.groups() {
            match self.step(group, Op::BeginImport(run)).await {
                Ok(Reply::ImportBegun { newest, .. }) => drop(begun.insert(group, ImportTarget { newest })),
                Ok(_) => {}
                Err(RestoreError::Refused(_)) if self.committed().await?.is_some() => {
                    let why = "an earlier run has just let groups serve: run the same command again to finish it";
                    return Err(RestoreError::Refused(why.to_owned()));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(begun)
    }

    pub(crate) async fn create_buckets(&self, backup: &Backup, plan: &Plan) -> Result<(), RestoreError> {
        let mut buckets: BTreeSet<&BucketName> = plan.buckets.iter().chain(backup.buckets.keys()).collect();
        buckets.remove(&BucketName::default_bucket());

        let create = |bucket: &BucketName| Op::CreateBucket(bucket.clone(), backup.ack(bucket));
        self.change_buckets(buckets.into_iter().map(create).collect()).await
    }

    /// Gives the buckets their settings before clients can use them.
    pub(crate) async fn configure_buckets(&self, backup: &Backup) -> Result<(), RestoreError> {
        let configure = |(bucket, settings): (&BucketName, &BucketSettings)| {
            let configure = ConfigureBucket { bucket: bucket.clone(), create: None, change: (*settings).into() };
            (*settings != BucketSettings::new(settings.ack)).then_some(Op::ConfigureBucket(configure))
        };
        self.change_buckets(backup.buckets.iter().filter_map(configure).collect()).await
    }

    async fn change_buckets(&self, ops: Vec<Op>) -> Result<(), RestoreError> {
        let steps = stream::iter(ops).map(|op| self.step(GroupId::META, op));
        steps.buffer_unordered(BUCKETS_MAX).try_for_each(|_| std::future::ready(Ok(()))).await
    }

    /// The new cluster removes garbage while it serves. It learns of it before that, because a later run may find nothing to do.
    pub(crate) async fn hand_over_garbage(&self, copier: &Copier, begun: &Begun) -> Result<(), RestoreError> {
        for &group in begun.keys() {
            self.step(group, Op::Garbage(GarbageStep::Suspect(copier.garbage(group)))).await?;
        }

        if copier.needs_scrub() {
            self.step(GroupId::META, Op::RequestPurge).await?;
            self.guide.warning(
                "the new store still has streams that were left out, deleted or erased during the copy: the new cluster \
                 erases them, and `ursula cluster status` shows that erasure until it is done",
            );
        }
        Ok(())
    }

    /// Gives the groups their packs and their streams.
    pub(crate) async fn import(&self, copier: &Copier, run: ImportRun, begun: &Begun) -> Result<(), RestoreError> {
        let import = async |group| {
            for step in copier.steps(group) {
                let (packs, records) = step?;
                self.step(group, Op::Import(Box::new(Import { run, packs, records }))).await?;
            }

            self.guide.progress(&format!("group {group} has its streams"));
            Ok(())
        };
        stream::iter(begun.keys().copied()).map(import).buffer_unordered(IMPORTS_MAX).try_collect().await
    }

    /// Waits until the clocks have passed a time of the backup. Subscriptions tell new records from processed ones by their
    /// commit times, so these must not go back.
    pub(crate) async fn wait_for_clocks(&self, time: Millis) -> Result<(), RestoreError> {
        for (id, node) in &self.clocks {
            let behind = time.since(self.time_of(node).await?);

            // The clock of the old cluster may have been the wrong one, and that must not prevent a restore.
            if behind > CLOCK_WAIT_MAX {
                let seconds = behind.as_secs();
                self.guide
                    .warning(&format!("the clock of node {id} is {seconds} s before the newest pack of the backup"));
            } else if !behind.is_zero() {
                sleep(behind).await;
            }
        }
        Ok(())
    }

    pub(crate) async fn time_of(&self, node: &AdminClient) -> Result<Millis, RestoreError> {
        let since = Instant::now();
        loop {
            if let Ok(Ok(condition)) = timeout(CLOCK_TIMEOUT, node.clone().condition(ConditionRequest {})).await {
                return Ok(Millis(condition.into_inner().clock_ms.unwrap_or_default()));
            }
            self.pause("a node does not tell its time", since).await?;
        }
    }

    /// Takes a step, with retries while nodes do not answer or elect leaders.
    pub(crate) async fn step(&self, group: GroupId, op: Op) -> Result<Reply, RestoreError> {
        let since = Instant::now();
        loop {
            match ursula_proto::import(&mut self.node.clone(), group, &op).await {
                Ok(reply) => return Ok(reply),
                // Every step is idempotent. A group that has stopped its writes or imports for another run stays so.
                Err(error)
                    if error.retry() != Retry::Never && !matches!(error, Error::WritesStopped | Error::Restoring) =>
                {
                    self.guide.progress(&format!("group {group}: {error}"));
                    self.pause(&format!("group {group} does not answer"), since).await?;
                }
                Err(error) => return Err(RestoreError::Refused(error.to_string())),
            }
        }
    }

    /// Waits before a retry, or gives up. The wait for this began at `since`.
    pub(crate) async fn pause(&self, waits_for: &str, since: Instant) -> Result<(), RestoreError> {
        if since.elapsed() >= self.patience {
            return Err(RestoreError::Late(waits_for.to_owned()));
        }

        sleep(PAUSE).await;
        Ok(())
    }
}
