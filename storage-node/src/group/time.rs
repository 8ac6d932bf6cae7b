//! The time by which a group stamps entries and judges lifetimes. Never uses a clock that only this node vouches for,
//! unless the group has no other member. See `docs/adr/0072-leaders-use-the-time-of-most-nodes.md`.

use std::time::Duration;

use tokio::time::sleep;
use tracing::debug;
use ursula_common::{GroupId, Millis};

use super::Group;

/// How often a leader looks whether another node has reported its clock.
const REPORT_POLL: Duration = Duration::from_millis(10);

impl Group {
    /// The current time. While it is unknown, that of the last entry, so that nothing expires.
    pub(crate) fn now(&self) -> Millis {
        self.known_time().unwrap_or_else(|| self.state.borrow().streams().now())
    }

    /// Waits until a leader knows the time. The node that has elected it is about to report.
    pub(super) async fn time_of_next_entry(&self) -> Millis {
        loop {
            if let Some(time) = self.known_time() {
                return time;
            }
            // The entry will be refused.
            if !self.replica.leads() || self.closed.get() {
                return self.now();
            }
            debug!(situation = "entries_wait_for_the_time", group = %self.id, "no other node has reported its clock");
            sleep(REPORT_POLL).await;
        }
    }

    fn known_time(&self) -> Option<Millis> {
        if self.replica.is_alone() || self.is_forming_cluster() {
            return Some(self.fitness.now());
        }
        let last = self.state.borrow().streams().now();
        self.fitness.agreed_time(last)
    }

    /// Nodes compare their clocks only once the first entries of the meta group have formed the cluster.
    fn is_forming_cluster(&self) -> bool {
        self.id == GroupId::META && self.cluster.borrow().is_none() && self.replica.led_term().is_some()
    }
}
