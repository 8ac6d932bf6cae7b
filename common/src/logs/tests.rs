//! The memory keeps the newest lines, without the names and content of streams.

use std::collections::VecDeque;

use tracing::warn;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{fmt, registry};

use super::{Keep, LogFormat, RECENT_BYTES_MAX, Recent, kept_text, recent};

#[test]
fn keeps_only_the_newest_lines() {
    let mut recent = Recent { lines: VecDeque::new(), bytes: 0 };
    for number in 0..1000 {
        recent.push(format!("{number:01023}\n").as_bytes());
    }
    assert_eq!(recent.bytes, RECENT_BYTES_MAX);
    let numbers: Vec<_> = recent.lines.iter().map(|line| String::from_utf8_lossy(line).trim().parse()).collect();
    assert_eq!(numbers, (1000 - RECENT_BYTES_MAX / 1024..1000).map(Ok).collect::<Vec<_>>());
    recent.push(&vec![b'x'; RECENT_BYTES_MAX + 1]);
    assert_eq!((recent.lines.len(), recent.bytes), (0, 0), "a line that is too long leaves nothing behind");
}

#[test]
fn only_a_filter_that_names_the_audit_log_hides_it() {
    assert_eq!(super::with_audit("warn".into()).to_string(), "ursula::audit=info,warn");
    assert_eq!(super::with_audit("info,ursula::audit=off".into()).to_string(), "ursula::audit=off,info");
}

#[test]
fn kept_lines_neither_name_nor_quote_streams() {
    let json = fmt::layer().with_writer(|| Keep(LogFormat::Json)).json().flatten_event(true);
    tracing::subscriber::with_default(registry().with(kept_text()).with(json), || {
        warn!(stream = %"alice", at = 7, problem = "said by alice", "a fold stopped");
        warn!(method = "GET", path = "/shop/alice", status = 503, "a request failed");
        warn!(bucket = "shop", prefix = "alice/", source = "alice", reason = "alice waits", "a change");
        warn!(group = 1, stream = 42, path = "/data/log", reason = "full", "a disk failed");
    });
    let lines = recent();
    assert!(!lines.contains("alice"), "{lines}");
    let public = [
        "a fold stopped stream=(hidden) at=7 problem=(hidden)\n",
        r#"a disk failed group=1 stream=42 path="/data/log" reason="full""#,
        r#""path":"(hidden)""#,
        r#""status":503"#,
        r#""stream":42"#,
    ];
    assert!(public.iter().all(|part| lines.contains(part)), "{lines}");
}
