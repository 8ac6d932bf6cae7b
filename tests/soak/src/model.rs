//! The models of many-stream reads, states, subscriptions, quotas, retentions, deletions, finding, forks and timers.
//! They get what clients sent and received, and do no I/O.
//!
//! The first three compare responses with one [`History`].

mod deletion;
mod drafts;
mod finding;
pub(crate) mod fork;
mod history;
mod lease;
mod quota;
mod retention;
mod selection;
pub(crate) mod sequence;
mod state;
mod subscription;
pub(crate) mod timer;

pub(crate) use deletion::{Owned, Person, Step};
pub use deletion::{PERSON, PERSON_DIGITS};
pub(crate) use drafts::Draft;
pub(crate) use finding::{Bound, Entry, Filter, Hit, Question, Run, Runs, check_list, check_search, compare};
pub(crate) use history::{History, MESSAGE_BYTES, NewStream, Position, Record, Retention, StreamId, Tick};
pub(crate) use lease::Leases;
pub(crate) use quota::{Change, Decision, Quota, Reading, Usage};
pub(crate) use retention::Trimmed;
pub(crate) use selection::{Begin, Lifecycle, Selection, View};
pub(crate) use state::{Fold, State, Wanted, apply_patch};
pub(crate) use subscription::{Link, List, Subscription};

use crate::violation::{Violation, ViolationKind};

/// A violation as an error.
pub(crate) fn fail<T>(kind: ViolationKind, text: impl Into<String>) -> Result<T, Violation> {
    Err(Violation::new(kind, text))
}

/// Passes if one of the candidates passes. Otherwise returns the violation of the last one, or `none` without candidates.
fn any_of<T>(
    candidates: Vec<StreamId>,
    none: impl FnOnce() -> Violation,
    mut check: impl FnMut(StreamId) -> Result<T, Violation>,
) -> Result<T, Violation> {
    let mut violation = None;
    for candidate in candidates.into_iter().rev() {
        match check(candidate) {
            Ok(passed) => return Ok(passed),
            Err(found) => violation = violation.or(Some(found)),
        }
    }
    Err(violation.unwrap_or_else(none))
}

#[cfg(test)]
mod tests;
