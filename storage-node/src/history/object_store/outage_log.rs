//! Log lines about the object store: one when it fails, one when it works again. Groups and readers use it
//! concurrently, so some requests can fail while others succeed: that is one failure.

use std::mem::{Discriminant, discriminant};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use tracing::{info, warn};
use ursula_cold::store::StoreError;

/// The store works again after this time without a failed request.
const RECOVERY_TIME: Duration = Duration::from_secs(10);

/// Whether an outage of the store was logged.
#[derive(Debug, Default)]
pub(super) struct OutageLog(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// Whether the last call failed.
    is_failing: bool,
    /// Kinds of errors that were logged since the store worked: each once.
    logged: Vec<Discriminant<StoreError>>,
    /// The time since which no request has failed, if one has succeeded.
    working_since: Option<Instant>,
}

impl OutageLog {
    /// Records the result of a request. Returns whether it succeeded.
    pub(super) fn record(&self, error: Option<&StoreError>) -> bool {
        self.inner().is_failing = error.is_some();
        self.log(error);
        error.is_none()
    }

    /// Logs the result of a request that nothing repeats, so that it must not leave the store marked as failing.
    pub(super) fn log(&self, error: Option<&StoreError>) {
        let mut inner = self.inner();
        let Some(error) = error else {
            inner.working_since.get_or_insert_with(Instant::now);
            return;
        };
        inner.working_since = None;
        let kind = discriminant(error);
        if !inner.logged.contains(&kind) {
            inner.logged.push(kind);
            warn!("{error}; records stay on the disks of the nodes until it works");
        }
    }

    /// Whether the last call failed.
    pub(super) fn is_failing(&self) -> bool {
        self.inner().is_failing
    }

    /// Logs that the store works again, once that is certain. Returns whether it did.
    pub(super) fn log_recovery(&self) -> bool {
        let mut inner = self.inner();
        let recovers =
            !inner.logged.is_empty() && inner.working_since.is_some_and(|since| since.elapsed() >= RECOVERY_TIME);
        if recovers {
            inner.logged.clear();
            info!("the object store works again");
        }
        recovers
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests;
