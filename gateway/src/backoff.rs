//! The retry policy of a gateway: exponential backoff with jitter, so that the retries of many tasks neither arrive together nor
//! keep a recovering node busy.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use ursula_common::Error;
use ursula_common::error::Retry;

/// The pauses between the attempts of one task. Each is random, between half of its limit and the limit, which doubles.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Backoff {
    first_ms: u32,
    max_ms: u32,
    /// The limit of the next pause.
    limit_ms: u32,
}

impl Backoff {
    /// For calls to storage nodes. The longest pause is short compared with a leader election.
    pub(crate) const NODES: Backoff = Backoff::from_millis(50, 400);

    /// Pauses whose limit grows from `first_ms` to `max_ms`.
    pub(crate) const fn from_millis(first_ms: u32, max_ms: u32) -> Backoff {
        Backoff { first_ms, max_ms, limit_ms: first_ms }
    }

    /// The length of the next pause.
    pub(crate) fn next_pause(&mut self) -> Duration {
        let limit = Duration::from_millis(self.limit_ms.into());
        self.limit_ms = self.limit_ms.saturating_mul(2).min(self.max_ms);
        rand::random_range(limit / 2..=limit)
    }

    /// Sleeps for the next pause.
    pub(crate) async fn wait(&mut self) {
        sleep(self.next_pause()).await;
    }

    /// Begins with short pauses again, after a success.
    pub(crate) fn reset(&mut self) {
        self.limit_ms = self.first_ms;
    }

    /// Repeats an attempt while its error is temporary, for about `time`. Returns the last result.
    pub(crate) async fn retry<T, E: Temporary, F>(
        mut self,
        time: Duration,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T, E>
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
pub(crate) trait Temporary {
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
