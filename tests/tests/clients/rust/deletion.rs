//! Deleted streams and erasures, in the library and in the command line.

use std::time::Duration;

use ursula_client::{BucketOptions, Erase, ErrorKind, SubscriptionOptions, UndeleteOptions};

use super::*;

/// Has everything that means something in a path or a query.
const ODD: &str = "ü/a b+c%2F?id=1&all=true#/state";
const HOUR: Duration = Duration::from_secs(3600);

/// A client for the bucket `kept`, which keeps deleted streams.
async fn keeping(url: &str) -> Client {
    let kept = client(url).bucket("kept");
    kept.create_bucket(&BucketOptions::default().keep_deleted(HOUR)).await.expect("a bucket");
    kept
}

/// Creates a stream with one message, and deletes it. Returns its tail.
async fn delete_with(client: &Client, name: &str, message: u32) -> Offset {
    let tail = client.stream(name).append(&message).await.expect("it is stored");
    assert!(client.stream(name).delete().await.expect("it is deleted"));
    tail
}

/// A fault that reports the erasure `a-1` as pending for good.
fn always_pending() -> Value {
    let time = "2030-01-31T12:00:00Z";
    let body = json!({ "id": "a-1", "status": "pending", "requested_at": time, "deadline": time });
    let headers = json!({ "Content-Type": "application/json" });
    json!([{ "path": "/erasures/", "fault": "status", "status": 200, "headers": headers, "body": body, "times": 1000 }])
}

/// The exit code, the output and the messages of `ursula stream` in the bucket `kept`.
fn command(url: &str, arguments: &[&str]) -> (i32, String, String) {
    let output = run("ursula", &[&["stream"], arguments].concat(), &[("URSULA_URL", url), ("URSULA_BUCKET", "kept")]);
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (output.status.code().expect("a code"), text(output.stdout), text(output.stderr))
}

#[track_caller]
fn done(url: &str, arguments: &[&str]) -> String {
    let (code, out, err) = command(url, arguments);
    assert_eq!(code, 0, "{arguments:?}: {err}");
    out
}

#[track_caller]
fn object(url: &str, arguments: &[&str]) -> Value {
    serde_json::from_str(&done(url, &[arguments, &["--output", "json"]].concat())).expect("one object")
}

#[track_caller]
fn fails(url: &str, arguments: &[&str], expected: i32, words: &str) {
    let (code, _, err) = command(url, arguments);
    assert!(code == expected && err.contains(words) && !err.contains("=true"), "{arguments:?}: {code} {err}");
}

#[test]
fn a_bucket_keeps_deleted_streams_until_its_setting_is_removed() {
    let server = Server::dev();
    block(async {
        let kept = keeping(&server.base_url).await;
        assert_eq!(kept.bucket_settings().await.expect("settings").keep_deleted, Some(HOUR));
        delete_with(&kept, "a", 1).await;
        let too_short = BucketOptions::default().keep_deleted(Duration::from_millis(500));
        kept.update_bucket(&too_short).await.expect_err("less than a second is not the same as none");
        let [found] = &kept.list_deleted("").await.expect("a list")[..] else { panic!("not one stream") };
        assert_eq!((&*found.name, &*found.content_type, found.bytes), ("a", "application/json", 2));
        assert_eq!(found.deleted_at + HOUR, found.kept_until);
        let settings = kept.update_bucket(&BucketOptions::default().keep_deleted(None)).await.expect("settings");
        assert_eq!(settings.keep_deleted, None);
    });
}

#[test]
fn undeletes_by_name_or_id_and_under_another_name() {
    let server = Server::dev();
    block(async {
        let kept = keeping(&server.base_url).await;
        delete_with(&kept, "other", 0).await;
        delete_with(&kept, ODD, 1).await;
        let first = kept.list_deleted(ODD).await.expect("a list").remove(0);
        let tail = delete_with(&kept, ODD, 2).await;
        let back = kept.undelete(ODD).await.expect("it is back");
        assert_eq!((back.is_new, back.next), (true, tail));
        let options = UndeleteOptions::default().id(&first.id);
        assert_eq!(code(kept.undelete_with(ODD, &options).await), "stream_exists");
        let copy = format!("{ODD}2");
        kept.undelete_with(ODD, &options.as_name(&copy)).await.expect("it is back");
        assert_eq!(messages(&kept.stream(ODD), Position::Start).await, [2]);
        assert_eq!(messages(&kept.stream(&copy), Position::Start).await, [1]);
        assert_eq!(code(kept.undelete("never").await), "deleted_stream_not_found");
        assert_eq!(code(kept.undelete("a/../other").await), "invalid_name");
    });
}

#[test]
#[ignore = "needs Python"]
fn lists_all_pages_of_deleted_streams() {
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    block(async {
        let kept = keeping(&server.base_url).await;
        let names: Vec<String> = (0..1001).map(|number| format!("{ODD}{number:04}")).collect();
        for name in &names {
            kept.stream(name).create(&json_settings()).await.expect("a stream");
            kept.stream(name).delete().await.expect("it is deleted");
        }
        assert!(kept.deleted_page("", None).await.expect("a page").next.is_some());
        assert!(kept.list_deleted(ODD).await.expect("a list").iter().map(|stream| &stream.name).eq(&names));
        assert_eq!(done(&server.base_url, &["ls", "--deleted"]).lines().count(), names.len());

        let body = json!({ "streams": [], "next": "1:a" });
        proxy.set(&json!([{ "fault": "status", "status": 200, "body": body, "times": 2 }]));
        assert_eq!(code(client(&proxy.url).list_deleted("").await), "malformed_response");
    });
}

#[test]
#[ignore = "needs Python"]
fn retries_an_undelete_only_with_an_id_and_an_erasure_always() {
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    let lose_response = || proxy.set(&json!([{ "method": "POST", "fault": "drop-after" }]));
    block(async {
        let kept = keeping(&proxy.url).await;
        delete_with(&kept, "a", 1).await;
        delete_with(&kept, "b", 2).await;
        lose_response();
        let lost = kept.undelete("a").await.expect_err("the response is lost");
        assert_eq!((lost.kind(), lost.may_be_applied()), (ErrorKind::Lost, true));

        let options = UndeleteOptions::default().id(&kept.list_deleted("b").await.expect("a list")[0].id);
        lose_response();
        assert!(!kept.undelete_with("b", &options).await.expect("it is back").is_new);

        lose_response();
        assert_eq!(kept.erase(&Erase::stream("a")).await.expect("an erasure").streams, Some(0));
        assert_eq!(kept.list("").await.expect("names"), ["b"]);
    });
}

#[test]
#[ignore = "needs Python"]
fn erases_a_stream_a_prefix_or_all_and_waits() {
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    block(async {
        let kept = keeping(&proxy.url).await;
        for name in [ODD, &format!("{ODD}/1"), &format!("{ODD}/2"), "other"] {
            kept.stream(name).append(&1).await.expect("it is stored");
        }
        kept.stream(ODD).fork("fork", Position::Now).await.expect("a fork");
        for empty in [Erase::prefix(""), Erase::stream("")] {
            assert_eq!(kept.erase(&empty).await.expect_err("it is empty").kind(), ErrorKind::Invalid);
        }
        let refused = kept.erase(&Erase::stream(ODD)).await.expect_err("it has a fork");
        assert_eq!((refused.code(), refused.forks()), (Some("stream_has_forks"), &["kept/fork".to_owned()][..]));

        let erasure = kept.erase(&Erase::stream(ODD).forks(true)).await.expect("an erasure");
        assert!(erasure.streams == Some(2) && !erasure.is_done && erasure.requested_at < erasure.deadline);
        assert_eq!(kept.erase(&Erase::prefix(ODD).open_ended(true)).await.expect("an erasure").streams, Some(2));
        assert_eq!(kept.list("").await.expect("names"), ["other"]);
        assert_eq!(kept.erase(&Erase::all()).await.expect("an erasure").streams, Some(1));

        let done = kept.wait_for_erasure(&erasure.id).await.expect("it is done");
        assert_eq!((done.is_done, &done.id, done.streams), (true, &erasure.id, None));
        assert_eq!(kept.erasure(&erasure.id).await.expect("an erasure"), done);
        assert_eq!(code(kept.wait_for_erasure(&format!("{}?", erasure.id)).await), "erasure_not_found");

        proxy.set(&always_pending());
        tokio::time::timeout(Duration::from_millis(500), kept.wait_for_erasure("a-1"))
            .await
            .expect_err("it is pending");
    });
}

#[test]
#[ignore = "needs Python"]
fn commands_list_and_undelete_streams() {
    let server = Server::dev();
    let (url, proxy) = (&server.base_url, FaultyProxy::start(&server));
    let tail = block(async {
        let kept = keeping(url).await;
        delete_with(&kept, "other", 0).await;
        delete_with(&kept, ODD, 1).await
    });
    let listed = object(url, &["ls", "--deleted", "--prefix", ODD]);
    assert_eq!((&listed["name"], &listed["bytes"]), (&json!(ODD), &json!(2)));
    let [id, deleted_at, kept_until] =
        ["id", "deleted_at", "kept_until"].map(|key| listed[key].as_str().expect("text"));
    let line = done(url, &["ls", "--deleted", "--prefix", ODD]);
    assert!(
        line.split_whitespace().take(4).eq([id, deleted_at, kept_until, "2"]) && line.ends_with(&format!(" {ODD}\n"))
    );
    assert!(deleted_at.starts_with("20") && deleted_at < kept_until, "{line}");

    done(url, &["create", ODD]);
    fails(url, &["undelete", ODD], 1, "choose another one with --as");
    fails(url, &["undelete", "never"], 1, &format!("`ursula stream ls --deleted --url {url} --bucket kept` shows"));
    fails(url, &["undelete", ODD, "--id", ""], 1, "--id must be");
    assert!(done(url, &["undelete", ODD, "--as", "copy"]).starts_with("undeleted, next offset "));
    assert_eq!(done(url, &["read", "copy"]), "1\n");
    done(url, &["delete", ODD]);
    for is_new in [true, false] {
        assert_eq!(object(url, &["undelete", ODD, "--id", id]), json!({ "undeleted": is_new, "next_offset": tail }));
    }
    proxy.set(&json!([{ "method": "POST", "fault": "drop-after" }]));
    fails(&proxy.url, &["undelete", "other"], 4, "it may have been applied");
}

#[test]
fn commands_erase_only_what_they_name() {
    let server = Server::dev();
    let url = &server.base_url;
    fails(url, &["erase", "a"], 1, "check --bucket");
    block(keeping(url));
    for name in ["a", "a/1", "a/2", "b"] {
        done(url, &["create", name]);
    }
    done(url, &["create", "fork", "--fork-of", "a"]);
    for invalid in [&["erase"][..], &["erase", "a", "--all"], &["erase", "--prefix", "a", "--all"]] {
        fails(url, invalid, 2, "--all");
    }
    fails(url, &["erase", "b", "--timeout", "1"], 2, "--wait");
    fails(url, &["erase", "--prefix", ""], 1, "--all erases");
    fails(url, &["erase", "--prefix", "a\n/"], 1, "--prefix must be");
    fails(url, &["erase", "--prefix", "a"], 1, "--open-ended");
    fails(url, &["erase", "--prefix", "a", "--dry-run"], 1, "--open-ended");
    fails(url, &["erase", ""], 1, "--all erases");
    fails(url, &["erase", "a"], 1, "kept/fork (stream_has_forks); erase them too with --forks");

    // Only the first erasure is sure to be done at once: the next purge begins a minute later.
    let waited = object(url, &["erase", "--prefix", "a/", "--wait"]);
    assert_eq!((&waited["status"], &waited["streams"]), (&json!("done"), &json!(2)));
    let id = waited["id"].as_str().expect("text");
    assert_eq!(done(url, &["erasure", id]), format!("erasure {id} is done\n"));
    let erasure = object(url, &["erase", "a", "--forks"]);
    assert_eq!((&erasure["status"], &erasure["streams"]), (&json!("pending"), &json!(2)));
    fails(url, &["erasure", "a-1", "--wait"], 1, "erasure_not_found");
    assert_eq!(done(url, &["ls"]), "b\n");
    assert!(done(url, &["erase", "--all"]).contains(" of 1 stream is pending, deadline 20"));
}

#[test]
#[ignore = "needs Python"]
fn a_command_that_stops_waiting_says_how_to_continue() {
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    proxy.set(&always_pending());
    let advice = &format!("the erasure continues: `ursula stream erasure --wait a-1 --url {}", proxy.url);
    assert_eq!(done(&proxy.url, &["erasure", "a-1"]), "erasure a-1 is pending, deadline 2030-01-31T12:00:00Z\n");
    fails(&proxy.url, &["erasure", "a-1", "--wait", "--timeout", "1"], 3, advice);
    let waiting = Process::start("ursula", &["stream", "erasure", "a-1", "--wait", "--url", &proxy.url], &[]);
    waiting.line_with("is pending");
    waiting.interrupt();
    assert_eq!(waiting.wait().code(), Some(130));
    eventually("the advice", || waiting.output().contains(advice).then_some(()));
}

#[test]
fn commands_show_and_erase_streams_by_attributes_and_age() {
    let server = Server::dev();
    let url = &server.base_url;
    block(keeping(url));
    for (name, user) in [("a/1", "ada"), ("a/2", "ada"), ("a/3", "alan"), ("b", "ada")] {
        done(url, &["create", name, "--attributes", &json!({ "user": user }).to_string()]);
    }
    done(url, &["delete", "a/2"]);
    // What a script passes when a variable is not set.
    for condition in ["", "/user=", "/user!=", "user"] {
        fails(url, &["erase", "--prefix", "a/", "--where", condition], 1, "--where");
    }
    fails(url, &["erase", "--prefix", "", "--where", "/user=ada"], 1, "--prefix is empty");
    for age in ["", "d"] {
        fails(url, &["erase", "--prefix", "a/", "--before", age], 2, "--before");
    }
    fails(url, &["erase", "--all", "--where", "/user=ada"], 2, "--all");
    assert_eq!(object(url, &["erase", "--before", "1h"])["streams"], 0);

    let listed = done(url, &["erase", "--where", "/user=ada", "--dry-run"]);
    let mut listed: Vec<&str> = listed.lines().collect();
    listed.sort_unstable();
    assert_eq!(listed, ["a/1", "a/2 (deleted)", "b"]);
    let (code, out, err) = command(url, &["erase", "--prefix", "a/", "--where", "/user=ada"]);
    assert!(code == 0 && out.lines().count() == 1 && out.contains(" of 2 streams "), "{out}{err}");
    assert!(err.starts_with("selected the streams with the prefix a/ where /user=ada\n"), "{err}");
    assert!(err.contains("\n  a/1\n"), "{err}");
    assert_eq!(done(url, &["ls"]), "a/3\nb\n");
    assert_eq!(object(url, &["erase", "--before", "0s"])["streams"], 2);
}

#[test]
fn a_default_lifetime_spares_imports_and_the_streams_of_subscriptions() {
    let server = Server::dev();
    let url = &server.base_url;
    block(async {
        let kept = keeping(url).await;
        let settings = kept.update_bucket(&BucketOptions::default().default_ttl(HOUR)).await.expect("settings");
        assert_eq!(settings.default_ttl, Some(HOUR));
        let options = SubscriptionOptions::default().pattern("jobs/*");
        kept.subscription("jobs").create(&options).await.expect("a subscription");
    });
    done(url, &["create", "a/default"]);
    done(url, &["create", "a/none", "--ttl", "none"]);
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("export");
    std::fs::write(&file, done(url, &["export", "--prefix", "a/"])).expect("a file");
    let file = file.to_str().expect("a path of text");
    done(url, &["import", file, "--as", "copy/"]);
    done(url, &["import", file, "--as", "plain/", "--no-settings"]);
    for name in ["a/default", "copy/default", "plain/none"] {
        assert_eq!(object(url, &["head", name])["ttl_seconds"], 3600, "{name}");
    }
    for name in ["a/none", "copy/none", "wakes"] {
        assert_eq!(object(url, &["head", name])["ttl_seconds"], Value::Null, "{name}");
    }
}

#[test]
fn erasing_needs_its_own_permission() {
    let folder = TempDir::new().expect("a folder");
    let path = |name: &str| folder.path().join(name).to_str().expect("a path of text").to_owned();
    assert!(run("ursula", &["token", "key", &path("key")], &[]).status.success());
    let server = Server::dev_with(&["--token-keys", &path("key.json")]);
    let token = |allow: &str| {
        let create = ["token", "create", "--key", &path("key.pem"), "--bucket", "kept", "--allow", allow];
        String::from_utf8(run("ursula", &create, &[]).stdout).expect("text")
    };
    let (url, manager) = (&server.base_url, token("read,create,delete,manage"));
    let client = Client::builder(url).token(&manager).bucket("kept").build().expect("a client");
    block(client.create_bucket(&BucketOptions::default())).expect("a bucket");
    fails(url, &["erase", "a", "--token", &manager], 1, "permission erase");
    assert_eq!(object(url, &["erase", "a", "--wait", "--token", &token("erase")])["status"], "done");
}
