//! Subscriptions: invalid configurations, and requests that do not fit the state.

use super::row::{Row, ask, row};
use super::world::{HELD, IDLE};

const ACK: &str = "{\"wake_id\":\"w\",\"generation\":1}";
/// One more than a subscription can have.
const LINKS: usize = 32_769;

pub(crate) fn rows() -> Vec<Row> {
    let mut rows: Vec<Row> = CONFIGURATIONS
        .map(|(what, body)| row(format!("a subscription {what}"), ask("PUT", IDLE).body(body), 400, "INVALID_REQUEST"))
        .into();
    for (action, body) in
        [("claim", "{}"), ("claim", "{\"worker\":\"\"}"), ("ack", "[]"), ("release", "{}"), ("streams", "")]
    {
        let request = ask("POST", format!("{IDLE}/{action}")).body(body);
        rows.push(row(format!("{action} with the body {body:?}"), request, 400, "INVALID_REQUEST"));
    }
    for (what, token) in [("without a token", None), ("with a forged token", Some("Authorization: Bearer AAAAAAAAAAE"))]
    {
        for action in ["ack", "release"] {
            let request = ask("POST", format!("{HELD}/{action}")).body(ACK);
            let request = token.into_iter().fold(request, |request, token| request.with(token));
            rows.push(row(format!("{action} {what}"), request, 401, "TOKEN_INVALID"));
        }
    }
    let claim = |path| ask("POST", format!("{path}/claim")).body("{\"worker\":\"other\"}");
    let many: Vec<String> = (0..LINKS).map(|number| format!("\"{number}\"")).collect();
    let many = ask("POST", format!("{IDLE}/streams")).body(format!("{{\"streams\":[{}]}}", many.join(",")));
    let webhook = "{\"type\":\"webhook\",\"webhook\":{\"url\":\"http://127.0.0.1/\"},\"streams\":[]}";
    let other = "{\"type\":\"pull-wake\",\"wake_stream\":\"bad/json\",\"streams\":[]}";
    rows.extend([
        row("a claim without work", claim(IDLE), 409, "NO_PENDING_WORK"),
        row("a claim of a lease that another worker has", claim(HELD), 409, "ALREADY_CLAIMED"),
        row(
            "a callback for a subscription without webhooks",
            ask("POST", format!("{HELD}/callback")).body(ACK),
            400,
            "INVALID_REQUEST",
        ),
        row(
            "a subscription with another configuration",
            ask("PUT", IDLE).body(other),
            409,
            "SUBSCRIPTION_ALREADY_EXISTS",
        ),
        row(
            "a subscription without a start, of a stream with events",
            ask("PUT", format!("{IDLE}-new"))
                .body(r#"{"type":"pull-wake","wake_stream":"w","streams":["a"],"from":"ask"}"#),
            409,
            "START_REQUIRED",
        ),
        row("too many links", many, 409, "TOO_MANY_STREAMS"),
        row(
            "a webhook without a setting for it",
            ask("PUT", format!("{IDLE}-new")).body(webhook),
            400,
            "WEBHOOK_URL_REJECTED",
        ),
    ]);
    rows
}

const CONFIGURATIONS: [(&str, &str); 9] = [
    ("of nothing", ""),
    ("of a list", "[]"),
    ("of an unknown type", "{\"type\":\"bad\",\"streams\":[]}"),
    ("without streams", "{\"type\":\"pull-wake\",\"wake_stream\":\"w\"}"),
    ("without a wake stream", "{\"type\":\"pull-wake\",\"streams\":[]}"),
    ("with a wildcard within a segment", "{\"type\":\"pull-wake\",\"wake_stream\":\"w\",\"pattern\":\"a*\"}"),
    ("with its own wake stream", "{\"type\":\"pull-wake\",\"wake_stream\":\"w\",\"streams\":[\"w\"]}"),
    ("with a reserved stream", "{\"type\":\"pull-wake\",\"wake_stream\":\"w\",\"streams\":[\"__ds/a\"]}"),
    ("with a short lease", "{\"type\":\"pull-wake\",\"wake_stream\":\"w\",\"streams\":[],\"lease_ttl_ms\":1}"),
];
