//! Subscriptions with more open streams than they keep cursors for. With long names, a few thousand are enough.

use serde_json::{Value, json};
use ursula_tests::Server;

use super::{JSON, ROOT, Subscription, append, put};

const CHATS: usize = 4500;

fn chat(number: usize) -> String {
    format!("chats/{number:04}{}", "-".repeat(990))
}

fn write_all(server: &Server) {
    for numbers in Vec::from_iter(0..CHATS).chunks(500) {
        let line = |number: &usize| json!({ "stream": chat(*number), "data": 1, "create": {} }).to_string() + "\n";
        let body: String = numbers.iter().map(line).collect();
        assert_eq!(server.request("POST", "/default/__ds/append", &[], body).status, 200);
    }
}

fn tail(server: &Server, name: &str) -> Value {
    json!(server.request("HEAD", &format!("{ROOT}/{name}"), &[], "").header("stream-next-offset"))
}

#[test]
#[ignore = "slow"]
fn nightly_a_backlog_drains_through_two_gateways_and_an_idle_chat_goes_on_after_its_last_message() {
    let server = Server::tiers();
    let other = server.another_gateway();
    write_all(&server);
    let first = Subscription::create(&server, "s", json!({ "pattern": "chats/*", "from": "start" }));
    let mut both = [first, Subscription::at(&other, "s")];
    assert_eq!(both[1].shown()["has_backlog"], true);
    let mut handled = Vec::new();
    while let Some(claimed) = both[0].claim_short() {
        handled.extend(claimed["streams"].as_array().expect("links").iter().map(|link| link["path"].to_string()));
        both.swap(0, 1);
        assert_eq!(both[0].finish(&claimed).0, 200);
    }
    handled.sort();
    assert!(handled == Vec::from_iter((0..CHATS).map(|number| json!(chat(number)).to_string())), "{}", handled.len());
    let shown = both[0].shown();
    assert_eq!(json!([shown["streams"], shown["omits_idle"], shown["has_backlog"]]), json!([[], true, null]));

    let before = tail(&server, &chat(7));
    append(&mut server.connect(), &chat(7));
    let claimed = both[0].claim_short().expect("a lease");
    assert_eq!(claimed["streams"][0]["acked_offset"], before);
    assert_eq!(both[1].finish(&claimed), (200, false.into()));
}

#[test]
#[ignore = "slow"]
fn a_chat_that_is_deleted_with_work_has_it_after_an_undelete() {
    let server = Server::dev();
    assert!(server.request("PATCH", "/default", &[("Bucket-Keep-Deleted", "3600")], "").status < 300);
    write_all(&server);
    put(&server, "chats/kept", "1");
    let mut subscription = Subscription::create(&server, "s", json!({ "pattern": "chats/*" }));
    assert_eq!(subscription.drain().len(), 0);
    let before = tail(&server, "chats/kept");
    append(&mut server.connect(), "chats/kept");
    assert_eq!(server.request("DELETE", &format!("{ROOT}/chats/kept"), &[], "").status, 204);
    write_all(&server);
    assert_eq!(subscription.drain().len(), CHATS);
    let undeleted = server.request("POST", "/default/__ds/undelete/chats/kept", &[], "");
    assert!(undeleted.status < 300, "{}", undeleted.text());
    assert_eq!(subscription.claim_short().expect("a lease")["streams"][0]["acked_offset"], before);
}

#[test]
#[ignore = "slow"]
fn the_worker_of_an_idle_chat_learns_of_a_trim_only_if_it_may_have_missed_a_message() {
    let server = Server::dev();
    let trim_at_snapshot = |name: &str, at: &str| {
        assert!(server.request("PUT", &format!("{ROOT}/{name}/snapshot/{at}"), &[JSON], "{}").status < 300);
        assert!(server.request("DELETE", &format!("{ROOT}/{name}?before={at}"), &[], "").status < 300);
    };
    trim_at_snapshot("chats/whole", &put(&server, "chats/whole", "1"));
    put(&server, "chats/gap", "1");
    write_all(&server);
    let mut subscription = Subscription::create(&server, "s", json!({ "pattern": "chats/*" }));
    trim_at_snapshot("chats/gap", &append(&mut server.connect(), "chats/gap"));
    for (name, status) in [("chats/whole", 200), ("chats/gap", 410)] {
        append(&mut server.connect(), name);
        let claimed = subscription.claim_short().expect("a lease");
        let from = claimed["streams"][0]["acked_offset"].as_str().expect("an offset");
        assert_eq!(server.request("GET", &format!("{ROOT}/{name}?offset={from}"), &[], "").status, status, "{name}");
        assert_eq!(subscription.finish(&claimed), (200, false.into()));
    }
}
