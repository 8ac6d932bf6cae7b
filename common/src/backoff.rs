//! The retry policy of both tiers: exponential backoff with jitter, so that the retries of many tasks neither arrive together nor
//! keep a recovering node busy.

use std::time::Duration;

use crate::Error;
use crate::error::Retry;
use tokio::time::{Instant, sleep};

/// The pauses between the attempts of one task. Each is random, between half of its limit and the limit, which doubles.
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    first_ms: u32,
    max_ms: u32,
    /// The limit of the next pause.
    limit_ms: u32,
}

impl Backoff {
    /// For calls to storage nodes. The longest pause is short compared with a leader election.
    pub const NODES: Backoff = Backoff::from_millis(50, 400);

    /// Pauses whose limit grows from `first_ms` to `max_ms`.
    pub const fn from_millis(first_ms: u32, max_ms: u32) -> Backoff {
        Backoff { first_ms, max_ms, limit_ms: first_ms }
    }

    /// The length of the next pause.
    pub fn next_pause(&mut self) -> Duration {
        let limit = self.next_limit();
        rand::random_range(limit / 2..=limit)
    }

    /// The same without jitter, for a task whose attempts do not coincide with those of others.
    pub fn next_limit(&mut self) -> Duration {
        let limit = Duration::from_millis(self.limit_ms.into());
        self.limit_ms = self.limit_ms.saturating_mul(2).min(self.max_ms);
        limit
    }

    /// Sleeps for the next pause.
    pub async fn wait(&mut self) {
        sleep(self.next_pause()).await;
    }

    /// Begins with short pauses again, after a success.
    pub fn reset(&mut self) {
        self.limit_ms = self.first_ms;
    }

    /// Repeats an attempt while its error is temporary, for about `time`. Returns the last result.
    pub async fn retry<T, E: Temporary, F>(mut self, time: Duration, mut attempt: impl FnMut() -> F) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        let deadline = Instant::now() + time;
        loop {
            match attempt().await {
                Err(error) if error.is_temporary() && Instant::now() < deadline => {}
                result => return result,
            }
            self.wait().await;
        }
    }
}

/// An error that may go away by itself.
pub trait Temporary {
    /// Whether nothing was applied, and the same attempt may succeed later.
    fn is_temporary(&self) -> bool;
}

impl Temporary for Error {
    fn is_temporary(&self) -> bool {
        self.retry() == Retry::Later
    }
}

#[cfg(test)]
mod tests;
