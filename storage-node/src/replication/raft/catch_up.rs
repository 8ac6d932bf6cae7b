//! Whether a restarted replica has caught up with its group. Reads no clock and sends nothing.
//!
//! A follower catches up in rounds. Each round ends when it has applied the commit index that it knew at the start of
//! the round, and the first short round is the last one. So steady appends do not keep it behind for ever, and a long
//! replay does not count while newer entries wait. The result is final: later lag does not change it.

use std::time::Duration;

use tokio::time::Instant;

/// A replica has caught up when it has applied a commit index within this time after the leader sent it.
const ROUND_MAX: Duration = Duration::from_secs(2);

/// The progress of a replica since its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CatchUp {
    /// No leader was heard yet.
    Waiting,
    /// The current round ends at `goal`, and the next one at `latest`.
    Following {
        goal: Commit,
        latest: Commit,
    },
    Done,
}

/// A commit index of the leader, and when it arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Commit {
    pub(super) index: u64,
    pub(super) heard_at: Instant,
}

impl CatchUp {
    /// The progress after a request of the leader.
    pub(super) fn heard(self, latest: Commit) -> CatchUp {
        match self {
            CatchUp::Waiting => CatchUp::Following { goal: latest, latest },
            CatchUp::Following { goal, .. } => CatchUp::Following { goal, latest },
            CatchUp::Done => CatchUp::Done,
        }
    }

    /// The progress with all entries up to `index` applied.
    pub(super) fn applied(self, index: u64, now: Instant) -> CatchUp {
        match self {
            CatchUp::Following { goal, latest } if goal.index <= index => {
                match now.saturating_duration_since(goal.heard_at) <= ROUND_MAX {
                    true => CatchUp::Done,
                    false => CatchUp::Following { goal: latest, latest },
                }
            }
            CatchUp::Waiting | CatchUp::Following { .. } | CatchUp::Done => self,
        }
    }
}

#[cfg(test)]
mod tests;
