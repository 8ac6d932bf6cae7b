//! Wraps a store: calls get a deadline, transient errors are retried, and an unavailable store gets a break. The only
//! place that retries calls, and that tells a refused object from a store that refuses all. Must not change the meaning
//! of a call.
//!
//! Uses the time of tokio and a seeded random number generator, so that simulated runs are repeatable.

mod breaker;

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::store::{
    Answer, Body, Listed, Movement, Name, Next, ObjectVersion, Page, Put, Store, StoreError, VersionMarker, VersionPage,
};
use breaker::Breaker;
pub use breaker::Health;

/// Deadlines and retries.
#[derive(Debug, Clone, Copy)]
pub struct RetryOptions {
    /// The timeout of an attempt, without the time for its bytes. It begins again whenever bytes move.
    pub try_timeout: Duration,
    /// The timeout of a call with all attempts and pauses, without the time for its bytes.
    pub deadline: Duration,
    /// Gives the time for the bytes. A store may need it after the last byte, and a directory reports no bytes at all.
    pub bytes_per_second_min: u64,
    /// The most attempts of a call.
    pub tries_max: u32,
    /// The longest pause before the second attempt; it doubles for each further one. Pauses are random between zero
    /// and this.
    pub pause: Duration,
    /// The number of consecutive failed attempts, of all calls of one kind, after which these get a break.
    pub failures_max: u32,
    /// The length of the first break; it doubles after each failed probe.
    pub rest: Duration,
    /// The longest break.
    pub rest_max: Duration,
}

impl Default for RetryOptions {
    fn default() -> RetryOptions {
        RetryOptions {
            try_timeout: Duration::from_secs(10),
            deadline: Duration::from_secs(30),
            bytes_per_second_min: 1 << 20,
            tries_max: 4,
            pause: Duration::from_millis(100),
            failures_max: 8,
            rest: Duration::from_secs(1),
            rest_max: Duration::from_secs(30),
        }
    }
}

/// Calls of one kind since the start of the process. Each attempt counts, as on the bill of the store.
#[derive(Debug, Default)]
pub struct Calls {
    /// Attempts.
    pub tries: AtomicU64,
    /// Failed attempts, without [`StoreError::NotFound`].
    pub errors: AtomicU64,
    /// Bytes of objects that were sent or received.
    pub bytes: AtomicU64,
}

/// All calls since the start of the process.
#[derive(Debug, Default)]
pub struct Counters {
    /// PUT.
    pub puts: Calls,
    /// GET.
    pub gets: Calls,
    /// HEAD.
    pub sizes: Calls,
    /// DELETE.
    pub deletes: Calls,
    /// LIST.
    pub lists: Calls,
}

/// A store with retries. [`Put::Exists`] can mean that an earlier attempt of the same call stored the object; unique
/// names tell the two apart.
#[derive(Debug)]
pub struct RetryingStore {
    inner: Arc<dyn Store>,
    options: RetryOptions,
    /// A store can throttle reads alone, or be full. So each kind of call has a break of its own.
    reads: Breaker,
    uploads: Breaker,
    deletions: Breaker,
    /// The latest news from any of them.
    health: watch::Sender<Health>,
    random: Mutex<StdRng>,
    counters: Counters,
    /// The object that was stored last, which has the current key of encryption.
    last_stored: Mutex<Option<Name>>,
}

impl RetryingStore {
    /// Wraps `inner`; the seed determines the pauses.
    pub fn new(inner: Arc<dyn Store>, options: RetryOptions, seed: u64) -> RetryingStore {
        let random = Mutex::new(StdRng::seed_from_u64(seed));
        let health = watch::Sender::new(Health::Healthy);
        let [reads, uploads, deletions] = std::array::from_fn(|_| Breaker::new(&options, health.clone()));

        let (counters, last_stored) = Default::default();
        RetryingStore { inner, options, reads, uploads, deletions, health, random, counters, last_stored }
    }

    /// The health of the store, with updates.
    pub fn health(&self) -> watch::Receiver<Health> {
        self.health.subscribe()
    }

    /// Whether uploads fail, whatever other calls do.
    pub fn refuses_uploads(&self) -> bool {
        self.uploads.is_failing()
    }

    /// Its counters.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Attempts a call until it succeeds, fails permanently or reaches its deadline. `bytes` is the size of its
    /// transfer.
    async fn call<'a, T>(
        &'a self,
        breaker: &Breaker,
        calls: &Calls,
        bytes: u64,
        attempt: impl Fn() -> Answer<'a, T> + Send,
    ) -> Result<T, StoreError> {
        let RetryOptions { try_timeout, tries_max, pause, .. } = self.options;
        let transfer = self.transfer(bytes);
        let deadline = Instant::now() + self.options.deadline + transfer;
        let (mut tries, mut pause_max) = (0, pause);
        loop {
            let permitted = timeout_at(deadline, breaker.enter()).await.map_err(|_| late(self.options.deadline))??;
            tries += 1;
            calls.tries.fetch_add(1, Ordering::Relaxed);

            let patience = try_timeout + transfer;
            let movement = Movement::new(deadline.min(Instant::now() + patience), patience);
            let answer = movement.limit(attempt()).await.unwrap_or_else(|| Err(late(patience)));

            let goes_on = permitted.settle(answer.as_ref().err());
            let error = match answer {
                Ok(answer) => {
                    calls.bytes.fetch_add(bytes, Ordering::Relaxed);
                    return Ok(answer);
                }
                Err(error @ StoreError::NotFound(_)) => return Err(error),
                Err(error) => error,
            };
            calls.errors.fetch_add(1, Ordering::Relaxed);
            let again = Instant::now() + self.draw(pause_max);
            if !error.is_transient() || !goes_on || tries >= tries_max || again >= deadline {
                return Err(error);
            }
            sleep(again - Instant::now()).await;
            pause_max = pause_max.saturating_mul(2);
        }
    }

    /// One attempt to read an object. A refusal concerns only this object if the store gives another one, and then
    /// refuses it again.
    fn read<'a, T: Send + 'a>(
        &'a self,
        name: &'a Name,
        request: impl Fn() -> Answer<'a, T> + Send + Sync + 'a,
    ) -> Answer<'a, T> {
        Box::pin(async move {
            let answer = request().await;
            if !matches!(answer, Err(StoreError::Denied(_))) || !self.gives_other_than(name).await {
                return answer;
            }
            match request().await {
                Err(StoreError::Denied(reason)) => Err(StoreError::Unreadable { name: name.clone(), reason }),
                answer => answer,
            }
        })
    }

    async fn gives_other_than(&self, name: &Name) -> bool {
        let last_stored = self.last_stored.lock().clone();
        for other in [Some(Name::owner()), last_stored].into_iter().flatten() {
            if other != *name {
                self.counters.gets.tries.fetch_add(1, Ordering::Relaxed);
                if self.inner.get(&other, 0..1).await.is_ok() {
                    return true;
                }
            }
        }
        false
    }

    /// The time for a transfer.
    fn transfer(&self, bytes: u64) -> Duration {
        Duration::from_secs(bytes.div_ceil(self.options.bytes_per_second_min.max(1)))
    }

    /// A random pause up to `most`, so that calls that failed together are not retried together.
    fn draw(&self, most: Duration) -> Duration {
        most.mul_f64(self.random.lock().random())
    }
}

fn late(timeout: Duration) -> StoreError {
    StoreError::Unavailable(format!("no answer within {} s", timeout.as_secs_f64()))
}

impl Store for RetryingStore {
    fn put<'a>(&'a self, name: &'a Name, body: Bytes) -> Answer<'a, Put> {
        let bytes = body.len() as u64;
        Box::pin(async move {
            let put =
                self.call(&self.uploads, &self.counters.puts, bytes, || self.inner.put(name, body.clone())).await?;
            if put == Put::Stored {
                *self.last_stored.lock() = Some(name.clone());
            }
            Ok(put)
        })
    }

    fn get<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Bytes> {
        let Range { start, end } = range;
        let attempt = move || self.read(name, move || self.inner.get(name, start..end));
        Box::pin(self.call(&self.reads, &self.counters.gets, end.saturating_sub(start), attempt))
    }

    fn stream<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Body<'a>> {
        let calls = &self.counters.gets;
        let Range { start, end } = range;
        let timeout = self.options.try_timeout + self.transfer(end.saturating_sub(start));
        Box::pin(async move {
            let attempt = || self.read(name, move || self.inner.stream(name, start..end));
            let body = self.call(&self.reads, calls, 0, attempt).await?;
            let movement = Movement::new(Instant::now() + timeout, timeout);

            // A response that has begun is not retried here: the caller knows what is missing.
            let timely = stream::unfold(Some((body, movement)), move |reading| async move {
                let (mut body, movement) = reading?;
                let piece = movement.limit(body.next()).await.unwrap_or_else(|| Some(Err(late(timeout))))?;

                let Ok(bytes) = piece.as_ref().map(Bytes::len) else {
                    calls.errors.fetch_add(1, Ordering::Relaxed);
                    return Some((piece, None));
                };
                calls.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
                movement.add(bytes);
                Some((piece, Some((body, movement))))
            });
            Ok(timely.boxed())
        })
    }

    fn size<'a>(&'a self, name: &'a Name) -> Answer<'a, u64> {
        Box::pin(
            self.call(&self.reads, &self.counters.sizes, 0, move || self.read(name, move || self.inner.size(name))),
        )
    }

    fn delete<'a>(&'a self, name: &'a Name) -> Answer<'a, ()> {
        Box::pin(async move { self.call(&self.deletions, &self.counters.deletes, 0, || self.inner.delete(name)).await })
    }

    fn versions<'a>(&'a self, folder: &'a Name, after: Option<&'a VersionMarker>) -> Answer<'a, VersionPage> {
        // Only deletions need this listing, so its failures must not pause reads.
        Box::pin(self.call(&self.deletions, &self.counters.lists, 0, move || self.inner.versions(folder, after)))
    }

    fn delete_version<'a>(&'a self, version: &'a ObjectVersion) -> Answer<'a, ()> {
        Box::pin(self.call(&self.deletions, &self.counters.deletes, 0, move || self.inner.delete_version(version)))
    }

    fn list<'a>(&'a self, folder: &'a Name, after: Option<&'a Name>) -> Answer<'a, Vec<Listed>> {
        Box::pin(
            async move { self.call(&self.reads, &self.counters.lists, 0, || self.inner.list(folder, after)).await },
        )
    }

    fn page<'a>(&'a self, folder: &'a Name, next: Option<&'a Next>) -> Answer<'a, Page> {
        Box::pin(async move { self.call(&self.reads, &self.counters.lists, 0, || self.inner.page(folder, next)).await })
    }
}
