//! Runs filters in short quanta of time, so that none keeps a thread from other clients.
//!
//! A client chooses both the filter and the data, so neither a page nor a message limits the work. If costly filters were
//! refused, one message could make the rest of a stream unreadable with a filter that has worked so far.

use tokio::task::{JoinSet, coop, yield_now};
use ursula_common::budget::{Budget, Limits};
use ursula_common::{BucketName, Error, work};

use super::Executor;
use crate::timing::{Phase, waiting};

/// The slices of one turn on a thread with a low priority: about a millisecond.
const QUANTUM_SLICES: usize = 32;
/// The buckets that can have a turn on each thread, or in its queue.
const BUCKETS_MAX: usize = 64;
/// A computation on more bytes does not begin on the thread of its caller: a single step can pass over a whole message.
const INLINE_BYTES_MAX: usize = work::SLICE;

/// Runs computations that have a [`work::Meter`]. Cheap to clone.
#[derive(Clone)]
pub(crate) struct FilterScheduler {
    executor: Executor,
    places: Budget,
}

impl FilterScheduler {
    /// `threads` is the number of threads that the executor has.
    pub(crate) fn new(executor: Executor, threads: usize) -> FilterScheduler {
        FilterScheduler { executor, places: Budget::with_limits(Limits::fixed(BUCKETS_MAX * threads, threads)) }
    }

    /// Runs a filter over so many bytes: at most one slice on this thread, and the rest on the executor, where buckets take turns.
    /// It stops after the current quantum if the future is dropped.
    ///
    /// # Errors
    /// [`Error::Overloaded`] if no thread could run it.
    pub(crate) async fn filter<T: Send + 'static>(
        &self,
        bucket: &BucketName,
        bytes: usize,
        computation: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Error> {
        let mut computation = Box::pin(computation);
        if bytes <= INLINE_BYTES_MAX {
            // Many small ones in a row must not keep the thread either.
            coop::consume_budget().await;
            if let Some(result) = work::advance(computation.as_mut()) {
                return Ok(result);
            }
        }
        // In a task, because a caller that is not polled for a while would keep the place of its bucket.
        let (executor, places, mut task) = (self.executor.clone(), self.places.share(bucket), JoinSet::new());
        task.spawn(async move {
            loop {
                let place = places.clone().reserve(1).await;
                let quantum = move || {
                    let result = (0..QUANTUM_SLICES).find_map(|_| work::advance(computation.as_mut()));
                    drop(place);
                    result.ok_or(computation)
                };
                match executor.run(quantum).await? {
                    Ok(result) => return Some(result),
                    Err(rest) => computation = rest,
                }
            }
        });
        waiting(Phase::Compute, task.join_next()).await.and_then(Result::ok).flatten().ok_or(Error::Overloaded)
    }

    /// Runs a computation on this thread, and lets other tasks run after each quantum. For reads without a filter, which must not wait
    /// behind folds.
    pub(crate) async fn here<T>(computation: impl Future<Output = T>) -> T {
        let mut computation = Box::pin(computation);
        loop {
            if let Some(result) = (0..QUANTUM_SLICES).find_map(|_| work::advance(computation.as_mut())) {
                return result;
            }
            yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests;
