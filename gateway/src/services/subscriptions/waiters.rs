//! Idle workers wait in line, and each wake is told to the first of them. So they do not all race for each message.
//!
//! Being told reserves nothing, so a worker may leave at any time.
//!
//! A claim that waits would save a request, but a worker that leaves during that claim would strand a lease.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use ursula_common::Error;
use ursula_subscriptions::SubscriptionError;

use super::RequestError;
use super::store::{Store, SubscriptionKey};
use crate::metrics::Metrics;

/// The next worker is told of a wake if the last one has not claimed it within this time.
const CLAIM_TIME: Duration = Duration::from_secs(1);
/// The log is read this often even if its tail is silent, because the node that serves it may be cut off.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// Pause after the tail of a log has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The first worker holds the lock, which is fair. It has the generation that was last told, and until when that counts.
type Line = Mutex<Option<(u64, Instant)>>;

/// The lines of all subscriptions in this gateway. Each worker in them is a request, so connections are their limit.
pub(super) struct Waiters {
    lines: parking_lot::Mutex<BTreeMap<SubscriptionKey, Weak<Line>>>,
    metrics: Arc<Metrics>,
}

/// A place in a line. The last one removes the line.
struct LineEntry<'a> {
    waiters: &'a Waiters,
    key: &'a SubscriptionKey,
    line: Arc<Line>,
}

impl Waiters {
    pub(super) fn new(metrics: Arc<Metrics>) -> Waiters {
        Waiters { lines: parking_lot::Mutex::default(), metrics }
    }

    /// Returns when this worker should claim.
    pub(super) async fn wait(&self, store: &Store, key: &SubscriptionKey) -> Result<(), RequestError> {
        let place = self.join(key);
        let mut told = place.line.lock().await;

        // An outdated state does no harm: the tail of its log shows that at once, and a claim in vain brings it up to date.
        let mut current = match store.cached(key) {
            Some(known) => Some(known),
            None => store.load(key).await?,
        };

        loop {
            let known = current.ok_or(SubscriptionError::NotFound)?;
            let now = Instant::now();
            let next_look = match (known.state.unclaimed_wake(), *told) {
                (None, _) => now + LOOK_INTERVAL,
                (Some(wake), Some((last, until))) if wake == last && now < until => until,
                (Some(wake), _) => {
                    *told = Some((wake, now + CLAIM_TIME));
                    return Ok(());
                }
            };

            current = match timeout_at(next_look, store.await_change(key, &known)).await {
                Ok(Ok(end)) => store.load_up_to(key, end).await?,
                // The log was trimmed, or deleted.
                Ok(Err(Error::OffsetGone { .. } | Error::StreamNotFound)) | Err(_) => store.load(key).await?,
                Ok(Err(_)) => {
                    sleep(RETRY_PAUSE).await;
                    store.load(key).await?
                }
            };
        }
    }

    fn join<'a>(&'a self, key: &'a SubscriptionKey) -> LineEntry<'a> {
        let mut lines = self.lines.lock();
        let line = lines.get(key).and_then(Weak::upgrade).unwrap_or_default();
        lines.insert(key.clone(), Arc::downgrade(&line));
        self.metrics.subscriptions.waiting.increment(1);
        LineEntry { waiters: self, key, line }
    }
}

impl Drop for LineEntry<'_> {
    fn drop(&mut self) {
        self.waiters.metrics.subscriptions.waiting.decrement(1);
        let mut lines = self.waiters.lines.lock();
        if Arc::into_inner(std::mem::take(&mut self.line)).is_some() {
            lines.remove(self.key);
        }
    }
}
