//! What an erasure does with the names in wake streams.

use serde_json::{Value, json};
use ursula_tests::{Server, eventually};

use super::dead_letters::erase;
use super::{JSON, ROOT, Subscription, put, wakes};

/// Creates a stream with work, and returns when its wake is in the shared wake stream.
fn wake_for(server: &Server, name: &str) {
    put(server, name, "[1]");
    eventually("the wake", || wakes(server, "chats").into_iter().find(|wake| wake["stream"] == name));
}

/// The streams of the wakes, and all other messages.
fn contents(server: &Server) -> Vec<Value> {
    wakes(server, "chats").iter().map(|message| message.get("stream").unwrap_or(message).clone()).collect()
}

#[test]
fn an_erasure_removes_its_names_and_keeps_waiting_wakes_and_other_messages() {
    let server = Server::dev();
    let mut chats = Subscription::create(&server, "chats", json!({ "pattern": "chats/**" }));
    let body = json!({ "type": "pull-wake", "wake_stream": "wakes/chats", "pattern": "mail/*" });
    assert_eq!(Subscription::at(&server, "mail").ask("PUT", "", &body).status, 201);

    wake_for(&server, "mail/waits");
    assert_eq!(server.request("POST", &format!("{ROOT}/wakes/chats"), &[JSON], r#""a note""#).status, 204);

    let queries = [("chats/ada/1", "prefix=chats/ada/"), ("chats/bob/1", "matching=true&where=/user=bob")];
    for (name, query) in queries {
        wake_for(&server, name);
        let claimed = chats.claim().expect("a lease");
        assert_eq!(chats.finish(&claimed).0, 200);
        let attributes = format!("{ROOT}/__ds/attributes/{name}");
        assert!(server.request("PATCH", &attributes, &[], r#"{"user":"bob"}"#).status < 300);

        assert!(erase(&server, query) < 300);
        assert_eq!(contents(&server), ["mail/waits", "a note"], "{query}");
    }

    wake_for(&server, "chats/eve/1");
    assert!(erase(&server, "stream=chats/other") < 300);
    assert_eq!(contents(&server), ["mail/waits", "a note", "chats/eve/1"]);
}
