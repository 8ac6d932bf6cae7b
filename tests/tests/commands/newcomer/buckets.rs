//! `ursula bucket`.

use serde_json::{Value, json};
use ursula_tests::Server;

use super::{done, refused, ursula};

fn object(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

#[test]
fn creates_lists_changes_and_deletes() {
    let server = Server::dev();
    let bucket = |line: &str| done(&server, "bucket", &line.split(' ').collect::<Vec<_>>());

    assert_eq!(bucket("create shop --keep-deleted 7d --max-streams 5"), "created\n");
    assert_eq!(bucket("create shop"), "exists already with these settings\n");
    assert_eq!(bucket("ls"), "default\nshop\n");
    assert_eq!(object(&bucket("list sh --json"))["max_streams"], 5);

    assert_eq!(bucket("update shop --public --max-streams none"), "updated\n");
    let usage = json!({ "streams": 0, "bytes": 0, "requests": 0, "received_bytes": 0, "sent_bytes": 0 });
    let expected =
        json!({ "bucket": "shop", "ack": "quorum", "public": true, "keep_deleted": 604_800, "usage": usage });
    assert_eq!(object(&bucket("show shop --json")), expected);
    let shown = bucket("show shop");
    let words = "bucket shop ack quorum public true keep_deleted_seconds 604800 \
                 streams 0 bytes 0 requests 0 received_bytes 0 sent_bytes 0";
    assert!(shown.split_whitespace().eq(words.split(' ')), "{shown}");

    assert_eq!(object(&bucket("edit shop --public=false --json"))["public"], Value::Null);
    assert_eq!(bucket("rm shop"), "deleted\n");
    assert_eq!(bucket("ls"), "default\n");
}

#[test]
fn every_setting_reaches_the_server() {
    let server = Server::dev();
    let line = "create shop --json --ack quorum --default-ttl 1h --max-bytes 1000 --max-requests-per-second 20 \
                --max-bytes-per-second 3000 --max-readers 4";

    let created = object(&done(&server, "bucket", &line.split(' ').collect::<Vec<_>>()));
    let expected = json!({
        "bucket": "shop", "ack": "quorum", "default_ttl": 3600, "max_bytes": 1000, "max_requests_per_second": 20,
        "max_bytes_per_second": 3000, "max_readers": 4,
    });
    assert_eq!(created, expected);
}

#[test]
fn refusals_say_what_helps() {
    let server = Server::dev();
    done(&server, "bucket", &["create", "shop"]);
    done(&server, "stream", &["create", "orders", "--bucket", "shop"]);

    assert!(refused(&server, "bucket", &["delete", "shop"]).contains("--bucket shop` shows its streams"));
    assert!(refused(&server, "bucket", &["create", "shop", "--public"]).contains("`ursula bucket show shop --url "));
    assert!(refused(&server, "bucket", &["update", "shop"]).contains("name a setting"));
    assert_eq!(ursula(&server, "bucket", &["create", "No/Name"]).0, 2);

    let (code, out, _) = ursula(&server, "bucket", &["show", "absent", "--json"]);
    assert_eq!((code, &object(&out)["error"]["code"]), (1, &json!("bucket_not_found")));
}
