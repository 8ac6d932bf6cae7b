//! Reports erasures that are not done.

use serde_json::{Value, json};
use ursula_common::GroupId;
use ursula_proto::admin::v1::PendingErasures;

use crate::cluster::view::View;

/// What the leader of the meta group knows, or without one any node.
pub(super) fn pending(view: &View) -> Option<&PendingErasures> {
    match view.leader(GroupId::META) {
        Some((leader, _)) => super::answer(view, leader)?.erasures.as_ref(),
        None => view.nodes.values().flatten().find_map(|status| status.erasures.as_ref()),
    }
}

pub(super) fn is_overdue(pending: &PendingErasures) -> bool {
    pending.left_ms < 0
}

pub(super) fn sentence(pending: &PendingErasures) -> String {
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

pub(super) fn value(view: &View) -> Value {
    let pending = pending(view);
    json!({
        "pending": pending.map_or(0, |pending| pending.count),
        "left_ms": pending.map(|pending| pending.left_ms),
        "waiting_for": pending.map_or(&[][..], |pending| &pending.waiting_for),
    })
}
