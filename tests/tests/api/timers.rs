//! Timers of real servers, as clients of the HTTP API see them. The simulation has the faults and the exact times.

mod invalid;
mod lifetimes;
mod operations;
mod quotas;

use serde_json::{Value, json};
use ursula_tests::{Events, Http, Response, Server, eventually};

const JSON: (&str, &str) = ("Content-Type", "application/json");
const TEXT: (&str, &str) = ("Content-Type", "text/plain");
/// No test lasts this long.
const HOUR_MS: u64 = 3_600_000;

/// A client of the bucket `shop`. A timer is named like `run?id=approval`.
struct Shop(Http);

impl Shop {
    /// Creates the bucket with the JSON stream `run`, and waits until the server supports timers.
    fn create(http: Http) -> Shop {
        let mut shop = Shop(http);
        shop.must("PUT", "", &[], "");
        shop.must("PUT", "/run", &[JSON], "");
        eventually("feature level 3", || (shop.ask("DELETE", "run?id=none", "").status == 204).then_some(()));
        shop
    }

    fn request(&mut self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
        self.0.request(method, &format!("/shop{path}"), headers, body)
    }

    #[track_caller]
    fn must(&mut self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
        let response = self.request(method, path, headers, body);
        assert!(response.status < 300, "{method} {path}: {}", response.text());
        response
    }

    #[track_caller]
    fn get(&mut self, path: &str) -> Value {
        serde_json::from_slice(&self.must("GET", path, &[], "").body).expect("JSON")
    }

    fn ask(&mut self, method: &str, timer: &str, body: &str) -> Response {
        self.request(method, &format!("/__ds/timers/{timer}"), &[], body)
    }

    fn try_set(&mut self, timer: &str, body: &Value) -> Response {
        self.ask("PUT", timer, &body.to_string())
    }

    #[track_caller]
    fn set(&mut self, timer: &str, body: &Value) {
        let response = self.try_set(timer, body);
        assert_eq!(response.status, 201, "{}", response.text());
    }

    #[track_caller]
    fn listing(&mut self, stream: &str) -> Value {
        self.get(&format!("/__ds/timers/{stream}"))
    }

    /// The ids of the pending timers.
    #[track_caller]
    fn pending(&mut self, stream: &str) -> Vec<Value> {
        self.listing(stream)["timers"].as_array().expect("timers").iter().map(|timer| timer["id"].clone()).collect()
    }

    #[track_caller]
    fn wait_until_fired(&mut self, timer: &str) {
        eventually("the timer to fire", || self.pending(timer).is_empty().then_some(()));
    }
}

#[track_caller]
fn assert_refused(response: &Response, status: u16, code: &str) {
    assert!(response.status == status && response.has_code(code), "{} {}", response.status, response.text());
}

#[test]
fn every_kind_of_reader_sees_what_a_timer_does() {
    let server = Server::tiers();
    let mut shop = Shop::create(server.connect());
    shop.must("PUT", "/__ds/folds/total?prefix=run", &[], "sum /n");
    shop.must("PUT", "/wakes", &[JSON], "");
    let subscription = r#"{"type":"pull-wake","pattern":"run","wake_stream":"wakes"}"#;
    shop.must("PUT", "/__ds/subscriptions/jobs", &[JSON], subscription);
    let mut of_one = Events::open(&server, "/shop/run", "now");
    let mut of_many = Events::open_url(&server, "/shop?live=sse&prefix=run&attributes=true");
    assert!(of_one.next_event().is_some() && of_many.next_event().is_some());
    assert_eq!(shop.get("/wakes"), json!([]));

    shop.set("run?id=later", &json!({ "after_ms": HOUR_MS, "data": 1 }));
    let timeout = json!({ "after_ms": 20, "data": { "n": 7 }, "attributes": { "status": "expired" }, "close": true });
    shop.set("run?id=approval", &timeout);

    let data = std::iter::from_fn(|| of_one.next_event()).filter(|event| event.kind == "data");
    assert_eq!(data.map(|event| event.data).collect::<Vec<_>>(), [r#"[{"n":7}]"#]);
    let mut seen = String::new();
    eventually("the event, the patch and the close", || {
        let event = of_many.next_event().expect("an event");
        seen += &format!("{}: {}\n", event.kind, event.data);
        let has_all = [r#"{"n":7}"#, "expired", "closed: "].iter().all(|part| seen.contains(part));
        if has_all { Ok(()) } else { Err(seen.clone()) }
    });
    eventually("a wake", || (shop.get("/wakes") != json!([])).then_some(()));
    let claim = shop.must("POST", "/__ds/subscriptions/jobs/claim", &[JSON], r#"{"worker":"w"}"#).text();
    assert!(claim.contains(r#""has_pending":true"#), "{claim}");
    assert_eq!(shop.get("/__ds/state/run"), 7);
    assert_eq!(shop.get("/run?where=/n=7"), json!([{ "n": 7 }]));
    assert!(shop.pending("run").is_empty(), "the close cancels the other timer");
    assert_eq!(server.gateway_metrics().value(r#"ursula_gateway_requests_total{operation="timer",status="201"}"#), 2.0);
}

#[test]
fn timers_are_listed_by_due_time_and_replaced_by_id() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    assert_eq!(shop.get("?list&order=recent")["streams"][0].get("timers"), None);
    shop.set("run?id=%C3%BC", &json!({ "after_ms": HOUR_MS, "data": "replaced" }));
    shop.set("run?id=%C3%BC", &json!({ "at": "2100-01-01T01:00:00+01:00", "data": null, "close": true }));
    shop.set("run?id=first", &json!({ "after_ms": HOUR_MS }));
    assert_eq!(shop.pending("run"), ["first", "ü"]);
    let entry = json!({ "id": "ü", "due_at": "2100-01-01T00:00:00.000Z", "data": null, "close": true });
    assert_eq!(shop.listing("run?id=%C3%BC")["timers"], json!([entry]));
    assert_eq!(shop.get("?list&order=recent")["streams"][0]["timers"], 2);

    shop.set("run?id=first", &json!({ "at": "2000-01-01T00:00:00Z", "data": [1, 2] }));
    shop.wait_until_fired("run?id=first");
    assert_eq!(shop.get("/run"), json!([[1, 2]]));
}

#[test]
fn a_text_stream_gets_the_text_and_its_escapes_do_not_count() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    shop.must("PUT", "/log", &[TEXT], "");
    let texts = ["ü\"".to_owned(), "\n".repeat(4095)];
    for text in &texts {
        shop.set("log?id=t", &json!({ "after_ms": 0, "data": text }));
        shop.wait_until_fired("log");
    }
    assert_eq!(shop.must("GET", "/log", &[], "").text(), texts.concat());
}

#[test]
fn a_known_key_changes_nothing_after_firing_cancelling_or_closing() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    let at_once = json!({ "after_ms": 0, "data": 1 });
    shop.set("run?id=t&key=a", &at_once);
    shop.wait_until_fired("run");
    assert_eq!(shop.try_set("run?id=t", &json!({ "after_ms": 0, "data": 2, "key": "a" })).status, 200);

    shop.set("run?id=t&key=b", &json!({ "after_ms": HOUR_MS }));
    assert_eq!(shop.ask("DELETE", "run?id=t&key=b", "").status, 204);
    assert_eq!(shop.try_set("run?id=t&key=b", &at_once).status, 200);
    assert!(shop.pending("run").is_empty());
    shop.set("run?id=t", &json!({ "after_ms": HOUR_MS }));
    assert_eq!(shop.ask("DELETE", "run?id=t&key=b", "").status, 204);
    assert_eq!(shop.pending("run"), ["t"], "a repeated cancellation spares the next timer");

    shop.must("POST", "/run", &[("Stream-Closed", "true")], "");
    assert_eq!(shop.try_set("run?id=t&key=a", &at_once).status, 200);
    assert_eq!(shop.ask("DELETE", "run?id=t", "").status, 204);
    assert_eq!(shop.get("/run"), json!([1]));
}

#[test]
fn an_append_of_a_later_epoch_fences_all_changes() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    let path = "/__ds/timers/run?id=t";
    let epoch = |epoch| [JSON, ("Producer-Id", "p"), ("Producer-Epoch", epoch), ("Producer-Seq", "0")];
    let idle = json!({ "idle_ms": HOUR_MS }).to_string();
    shop.must("PUT", path, &epoch("1"), &idle);
    shop.must("POST", "/run", &epoch("2"), "1");
    for (method, body) in [("PUT", idle.as_str()), ("POST", ""), ("DELETE", "")] {
        let before = shop.listing("run");
        assert_refused(&shop.request(method, path, &epoch("1"), body), 403, "producer_epoch_stale");
        assert_eq!(shop.listing("run")["timers"], before["timers"]);
        shop.must(method, path, &epoch("2"), body);
    }
}

#[test]
fn only_renewals_and_appends_of_clients_postpone_an_idle_timer() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    let due = |shop: &mut Shop| shop.listing("run?id=alive")["timers"][0]["due_at"].to_string();
    shop.set("run?id=alive", &json!({ "idle_ms": HOUR_MS }));
    for (path, body) in [("/__ds/timers/run?id=alive", ""), ("/run", "1")] {
        let before = due(&mut shop);
        shop.set("run?id=other", &json!({ "idle_ms": 100, "data": 2 }));
        shop.wait_until_fired("run?id=other");
        shop.must("PATCH", "/__ds/attributes/run", &[], r#"{"a":1}"#);
        assert_eq!(due(&mut shop), before);
        shop.must("POST", path, &[JSON], body);
        assert!(due(&mut shop) > before, "{path}");
    }
    assert_refused(&shop.ask("POST", "run?id=other", ""), 404, "timer_not_found");
    assert_eq!(shop.get("/run"), json!([2, 2, 1]));
}

#[test]
fn a_timer_ends_for_good_when_its_condition_ends() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    let timer = json!({ "idle_ms": HOUR_MS, "while": { "status": "running", "error": null } });
    for end in [r#"{"status":"done"}"#, r#"{"error":"late"}"#] {
        shop.must("PATCH", "/__ds/attributes/run", &[], r#"{"status":"running"}"#);
        assert!(shop.pending("run").is_empty());
        shop.set("run?id=alive", &timer);
        shop.must("PATCH", "/__ds/attributes/run", &[], r#"{"title":"other"}"#);
        assert_eq!(shop.listing("run")["timers"][0]["while"], timer["while"]);
        shop.must("PATCH", "/__ds/attributes/run", &[], end);
        assert_refused(&shop.ask("POST", "run?id=alive", ""), 404, "timer_not_found");
        assert_refused(&shop.try_set("run?id=alive", &timer), 409, "timer_condition_unmet");
    }
}
