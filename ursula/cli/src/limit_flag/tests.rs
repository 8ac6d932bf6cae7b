//! The values of the flags for limits.

use super::*;

#[test]
fn durations_become_seconds() {
    for (text, sent) in [("90", "90"), ("7d", "604800"), ("1h30m", "5400"), ("none", "none")] {
        assert_eq!(Limit::seconds(text).expect(text).to_string(), sent);
    }
    for text in ["", "-1", "1.5", "500ms", "1M", "never"] {
        assert!(Limit::seconds(text).expect_err(text).contains("s, m, h or d"));
    }
}
