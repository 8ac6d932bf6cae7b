//! The simulated object store of a cluster, with latency, faults and an outage.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;
use ursula_cold::store::{Answer, Listed, MemoryStore, Name, Put, Store, StoreError};
use ursula_tests::decompress_blocks;

use crate::plan::Packs;
use crate::remains::persons_in;

/// Latency of a call, in milliseconds.
const CALL_MS: Range<u64> = 1..10;
/// Start of the outage.
const AWAY_AFTER: Duration = Duration::from_secs(1);

/// An in-memory store with faults.
#[derive(Debug, Default)]
pub(crate) struct Objects {
    inner: MemoryStore,
    away: AtomicBool,
    /// Percentage of calls with a fault.
    faults: AtomicU32,
    /// Maximum additional latency of a PUT, in milliseconds.
    put_ms: AtomicU64,
    /// PUTs whose senders ended before the response.
    late: Mutex<Vec<(Name, Bytes)>>,
    names: Mutex<BTreeSet<Name>>,
    /// How often each object was returned with a flipped bit.
    flips: Mutex<BTreeMap<Name, u32>>,
    /// The persons that compressed blocks have ever had.
    compressed_persons: Mutex<BTreeSet<u32>>,
    /// GETs that found no object.
    misses: AtomicU64,
}

/// A PUT in flight.
struct PutInFlight<'a>(&'a Objects, Option<(Name, Bytes)>);

impl Drop for PutInFlight<'_> {
    fn drop(&mut self) {
        self.0.late.lock().unwrap_or_else(PoisonError::into_inner).extend(self.1.take());
    }
}

/// What happens to a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// The call is not executed.
    Refused,
    /// The call is executed, but the response is lost.
    Unanswered,
    /// The call is executed, and the response has a flipped bit.
    Flipped,
}

impl Objects {
    /// Applies the planned faults; `since` is the time since the first fault.
    pub(crate) fn inject_faults(&self, packs: &Packs, since: Duration) {
        self.faults.store(packs.faults_percent, Ordering::Relaxed);
        self.away.store((AWAY_AFTER..AWAY_AFTER + packs.away).contains(&since), Ordering::Relaxed);
    }

    /// Stops all faults.
    pub(crate) fn stop_faults(&self) {
        self.faults.store(0, Ordering::Relaxed);
        self.away.store(false, Ordering::Relaxed);
    }

    /// Adds latency to PUTs.
    pub(crate) fn delay_puts(&self, ms: u64) {
        self.put_ms.store(ms, Ordering::Relaxed);
    }

    /// Executes PUTs of nodes that have ended since.
    pub(crate) async fn deliver_late_puts(&self) {
        let late = mem::take(&mut *self.late.lock().unwrap_or_else(PoisonError::into_inner));
        for (name, body) in late {
            tracing::info!(%name, "a late put arrives");
            drop(self.inner.put(&name, body).await);
        }
    }

    /// Objects that were returned with flipped bits more than once. A reader that retried reports damage correctly.
    pub(crate) fn repeatedly_corrupted(&self) -> Vec<Name> {
        let flips = self.flips.lock().unwrap_or_else(PoisonError::into_inner);
        flips.iter().filter(|(_, times)| **times > 1).map(|(name, _)| name.clone()).collect()
    }

    /// How many GETs have found no object.
    pub(crate) fn misses(&self) -> u64 {
        self.misses.load(Ordering::Relaxed)
    }

    /// The objects as they are, without latency and faults.
    pub(crate) fn without_faults(&self) -> &dyn Store {
        &self.inner
    }

    /// The names of all objects that were ever sent.
    pub(crate) fn names(&self) -> BTreeSet<Name> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Whether a compressed block has ever had content of this person.
    pub(crate) fn has_compressed(&self, person: u32) -> bool {
        self.compressed_persons.lock().unwrap_or_else(PoisonError::into_inner).contains(&person)
    }

    fn note_persons(&self, object: &[u8]) {
        // Names are not compressed, so other loads need not pay for this.
        if persons_in(object).next().is_some() {
            let blocks = decompress_blocks(object);
            self.compressed_persons.lock().unwrap_or_else(PoisonError::into_inner).extend(persons_in(&blocks));
        }
    }

    async fn call<T>(&self, work: Answer<'_, T>, flip: impl FnOnce(T) -> T) -> Result<T, StoreError> {
        sleep(Duration::from_millis(rand::random_range(CALL_MS))).await;
        let unavailable = |why: &str| Err(StoreError::Unavailable(why.to_owned()));
        if self.away.load(Ordering::Relaxed) {
            return unavailable("outage");
        }
        let meets = rand::random_range(0..100) < self.faults.load(Ordering::Relaxed);
        let fault = [Fault::Refused, Fault::Unanswered, Fault::Flipped][rand::random_range(0..3)];
        match meets.then_some(fault) {
            None => work.await,
            Some(Fault::Refused) => unavailable("busy"),
            Some(Fault::Unanswered) => {
                drop(work.await);
                unavailable("the response was lost")
            }
            Some(Fault::Flipped) => work.await.map(flip),
        }
    }
}

impl Store for Objects {
    fn put<'a>(&'a self, name: &'a Name, body: Bytes) -> Answer<'a, Put> {
        Box::pin(async move {
            self.names.lock().unwrap_or_else(PoisonError::into_inner).insert(name.clone());
            self.note_persons(&body);
            let mut sent = PutInFlight(self, Some((name.clone(), body.clone())));
            match self.put_ms.load(Ordering::Relaxed) {
                0 => {}
                max => sleep(Duration::from_millis(rand::random_range(0..max))).await,
            }
            let put = self.call(self.inner.put(name, body), |put| put).await;
            sent.1 = None;
            put
        })
    }

    fn get<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Bytes> {
        let flip = move |bytes: Bytes| {
            *self.flips.lock().unwrap_or_else(PoisonError::into_inner).entry(name.clone()).or_default() += 1;
            let mut bytes = bytes.to_vec();
            let at = rand::random_range(0..bytes.len());
            bytes[at] ^= 1 << rand::random_range(0..8);
            bytes.into()
        };
        let call = self.call(self.inner.get(name, range), flip);
        Box::pin(async move {
            let answer = call.await;
            if matches!(answer, Err(StoreError::NotFound(_))) {
                self.misses.fetch_add(1, Ordering::Relaxed);
            }
            answer
        })
    }

    fn size<'a>(&'a self, name: &'a Name) -> Answer<'a, u64> {
        Box::pin(self.call(self.inner.size(name), |size| size))
    }

    fn delete<'a>(&'a self, name: &'a Name) -> Answer<'a, ()> {
        Box::pin(self.call(self.inner.delete(name), |done| done))
    }

    fn list<'a>(&'a self, folder: &'a Name, after: Option<&'a Name>) -> Answer<'a, Vec<Listed>> {
        Box::pin(self.call(self.inner.list(folder, after), |listed| listed))
    }
}
