//! Measures the latency of each request to the store. Must not change a request or its result.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use metrics::Histogram;
use tokio::time::Instant;
use ursula_cold::store::{
    Answer, Body, Listed, Name, Next, ObjectVersion, Page, Put, Store, VersionMarker, VersionPage,
};
use ursula_common::metrics::Registry;

/// A histogram for each kind of request.
#[derive(Clone)]
pub(crate) struct Latencies {
    put: Histogram,
    get: Histogram,
    head: Histogram,
    list: Histogram,
    delete: Histogram,
}

impl Latencies {
    pub(super) fn new(registry: &Registry) -> Latencies {
        let [put, get, head, list, delete] = ["put", "get", "head", "list", "delete"].map(|op| {
            let help = "Duration of store requests, failed ones included; a streamed read counts until it begins";
            registry.histogram_of("ursula_node_store_request_seconds", help, &[("op", op)])
        });
        Latencies { put, get, head, list, delete }
    }

    /// The same store, with its requests measured.
    pub(crate) fn measure(&self, store: Arc<dyn Store>) -> Arc<dyn Store> {
        Arc::new(TimedStore { store, latencies: self.clone() })
    }
}

struct TimedStore {
    store: Arc<dyn Store>,
    latencies: Latencies,
}

/// Records when it is dropped, so that a request that times out counts.
struct Timer<'a>(&'a Histogram, Instant);

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        self.0.record(self.1.elapsed());
    }
}

fn timed<'a, T: 'a>(latency: &'a Histogram, request: Answer<'a, T>) -> Answer<'a, T> {
    Box::pin(async move {
        let _timer = Timer(latency, Instant::now());
        request.await
    })
}

impl fmt::Debug for TimedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.fmt(f)
    }
}

impl Store for TimedStore {
    fn put<'a>(&'a self, name: &'a Name, body: Bytes) -> Answer<'a, Put> {
        timed(&self.latencies.put, self.store.put(name, body))
    }

    fn get<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Bytes> {
        timed(&self.latencies.get, self.store.get(name, range))
    }

    fn stream<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Body<'a>> {
        timed(&self.latencies.get, self.store.stream(name, range))
    }

    fn size<'a>(&'a self, name: &'a Name) -> Answer<'a, u64> {
        timed(&self.latencies.head, self.store.size(name))
    }

    fn versions<'a>(&'a self, folder: &'a Name, after: Option<&'a VersionMarker>) -> Answer<'a, VersionPage> {
        timed(&self.latencies.list, self.store.versions(folder, after))
    }

    fn delete_version<'a>(&'a self, version: &'a ObjectVersion) -> Answer<'a, ()> {
        timed(&self.latencies.delete, self.store.delete_version(version))
    }

    fn delete<'a>(&'a self, name: &'a Name) -> Answer<'a, ()> {
        timed(&self.latencies.delete, self.store.delete(name))
    }

    fn list<'a>(&'a self, folder: &'a Name, after: Option<&'a Name>) -> Answer<'a, Vec<Listed>> {
        timed(&self.latencies.list, self.store.list(folder, after))
    }

    fn page<'a>(&'a self, folder: &'a Name, next: Option<&'a Next>) -> Answer<'a, Page> {
        timed(&self.latencies.list, self.store.page(folder, next))
    }
}
