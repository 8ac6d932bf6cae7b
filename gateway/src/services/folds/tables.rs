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
use ursula_protocol::fold::FoldTable;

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
    cache: Cache<BucketName, (Arc<FoldTable>, Instant)>,
}

impl Tables {
    pub(super) fn new(cluster: Cluster) -> Tables {
        Tables { cluster, cache: Cache::new(TABLES_MAX) }
    }

    /// The folds of a bucket, as they were at most a few seconds ago.
    pub(super) async fn recent(&self, bucket: &BucketName) -> Result<Arc<FoldTable>, Error> {
        self.of_age(bucket, AGE_MAX).await
    }

    /// The current folds of a bucket, or the cached ones while its group is unavailable.
    pub(super) async fn newest(&self, bucket: &BucketName) -> Result<Arc<FoldTable>, Error> {
        self.of_age(bucket, Duration::ZERO).await
    }

    /// The folds of a bucket, as they were less than `age_max` ago.
    pub(super) async fn of_age(&self, bucket: &BucketName, age_max: Duration) -> Result<Arc<FoldTable>, Error> {
        let cached = self.cache.get(bucket);
        if let Some((table, _)) = cached.as_ref().filter(|(_, since)| since.elapsed() < age_max) {
            return Ok(table.clone());
        }
        match self.read(bucket).await {
            // Reads go on with a table that may be outdated. Changes must use `read`.
            Err(error) if error.is_temporary() => cached.map(|(table, _)| table).ok_or(error),
            read => read,
        }
    }

    /// Reads the folds of a bucket, whatever the cache has.
    pub(super) async fn read(&self, bucket: &BucketName) -> Result<Arc<FoldTable>, Error> {
        let since = Instant::now();
        let table = self.register(bucket)?.read().await?.map(|table| table.value).unwrap_or_default();
        Ok(self.keep(bucket, table, since))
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
        let (table, changed) = self.register(bucket)?.update(change).await?;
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

    fn register(&self, bucket: &BucketName) -> Result<Register<FoldTable>, Error> {
        Ok(Register::new(self.log(bucket)?, None))
    }

    /// Caches a table, unless a slow read would replace a later one.
    fn keep(&self, bucket: &BucketName, table: FoldTable, since: Instant) -> Arc<FoldTable> {
        let table = Arc::new(table);
        if self.cache.peek(bucket).is_none_or(|(_, cached_since)| cached_since <= since) {
            self.cache.insert(bucket.clone(), (table.clone(), since));
        }
        table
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
