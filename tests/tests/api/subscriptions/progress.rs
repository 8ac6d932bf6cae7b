//! Streams that finish, and messages that workers fail on.

use serde_json::{Value, json};
use ursula_tests::{Server, eventually};

use super::{JSON, ROOT, Subscription, put};

const CLOSED: (&str, &str) = ("Stream-Closed", "true");
/// The finished streams at which their cursors are removed.
const FINISHED_MIN: usize = 1024;

impl Subscription {
    pub(super) fn claim_short(&mut self) -> Option<Value> {
        let answer = self.ask("POST", "/claim", &json!({ "worker": "w", "pending_only": true }));
        (answer.status == 200).then(|| serde_json::from_slice(&answer.body).expect("JSON"))
    }

    /// Acknowledges all work, and returns the names of its streams.
    pub(super) fn drain(&mut self) -> Vec<String> {
        let mut names = Vec::new();
        while let Some(claimed) = self.claim_short() {
            let links = claimed["streams"].as_array().expect("links").iter();
            names.extend(links.map(|link| link["path"].as_str().expect("a name").to_owned()));
            assert_eq!(self.finish(&claimed).0, 200);
        }
        names
    }

    fn give_up(&mut self) {
        let claimed = self.claim_short().expect("a lease");
        let token = format!("Bearer {}", claimed["token"].as_str().expect("a token"));
        let body = json!({ "wake_id": claimed["wake_id"], "generation": claimed["generation"] }).to_string();
        let path = format!("{}/release", self.path);
        assert_eq!(self.http.request("POST", &path, &[("Authorization", &token)], body).status, 204);
    }

    pub(super) fn shown(&mut self) -> Value {
        serde_json::from_slice(&self.http.request("GET", &self.path, &[], "").body).expect("JSON")
    }
}

#[test]
#[ignore = "slow"]
fn finished_streams_stay_away_from_another_gateway_and_their_names_can_be_used_again() {
    let server = Server::tiers();
    let mut subscription = Subscription::create(&server, "s", json!({ "pattern": "run/*" }));
    let mut http = server.connect();
    let mut create = |name: &str| {
        let headers = [JSON, CLOSED, ("Stream-TTL", "3600")];
        assert_eq!(http.request("PUT", &format!("{ROOT}/{name}"), &headers, "[1]").status, 201);
    };
    (0..FINISHED_MIN).for_each(|number| create(&format!("run/{number}")));
    assert_eq!(subscription.drain().len(), FINISHED_MIN);
    let finished = || server.gateway_metrics().value("ursula_gateway_subscription_finished_streams_total");
    eventually("the removal of the cursors", || (finished() == FINISHED_MIN as f64).then_some(()));

    // A snapshot counts as a change of its stream, but is no work.
    let tail = server.request("HEAD", &format!("{ROOT}/run/1"), &[], "");
    let snapshot = format!("{ROOT}/run/1/snapshot/{}", tail.header("stream-next-offset").expect("a tail"));
    assert!(server.request("PUT", &snapshot, &[JSON], "{}").status < 300);
    assert_eq!(server.request("DELETE", &format!("{ROOT}/run/0"), &[], "").status, 204);
    create("run/0");
    let other = server.another_gateway();
    let mut elsewhere = Subscription::at(&other, "s");
    assert_eq!(elsewhere.drain(), ["run/0"]);
    assert_eq!((elsewhere.shown()["streams"].clone(), subscription.drain()), (json!([]), Vec::new()));
}

#[test]
fn a_message_that_workers_fail_on_is_shown_and_then_moved_to_the_dead_letter_stream() {
    let server = Server::dev();
    put(&server, "dead", "");
    let settings = json!({ "pattern": "*", "dead_letter": { "stream": "dead", "max_attempts": 4 } });
    let mut subscription = Subscription::create(&server, "s", settings);
    let tail = put(&server, "a", r#"[{"bad":[1,2]},"good"]"#);
    (0..3).for_each(|_| subscription.give_up());
    let shown = subscription.shown();
    assert_eq!((&shown["status"], &shown["wakes_without_progress"]), (&json!("failed"), &json!(3)));
    subscription.give_up();
    let claimed = eventually("the next message", || subscription.claim_short());
    let dead: Value =
        serde_json::from_slice(&server.request("GET", &format!("{ROOT}/dead"), &[], "").body).expect("JSON");
    assert_eq!(
        (&dead[0]["stream"], &dead[0]["data"], &dead[1]),
        (&json!("a"), &json!({ "bad": [1, 2] }), &Value::Null)
    );
    let link = &claimed["streams"][0];
    assert_eq!((&link["acked_offset"], &link["tail_offset"]), (&dead[0]["next"], &json!(tail)));
    assert_eq!(subscription.finish(&claimed), (200, false.into()));
    assert_eq!(subscription.shown()["status"], "active");
}

#[test]
fn a_replay_repeats_only_the_dead_letters_and_each_once() {
    let server = Server::dev();
    put(&server, "dead", r#"["not a dead letter"]"#);
    let settings = json!({ "pattern": "*", "dead_letter": { "stream": "dead", "max_attempts": 1 } });
    let mut subscription = Subscription::create(&server, "s", settings);
    let letter = |number: usize| {
        eventually("a dead letter", || {
            let dead = server.request("GET", &format!("{ROOT}/dead"), &[], "");
            serde_json::from_slice::<Value>(&dead.body).expect("JSON").get(number).cloned()
        })
    };
    for name in ["a", "deleted"] {
        assert_eq!(server.request("PUT", &format!("{ROOT}/{name}"), &[JSON, CLOSED], r#"["bad","good"]"#).status, 201);
        subscription.give_up();
        let claimed = eventually("the next message", || subscription.claim_short());
        assert_eq!(subscription.finish(&claimed), (200, false.into()));
    }
    assert_eq!(server.request("DELETE", &format!("{ROOT}/deleted"), &[], "").status, 204);
    let replay = || {
        let answer = Subscription::at(&server, "s").ask("POST", "/replay", &json!({}));
        let answer: Value = serde_json::from_slice(&answer.body).expect("JSON");
        json!([answer["replayed"], answer["missing"], answer["more"]])
    };
    assert_eq!([replay(), replay()], [json!([1, 1, false]), json!([0, 0, false])]);
    subscription.give_up();
    assert_eq!(letter(3), letter(1), "it has failed again");
    assert_eq!(replay(), json!([1, 0, false]));
    let claimed = eventually("the replayed message", || subscription.claim_short());
    let link = &claimed["streams"][0];
    assert_eq!((&link["acked_offset"], &link["tail_offset"]), (&letter(1)["offset"], &letter(1)["next"]));
    assert_eq!(subscription.finish(&claimed), (200, false.into()));
    assert_eq!(subscription.shown()["replaying"], Value::Null);
}
