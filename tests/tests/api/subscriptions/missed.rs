//! Work that the server removes while no worker runs.

use serde_json::{Value, json};
use ursula_tests::{Server, eventually};

use super::dead_letters::{erase, letters, subscribe};
use super::{JSON, ROOT, Subscription, wakes};

fn put_job(server: &Server, name: &str, setting: (&str, &str)) {
    assert_eq!(server.request("PUT", &format!("{ROOT}/{name}"), &[JSON, setting], "[1]").status, 201);
}

/// Returns the description once it has this count.
fn missed(subscription: &mut Subscription, count: u64) -> Value {
    eventually("missed work", || Some(subscription.shown()).filter(|shown| shown["missed"]["count"] == count))
}

#[test]
#[ignore = "slow"]
fn expired_and_trimmed_work_is_counted_and_deleted_work_is_not() {
    let server = Server::dev();
    let mut mail = subscribe(&server, "mail");
    put_job(&server, "mail/deleted", ("Stream-TTL", "600"));
    eventually("a wake", || wakes(&server, "mail").pop());
    assert_eq!(server.request("DELETE", &format!("{ROOT}/mail/deleted"), &[], "").status, 204);

    put_job(&server, "mail/emptied", ("Stream-Retention-Max-Age", "1"));
    assert_eq!(server.request("POST", &format!("{ROOT}/mail/emptied"), &[("Stream-Closed", "true")], "").status, 204);
    let shown = missed(&mut mail, 1);
    assert_eq!(shown["status"], "failed");
    assert_eq!(shown["missed"]["last"], json!({ "stream": "mail/emptied", "reason": "trimmed" }));

    put_job(&server, "mail/expired", ("Stream-TTL", "5"));
    assert_eq!(missed(&mut mail, 2)["missed"]["last"], json!({ "stream": "mail/expired", "reason": "expired" }));

    let written = eventually("the dead letters", || Some(letters(&server)).filter(|letters| letters.len() == 2));
    let kinds = Vec::from_iter(written.iter().map(|letter| [&letter["stream"], &letter["missed"]]));
    assert_eq!(kinds, [["mail/emptied", "trimmed"], ["mail/expired", "expired"]]);
    assert!(mail.ask("POST", "/replay", &json!({})).text().contains(r#""replayed":0,"missing":2"#));

    assert!(erase(&server, "stream=mail/expired") < 300);
    assert_eq!((&mail.shown()["missed"], letters(&server).len()), (&json!({ "count": 2 }), 1));

    assert_eq!(mail.ask("PATCH", "", &json!({ "missed": null })).status, 200);
    let shown = mail.shown();
    assert!(shown["status"] == "active" && shown["missed"].is_null(), "{shown}");
}

#[test]
#[ignore = "slow"]
fn work_that_expires_after_a_restart_is_counted() {
    let folder = tempfile::tempdir().expect("a folder");
    let flags = ["--data-dir", folder.path().to_str().expect("text")];
    let server = Server::dev_with(&flags);
    let mut mail = subscribe(&server, "mail");
    put_job(&server, "mail/expired", ("Stream-TTL", "3"));
    eventually("a wake", || (mail.shown()["generation"] == 1).then_some(()));
    drop((mail, server));

    let server = Server::dev_with(&flags);
    assert_eq!(missed(&mut Subscription::at(&server, "mail"), 1)["status"], "failed");
}
