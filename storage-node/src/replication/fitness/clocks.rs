//! Finds out whether the clock of this node is wrong, by comparison with others. Pure.
//!
//! Nodes report their own clocks, never corrected ones. Otherwise a cluster whose clocks were all wrong could not be set right.

use ursula_common::Millis;
use ursula_common::limits::CLOCKS_DIFFER_MS_MAX;

/// Whether one time is later than another by more than clocks may differ.
pub(crate) fn is_ahead(one: Millis, other: Millis) -> bool {
    one.0.saturating_sub(other.0) > CLOCKS_DIFFER_MS_MAX
}

/// How many milliseconds one time is ahead of another.
pub(super) fn difference(one: Millis, other: Millis) -> i64 {
    one.0.wrapping_sub(other.0) as i64
}

/// Whether a clock with this difference is wrong.
pub(super) fn is_wrong(ahead_ms: i64) -> bool {
    ahead_ms.unsigned_abs() > CLOCKS_DIFFER_MS_MAX
}

/// How many milliseconds a clock is ahead of most; `others` are ahead of it by these. With two clocks that differ it
/// is unknown which is right, so the result stays at `known`.
pub(super) fn ahead_of_most(known: i64, mut others: Vec<i64>) -> i64 {
    match others[..] {
        [] => known,
        [other] if is_wrong(other) => known,
        [other] => -other,
        _ => {
            others.push(0);
            others.sort_unstable();
            let (low, high) = (others[(others.len() - 1) / 2], others[others.len() / 2]);
            // With two medians the smaller difference counts.
            if low.abs() < high.abs() { -low } else { -high }
        }
    }
}

#[cfg(test)]
mod tests;
