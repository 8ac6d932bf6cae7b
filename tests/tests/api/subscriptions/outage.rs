//! A database is away, and so many chats fail that the state of their subscription exceeds every record and every cache.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use serde_json::{Value, json};
use ursula_tests::{Server, eventually};

use super::{ROOT, Subscription, put};

const HOUR_MS: u64 = 3_600_000;

impl Subscription {
    /// The leases of up to so many streams; none if no stream is free.
    pub(super) fn claim_streams(&mut self, count: usize) -> Vec<Value> {
        let answer = self.ask("POST", "/claim", &json!({ "worker": "w", "pending_only": true, "max_streams": count }));
        let mut first: Value = serde_json::from_slice(&answer.body).expect("JSON");
        if answer.status != 200 {
            assert_eq!(first["error"]["code"], "NO_PENDING_WORK", "{first}");
            return Vec::new();
        }

        let further = first["further"].take().as_array().cloned().unwrap_or_default();
        [first].into_iter().chain(further).collect()
    }

    /// Ends leases: with a failure and this pause, or without a pause with success.
    pub(super) fn end_leases(&mut self, claims: &[Value], pause_ms: Option<u64>) {
        let end = |claim: &Value| {
            let (link, mut lease) = (&claim["streams"][0], json!({ "done": true }));
            for field in ["token", "wake_id", "generation"] {
                lease[field] = claim[field].clone();
            }

            match pause_ms {
                Some(ms) => {
                    lease["failed"] =
                        json!([{ "stream": link["path"], "retry_after_ms": ms, "reason": "no <database>" }])
                }
                None => lease["acks"] = json!([{ "stream": link["path"], "offset": link["tail_offset"] }]),
            }
            lease
        };

        let answer = self.ask("POST", "/renew", &json!({ "leases": Vec::from_iter(claims.iter().map(end)) }));
        assert!(answer.status == 200 && !answer.text().contains("\"error\""), "{}", answer.text());
    }

    pub(super) fn shown_with(&mut self, query: &str) -> Value {
        serde_json::from_slice(&self.http.request("GET", &format!("{}?{query}", self.path), &[], "").body)
            .expect("JSON")
    }
}

pub(super) fn name_of(claim: &Value) -> String {
    claim["streams"][0]["path"].as_str().expect("a name").to_owned()
}

fn write(server: &Server, names: &[String]) {
    for names in names.chunks(500) {
        let line = |name: &String| json!({ "stream": name, "data": 1, "create": {} }).to_string() + "\n";
        let answer = server.request("POST", "/default/__ds/append", &[], names.iter().map(line).collect::<String>());
        assert!(answer.status == 200 && !answer.text().contains("error"), "{}", answer.text());
    }
}

/// Returns once the gateway has read the subscription, which can take longer than a request may wait.
fn connect(gateway: &Server) -> Subscription {
    let mut subscription = Subscription::at(gateway, "s");
    eventually("the subscription", || subscription.shown_with("stream=none").get("id").map(drop));

    subscription
}

fn settings() -> Value {
    json!({ "pattern": "chats/*/*", "leases": "stream", "lease_ttl_ms": 600_000 })
}

#[test]
#[ignore = "slow"]
fn nightly_chats_with_long_names_keep_their_pauses_through_restarts_and_an_erasure() {
    outlast_an_outage(9000, 480);
}

#[test]
#[ignore = "slow"]
fn nightly_two_hundred_thousand_chats_keep_their_pauses() {
    outlast_an_outage(200_000, 0);
}

fn outlast_an_outage(chats: usize, padding: usize) {
    let server = Server::tiers();
    let mut waker = Some(server.another_gateway());
    let names =
        Vec::from_iter((0..chats).map(|number| format!("chats/{}/{number}{}", number % 30, "-".repeat(padding))));

    let mut gateway = server.another_gateway();
    let mut subscription = Subscription::create(&gateway, "s", settings());
    write(&server, &names);

    // Each chat fails once. A gateway is killed after each third.
    let mut failed = BTreeSet::new();
    for third in 1..=3 {
        while failed.len() < chats * third / 3 {
            let claims = subscription.claim_streams(256);
            assert!(!claims.is_empty(), "only {} chats were handed out", failed.len());
            assert!(claims.iter().all(|claim| failed.insert(name_of(claim))), "a chat has lost its pause");
            subscription.end_leases(&claims, Some(HOUR_MS));
        }

        drop(waker.take());
        gateway = server.another_gateway();
        subscription = connect(&gateway);
    }

    put(&server, "chats/7/healthy", "1");
    let claims = subscription.claim_streams(256);
    assert_eq!(Vec::from_iter(claims.iter().map(name_of)), ["chats/7/healthy"]);
    subscription.end_leases(&claims, None);

    // The erasure replaces the log, so the next gateway begins with a snapshot in several records.
    let erased = failed.pop_last().expect("a chat");
    let erasure = gateway.request("POST", &format!("{ROOT}/__ds/erasures?stream={erased}"), &[], "");
    assert!(erasure.status < 300, "{}", erasure.text());
    gateway = server.another_gateway();
    subscription = connect(&gateway);

    let shown = subscription.shown_with(&format!("stream={}", failed.last().expect("a chat")));
    assert_eq!(json!([shown["retrying_streams"], shown["streams"][0]["attempts"]]), json!([chats - 1, 1]));
    assert_eq!(shown["streams"][0]["reason"], "no <database>");
    assert_eq!(subscription.shown_with(&format!("stream={erased}"))["streams"], json!([]));
    assert_eq!(subscription.claim_streams(1), [] as [Value; 0]);

    // The database is back, and an operator ends the pauses.
    let mut again = settings();
    again["type"] = "pull-wake".into();
    again["wake_stream"] = "wakes/s".into();
    assert_eq!(subscription.ask("PUT", "", &again).status, 200);

    while !failed.is_empty() {
        let claims = subscription.claim_streams(256);
        assert!(!claims.is_empty(), "{} chats were not handed out", failed.len());
        assert!(claims.iter().all(|claim| claim["streams"][0]["attempt"] == 2 && failed.remove(&name_of(claim))));
        subscription.end_leases(&claims, None);
    }

    assert_eq!(subscription.claim_streams(1), [] as [Value; 0]);
    assert_eq!(subscription.shown()["status"], "active");
}

#[test]
#[ignore = "slow"]
fn a_new_gateway_finds_a_tenant_beyond_the_window_of_a_backlog() {
    let server = Server::tiers();
    let backlog = Vec::from_iter((0..9000).map(|number| format!("chats/a/{number}{}", "-".repeat(990))));
    write(&server, &backlog);
    put(&server, "chats/b/question", "1");

    let mut settings = settings();
    settings["from"] = "start".into();
    Subscription::create(&server, "s", settings);

    // The worker keeps its leases, so the window does not come to the other tenant.
    let gateway = server.another_gateway();
    let mut subscription = connect(&gateway);
    let mut claimed = 0;
    eventually("the question", || {
        claimed += 1;
        subscription.claim_streams(1).iter().any(|claim| name_of(claim) == "chats/b/question").then_some(())
    });

    assert!(claimed < 1000, "it came after {claimed} claims");
}

#[test]
#[ignore = "slow"]
fn a_gateway_gets_its_turns_beside_one_whose_workers_never_pause() {
    const JOBS: usize = 20;
    let server = Server::tiers();
    let other = server.another_gateway();
    Subscription::create(&server, "s", settings());
    write(&server, &Vec::from_iter((0..200).map(|number| format!("chats/a/{number}"))));

    let (busy_jobs, is_done) = (AtomicUsize::new(0), AtomicBool::new(false));
    let fail_one = |subscription: &mut Subscription| {
        let claims = subscription.claim_streams(1);
        subscription.end_leases(&claims, Some(0));
    };

    let passed = thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                let mut subscription = Subscription::at(&server, "s");
                while !is_done.load(Ordering::Relaxed) && busy_jobs.fetch_add(1, Ordering::Relaxed) < 100 * JOBS {
                    fail_one(&mut subscription);
                }
            });
        }

        let mut subscription = connect(&other);
        let before = busy_jobs.load(Ordering::Relaxed);
        (0..JOBS).for_each(|_| fail_one(&mut subscription));

        is_done.store(true, Ordering::Relaxed);
        busy_jobs.load(Ordering::Relaxed) - before
    });

    assert!(passed < 50 * JOBS, "the busy gateway had {passed} jobs meanwhile");
}
