//! Kills a restore at a random point: after some time, or some steps after a line of its progress.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::timeout;

/// Parts of lines, after which the copy begins, goes on, and gives the groups their streams. Only the last steps let
/// groups serve, so they get most kills.
const LINES: [&str; 4] = ["", "copied", "has its streams", "has its streams"];
/// The most wake-ups after such a line. A request takes one or two.
const WAKES_MAX: u32 = 12;

/// The end of one run.
pub(crate) struct Kill {
    after: Duration,
    line: Option<&'static str>,
    /// `None` until the line is printed.
    wakes_left: Cell<Option<u32>>,
}

impl Kill {
    /// Only at a time limit.
    pub(crate) fn after(time: Duration) -> Kill {
        Kill { after: time, line: None, wakes_left: Cell::new(None) }
    }

    /// Either within a time, or after a line. The limit holds if that line never comes.
    pub(crate) fn random(within: Duration, limit: Duration) -> Kill {
        if rand::random_ratio(1, 3) {
            return Kill::after(within.mul_f64(rand::random()));
        }
        Kill { line: Some(LINES[rand::random_range(0..LINES.len())]), ..Kill::after(limit) }
    }

    /// Takes a line of the progress.
    pub(crate) fn see(&self, line: &str) {
        if self.line.is_some_and(|part| line.contains(part)) {
            self.wakes_left.set(Some(rand::random_range(0..WAKES_MAX)));
        }
    }

    /// `None` if the work was killed.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        let counted = poll_fn(|context| {
            if self.wakes_left.get() == Some(0) {
                return Poll::Ready(None);
            }

            self.wakes_left.update(|left| left.map(|left| left - 1));
            work.as_mut().poll(context).map(Some)
        });

        timeout(self.after, counted).await.ok().flatten()
    }
}
