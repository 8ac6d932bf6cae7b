//! Subscriptions of real servers: what workers see, also when processes are killed.

mod creation;
mod dead_letters;
mod faults;
mod large;
mod missed;
mod outage;
mod progress;
mod wake_streams;

use std::thread;

use serde_json::{Value, json};
use ursula_tests::{Http, Response, Server, eventually};

const JSON: (&str, &str) = ("Content-Type", "application/json");
const ROOT: &str = "/v1/stream";

/// A subscription, and one of the gateways that serve it.
struct Subscription {
    http: Http,
    path: String,
}

impl Subscription {
    /// Creates a pull-wake subscription with an own wake stream.
    fn create(server: &Server, id: &str, links: Value) -> Subscription {
        let mut subscription = Subscription::at(server, id);
        let wakes = format!("{ROOT}/wakes/{id}");
        assert_eq!(subscription.http.request("PUT", &wakes, &[JSON], "").status, 201);
        let mut body = json!({ "type": "pull-wake", "wake_stream": format!("wakes/{id}"), "lease_ttl_ms": 60_000 });
        body.as_object_mut().expect("an object").extend(links.as_object().expect("an object").clone());
        let created = subscription.ask("PUT", "", &body);
        assert_eq!(created.status, 201, "{}", created.text());
        subscription
    }

    fn at(server: &Server, id: &str) -> Subscription {
        Subscription { http: server.connect(), path: format!("{ROOT}/__ds/subscriptions/{id}") }
    }

    fn ask(&mut self, method: &str, path: &str, body: &Value) -> Response {
        self.http.request(method, &format!("{}{path}", self.path), &[JSON], body.to_string())
    }

    fn claim(&mut self) -> Result<Value, String> {
        let answer = self.ask("POST", "/claim", &json!({ "worker": "w" }));
        let body: Value = serde_json::from_slice(&answer.body).expect("JSON");
        match answer.status {
            200 => Ok(body),
            _ => Err(body["error"]["code"].as_str().expect("a code").to_owned()),
        }
    }

    /// Acknowledges everything that a claim reported. Returns the status, and whether another wake began.
    fn finish(&mut self, claimed: &Value) -> (u16, Value) {
        let streams = claimed["streams"].as_array().expect("links").iter();
        let pending = streams.filter(|link| link["has_pending"] == true);
        let acks: Vec<Value> =
            pending.map(|link| json!({ "stream": link["path"], "offset": link["tail_offset"] })).collect();
        let (wake, generation) = (&claimed["wake_id"], &claimed["generation"]);
        let body = json!({ "wake_id": wake, "generation": generation, "acks": acks, "done": true });
        let token = format!("Bearer {}", claimed["token"].as_str().expect("a token"));
        let headers = [JSON, ("Authorization", &token)];
        let answer = self.http.request("POST", &format!("{}/ack", self.path), &headers, body.to_string());
        (answer.status, serde_json::from_slice::<Value>(&answer.body).expect("JSON")["next_wake"].clone())
    }
}

/// The events in the wake stream of a subscription.
fn wakes(server: &Server, id: &str) -> Vec<Value> {
    let answer = server.request("GET", &format!("{ROOT}/wakes/{id}"), &[], "");
    serde_json::from_slice::<Value>(&answer.body).expect("JSON").as_array().expect("messages").clone()
}

fn put(server: &Server, name: &str, body: &str) -> String {
    let path = format!("{ROOT}/{name}");
    let answer = server.request("PUT", &path, &[JSON], body);
    assert!(matches!(answer.status, 200 | 201), "{}", answer.text());
    answer.header("stream-next-offset").expect("a tail").to_owned()
}

fn append(http: &mut Http, name: &str) -> String {
    let answer = http.request("POST", &format!("{ROOT}/{name}"), &[JSON], "1");
    assert_eq!(answer.status, 204, "{}", answer.text());
    answer.header("stream-next-offset").expect("a tail").to_owned()
}

#[test]
#[ignore = "slow"]
fn a_claim_has_every_acknowledged_append_whatever_the_gateway() {
    let server = Server::tiers();
    let other = server.another_gateway();
    put(&server, "jobs/a", "");
    Subscription::create(&server, "s", json!({ "pattern": "jobs/*" }));
    let mut workers = [Subscription::at(&server, "s"), Subscription::at(&other, "s")];
    let mut writers = [other.connect(), server.connect()];
    for round in 0..60 {
        let tail = append(&mut writers[round % 2], "jobs/a");
        let worker = &mut workers[round % 2];
        let claimed = worker.claim().expect("a lease");
        assert_eq!(claimed["streams"][0]["tail_offset"], *tail, "round {round}");
        assert_eq!(worker.finish(&claimed), (200, false.into()));
        assert_eq!(workers[(round + 1) % 2].claim(), Err("NO_PENDING_WORK".to_owned()));
    }
}

#[test]
fn one_of_many_workers_gets_the_lease() {
    let server = Server::tiers();
    let other = server.another_gateway();
    Subscription::create(&server, "s", json!({ "streams": ["a"] }));
    for round in 1..=10 {
        put(&server, "a", "");
        append(&mut server.connect(), "a");
        let claims: Vec<_> = thread::scope(|scope| {
            let claim = |server| scope.spawn(move || Subscription::at(server, "s").claim());
            let running: Vec<_> = [&server, &other, &server, &other, &server, &other].map(claim).into();
            running.into_iter().map(|claim| claim.join().expect("an answer")).collect()
        });
        let won: Vec<&Value> = claims.iter().filter_map(|claim| claim.as_ref().ok()).collect();
        let lost = claims.iter().filter_map(|claim| claim.as_ref().err());
        assert_eq!((won.len(), lost.filter(|code| *code == "ALREADY_CLAIMED").count()), (1, 5), "round {round}");
        assert_eq!(Subscription::at(&other, "s").finish(won[0]).0, 200);
    }
}

#[test]
fn a_busy_stream_causes_one_event_for_each_wake() {
    let server = Server::dev();
    let mut subscription = Subscription::create(&server, "s", json!({ "pattern": "events/**" }));
    for round in 1..=3 {
        put(&server, "events/a/b", "");
        let mut http = server.connect();
        append(&mut http, "events/a/b");
        let events = eventually("an event", || Some(wakes(&server, "s")).filter(|events| events.len() == round));
        let last = &events[round - 1];
        let seen = [&last["type"], &last["subscription_id"], &last["stream"]];
        assert_eq!(seen, ["wake", "s", "events/a/b"]);
        (0..50).for_each(|_| _ = append(&mut http, "events/a/b"));
        let claimed = subscription.claim().expect("a lease");
        assert_eq!(claimed["generation"], last["generation"]);
        assert_eq!(subscription.finish(&claimed), (200, false.into()));
        assert_eq!(wakes(&server, "s").len(), round);
    }
}

#[test]
#[ignore = "slow"]
fn another_gateway_wakes_workers_after_the_first_was_killed() {
    let server = Server::tiers();
    let other = server.another_gateway();
    put(&server, "a", "");
    Subscription::create(&server, "s", json!({ "streams": ["a"] }));
    append(&mut other.connect(), "a");
    eventually("the first event", || (wakes(&other, "s").len() == 1).then_some(()));
    let mut worker = Subscription::at(&other, "s");
    let claimed = worker.claim().expect("a lease");
    assert_eq!(worker.finish(&claimed).0, 200);
    server.gateway().kill();
    append(&mut other.connect(), "a");
    eventually("the second event", || (wakes(&other, "s").len() == 2).then_some(()));
}

#[test]
#[ignore = "slow"]
fn leases_and_cursors_survive_a_restart() {
    let folder = tempfile::tempdir().expect("a folder");
    let flags = ["--data-dir", folder.path().to_str().expect("text")];
    let server = Server::dev_with(&flags);
    put(&server, "a", "");
    let mut subscription = Subscription::create(&server, "s", json!({ "streams": ["a"] }));
    append(&mut server.connect(), "a");
    let claimed = subscription.claim().expect("a lease");
    drop((subscription, server));
    let server = Server::dev_with(&flags);
    let mut subscription = Subscription::at(&server, "s");
    assert_eq!(subscription.claim(), Err("ALREADY_CLAIMED".to_owned()));
    assert_eq!(subscription.finish(&claimed), (200, false.into()));
    assert_eq!(subscription.claim(), Err("NO_PENDING_WORK".to_owned()));
    append(&mut server.connect(), "a");
    eventually("an event after the restart", || {
        wakes(&server, "s").iter().any(|event| event["generation"] == 2).then_some(())
    });
}

#[test]
fn nothing_that_follows_the_registration_is_missed() {
    let server = Server::dev();
    for round in 0..30 {
        let (id, old) = (format!("s{round}"), format!("r{round}/old"));
        put(&server, &old, "[1]");
        let mut subscription = Subscription::create(&server, &id, json!({ "pattern": format!("r{round}/*") }));
        match round % 2 {
            0 => _ = append(&mut server.connect(), &old),
            _ => _ = put(&server, &format!("r{round}/new"), "[1]"),
        }
        eventually("an event", || (!wakes(&server, &id).is_empty()).then_some(()));
        let claimed = subscription.claim().expect("a lease");
        let pending = claimed["streams"].as_array().expect("links").iter().filter(|link| link["has_pending"] == true);
        assert_eq!(pending.count(), 1);
    }
}

#[test]
fn deleted_streams_begin_anew_and_forks_after_what_they_inherited() {
    let server = Server::dev();
    put(&server, "x/a", "[1,2]");
    let mut subscription = Subscription::create(&server, "s", json!({ "pattern": "x/*" }));
    assert_eq!(server.request("DELETE", &format!("{ROOT}/x/a"), &[], "").status, 204);
    assert_eq!(subscription.claim(), Err("NO_PENDING_WORK".to_owned()));
    put(&server, "x/a", "[3]");
    let claimed = subscription.claim().expect("a lease");
    let read = format!("{ROOT}/x/a?offset={}", claimed["streams"][0]["acked_offset"].as_str().expect("an offset"));
    assert_eq!(server.request("GET", &read, &[], "").text(), "[3]");
    assert_eq!(subscription.finish(&claimed).0, 200);

    let source = format!("{ROOT}/x/a");
    let forked = server.request("PUT", &format!("{ROOT}/x/fork"), &[("Stream-Forked-From", &source)], "");
    assert_eq!(forked.status, 201);
    assert_eq!(subscription.claim(), Err("NO_PENDING_WORK".to_owned()));
    append(&mut server.connect(), "x/fork");
    let claimed = subscription.claim().expect("a lease");
    let fork = &claimed["streams"][1];
    let read = format!("{ROOT}/x/fork?offset={}", fork["acked_offset"].as_str().expect("an offset"));
    assert_eq!(
        (fork["path"].as_str(), server.request("GET", &read, &[], "").text()),
        (Some("x/fork"), "[1]".to_owned())
    );
}

#[test]
fn clients_do_not_see_internal_streams() {
    let server = Server::dev();
    assert_eq!(server.request("PUT", "/team", &[], "").status, 201);
    assert_eq!(server.request("PUT", "/team/a", &[JSON], "").status, 201);
    let body = r#"{"type":"pull-wake","wake_stream":"w","pattern":"**"}"#;
    let created = server.request("PUT", "/team/__ds/subscriptions/s", &[JSON], body);
    assert_eq!(created.status, 201, "{}", created.text());
    for bucket in ["team", "default"] {
        let listed = server.request("GET", &format!("/{bucket}?list"), &[], "").text();
        assert!(!listed.contains("~ds"), "{listed}");
    }
    // Neither does a fold for all names.
    assert_eq!(server.request("PUT", "/team/__ds/folds/all?prefix=", &[], "count").status, 201);
    for path in ["", "/bootstrap", "/snapshot", "/state"] {
        let answer = server.request("GET", &format!("/team/~ds/subscriptions/s/bootstrap{path}"), &[], "");
        assert!(matches!(answer.status, 400 | 404), "{path}: {}", answer.text());
    }
    assert_eq!(server.request("DELETE", "/team/a", &[], "").status, 204);
    assert!(server.request("DELETE", "/team", &[], "").has_code("bucket_not_empty"));
    assert_eq!(server.request("GET", "/team/__ds/subscriptions/s", &[], "").status, 200, "it stays");
    assert_eq!(server.request("DELETE", "/team/__ds/subscriptions/s", &[], "").status, 204);
    assert_eq!(server.request("DELETE", "/team", &[], "").status, 204);
}

#[test]
fn thousands_of_links_are_claimed_together() {
    let server = Server::dev();
    let names: Vec<String> = (0..4096).map(|number| format!("many/{number}")).collect();
    let mut subscription = Subscription::create(&server, "s", json!({ "streams": [] }));
    assert_eq!(subscription.ask("POST", "/streams", &json!({ "streams": names })).status, 204);
    put(&server, "many/7", "[1]");
    put(&server, "many/4095", "[1]");
    let claimed = subscription.claim().expect("a lease");
    let links = claimed["streams"].as_array().expect("links");
    let pending: Vec<_> =
        links.iter().filter(|link| link["has_pending"] == true).filter_map(|link| link["path"].as_str()).collect();
    assert_eq!((links.len(), pending), (4096, vec!["many/4095", "many/7"]));
    assert_eq!(subscription.finish(&claimed), (200, false.into()));
}
