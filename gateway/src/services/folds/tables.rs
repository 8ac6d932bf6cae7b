//! The fold tables of buckets: a register in each bucket that has folds, and a cache of them.

use std::sync::Arc;
use std::time::Duration;

use quick_cache::sync::Cache;
use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::time::Instant;
use ursula_common::backoff::Temporary;
use ursula_common::{BucketName, Error, InternalKind};
use ursula_protocol::ProtocolError;
use ursula_protocol::fold::{FoldEntry, FoldTable};

use super::FoldRequestError;
use crate::cluster::Cluster;
use crate::services::internal_log::InternalLog;
use crate::services::register::{Record, Register};

/// Older tables are read again when they are needed.
const AGE_MAX: Duration = Duration::from_secs(3);
/// Cached tables.
const TABLES_MAX: usize = 4096;

/// The kind and the id of the internal streams with tables.
pub(super) const KIND: InternalKind = InternalKind::FoldTable;
pub(super) const ID: &str = "table";

/// Reads and changes the tables of all buckets.
pub(super) struct Tables {
    cluster: Cluster,
    /// Each table with the time at which its read began.
    cache: Cache<BucketName, (CachedTable, Instant)>,
    /// Each remembers its last table, in case the object store loses that.
    registers: Cache<BucketName, Arc<Register<FoldTable>>>,
}

impl Tables {
    pub(super) fn new(cluster: Cluster) -> Tables {
        Tables { cluster, cache: Cache::new(TABLES_MAX), registers: Cache::new(TABLES_MAX) }
    }

    /// The folds of a bucket, as they were at most a few seconds ago.
    pub(super) async fn recent(&self, bucket: &BucketName) -> Result<CachedTable, FoldRequestError> {
        self.of_age(bucket, AGE_MAX).await.map_err(explain_loss)
    }

    /// The current folds of a bucket, or the cached ones while its group is unavailable.
    pub(super) async fn newest(&self, bucket: &BucketName) -> Result<CachedTable, FoldRequestError> {
        self.of_age(bucket, Duration::ZERO).await.map_err(explain_loss)
    }

    /// The folds of a bucket, as they were less than `age_max` ago.
    pub(super) async fn of_age(&self, bucket: &BucketName, age_max: Duration) -> Result<CachedTable, Error> {
        let cached = self.cache.get(bucket);
        if let Some((table, _)) = cached.as_ref().filter(|(_, since)| since.elapsed() < age_max) {
            return Ok(table.clone());
        }
        match self.read(bucket).await {
            Ok(ConfirmedTable(table)) => Ok(CachedTable(table)),
            Err(error) if error.is_temporary() => cached.map(|(table, _)| table).ok_or(error),
            Err(error) => Err(error),
        }
    }

    /// Reads the folds of a bucket, whatever the cache has.
    pub(super) async fn read(&self, bucket: &BucketName) -> Result<ConfirmedTable, Error> {
        let since = Instant::now();
        let table = self.register(bucket)?.read().await?.map(|table| table.value).unwrap_or_default();
        Ok(ConfirmedTable(self.keep(bucket, table, since)))
    }

    /// Like [`Tables::read`], but a lost table starts again without folds. Only a push may do that: until then, clients learn of
    /// the loss from each request, and an operator can still bring the object back.
    pub(super) async fn read_or_start_again(&self, bucket: &BucketName) -> Result<ConfirmedTable, Error> {
        match self.read(bucket).await {
            Err(Error::HistoryDamaged { until, .. }) => {
                self.register(bucket)?.start_again(until.at, &FoldTable::default()).await?;
            }
            read => return read,
        }
        self.read(bucket).await
    }

    /// Changes the table of a bucket. Calls `change` again if another gateway has changed it meanwhile.
    pub(super) async fn change<T>(
        &self,
        bucket: &BucketName,
        change: impl Fn(&mut FoldTable) -> Result<T, ProtocolError>,
    ) -> Result<T, FoldRequestError> {
        let change = |table: Option<FoldTable>| {
            let mut table = table.unwrap_or_default();
            let changed = change(&mut table)?;
            Ok::<_, FoldRequestError>((table, changed))
        };
        let (table, changed) = self.register(bucket)?.update(change).await.map_err(explain_loss)?;
        self.keep(bucket, table, Instant::now());
        Ok(changed)
    }

    /// Reads the table of the bucket again when it is needed next.
    pub(super) fn forget(&self, bucket: &BucketName) {
        self.cache.remove(bucket);
    }

    /// The stream with the table of a bucket.
    pub(super) fn log(&self, bucket: &BucketName) -> Result<InternalLog, Error> {
        InternalLog::new(&self.cluster, bucket, KIND, ID)
    }

    fn register(&self, bucket: &BucketName) -> Result<Arc<Register<FoldTable>>, Error> {
        self.registers.get_or_insert_with(bucket, || Ok(Arc::new(Register::new(self.log(bucket)?, None))))
    }

    /// Caches a table, unless a slow read would replace a later one.
    fn keep(&self, bucket: &BucketName, table: FoldTable, since: Instant) -> Arc<FoldTable> {
        let table = Arc::new(table);
        if self.cache.peek(bucket).is_none_or(|(_, cached_since)| cached_since <= since) {
            self.cache.insert(bucket.clone(), (CachedTable(table.clone()), since));
        }
        table
    }
}

/// The error for a client, which would take the offsets of a lost table for those of its own stream.
fn explain_loss(error: impl Into<FoldRequestError>) -> FoldRequestError {
    match error.into() {
        FoldRequestError::Stored(Error::HistoryDamaged { .. }) => ProtocolError::FoldsLost.into(),
        error => error,
    }
}

/// A table that another gateway may have replaced, even long ago if its group is unavailable.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct CachedTable(Arc<FoldTable>);

impl CachedTable {
    /// The folds, for reads and for states, which name the version that computed them.
    pub(crate) fn possibly_outdated(&self) -> &FoldTable {
        &self.0
    }
}

/// A table that the leader has confirmed for this caller. Only [`Tables::read`] makes one, and only this type answers
/// the questions that decide a push or the deletion of a module. Trims and forks read its [`ConfirmedTable::current`].
pub(super) struct ConfirmedTable(Arc<FoldTable>);

impl ConfirmedTable {
    pub(super) fn current(&self) -> &FoldTable {
        &self.0
    }

    /// The stored fold that equals a pushed one, whose module is not uploaded yet.
    pub(super) fn same_fold(&self, pushed: &FoldEntry) -> Option<&FoldEntry> {
        let stored = self.0.get(&pushed.name)?;
        let without_module = FoldEntry { module: None, ..stored.clone() };
        (without_module == *pushed).then_some(stored)
    }

    pub(super) fn uses_module(&self, module: &str) -> bool {
        self.0.folds.iter().any(|fold| fold.module.as_deref() == Some(module))
    }
}

impl Record for FoldTable {
    fn parse(message: &[u8]) -> Result<Option<FoldTable>, Error> {
        #[derive(Deserialize)]
        struct AnyTable {
            #[serde(rename = "folds")]
            _folds: IgnoredAny,
        }
        match FoldTable::parse(message) {
            None if serde_json::from_slice::<AnyTable>(message).is_ok() => Err(Error::UpgradePending),
            table => Ok(table),
        }
    }

    fn message(&self) -> Vec<u8> {
        FoldTable::message(self)
    }
}
