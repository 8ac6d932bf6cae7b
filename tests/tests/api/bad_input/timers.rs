//! Timers that are refused. `timers/invalid.rs` has the cases of each code.

use super::row::{Row, ask, row};

/// A timer of the stream [`EXPIRES`](super::world::EXPIRES).
const TIMER: &str = "/v1/stream/__ds/timers/bad/expires?id=t";

pub(crate) fn rows() -> Vec<Row> {
    let set = |body: &str| ask("PUT", TIMER).body(body);
    let large = format!(r#"{{"after_ms":0,"data":"{}"}}"#, "x".repeat(5000));
    let unmet = r#"{"after_ms":0,"data":"x","while":{"status":"running"}}"#;
    vec![
        row("a timer without a time", set(r#"{"data":"x"}"#), 400, "invalid_timer"),
        row("a timer of 5000 bytes", set(&large), 409, "too_many_timers"),
        row("a timer whose condition does not hold", set(unmet), 409, "timer_condition_unmet"),
        row("a timer after the expiry", set(r#"{"at":"9999-12-31T23:59:59Z"}"#), 409, "timer_after_expiry"),
        row("a renewal of a missing timer", ask("POST", TIMER), 404, "timer_not_found"),
    ]
}
