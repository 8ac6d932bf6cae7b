//! Shows the progress of a restore, and limits its waits.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use ursula_cli::failure::Failure;
use ursula_cli::output::Output;
use ursula_storage_node::restore::Guide;

/// The time between two attempts.
pub(super) const PAUSE: Duration = Duration::from_millis(200);

/// The guide of the command line.
pub(super) struct OutputGuide<'a> {
    pub(super) output: &'a Output,
    /// The limit of each wait. The time of the work does not count: a copy can take days.
    pub(super) patience: Duration,
}

impl Guide for OutputGuide<'_> {
    type Failure = Failure;

    fn progress(&self, line: &str) {
        self.output.progress(line);
    }

    fn warning(&self, line: &str) {
        self.output.warning(line);
    }

    async fn pause(&self, waits_for: &str, since: Instant) -> Result<(), Failure> {
        if since.elapsed() >= self.patience {
            return Err(Failure::late(format!("not done in time: {waits_for}")));
        }

        sleep(PAUSE).await;
        Ok(())
    }

    fn refused(&self, why: String) -> Failure {
        Failure::refused(why)
    }
}
