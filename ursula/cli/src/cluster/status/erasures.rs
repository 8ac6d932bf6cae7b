//! Reports erasures that are not done.

use serde_json::{Value, json};
pub(super) use ursula_proto::survey::erasures::{is_overdue, pending, sentence};

use crate::cluster::view::View;

pub(super) fn value(view: &View) -> Value {
    let pending = pending(view);
    json!({
        "pending": pending.map_or(0, |pending| pending.count),
        "left_ms": pending.map(|pending| pending.left_ms),
        "waiting_for": pending.map_or(&[][..], |pending| &pending.waiting_for),
    })
}
