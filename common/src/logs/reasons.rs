//! Prevents that a party that fails again and again fills the log with the same line.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Parties that are remembered. A caller can claim any identity, so there must be a limit.
const PARTIES_MAX: usize = 64;
/// Interval between two lines about the same party and reason.
const REMINDER: Duration = Duration::from_secs(600);

/// The reason that was logged last for each party, such as a node or an address.
#[derive(Debug, Default)]
pub struct LoggedReasons(Mutex<BTreeMap<String, (String, Instant)>>);

impl LoggedReasons {
    /// Whether a reason must be logged now: it is new for the party, or the last line is old.
    pub fn is_due(&self, party: &str, reason: &str) -> bool {
        let mut logged = self.0.lock();
        let is_known = |(before, at): &(String, Instant)| before == reason && at.elapsed() < REMINDER;
        if logged.get(party).is_some_and(is_known) {
            return false;
        }
        if logged.len() >= PARTIES_MAX {
            logged.clear();
        }
        logged.insert(party.to_owned(), (reason.to_owned(), Instant::now()));
        true
    }
}
