//! What descriptions say about dead letters, and what an erasure does with them.

use std::thread;

use serde_json::{Value, json};
use ursula_tests::{Server, eventually};

use super::outage::name_of;
use super::{JSON, ROOT, Subscription, put};

pub(super) fn subscribe(server: &Server, id: &str) -> Subscription {
    put(server, "dead", "");
    let dead_letter = json!({ "stream": "dead", "max_attempts": 1 });

    Subscription::create(
        server,
        id,
        json!({ "pattern": format!("{id}/*"), "leases": "stream", "dead_letter": dead_letter }),
    )
}

pub(super) fn letters(server: &Server) -> Vec<Value> {
    let earliest = server.request("HEAD", &format!("{ROOT}/dead"), &[], "");
    let from = earliest.header("stream-earliest-offset").unwrap_or("-1");

    serde_json::from_slice(&server.request("GET", &format!("{ROOT}/dead?offset={from}"), &[], "").body).expect("JSON")
}

pub(super) fn erase(server: &Server, query: &str) -> u16 {
    server.request("POST", &format!("{ROOT}/__ds/erasures?{query}"), &[], "").status
}

impl Subscription {
    /// Lets the message of a new stream become a dead letter.
    fn fail(&mut self, server: &Server, name: &str) {
        let before = self.shown()["dead_letters"]["count"].as_u64().expect("a count");
        put(server, name, &json!({ "text": format!("text of {name}") }).to_string());

        let claims = self.claim_streams(1);
        self.end_leases(&claims, Some(0));
        eventually("the dead letter", || {
            let shown = self.shown();
            (shown["dead_letters"]["count"] == before + 1 && shown["retrying_streams"].is_null()).then_some(())
        });
    }

    /// Replays and handles the dead letters. Returns their streams.
    fn replay(&mut self) -> Vec<String> {
        let answer = self.ask("POST", "/replay", &json!({}));
        assert_eq!(answer.status, 200, "{}", answer.text());

        let claims = self.claim_streams(9);
        self.end_leases(&claims, None);

        let mut names = Vec::from_iter(claims.iter().map(name_of));
        names.sort();
        names
    }
}

#[test]
fn a_description_counts_the_letters_of_its_subscription_until_they_are_replayed() {
    let server = Server::dev();
    let (mut mail, mut other) = (subscribe(&server, "mail"), subscribe(&server, "other"));
    assert_eq!(mail.shown()["dead_letters"], json!({ "count": 0 }));

    mail.fail(&server, "mail/a");
    other.fail(&server, "other/a");
    mail.fail(&server, "mail/b");
    assert_eq!(letters(&server)[0]["reason"], "no <database>");
    assert_eq!(
        mail.shown()["dead_letters"],
        json!({ "count": 2, "last": { "stream": "mail/b", "reason": "no <database>" } })
    );

    assert_eq!(mail.replay(), ["mail/a", "mail/b"]);
    assert_eq!(mail.shown()["dead_letters"], json!({ "count": 0 }));
    assert_eq!(other.shown()["dead_letters"]["count"], 1);
}

#[test]
fn erasures_remove_their_letters_and_each_other_letter_is_replayed_once() {
    let server = Server::dev();
    let (mut mail, mut other) = (subscribe(&server, "mail"), subscribe(&server, "other"));
    mail.fail(&server, "mail/replayed");
    assert_eq!(mail.replay(), ["mail/replayed"]);

    for name in ["mail/ada", "mail/bob", "mail/deleted", "mail/eve", "mail/waits"] {
        mail.fail(&server, name);
    }
    other.fail(&server, "other/waits");
    assert_eq!(server.request("POST", &format!("{ROOT}/dead"), &[JSON], r#""a note""#).status, 204);

    // By name, by a prefix whose stream was deleted before, and by attributes, which a deleted stream may have had.
    assert!(
        server.request("PATCH", &format!("{ROOT}/__ds/attributes/mail/bob"), &[], r#"{"user":"bob"}"#).status < 300
    );
    for name in ["mail/eve", "mail/deleted"] {
        assert_eq!(server.request("DELETE", &format!("{ROOT}/{name}"), &[], "").status, 204);
    }
    for (query, left) in
        [("stream=mail/ada", 7), ("prefix=mail/e&open-ended=true", 6), ("matching=true&where=/user=bob", 4)]
    {
        assert!(erase(&server, query) < 300, "{query}");
        assert_eq!(letters(&server).len(), left, "{query}");
    }

    let left = letters(&server);
    let texts = Vec::from_iter(left.iter().map(|letter| letter.get("data").map_or(letter, |data| &data["text"])));
    assert_eq!(texts, ["text of mail/replayed", "text of mail/waits", "text of other/waits", "a note"]);

    assert_eq!(mail.shown()["dead_letters"]["count"], 1);
    assert_eq!(mail.replay(), ["mail/waits"]);
    assert_eq!(other.replay(), ["other/waits"]);
    assert_eq!(mail.replay(), [] as [&str; 0]);
}

#[test]
#[ignore = "slow"]
fn letters_that_arrive_during_erasures_stay_behind_the_earlier_ones() {
    const EVENTS: usize = 60;
    let server = Server::dev();
    let mut mail = subscribe(&server, "mail");
    put(&server, "mail/busy", &json!(Vec::from_iter(0..EVENTS)).to_string());

    thread::scope(|scope| {
        let worker = scope.spawn(|| {
            for _ in 0..EVENTS {
                let claims = eventually("a lease", || Some(mail.claim_streams(1)).filter(|claims| !claims.is_empty()));
                mail.end_leases(&claims, Some(0));
            }
        });

        let letter = json!({ "subscription_id": "mail", "stream": "mail/ada", "offset": "", "next": "" }).to_string();
        for _ in (0..EVENTS).take_while(|_| !worker.is_finished()) {
            assert_eq!(server.request("POST", &format!("{ROOT}/dead"), &[JSON], &letter).status, 204);
            assert!(erase(&server, "stream=mail/ada") < 300);
        }
    });

    let left = eventually("all letters", || Some(letters(&server)).filter(|letters| letters.len() >= EVENTS));
    assert_eq!(json!(Vec::from_iter(left.iter().map(|letter| &letter["data"]))), json!(Vec::from_iter(0..EVENTS)));
}

#[test]
fn the_copies_of_an_interrupted_erasure_do_not_count() {
    let server = Server::dev();
    let mut mail = subscribe(&server, "mail");
    let first = put(&server, "dead", "");
    mail.fail(&server, "mail/waits");
    mail.fail(&server, "mail/ada");

    let mut copy = letters(&server).remove(0);
    copy["copy_of"] = first.into();
    assert_eq!(server.request("POST", &format!("{ROOT}/dead"), &[JSON], copy.to_string()).status, 204);
    assert_eq!(mail.shown()["dead_letters"]["count"], 2);

    assert!(erase(&server, "stream=mail/ada") < 300);
    assert_eq!(letters(&server).len(), 1);
    assert_eq!(mail.replay(), ["mail/waits"]);
}

#[test]
fn an_erasure_that_cannot_copy_the_letters_fails_and_holds_up_replays() {
    let server = Server::dev();
    let mut mail = subscribe(&server, "mail");
    mail.fail(&server, "mail/waits");
    mail.fail(&server, "mail/ada");
    assert_eq!(server.request("POST", &format!("{ROOT}/dead"), &[("Stream-Closed", "true")], "").status, 204);

    assert!(erase(&server, "stream=mail/ada") >= 400);
    assert!(mail.ask("POST", "/replay", &json!({})).text().contains("ERASURE_UNFINISHED"));

    assert_eq!(server.request("DELETE", &format!("{ROOT}/dead"), &[], "").status, 204);
    assert!(erase(&server, "stream=mail/ada") < 300);
    put(&server, "dead", "");
    assert_eq!(mail.replay(), [] as [&str; 0]);
}

#[test]
fn a_dead_letter_ends_a_running_run_as_failed() {
    let server = Server::dev();
    let mut mail = subscribe(&server, "mail");
    let full = "x".repeat(4096 - r#"{"note":"","status":"running"}"#.len());

    let cases = [
        (json!({ "status": "running" }), json!({ "status": "failed", "error": "no <database>" })),
        (json!({ "status": "running", "note": full }), json!({ "status": "failed", "note": full })),
        (json!({ "status": "done" }), json!({ "status": "done" })),
        (json!({ "user": "ada" }), json!({ "user": "ada" })),
    ];
    for (number, (before, after)) in cases.into_iter().enumerate() {
        let name = format!("mail/{number}");
        let attributes = format!("{ROOT}/__ds/attributes/{name}");
        put(&server, &name, "[1]");
        assert!(server.request("PATCH", &attributes, &[], before.to_string()).status < 300);

        mail.fail(&server, &name);
        let found: Value = serde_json::from_slice(&server.request("GET", &attributes, &[], "").body).expect("JSON");
        assert_eq!(found, after);
    }
}

#[test]
fn an_erasure_reaches_the_letters_that_a_subscription_has_left() {
    for (method, body) in [("DELETE", json!({})), ("PATCH", json!({ "dead_letter": null }))] {
        let server = Server::dev();
        let mut mail = subscribe(&server, "mail");
        mail.fail(&server, "mail/ada");
        mail.fail(&server, "mail/bob");
        assert!(mail.ask(method, "", &body).status < 300);

        assert!(erase(&server, "stream=mail/ada") < 300);
        assert_eq!(Vec::from_iter(letters(&server).iter().map(|letter| &letter["stream"])), ["mail/bob"], "{method}");
    }
}
