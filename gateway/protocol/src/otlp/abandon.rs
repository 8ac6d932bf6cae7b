//! The idle timer that ends the run of a killed process. An exporter sends only spans that have ended, and no sign of life, so
//! silence is the only evidence. The next request computes the status from the spans again, and so takes back a wrong mark.

use bytes::Bytes;
use serde_json::{Map, Value};
use ursula_common::verb::{ChangeTimer, Op, Timer, TimerChange, TimerTime};
use ursula_common::{AttributePatch, Attributes, StreamKey};

/// The id and the mark are those of the client libraries.
const TIMER_ID: &str = "alive";
const MARK: &str = r#"{"status":"failed","error":"abandoned"}"#;
const RUNNING: &str = r#"{"status":"running"}"#;
/// Other traces often lack a root for good, because they are sampled or filtered.
const RUNNING_AGENT: &str = r#"{"status":"running","gen_ai":null}"#;

/// Whether these attributes describe a run that its timer may end.
pub(super) fn is_running_agent(attributes: &Attributes) -> bool {
    attributes.include(&patch(RUNNING_AGENT))
}

/// Whether the timer has ended the run, and no span.
pub(super) fn is_marked(attributes: &Map<String, Value>) -> bool {
    let has = |key: &str, text: &str| attributes.get(key).is_some_and(|value| value == text);
    has("status", "failed") && has("error", "abandoned")
}

/// Sets the timer. Each append postpones it, and a final status cancels it.
pub(super) fn set_timer(key: StreamKey, idle_ms: u64) -> Op {
    let timer = Timer {
        id: TIMER_ID.into(),
        time: TimerTime::Idle(idle_ms),
        body: Bytes::new(),
        attributes: Some(patch(MARK)),
        close: false,
        condition: Some(patch(RUNNING)),
    };

    let change = TimerChange::Set(timer);
    Op::ChangeTimer(Box::new(ChangeTimer { key, change, content_type: None, idempotency_key: None, producer: None }))
}

fn patch(text: &str) -> AttributePatch {
    AttributePatch::parse(text.as_bytes()).expect("invariant: the constants are patches")
}
