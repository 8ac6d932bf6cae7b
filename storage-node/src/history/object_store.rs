//! The object store of a node, shared by its groups: store, cache of packs, and limits for uploads.

mod metrics;
mod outage_log;
mod owner;
mod progress;
mod reach;
mod timed;

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;
use ursula_cold::pack::PackId;
use ursula_cold::reader::{Found, ReadError, Reader, ReaderOptions, Wanted};
use ursula_cold::retry::{Health, RetryOptions, RetryingStore};
use ursula_cold::store::{Name, Put, Store, StoreError};
use ursula_common::{ClusterId, Millis, Offset};

use crate::config::{NodeConfig, StoreLocation};
use crate::history::garbage::PurgePlan;
use crate::runtime::{self, NetworkRuntime};
pub(crate) use metrics::ObjectStoreMetrics;
use outage_log::OutageLog;
pub use owner::owner_of;
pub(crate) use progress::{with_signs, with_waited};

/// The read-ahead of one sequential reader.
const AHEAD_BYTES: usize = 16 << 20;
/// The unit of upload memory.
const PERMIT_BYTES: usize = 1 << 10;
/// The most that the scrubs of all groups of a node read.
const SCRUB_BYTES_PER_SECOND: f64 = (4 << 20) as f64;

/// A handle to the store and its cache. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ObjectStore(Arc<Inner>);

struct Inner {
    store: Arc<RetryingStore>,
    /// Created when the cluster is known.
    reader: OnceLock<Reader>,
    /// The cluster of the packs.
    cluster: watch::Receiver<Option<ClusterId>>,
    cache_bytes: usize,
    gets_max: usize,
    network: NetworkRuntime,
    memory: Arc<Semaphore>,
    memory_bytes: usize,
    pack: PackSizes,
    compaction: CompactionOptions,
    /// A permit for each object that an erasure rewrites. All other compaction takes all of them, so that it disturbs reads little.
    compacting: Arc<Semaphore>,
    /// When the scrub may read the next object.
    next_scrub: Mutex<Option<Instant>>,
    log_bytes: u64,
    /// Set once the store is known to belong to this cluster.
    claimed: OnceCell<()>,
    /// Whether another program implements the store.
    is_remote: bool,
    outage_log: OutageLog,
}

/// When a group offloads.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PackSizes {
    /// After this many bytes...
    pub(crate) bytes: u64,
    /// ...or after this time.
    pub(crate) interval: Duration,
}

/// The settings of compaction and garbage collection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CompactionOptions {
    /// The size that compaction aims at.
    pub(crate) object_bytes: u64,
    /// The objects that the erasures of a node rewrite at a time.
    pub(crate) erasure_objects: u32,
    /// The grace period of replaced objects.
    pub(crate) grace: Duration,
    /// The same during a purge for erasures.
    pub(crate) erasure_grace: Duration,
    /// The time in which the scrub reads every object; `None` without a scrub.
    pub(crate) scrub: Option<Duration>,
    /// The timing of garbage collection.
    pub(crate) purge: PurgePlan,
    /// Whether garbage in the store may take space on the disk of the node.
    pub(crate) may_share_disk: bool,
}

impl ObjectStore {
    pub(crate) fn new(
        store: Arc<dyn Store>,
        config: &NodeConfig,
        cluster: watch::Receiver<Option<ClusterId>>,
        network: NetworkRuntime,
    ) -> ObjectStore {
        ObjectStore(Arc::new(Inner {
            store: Arc::new(RetryingStore::new(store, RetryOptions::default(), runtime::random())),
            reader: OnceLock::new(),
            cluster,
            cache_bytes: config.cache_bytes,
            gets_max: config.store_reads_max,
            network,
            memory: Arc::new(Semaphore::new(config.offload_memory_bytes / PERMIT_BYTES)),
            memory_bytes: config.offload_memory_bytes,
            pack: PackSizes {
                bytes: config.offload_bytes,
                interval: Duration::from_millis(config.offload_interval_ms),
            },
            compaction: CompactionOptions {
                object_bytes: config.store_object_bytes,
                erasure_objects: config.erasure_objects(),
                may_share_disk: config.has_directory_store(),
                scrub: (config.scrub_interval_ms > 0).then(|| Duration::from_millis(config.scrub_interval_ms)),
                grace: Duration::from_millis(config.gc_grace_ms()),
                erasure_grace: Duration::from_millis(config.gc_grace_ms().min(config.erase_deadline_ms / 4)),
                purge: PurgePlan::new(
                    Duration::from_millis(config.gc_deadline_ms()),
                    Duration::from_millis(config.gc_grace_ms()),
                    Duration::from_millis(config.gc_interval_ms),
                ),
            },
            compacting: Arc::new(Semaphore::new(config.erasure_objects() as usize)),
            next_scrub: Mutex::new(None),
            log_bytes: config.log_retain_bytes(),
            claimed: OnceCell::new(),
            is_remote: matches!(StoreLocation::of(config), Ok(Some(StoreLocation::S3(_)))),
            outage_log: OutageLog::default(),
        }))
    }

    /// The cluster that this node belongs to; `None` before it belongs to one.
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        *self.0.cluster.borrow()
    }

    /// Drops the cached blocks of packs.
    pub(crate) fn clear_cache(&self) {
        self.0.reader.get().into_iter().for_each(Reader::clear_cache);
    }

    pub(crate) fn pack_sizes(&self) -> PackSizes {
        self.0.pack
    }

    pub(crate) fn compaction(&self) -> CompactionOptions {
        self.0.compaction
    }

    /// Waits until no other group of the node compacts.
    pub(crate) async fn compaction_permit(&self) -> OwnedSemaphorePermit {
        let all = self.0.compacting.clone().acquire_many_owned(self.0.compaction.erasure_objects);
        all.await.expect("invariant: the semaphore is never closed")
    }

    /// Waits until an erasure may rewrite one more object.
    pub(crate) async fn erasure_permit(&self) -> OwnedSemaphorePermit {
        self.0.compacting.clone().acquire_owned().await.expect("invariant: the semaphore is never closed")
    }

    /// Deletes an object.
    ///
    /// # Errors
    /// Those of the store.
    pub(crate) async fn delete(&self, name: Name) -> Result<(), StoreError> {
        self.ask(|store| async move { store.delete(&name).await }).await
    }

    /// Whether the scrub may read an object of this size now. If so, it counts for the rate limit of the node.
    pub(crate) fn admit_scrub(&self, bytes: u64) -> bool {
        let (mut next, now) = (self.0.next_scrub.lock(), Instant::now());
        let is_due = next.is_none_or(|next| next <= now);
        if is_due {
            *next = Some(now + Duration::from_secs_f64(bytes as f64 / SCRUB_BYTES_PER_SECOND));
        }
        is_due
    }

    /// Runs requests to the store outside of the calling core.
    ///
    /// # Errors
    /// Those of the work; [`StoreError::Unavailable`] if it panicked.
    pub(crate) async fn ask<T, E, F>(&self, work: impl FnOnce(Arc<RetryingStore>) -> F) -> Result<T, E>
    where
        T: Send + 'static,
        E: From<StoreError> + Send + 'static,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        let asked = self.0.network.run(work(self.0.store.clone())).await;
        asked.unwrap_or_else(|error| Err(unavailable(error).into()))
    }

    /// The size of offloaded log to retain.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.0.log_bytes
    }

    /// Reserves memory for a pack until the permit is dropped.
    pub(crate) async fn memory(&self, bytes: usize) -> OwnedSemaphorePermit {
        let permits = bytes.min(self.0.memory_bytes) / PERMIT_BYTES;
        let acquired = self.0.memory.clone().acquire_many_owned(permits as u32).await;
        acquired.expect("invariant: the semaphore is never closed")
    }

    /// Updates the metrics.
    pub(crate) fn report(&self, metrics: &ObjectStoreMetrics) {
        let Inner { store, reader, memory, memory_bytes, outage_log, .. } = &*self.0;
        let free = memory.available_permits() * PERMIT_BYTES;
        outage_log.log_recovery();
        metrics.report(store, reader.get(), outage_log.is_failing(), memory_bytes.saturating_sub(free));
    }

    /// Reads records of a stream; see [`Reader::read`].
    ///
    /// # Errors
    /// Those of the reader.
    pub(crate) async fn read(&self, wanted: Wanted) -> Result<Found, ReadError> {
        self.ask_reader(|reader| async move { reader.read(wanted).await }).await
    }

    /// Finds the first record of a stream at or after a commit time; see [`Reader::find`].
    ///
    /// # Errors
    /// Those of the reader.
    pub(crate) async fn find(&self, wanted: Wanted, time: Millis) -> Result<Option<Offset>, ReadError> {
        self.ask_reader(|reader| async move { reader.find(&wanted, time).await }).await
    }

    /// Runs a read outside of the calling core, with signs of its progress.
    async fn ask_reader<T, F>(&self, read: impl FnOnce(Reader) -> F) -> Result<T, ReadError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ReadError>> + Send + 'static,
    {
        let reader = self.reader()?;
        // Boxed, because most reads need no packs, and their future would be larger.
        let reading = self.0.network.run(Box::pin(read(reader.clone())));
        progress::await_packs(&reader.counters().bytes, reading).await.map_err(unavailable)?
    }

    fn reader(&self) -> Result<Reader, StoreError> {
        let Some(cluster) = self.cluster() else {
            return Err(StoreError::Unavailable("the cluster of this node is not known yet".to_owned()));
        };
        let Inner { store, cache_bytes, gets_max, .. } = &*self.0;
        let options = ReaderOptions { cache_bytes: *cache_bytes, gets_max: *gets_max, ahead_bytes: AHEAD_BYTES };
        Ok(self.0.reader.get_or_init(|| Reader::new(store.clone(), cluster, options)).clone())
    }

    /// Stores a pack. An existing object with this name is the same pack, because names are unique. Its size is
    /// checked, so that a wrong response cannot make a missing pack count.
    ///
    /// # Errors
    /// Those of the store. The object may exist nevertheless.
    pub(crate) async fn put(&self, id: PackId, packed: Bytes) -> Result<(), StoreError> {
        let name = id.name();
        let put = |store: Arc<RetryingStore>| async move {
            let bytes = packed.len() as u64;
            if store.put(&name, packed).await? == Put::Stored || store.size(&name).await? == bytes {
                return Ok(());
            }
            let reason = "it has another length than the stored pack".to_owned();
            Err(StoreError::Damaged { name, reason })
        };
        self.ask(put).await
    }

    /// Builds a pack outside of the calling core.
    ///
    /// # Errors
    /// If the work panicked.
    pub(crate) async fn build<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        self.0.network.run(async move { work() }).await
    }

    /// Records the result of a request, for the log. Returns whether it succeeded.
    pub(crate) fn record_result<T>(&self, outcome: Result<T, StoreError>) -> bool {
        self.0.outage_log.record(outcome.err().as_ref())
    }

    /// Logs the result of a client's read: one line for an outage.
    pub(crate) fn log_read(&self, error: Option<&StoreError>) {
        // The cache answers during an outage, too.
        if error.is_some() || !self.is_unavailable() {
            self.0.outage_log.log(error);
        }
    }

    /// Whether requests fail.
    pub(crate) fn is_failing(&self) -> bool {
        self.0.outage_log.is_failing() || self.is_unavailable()
    }

    /// Whether the store is unavailable or refuses requests.
    fn is_unavailable(&self) -> bool {
        *self.0.store.health().borrow() != Health::Healthy
    }

    /// Whether packs cannot be stored. The first upload follows a read of the owner.
    pub(crate) fn refuses_packs(&self) -> bool {
        self.0.store.refuses_uploads() || (!self.0.claimed.initialized() && self.is_unavailable())
    }

    /// Whether the store belongs to this cluster; see [`ObjectStore::claim`]. Asks the store until that is confirmed.
    pub(crate) async fn is_claimed(&self, cluster: ClusterId, has_packs: bool) -> bool {
        self.0.claimed.initialized() || self.record_result(self.claim(cluster, has_packs).await)
    }

    /// The cluster that has used the store, if any. Changes nothing.
    ///
    /// # Errors
    /// If the store fails, or is of another version.
    pub(crate) async fn owner(&self) -> Result<Option<ClusterId>, StoreError> {
        self.ask(|store| async move { owner_of(&*store).await }).await
    }

    /// Verifies that the store belongs to this cluster. The first node writes the name of its cluster, unless it has
    /// packs already, which are then in another store.
    ///
    /// # Errors
    /// If the store belongs to another cluster, or has no owner although there are packs, or the store fails.
    pub(crate) async fn claim(&self, cluster: ClusterId, has_packs: bool) -> Result<(), StoreError> {
        let claim = owner::Claim { cluster, has_packs, needs_probe: self.0.is_remote };
        let claim = || self.ask(move |store| async move { claim.make(&*store).await });
        self.0.claimed.get_or_try_init(claim).await.copied()
    }
}

fn unavailable(error: io::Error) -> StoreError {
    StoreError::Unavailable(error.to_string())
}

#[cfg(test)]
mod tests;
