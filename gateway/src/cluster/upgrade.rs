//! The short wait of a request for something that all storage nodes must support first. A new cluster needs a moment to find out.

use std::time::Duration;

use tokio::time::Instant;
use ursula_common::Error;
use ursula_common::backoff::Backoff;

/// The longest wait.
const WAIT_MAX: Duration = Duration::from_secs(3);

pub(super) struct UpgradeWait {
    since: Instant,
    backoff: Backoff,
}

impl UpgradeWait {
    pub(super) fn since(since: Instant) -> UpgradeWait {
        UpgradeWait { since, backoff: Backoff::from_millis(25, 100) }
    }

    /// Waits before the next attempt.
    ///
    /// # Errors
    /// [`Error::UpgradePending`] if the time is over.
    pub(super) async fn pause(&mut self) -> Result<(), Error> {
        if self.since.elapsed() >= WAIT_MAX {
            return Err(Error::UpgradePending);
        }
        self.backoff.wait().await;
        Ok(())
    }
}
