//! A fair queue for requests to the store: a limited number in flight, and half of that for each bucket. The waiting
//! bucket with the fewest requests in flight is next, so no bucket starves. Must not know the requests.
//!
//! Buckets without requests are not stored.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;
use ursula_common::BucketName;

/// The queue. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct FairQueue(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    max: usize,
    bucket_max: usize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    in_flight: usize,
    /// The number of waits so far.
    tickets: u64,
    buckets: BTreeMap<BucketName, Bucket>,
}

#[derive(Debug, Default)]
struct Bucket {
    in_flight: usize,
    /// Waiting requests in order, with their tickets.
    waiting: VecDeque<(u64, oneshot::Sender<Turn>)>,
}

/// A request in flight. Dropping it starts the next one.
#[derive(Debug)]
pub(super) struct Turn {
    queue: FairQueue,
    bucket: BucketName,
}

impl FairQueue {
    /// A queue for `max` requests in flight, at least two.
    pub(super) fn new(max: usize) -> FairQueue {
        let max = max.max(2);
        FairQueue(Arc::new(Inner { max, bucket_max: max / 2, state: Mutex::default() }))
    }

    /// The requests in flight and the waiting ones.
    pub(super) fn count(&self) -> (usize, usize) {
        let state = self.state();
        (state.in_flight, state.buckets.values().map(|bucket| bucket.waiting.len()).sum())
    }

    /// Waits for a turn. A cancelled wait has no effect.
    pub(super) async fn turn(&self, bucket: &BucketName) -> Turn {
        let waiting = {
            let mut state = self.state();
            let own = state.buckets.get(bucket);
            // No waiting request could start, so none is overtaken.
            if state.in_flight < self.0.max && own.is_none_or(|own| own.in_flight < self.0.bucket_max) {
                state.begin(bucket);
                return Turn { queue: self.clone(), bucket: bucket.clone() };
            }
            let (turn, waiting) = oneshot::channel();
            let ticket = state.tickets;
            state.tickets += 1;
            state.buckets.entry(bucket.clone()).or_default().waiting.push_back((ticket, turn));
            waiting
        };
        waiting.await.expect("invariant: a waiting request gets its turn unless it was cancelled")
    }

    /// Ends a request and starts the next one.
    fn end(&self, bucket: &BucketName) {
        let next = {
            let mut state = self.state();
            state.end(bucket);
            state.next(self.0.bucket_max)
        };
        if let Some((bucket, turn)) = next {
            // If the waiter was cancelled at this moment, the turn is dropped and ends here again.
            drop(turn.send(Turn { queue: self.clone(), bucket }));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }
}

impl State {
    fn begin(&mut self, bucket: &BucketName) {
        self.in_flight += 1;
        self.buckets.entry(bucket.clone()).or_default().in_flight += 1;
    }

    fn end(&mut self, bucket: &BucketName) {
        self.in_flight -= 1;
        let known = self.buckets.get_mut(bucket).expect("invariant: a bucket with requests in flight is stored");
        known.in_flight -= 1;
    }

    /// Starts the next request, if there is one.
    fn next(&mut self, bucket_max: usize) -> Option<(BucketName, oneshot::Sender<Turn>)> {
        self.buckets.retain(|_, bucket| {
            while bucket.waiting.front().is_some_and(|(_, turn)| turn.is_closed()) {
                bucket.waiting.pop_front();
            }
            bucket.in_flight > 0 || !bucket.waiting.is_empty()
        });
        let waiting = self.buckets.iter().filter(|(_, bucket)| bucket.in_flight < bucket_max);
        let first = waiting.filter_map(|(name, bucket)| Some((bucket.in_flight, bucket.waiting.front()?.0, name)));
        let name = first.min()?.2.clone();
        let (_, turn) = self.buckets.get_mut(&name)?.waiting.pop_front()?;
        self.begin(&name);
        Some((name, turn))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.queue.end(&self.bucket);
    }
}

#[cfg(test)]
mod tests;
