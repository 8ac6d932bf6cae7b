//! Each invalid request gets an error that names the mistake, and changes nothing.

use super::*;

/// Bodies that get `invalid_timer`, each with words of its message.
const INVALID: [(&str, &str); 22] = [
    ("", "must be a JSON object"),
    ("[1,null,null]", "must be a JSON object"),
    ("after_ms=1", "must be a JSON object"),
    (r#"{"data":1}"#, "no time"),
    (r#"{"after_ms":null}"#, "no time"),
    (r#"{"after_ms":1,"idle_ms":100}"#, "several times"),
    (r#"{"after_ms":1,"after_ms":2}"#, "duplicate field `after_ms`"),
    (r#"{"after":30}"#, "milliseconds"),
    (r#"{"seconds":30}"#, "milliseconds"),
    (r#"{"after_ms":1,"closed":true}"#, "unknown field `closed`"),
    (r#"{"after_ms":"30s"}"#, "after_ms must be a whole number"),
    (r#"{"after_ms":-1}"#, "from 0"),
    (r#"{"after_ms":0.5}"#, "whole number"),
    (r#"{"after_ms":1e999}"#, "whole number"),
    (r#"{"idle_ms":30}"#, "milliseconds from 100"),
    (r#"{"at":1900000000}"#, "seconds or milliseconds"),
    (r#"{"at":"1900000000000"}"#, "seconds or milliseconds"),
    (r#"{"at":"2100-01-01T00:00:00"}"#, "with a zone"),
    (r#"{"at":"9999-12-31T23:59:59-01:00"}"#, "year 9999"),
    (r#"{"after_ms":1,"close":"true"}"#, "close must be"),
    (r#"{"after_ms":1,"while":"running"}"#, "while takes"),
    (r#"{"after_ms":1,"key":"other"}"#, "different keys"),
];

#[test]
fn an_invalid_request_neither_replaces_a_timer_nor_uses_its_key() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    let valid = json!({ "after_ms": HOUR_MS });
    shop.set("run?id=t", &valid);
    let before = shop.listing("run");

    for (body, words) in INVALID {
        let response = shop.ask("PUT", "run?id=t&key=k", body);
        assert_refused(&response, 400, "invalid_timer");
        assert!(response.text().contains(words), "{body}: {}", response.text());
    }
    for (field, value, status, code) in [
        ("data", "tru".to_owned(), 400, "invalid_json"),
        ("data", "[".repeat(2000) + &"]".repeat(2000), 400, "invalid_json"),
        ("data", "1".repeat(4095), 409, "too_many_timers"),
        ("data", "1".repeat(1 << 20), 409, "too_many_timers"),
        ("attributes", "[]".to_owned(), 400, "invalid_attributes"),
    ] {
        let body = format!(r#"{{"after_ms":0,"{field}":{value}}}"#);
        assert_refused(&shop.ask("PUT", "run?id=t&key=k", &body), status, code);
    }
    for key in [json!(7), json!(""), json!("k".repeat(2049))] {
        assert_refused(&shop.try_set("run?id=t", &json!({ "after_ms": 0, "key": key })), 400, "invalid_timer");
    }
    let long_id = format!("id={}", "i".repeat(129));
    let long_key = format!("id=t&key={}", "k".repeat(2049));
    for (method, body) in [("PUT", r#"{"after_ms":0}"#), ("POST", ""), ("DELETE", "")] {
        for query in ["", "id=", "id=%0A", "id=%FF", "id=t&id=u", "id=t&key=", "id=t&after=5", &long_id, &long_key] {
            assert_refused(&shop.ask(method, &format!("run?{query}"), body), 400, "invalid_query");
        }
        for header in [("Producer-Id", "p"), ("Producer-Epoch", "1"), ("If-Match", "*"), ("If-None-Match", "*")] {
            assert_refused(&shop.request(method, "/__ds/timers/run?id=t", &[header], body), 400, "invalid_header");
        }
        for name in ["", "~ds/folds/table/bootstrap", "__ds/subscriptions/s", "run/snapshot"] {
            assert_refused(&shop.ask(method, &format!("{name}?id=t"), body), 400, "invalid_name");
        }
        assert_refused(&shop.ask(method, "missing?id=t", body), 404, "stream_not_found");
    }
    for (coding, status, code) in [("gzip", 400, "invalid_encoding"), ("lz4", 415, "unsupported_encoding")] {
        let headers = [("Content-Encoding", coding)];
        assert_refused(&server.request("PUT", "/shop/__ds/timers/run?id=t", &headers, valid.to_string()), status, code);
    }
    assert_refused(&shop.ask("POST", "run?id=t", &valid.to_string()), 400, "invalid_timer");
    assert_refused(&shop.ask("POST", "run?id=t", ""), 404, "timer_not_found");

    assert_eq!(shop.listing("run")["timers"], before["timers"]);
    assert_eq!(shop.get("/run"), json!([]));
    shop.set("run?id=t&key=k", &valid);
}

#[test]
fn a_timer_that_could_not_have_its_effects_is_refused() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    shop.must("PUT", "/log", &[TEXT, ("Stream-Expires-At", "2100-01-01T00:00:00Z")], "");
    shop.must("PUT", "/closed", &[JSON, ("Stream-Closed", "true")], "");
    let large = "x".repeat(3000);
    shop.must("PATCH", "/__ds/attributes/run", &[], &json!({ "a": large }).to_string());
    for (stream, timer, status, code) in [
        ("log", json!({ "after_ms": HOUR_MS, "data": { "a": 1 } }), 400, "invalid_timer"),
        ("log", json!({ "after_ms": HOUR_MS, "data": "" }), 400, "invalid_timer"),
        ("log", json!({ "at": "2100-01-01T00:00:01Z" }), 409, "timer_after_expiry"),
        ("closed", json!({ "after_ms": HOUR_MS }), 409, "stream_closed"),
        ("run", json!({ "after_ms": HOUR_MS, "attributes": { "b": large } }), 400, "attributes_too_large"),
    ] {
        assert_refused(&shop.try_set(&format!("{stream}?id=t"), &timer), status, code);
        assert!(shop.pending(stream).is_empty(), "{timer}");
    }
}

#[test]
fn a_stream_has_at_most_16_timers_with_4096_bytes() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    let small = json!({ "after_ms": HOUR_MS });
    for id in 0..16 {
        shop.set(&format!("run?id={id:x}"), &small);
    }
    assert_refused(&shop.try_set("run?id=more", &small), 409, "too_many_timers");
    // Each id has one byte, and the message has two quotes and a comma.
    let with_total = |bytes: usize| json!({ "after_ms": HOUR_MS, "data": "x".repeat(bytes - 16 - 3) });
    assert_refused(&shop.try_set("run?id=0", &with_total(4097)), 409, "too_many_timers");
    shop.set("run?id=0", &with_total(4096));
    assert_eq!(shop.pending("run").len(), 16);
}
