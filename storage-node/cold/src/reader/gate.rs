//! The store as readers use it: requests wait for a permit of their bucket, and are counted. Must not retry.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::StreamExt as _;
use ursula_common::BucketName;
use ursula_common::budget::{Budget, Limits, Reservation};

use crate::store::{Answer, Body, Listed, Name, Put, Store};

/// Counters since the start of the process.
#[derive(Debug, Default)]
pub struct Counters {
    /// Parts found in the cache, or already being fetched.
    pub hits: AtomicU64,
    /// Parts fetched from the store.
    pub misses: AtomicU64,
    /// GETs; one can fetch several blocks.
    pub gets: AtomicU64,
    /// Received bytes.
    pub bytes: AtomicU64,
    /// Parts with a wrong checksum: once for damage in transit, repeatedly for a damaged object.
    pub damaged: AtomicU64,
}

impl Counters {
    pub(super) fn add(counter: &AtomicU64, more: u64) {
        counter.fetch_add(more, Ordering::Relaxed);
    }
}

#[derive(Debug)]
pub(super) struct SharedStore {
    inner: Arc<dyn Store>,
    gets: Budget,
    counters: Arc<Counters>,
}

/// The store for the holder of a permit, for one GET at a time. Clones share the permit.
#[derive(Debug, Clone)]
pub(super) struct StorePermit {
    inner: Arc<dyn Store>,
    counters: Arc<Counters>,
    _permit: Arc<Reservation>,
}

impl SharedStore {
    pub(super) fn new(inner: Arc<dyn Store>, gets_max: usize) -> SharedStore {
        let gets_max = gets_max.max(2);
        let gets = Budget::with_limits(Limits::fixed(gets_max, gets_max / 2));
        SharedStore { inner, gets, counters: Arc::default() }
    }

    /// The GETs in flight and the waiting ones.
    pub(super) fn count(&self) -> (usize, usize) {
        (self.gets.used(), self.gets.waiters())
    }

    /// Waits for a permit of the bucket.
    pub(super) async fn enter(&self, bucket: &BucketName) -> StorePermit {
        let permit = Arc::new(self.gets.share(bucket).reserve(1).await);
        StorePermit { inner: self.inner.clone(), counters: self.counters.clone(), _permit: permit }
    }

    pub(super) fn counters(&self) -> &Counters {
        &self.counters
    }
}

impl Store for StorePermit {
    fn get<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Bytes> {
        let StorePermit { inner, counters, .. } = self;
        Box::pin(async move {
            Counters::add(&counters.gets, 1);
            let body = inner.get(name, range).await?;
            Counters::add(&counters.bytes, body.len() as u64);
            Ok(body)
        })
    }

    fn stream<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Body<'a>> {
        let StorePermit { inner, counters, .. } = self;
        Box::pin(async move {
            Counters::add(&counters.gets, 1);
            let body = inner.stream(name, range).await?;
            let counted = body.inspect(move |piece| {
                Counters::add(&counters.bytes, piece.as_ref().map_or(0, Bytes::len) as u64);
            });
            Ok(counted.boxed())
        })
    }

    fn put<'a>(&'a self, name: &'a Name, body: Bytes) -> Answer<'a, Put> {
        self.inner.put(name, body)
    }

    fn size<'a>(&'a self, name: &'a Name) -> Answer<'a, u64> {
        self.inner.size(name)
    }

    fn delete<'a>(&'a self, name: &'a Name) -> Answer<'a, ()> {
        self.inner.delete(name)
    }

    fn list<'a>(&'a self, folder: &'a Name, after: Option<&'a Name>) -> Answer<'a, Vec<Listed>> {
        self.inner.list(folder, after)
    }
}
