//! The fold tables of buckets: a stream of the server in each bucket that has folds. Changes compare and swap with the expected
//! offset, so all gateways can make them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use tokio::time::Instant;
use ursula_common::error::Retry;
use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::verb::{Create, Lifetime, Op, Retention};
use ursula_common::{BucketName, ContentType, Error, Millis, StreamKey, StreamName};
use ursula_folds::Fold;
use ursula_protocol::Rejection;
use ursula_protocol::fold::{FoldEntry, FoldTable, PushFoldParts};

use super::programs::{MODULES, module_key};
use super::{FoldFailure, Folds};
use crate::services::internal_log::InternalLog;
use crate::services::register::{Record, Register};

/// Older tables are read again when they are needed.
const AGE_MAX: Duration = Duration::from_secs(3);
/// Cached tables.
const TABLES_MAX: usize = 4096;
/// A module that no table names is deleted after this time: the push that uploaded it has failed.
const UNUSED_MAX: Duration = Duration::from_secs(3600);

/// The kind and the id of the internal streams with tables.
const TABLE: &str = "folds";
const TABLE_ID: &str = "table";

/// The tables that were read recently.
#[derive(Default)]
pub(super) struct Tables(Mutex<HashMap<BucketName, Known>>);

struct Known {
    table: Arc<FoldTable>,
    since: Instant,
}

impl Tables {
    /// Reads the table of the bucket again when it is needed next.
    pub(super) fn forget(&self, bucket: &BucketName) {
        self.lock().remove(bucket);
    }

    fn get(&self, bucket: &BucketName, age_max: Duration) -> Option<Arc<FoldTable>> {
        self.lock().get(bucket).filter(|known| known.since.elapsed() < age_max).map(|known| known.table.clone())
    }

    fn insert(&self, bucket: &BucketName, table: FoldTable) -> Arc<FoldTable> {
        let table = Arc::new(table);
        let mut tables = self.lock();
        if tables.len() >= TABLES_MAX && !tables.contains_key(bucket) {
            tables.clear();
        }
        tables.insert(bucket.clone(), Known { table: table.clone(), since: Instant::now() });
        table
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<BucketName, Known>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Record for FoldTable {
    /// A table that cannot be parsed is from a later version.
    fn parse(message: &[u8]) -> Result<FoldTable, Error> {
        if message.is_empty() {
            Ok(FoldTable::default())
        } else {
            FoldTable::parse(message).ok_or(Error::UpgradePending)
        }
    }

    fn message(&self) -> Vec<u8> {
        FoldTable::message(self)
    }
}

/// The key of the stream with the table of a bucket.
pub(super) fn table_key(bucket: &BucketName) -> StreamKey {
    let name = StreamName::internal(TABLE, TABLE_ID).expect("invariant: a valid name");
    StreamKey { bucket: bucket.clone(), name }
}

impl Folds {
    /// The folds of a bucket, as they were at most a few seconds ago.
    pub(crate) async fn table(&self, bucket: &BucketName) -> Result<Arc<FoldTable>, Error> {
        self.table_of_age(bucket, AGE_MAX).await
    }

    pub(super) async fn table_of_age(&self, bucket: &BucketName, age_max: Duration) -> Result<Arc<FoldTable>, Error> {
        if let Some(table) = self.0.tables.get(bucket, age_max) {
            return Ok(table);
        }
        match self.read_table(bucket).await {
            Ok(table) => Ok(self.0.tables.insert(bucket, table)),
            // Without the storage nodes it cannot change either.
            Err(error) if error.retry() == Retry::Later => self.0.tables.get(bucket, Duration::MAX).ok_or(error),
            Err(error) => Err(error),
        }
    }

    /// The current folds of a bucket.
    pub(crate) async fn newest_table(&self, bucket: &BucketName) -> Result<Arc<FoldTable>, Error> {
        self.table_of_age(bucket, Duration::ZERO).await
    }

    /// Pushes a fold: a module, or the text of a built-in fold. Returns its entry, and whether the name is new.
    pub(crate) async fn push(&self, parts: &PushFoldParts, body: Bytes) -> Result<(FoldEntry, bool), FoldFailure> {
        let PushFoldParts { bucket, name, prefix } = parts;
        let is_module = body.starts_with(b"\0asm");
        let compiled = match is_module {
            true => self.compile(body.clone()).await?,
            false => {
                let problem = "it is neither a WASM module nor the text of a built-in fold";
                let text = str::from_utf8(&body).map_err(|_| Rejection::InvalidFold(problem.to_owned()))?;
                Fold::parse(text.trim())
            }
        };
        let fold = compiled.map_err(|error| Rejection::InvalidFold(error.to_string()))?;
        let version = fold.id().to_owned();
        let is_same = |old: &FoldEntry| old.version == version && old.prefix == *prefix;
        let table = self.newest_table(bucket).await?;
        if let Some(same) = table.get(name.as_str()).filter(|old| is_same(old))
            && self.has_module(bucket, same).await?
        {
            return Ok((same.clone(), false));
        }
        let module = match is_module {
            true => Some(self.upload_module(bucket, body).await?),
            false => None,
        };
        let entry = FoldEntry { name: name.as_str().to_owned(), prefix: prefix.clone(), version, module };
        match self.change(bucket, |table| table.put(entry.clone())).await {
            Ok(replaced) => {
                let is_new = replaced.is_none();
                self.delete_module(bucket, replaced);
                self.delete_unused_modules(bucket);
                Ok((entry, is_new))
            }
            // The table may name the module if the outcome is unknown.
            Err(failure) => {
                if matches!(failure, FoldFailure::Refused(_)) {
                    self.delete_module(bucket, Some(entry));
                }
                Err(failure)
            }
        }
    }

    /// Removes a fold.
    pub(crate) async fn remove(&self, bucket: &BucketName, name: &str) -> Result<(), FoldFailure> {
        let removed = self.change(bucket, |table| table.remove(name).ok_or(Rejection::FoldNotFound)).await?;
        self.delete_module(bucket, Some(removed));
        Ok(())
    }

    /// Deletes the internal streams of folds in a bucket, if the bucket has no others. Returns whether it is empty then.
    pub(crate) async fn clear_bucket(&self, bucket: &BucketName) -> Result<bool, Error> {
        let (names, has_more) = self.0.cluster.list_all(bucket, "", "", LIST_ITEMS_MAX).await?;
        let is_of_folds = |name: &StreamName| [TABLE, MODULES].iter().any(|kind| name.internal_id(kind).is_some());
        if has_more || names.is_empty() || !names.iter().all(is_of_folds) {
            return Ok(false);
        }
        for name in names {
            match self.0.cluster.submit(&Op::Delete(StreamKey { bucket: bucket.clone(), name })).await {
                Ok(_) | Err(Error::StreamNotFound) => {}
                Err(error) => return Err(error),
            }
        }
        self.0.tables.forget(bucket);
        Ok(true)
    }

    async fn read_table(&self, bucket: &BucketName) -> Result<FoldTable, Error> {
        let register = Register::<FoldTable>::new(self.log(bucket)?, None);
        Ok(register.read().await?.map(|table| table.value).unwrap_or_default())
    }

    pub(super) fn log(&self, bucket: &BucketName) -> Result<InternalLog, Error> {
        InternalLog::new(&self.0.cluster, bucket, TABLE, TABLE_ID)
    }

    /// Changes the table of a bucket. Calls `change` again if another gateway has changed it meanwhile.
    async fn change<T>(
        &self,
        bucket: &BucketName,
        change: impl Fn(&mut FoldTable) -> Result<T, Rejection>,
    ) -> Result<T, FoldFailure> {
        let change = |table: Option<FoldTable>| {
            let mut table = table.unwrap_or_default();
            let changed = change(&mut table)?;
            Ok::<_, FoldFailure>((table, changed))
        };
        let (table, changed) = Register::new(self.log(bucket)?, None).update(change).await?;
        self.0.tables.insert(bucket, table);
        Ok(changed)
    }

    /// Whether the module of a fold exists, if the fold needs one.
    async fn has_module(&self, bucket: &BucketName, entry: &FoldEntry) -> Result<bool, Error> {
        let Some(module) = &entry.module else { return Ok(true) };
        let described = match module_key(bucket, module) {
            Ok(key) => self.0.cluster.describe(&key).await,
            Err(error) => Err(error),
        };
        match described {
            Ok(_) => Ok(true),
            Err(Error::StreamNotFound) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Stores a module in a stream of its own; returns the part of the stream's name that a table contains.
    async fn upload_module(&self, bucket: &BucketName, module: Bytes) -> Result<String, Error> {
        let digest: String = Sha256::digest(&module).iter().take(8).map(|byte| format!("{byte:02x}")).collect();
        let name = format!("{:016x}-{digest}-{:016x}", self.0.clock.now().0, rand::random::<u64>());
        let create = Create {
            key: module_key(bucket, &name)?,
            content_type: Some(ContentType::parse("application/wasm")),
            lifetime: Lifetime::Forever,
            retention: Retention::default(),
            closed: true,
            body: module,
            fork: None,
            numbered: true,
        };
        self.0.cluster.submit(&Op::Create(create)).await.map(|_| name)
    }

    /// Deletes the module of a fold that no table names any more. A failure is made good by [`Folds::delete_unused_modules`].
    fn delete_module(&self, bucket: &BucketName, entry: Option<FoldEntry>) {
        let key = entry.and_then(|entry| entry.module).and_then(|module| module_key(bucket, &module).ok());
        let (cluster, Some(key)) = (self.0.cluster.clone(), key) else { return };
        tokio::spawn(async move { drop(cluster.submit(&Op::Delete(key)).await) });
    }

    /// Deletes modules whose push or removal was interrupted.
    fn delete_unused_modules(&self, bucket: &BucketName) {
        let (folds, bucket) = (self.clone(), bucket.clone());
        tokio::spawn(async move {
            let prefix = StreamName::internal_prefix(MODULES);
            let (names, _) = folds.0.cluster.list_all(&bucket, &prefix, "", LIST_ITEMS_MAX).await?;
            let table = folds.read_table(&bucket).await?;
            let used = |module: &str| table.folds.iter().any(|fold| fold.module.as_deref() == Some(module));
            for name in names {
                let Some(module) = name.internal_id(MODULES).filter(|module| !used(module)) else { continue };
                let uploaded = module.get(..16).and_then(|time| u64::from_str_radix(time, 16).ok()).map(Millis);
                if uploaded.is_some_and(|uploaded| folds.0.clock.now().since(uploaded) > UNUSED_MAX) {
                    folds.0.cluster.submit(&Op::Delete(StreamKey { bucket: bucket.clone(), name })).await?;
                }
            }
            Ok::<_, Error>(())
        });
    }
}
