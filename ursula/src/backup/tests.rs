//! The summary of `ursula backup verify`.

use super::damage_summary;

#[test]
fn does_not_count_streams_that_it_cannot_know() {
    let unknown = damage_summary(1, 0, false);
    assert!(!unknown.contains("0 streams") && unknown.contains("cannot be named"), "{unknown}");
    assert!(damage_summary(1, 2, false).contains("at least 2 streams"));
    assert!(damage_summary(1, 2, true).contains("which affects 2 streams"));
}
