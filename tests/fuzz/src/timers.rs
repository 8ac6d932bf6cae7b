//! Bodies of requests that set timers.

use http::{HeaderMap, Method, Uri};
use serde_json::value::RawValue;
use ursula_common::verb::{Op, TimerChange};
use ursula_common::{ContentType, json, wire};
use ursula_protocol::timers::NewTimer;
use ursula_protocol::{self as protocol, Request};

use crate::Target;

pub(crate) const BODIES: Target = Target {
    name: "timers",
    parse: body,
    examples: &[
        br#"{"after_ms":86400000,"data":[1, {"a":null}],"close":true,"key":"jobs@17#0"}"#,
        br#"{"idle_ms":1e2,"attributes":{"status":"failed"},"while":{"run":[1],"error":null}}"#,
        b"\xef\xbb\xbf{\"at\":\"9999-01-02T03:04:05.6789-01:00\",\"data\":\"\\u00fc\\n\"}",
    ],
};

/// Storage nodes can decode every op that a gateway makes, and a JSON stream gets exactly one message.
fn body(input: &[u8]) -> bool {
    let parsed = protocol::parse(&Method::PUT, &Uri::from_static("/shop/__ds/timers/a?id=t"), &HeaderMap::new());
    let Ok(Request::SetTimer(parts)) = parsed else { panic!("a request that sets a timer") };
    let Ok(timer) = NewTimer::parse(parts, input) else { return false };
    for content_type in ["application/json", "text/plain"].map(ContentType::parse) {
        let Ok(op) = timer.op(&content_type) else { continue };
        assert_eq!(Op::try_from(wire::Op::from(op.clone())).as_ref(), Ok(&op));
        let Op::ChangeTimer(op) = op else { panic!("a change of a timer") };
        let TimerChange::Set(timer) = op.change else { panic!("a new timer") };
        if content_type.is_json() && !timer.body.is_empty() {
            assert!(json::message_ends(&timer.body).eq([timer.body.len()]));
            assert!(json::messages(&timer.body).all(|message| serde_json::from_slice::<&RawValue>(message).is_ok()));
        }
    }
    true
}
