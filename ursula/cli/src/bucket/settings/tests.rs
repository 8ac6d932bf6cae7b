//! The values of the flags for settings.

use clap::Parser;

use super::*;

#[derive(Debug, Parser)]
struct Line {
    #[command(flatten)]
    settings: Settings,
}

#[test]
fn durations_become_seconds() {
    for (text, sent) in [("90", "90"), ("7d", "604800"), ("1h30m", "5400"), ("none", "none")] {
        assert_eq!(seconds_or_none(text).as_deref(), Ok(sent));
    }
    for text in ["", "-1", "1.5", "500ms", "1M", "never"] {
        assert!(seconds_or_none(text).expect_err(text).contains("s, m, h or d"));
    }
}
