//! The requests for timers.

use super::{JSON, Request, request};

const TIMER: &str = r#"{"idle_ms":3600000,"data":[1],"attributes":{"a":1},"close":true,"while":{"a":null}}"#;

pub(super) fn all() -> Vec<Request> {
    let ask = |operation, query: &str, status| request(operation, &format!("/shop/__ds/timers/timed{query}"), status);
    let in_epoch =
        |epoch: u64, request: Request| request.with("Producer-Id: p").with(&format!("Producer-Epoch: {epoch}"));
    let mut requests = vec![
        request("createStream", "/shop/timed", 201).with(JSON),
        in_epoch(1, request("append", "/shop/timed", 200)).with("Producer-Seq: 0").with(JSON).body("1"),
        ask("setTimer", "?id=t&key=k", 201).body(TIMER),
        ask("setTimer", "?id=t&key=k", 200).body(TIMER),
        ask("setTimer", "?id=t", 400).body("{}"),
        ask("setTimer", "?id=t", 409).body(r#"{"after_ms":1,"while":{"a":1}}"#),
        ask("listTimers", "?id=t", 200),
        ask("checkTimers", "?id=t", 200),
        request("describeBucket", "/shop?list&order=recent", 200),
        in_epoch(0, ask("setTimer", "?id=t", 403)).body(TIMER),
        in_epoch(0, ask("renewTimer", "?id=t", 403)),
        in_epoch(0, ask("cancelTimer", "?id=t", 403)),
        ask("renewTimer", "?id=t", 204),
        ask("cancelTimer", "?id=t&key=k", 204),
    ];
    requests.extend(each("missing", 404));
    requests
}

/// Each operation on a stream.
pub(super) fn each(stream: &str, status: u16) -> [Request; 5] {
    let ask = |operation| request(operation, &format!("/shop/__ds/timers/{stream}?id=t"), status);
    [ask("listTimers"), ask("checkTimers"), ask("setTimer").body(TIMER), ask("renewTimer"), ask("cancelTimer")]
}
