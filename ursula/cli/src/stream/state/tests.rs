//! The state has a path of its own in each bucket.

use super::*;

#[test]
fn the_path_names_the_bucket_and_the_stream() {
    assert_eq!(resource_path("/v1/stream/run/1", "state"), "/v1/stream/__ds/state/run/1");
    assert_eq!(resource_path("/shop/run/1", "state"), "/shop/__ds/state/run/1");
}

#[test]
fn says_what_a_state_lacks_at_both_ends() {
    let begins = "the state is incomplete: it lacks the trimmed events before 3";
    let ends = "the state ends at 9, because the fold stopped: trap";
    assert_eq!(shortfall("9", None, None), None);
    assert_eq!(shortfall("9", Some("3"), Some("incomplete: trimmed")).as_deref(), Some(begins));
    assert_eq!(shortfall("9", None, Some("trap")).as_deref(), Some(ends));
    assert_eq!(shortfall("9", Some("3"), Some("trap")), Some(format!("{begins}; {ends}")));
}
