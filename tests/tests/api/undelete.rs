//! Buckets that keep deleted streams, and where undeleting meets forks, snapshots, quotas, subscriptions and restores.

use serde_json::{Value, json};
use ursula_test_s3::S3;
use ursula_tests::{Cluster, Events, Http, Response, Server, eventually};

use crate::history::restore::{NEW, OLD, command, connect, options, target};

const JSON: (&str, &str) = ("Content-Type", "application/json");

/// A client of the bucket `shop`, which keeps deleted streams for an hour.
struct Shop(Http);

impl Shop {
    fn create(mut http: Http) -> Shop {
        let keeps = [("Bucket-Keep-Deleted", "3600")];
        eventually("a feature level", || (http.request("PUT", "/shop", &keeps, "").status == 201).then_some(()));
        Shop(http)
    }

    fn ask(&mut self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
        self.0.request(method, &format!("/shop{path}"), &[&[JSON], headers].concat(), body)
    }

    #[track_caller]
    fn must(&mut self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
        let response = self.ask(method, path, headers, body);
        assert!(response.status < 300, "{method} {path}: {}", response.text());
        response
    }

    #[track_caller]
    fn get(&mut self, path: &str) -> Value {
        serde_json::from_slice(&self.must("GET", path, &[], "").body).expect("JSON")
    }

    /// Creates a stream and deletes it.
    fn lose(&mut self, path: &str, body: &str) {
        self.must("PUT", path, &[], body);
        self.must("DELETE", path, &[], "");
    }

    fn undelete(&mut self, name: &str) -> Response {
        self.ask("POST", &format!("/__ds/undelete/{name}"), &[], "")
    }

    /// A member of each deleted stream.
    fn deleted(&mut self, member: &str) -> Vec<String> {
        let streams = self.get("/__ds/deleted")["streams"].as_array().cloned().expect("streams");
        streams.iter().map(|stream| stream[member].as_str().expect("text").to_owned()).collect()
    }
}

fn tail(response: &Response) -> String {
    response.header("stream-next-offset").expect("a tail").to_owned()
}

#[test]
fn readers_and_producers_continue_after_an_undelete() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    let first = tail(&shop.must("PUT", "/orders", &[], "1"));
    let producer = |seq| [("Producer-Id", "p"), ("Producer-Epoch", "0"), ("Producer-Seq", seq)];
    let second = tail(&shop.must("POST", "/orders", &producer("0"), "2"));
    shop.must("PUT", &format!("/orders/snapshot/{first}"), &[], "\"state\"");
    shop.must("PUT", "/copy", &[("Stream-Forked-From", "/shop/orders")], "");
    let mut reader = Events::open(&server, "/shop/orders", &second);
    reader.next_event().expect("the reader is up to date");

    shop.must("DELETE", "/orders", &[], "");
    while reader.next_event().is_some() {}
    for path in ["/orders", "/orders/snapshot", &format!("/orders/snapshot/{first}")] {
        assert_eq!(shop.ask("GET", path, &[], "").status, 404, "{path}");
    }
    assert_eq!((shop.get("?list")["streams"].clone(), shop.get("/copy")), (json!([{ "name": "copy" }]), json!([1, 2])));

    assert_eq!(tail(&shop.undelete("orders")), second);
    assert_eq!(shop.must("POST", "/orders", &producer("0"), "2").status, 204, "a duplicate");
    shop.must("POST", "/orders", &producer("1"), "3");
    assert_eq!(
        (shop.get(&format!("/orders?offset={first}")), shop.get("/orders/snapshot")),
        (json!([2, 3]), json!("state"))
    );
    assert!(shop.undelete("orders").has_code("deleted_stream_not_found") && shop.deleted("name").is_empty());
}

#[test]
fn streams_of_one_name_are_told_apart() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    let old = tail(&shop.must("PUT", "/a", &[], "1"));
    shop.must("PUT", &format!("/a/snapshot/{old}"), &[], "\"one\"");
    shop.must("DELETE", "/a", &[], "");
    shop.lose("/a", "2");
    shop.must("PUT", "/a", &[], "3");
    assert_eq!(shop.ask("GET", &format!("/a?offset={old}"), &[], "").status, 410, "an offset of another stream");
    assert_eq!(shop.ask("GET", "/a/snapshot", &[], "").status, 404);
    let ids = shop.deleted("id");
    assert!(shop.undelete("a").has_code("stream_exists") && shop.undelete("a?as=a").has_code("stream_exists"));

    let first = format!("a?id={}&as=b%20%26%20c", ids[0]);
    assert_eq!([shop.undelete(&first).status, shop.undelete(&first).status], [201, 200]);
    assert_eq!((shop.get("/b%20&%20c"), shop.get("/b%20&%20c/snapshot")), (json!([1]), json!("one")));
    shop.must("POST", "/__ds/erasures?stream=b%20%26%20c", &[], "");
    shop.must("DELETE", "/a", &[], "");
    assert_eq!((shop.undelete(&format!("a?id={}", ids[1])).status, shop.get("/a")), (201, json!([2])));
}

#[test]
fn a_fork_with_other_content_is_not_taken_for_the_undeleted_stream() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    let fork = [("Stream-Forked-From", "/shop/a")];
    shop.must("PUT", "/a", &[], "1");
    shop.must("PUT", "/early", &fork, "3");
    let at = tail(&shop.must("POST", "/a", &[], "2"));
    shop.must("PUT", "/longer", &fork, "3");
    shop.must("PUT", &format!("/a/snapshot/{at}"), &[], "0");
    shop.must("DELETE", "/a", &[], "");
    for name in ["early", "longer"] {
        assert!(shop.undelete(&format!("a?as={name}")).has_code("stream_exists"), "{name}");
        assert_eq!(shop.ask("GET", &format!("/{name}/snapshot"), &[], "").status, 404, "{name}");
    }
}

#[test]
fn the_list_has_pages() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    let names = ["a", "a", "a b", "a/1", "b", "b", "c"];
    names.iter().for_each(|name| shop.lose(&format!("/{}", name.replace(' ', "%20")), "1"));
    let (mut found, mut after) = (Vec::new(), String::new());
    loop {
        let page = shop.get(&format!("/__ds/deleted?limit=2{after}"));
        found.extend(page["streams"].as_array().expect("streams").iter().map(|stream| stream["name"].clone()));
        let Some(next) = page["next"].as_str() else { break };
        after = format!("&after={}", next.replace(' ', "%20"));
    }
    assert_eq!(found, names);
    assert_eq!(shop.get("/__ds/deleted?prefix=a/")["streams"].as_array().map(Vec::len), Some(1));
}

#[test]
fn kept_streams_use_the_quota_until_the_setting_ends_them() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    shop.must("PATCH", "", &[("Bucket-Max-Bytes", "8")], "");
    shop.lose("/a", "\"four\"");
    assert!(shop.ask("PUT", "/b", &[], "\"four\"").has_code("quota_exceeded"));
    assert!(shop.ask("DELETE", "", &[], "").has_code("bucket_not_empty"));
    shop.must("PATCH", "", &[("Bucket-Keep-Deleted", "none")], "");
    assert!(shop.undelete("a").has_code("deleted_stream_not_found"));
    eventually("room", || (shop.ask("PUT", "/b", &[], "\"four\"").status == 201).then_some(()));
    shop.must("DELETE", "/b", &[], "");
    assert!(shop.deleted("name").is_empty());
    shop.must("DELETE", "", &[], "");
}

#[test]
fn a_subscription_delivers_what_is_appended_after_an_undelete() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    let subscription = json!({ "type": "pull-wake", "pattern": "mail/*", "wake_stream": "wakes" });
    shop.must("PUT", "/wakes", &[], "");
    shop.must("PUT", "/mail/1", &[], "1");
    shop.must("PUT", "/__ds/subscriptions/mail", &[], &subscription.to_string());
    shop.must("DELETE", "/mail/1", &[], "");
    assert_eq!(shop.undelete("mail/1").status, 201);
    let end = tail(&shop.must("POST", "/mail/1", &[], "2"));
    eventually("a wake", || (shop.get("/wakes") != json!([])).then_some(()));
    let claim = shop.must("POST", "/__ds/subscriptions/mail/claim", &[], r#"{"worker":"w"}"#);
    let link = serde_json::from_slice::<Value>(&claim.body).expect("a claim")["streams"][0].clone();
    assert_eq!((&link["has_pending"], &link["tail_offset"]), (&json!(true), &json!(end)));
}

#[test]
fn a_subscription_keeps_its_place_in_a_kept_stream_when_another_is_erased() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    let subscription = json!({ "type": "pull-wake", "pattern": "mail/*", "wake_stream": "wakes" });
    shop.must("PUT", "/wakes", &[], "");
    let place = tail(&shop.must("PUT", "/mail/1", &[], "1"));
    shop.must("PUT", "/__ds/subscriptions/mail", &[], &subscription.to_string());
    shop.must("DELETE", "/mail/1", &[], "");
    shop.must("POST", "/__ds/erasures?stream=other", &[], "");
    assert_eq!(shop.undelete("mail/1").status, 201);
    assert_eq!(shop.get("/__ds/subscriptions/mail")["streams"][0]["acked_offset"], json!(place));
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_restore_has_the_kept_streams_and_their_forks() {
    let s3 = S3::start();
    let old = Cluster::start(options(&s3, OLD, 1, "2", "200"));
    let mut shop = Shop::create(connect(&old, 0));
    let at = tail(&shop.must("PUT", "/a", &[], "1"));
    shop.must("PUT", &format!("/a/snapshot/{at}"), &[], "\"one\"");
    shop.must("PUT", "/fork", &[("Stream-Forked-From", "/shop/a")], "4");
    old.wait_until_offloaded();
    shop.must("DELETE", "/a", &[], "");
    shop.must("DELETE", "/fork", &[], "");
    shop.must("PUT", "/a", &[], "2");
    shop.lose("/back", "3");
    old.wait_until_offloaded();
    assert_eq!(shop.undelete("back").status, 201);
    eventually("an offload", || old.command(&["stop-writes"], 1).ok());
    drop(old);

    let new = Cluster::start(options(&s3, NEW, 2, "3", "200"));
    let (restored, report) = command(&s3, &["restore"], &target(&s3, &new, &[]));
    assert!(restored && report["left_out"] == json!([]), "{report}");
    let mut shop = Shop(connect(&new, 0));
    assert_eq!(shop.deleted("name"), ["a", "fork"]);
    assert_eq!((shop.undelete("fork").status, shop.undelete("a?as=first").status), (201, 201));
    let contents = ["/a", "/back", "/fork", "/first", "/first/snapshot"].map(|path| shop.get(path));
    assert_eq!(contents, [json!([2]), json!([3]), json!([1, 4]), json!([1]), json!("one")]);
    shop.must("DELETE", "/back", &[], "");
    assert_eq!(shop.deleted("name"), ["a", "back"], "the bucket still keeps deleted streams");
}
