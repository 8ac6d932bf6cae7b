//! Erasures that are not done.

use ursula_common::GroupId;

use super::Survey;
use crate::admin::v1::PendingErasures;

/// What the leader of the meta group knows, or without one any node.
pub fn pending(survey: &Survey) -> Option<&PendingErasures> {
    match survey.leader(GroupId::META) {
        Some((leader, _)) => survey.status(leader)?.erasures.as_ref(),
        None => survey.nodes.values().flatten().find_map(|status| status.erasures.as_ref()),
    }
}

/// Whether a deadline has passed.
pub fn is_overdue(pending: &PendingErasures) -> bool {
    pending.left_ms < 0
}

/// How many erasures are pending, until when, and what they wait for.
pub fn sentence(pending: &PendingErasures) -> String {
    let (subject, oldest) = match pending.count {
        1 => ("1 erasure is pending".to_owned(), "its deadline"),
        count => (format!("{count} erasures are pending"), "the first deadline"),
    };
    let time = match pending.left_ms.unsigned_abs().div_ceil(1000) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    };
    let deadline = if is_overdue(pending) { format!("passed {time} ago") } else { format!("is in {time}") };
    let reasons: String = pending.waiting_for.iter().flat_map(|reason| ["; ", reason]).collect();
    format!("{subject}, and {oldest} {deadline}{reasons}")
}
