//! Erasures in pieces, by attributes and by age, and their previews.

use serde_json::{Value, json};
use ursula_tests::{Http, Response, Server, eventually};

use super::{body, must};

const ADA: &str = "matching=true&where=/user=ada";

/// A client of the bucket `shop`.
struct Shop(Http);

impl Shop {
    fn new(server: &Server, keep_deleted: &str) -> Shop {
        let mut http = server.connect();
        must(&mut http, "PUT", "/shop", &[("Bucket-Keep-Deleted", keep_deleted)], "");
        Shop(http)
    }

    #[track_caller]
    fn must(&mut self, method: &str, path: &str, text: &str) -> Response {
        must(&mut self.0, method, &format!("/shop{path}"), &[], text)
    }

    fn create(&mut self, name: &str, user: &str, source: Option<&str>) {
        let attributes = json!({ "user": user }).to_string();
        let mut headers = vec![("Stream-Attributes", attributes.as_str())];
        headers.extend(source.map(|source| ("Stream-Forked-From", source)));
        must(&mut self.0, "PUT", &format!("/shop/{name}"), &headers, "1");
    }

    /// Creates runs of Ada, from `run/000` on.
    fn fill(&mut self, runs: usize) {
        let create = json!({ "attributes": { "user": "ada" } });
        let line = |run| json!({ "stream": format!("run/{run:03}"), "data": 1, "create": create }).to_string();
        self.must("POST", "/__ds/append", &(0..runs).map(line).collect::<Vec<_>>().join("\n"));
    }

    fn piece(&mut self, query: &str) -> Response {
        self.0.request("POST", &format!("/shop/__ds/erasures?{query}"), &[], "")
    }

    /// The member `streams` of each response to requests for two streams.
    fn pages(&mut self, method: &str, query: &str) -> Vec<Value> {
        let mut pages = Vec::new();
        let mut after = String::new();
        loop {
            let mut page = body(&self.must(method, &format!("/__ds/erasures?{query}&limit=2{after}"), ""));
            pages.push(page["streams"].take());
            let Some(next) = page["next"].as_str() else { return pages };
            after = format!("&after={next}");
        }
    }

    fn erase(&mut self, query: &str) -> u64 {
        let counts: Vec<u64> = self.pages("POST", query).iter().filter_map(Value::as_u64).collect();
        assert!(counts.iter().all(|count| *count <= 2), "{counts:?}");
        counts.iter().sum()
    }

    /// The selected names; those of deleted streams are in brackets.
    fn preview(&mut self, query: &str) -> Vec<String> {
        let label = |stream: &Value| {
            let name = stream["name"].as_str().expect("a name");
            if stream["deleted"] == true { format!("({name})") } else { name.to_owned() }
        };
        self.pages("GET", query).iter().filter_map(Value::as_array).flatten().map(label).collect()
    }

    fn subscribe(&mut self, streams: &[&str]) {
        self.must("PUT", "/wakes", "");
        let settings = json!({ "type": "pull-wake", "streams": streams, "wake_stream": "wakes" });
        self.must("PUT", "/__ds/subscriptions/mail", &settings.to_string());
    }

    fn links(&mut self) -> Vec<Value> {
        let subscription = body(&self.must("GET", "/__ds/subscriptions/mail", ""));
        subscription["streams"].as_array().expect("links").iter().map(|link| link["path"].clone()).collect()
    }

    fn await_removal(&mut self, name: &str) {
        let path = format!("/shop/{name}");
        eventually("a removal", || (self.0.request("HEAD", &path, &[], "").status == 404).then_some(()));
    }
}

#[test]
fn forks_refuse_the_first_piece_and_go_before_their_sources() {
    let server = Server::dev();
    let mut shop = Shop::new(&server, "none");
    shop.fill(40);
    shop.create("run/y", "ada", Some("/shop/run/000"));
    shop.create("run/z", "ada", Some("/shop/run/y"));
    shop.create("copy", "bob", Some("/shop/run/039"));
    for query in ["prefix=run/", ADA] {
        let refused = shop.piece(&format!("{query}&limit=1"));
        assert_eq!(body(&refused)["error"]["forks"], json!(["shop/copy"]));
        assert_eq!(shop.preview(query).len(), 42);
        assert_eq!(shop.preview(&format!("{query}&forks=true")).len(), 43);
    }
    assert_eq!(shop.erase(&format!("{ADA}&forks=true")), 43);
    assert_eq!(shop.preview("all=true"), [""; 0]);
}

#[test]
fn a_fork_after_the_check_stops_the_erasure_and_says_so() {
    let server = Server::dev();
    let mut shop = Shop::new(&server, "none");
    shop.fill(2);
    shop.subscribe(&["run/000", "run/001"]);
    let first = body(&shop.piece("prefix=run/&limit=1"));
    shop.create("copy", "bob", Some("/shop/run/001"));
    let refused = shop.piece(&format!("prefix=run/&after={}", first["next"].as_str().expect("more")));
    assert!(refused.has_code("stream_has_forks") && refused.text().contains("earlier pieces"), "{}", refused.text());
    assert_eq!(shop.links(), ["run/001"]);
}

#[test]
fn conditions_select_kept_streams_and_subscriptions_forget_only_unused_names() {
    let server = Server::dev();
    let mut shop = Shop::new(&server, "600");
    shop.create("reused", "ada", None);
    shop.must("DELETE", "/reused", "");
    for (name, user) in [("reused", "bob"), ("a", "ada"), ("b", "bob")] {
        shop.create(name, user, None);
    }
    shop.subscribe(&["a", "b", "future", "reused"]);
    assert_eq!(shop.preview(ADA), ["(reused)", "a"]);
    assert_eq!(shop.erase(ADA), 2);
    assert_eq!(shop.preview("all=true"), ["b", "reused", "wakes"]);
    assert_eq!(shop.links(), ["b", "future", "reused"]);
}

#[test]
fn a_deleted_source_ends_with_its_last_fork() {
    let server = Server::dev();
    let mut shop = Shop::new(&server, "none");
    shop.create("a", "ada", None);
    shop.create("b", "ada", Some("/shop/a"));
    shop.create("c", "ada", Some("/shop/b"));
    shop.must("DELETE", "/b", "");
    assert_eq!(shop.erase("matching=true&where=/user!=ada&forks=true"), 0);
    assert_eq!(shop.erase("matching=true&where=!/user&forks=true"), 0);
    assert_eq!(shop.preview("all=true"), ["a", "(b)", "c"]);
    assert_eq!(shop.erase(ADA), 2);
    assert_eq!(shop.preview("all=true"), [""; 0]);
}

#[test]
fn a_condition_selects_a_source_that_has_ended_and_so_reaches_its_forks() {
    let server = Server::dev();
    let mut shop = Shop::new(&server, "600");
    let fork = |shop: &mut Shop, name: &str| {
        let headers = [("Stream-Forked-From", &*format!("/shop/{name}")), ("Stream-TTL", "3600")];
        must(&mut shop.0, "PUT", &format!("/shop/{name}-edited"), &headers, "");
    };

    // One source was soft-deleted, one deleted, and one expires.
    for (name, user) in [("kept", "ada"), ("deleted", "ada"), ("other", "bob")] {
        shop.create(name, user, None);
        fork(&mut shop, name);
        shop.must("DELETE", &format!("/{name}"), "");
        must(&mut shop.0, "PATCH", "/shop", &[("Bucket-Keep-Deleted", "none")], "");
    }
    must(&mut shop.0, "PUT", "/shop/expired", &[("Stream-Attributes", r#"{"user":"ada"}"#), ("Stream-TTL", "3")], "1");
    fork(&mut shop, "expired");
    eventually("the expiry", || shop.preview("stream=expired").contains(&"(expired)".to_owned()).then_some(()));

    let forks = json!(["shop/deleted-edited", "shop/expired-edited", "shop/kept-edited"]);
    assert_eq!(body(&shop.piece(ADA))["error"]["forks"], forks);

    let selected = ["(deleted)", "(expired)", "(kept)", "deleted-edited", "expired-edited", "kept-edited"];
    let mut previewed = shop.preview(&format!("{ADA}&forks=true"));
    previewed.sort();
    assert_eq!(previewed, selected);

    // The soft-deleted and the expired source count, too, unless maintenance has ended them before their forks go.
    let erased = shop.erase(&format!("{ADA}&forks=true"));
    assert!((3..=5).contains(&erased), "{erased}");
    assert_eq!(shop.preview("all=true"), ["(other)", "other-edited"]);
}

#[test]
fn age_is_that_of_the_last_append() {
    let server = Server::dev();
    let mut shop = Shop::new(&server, "none");
    shop.fill(2);
    let time = eventually("a later append", || {
        shop.must("POST", "/run/000", "2");
        let listed = body(&shop.must("GET", "?list&order=name", ""));
        let [new, old] = [0, 1].map(|run| listed["streams"][run]["appended_at"].as_str().map(str::to_owned));
        if new > old { new } else { None }
    });
    assert_eq!(shop.erase(&format!("matching=true&before={time}&within=other/")), 0);
    assert_eq!(shop.erase(&format!("matching=true&before={time}")), 1);
    assert_eq!(shop.preview("all=true"), ["run/000"]);
}

#[test]
fn a_stream_that_changes_meanwhile_is_erased_only_if_it_still_matches() {
    let server = Server::dev();
    let mut shop = Shop::new(&server, "none");
    shop.fill(300);
    let mut eraser = server.connect();
    eraser.send_request("POST", &format!("/shop/__ds/erasures?{ADA}"), &[], "");
    let mut saved = Vec::new();
    for run in (0..300).rev() {
        let name = format!("run/{run:03}");
        let patch = json!({ "user": (["bob", "ada"][run % 2]), "seen": true }).to_string();
        if shop.0.request("PATCH", &format!("/shop/__ds/attributes/{name}"), &[super::JSON], patch).status == 404 {
            break;
        }
        if run % 2 == 0 {
            saved.insert(0, name);
        }
    }
    assert_eq!(body(&eraser.response(false))["streams"], 300 - saved.len());
    assert_eq!(shop.preview("all=true"), saved);
}

#[test]
fn an_abandoned_request_still_asks_for_a_purge() {
    let server = Server::tiers();
    let mut shop = Shop::new(&server, "none");
    // After a purge the next one waits a minute, so its request stays pending.
    let first = format!("/shop/__ds/erasures/{}", body(&shop.piece("all=true"))["id"].as_str().expect("an id"));
    eventually("the first purge", || super::is_done(&mut shop.0, &first).then_some(()));
    let pending = || server.node_metrics().value("ursula_node_erasures_pending");
    eventually("no pending erasure", || (pending() == 0.0).then_some(()));
    shop.fill(900);
    let mut eraser = server.connect();
    eraser.send_request("POST", "/shop/__ds/erasures?all=true", &[], "");
    shop.await_removal("run/000");
    drop(eraser);
    eventually("a request for a purge", || (pending() > 0.0).then_some(()));
}

#[test]
fn a_repetition_finishes_the_work_of_a_killed_gateway() {
    let server = Server::tiers();
    let mut shop = Shop::new(&server, "none");
    shop.fill(900);
    shop.subscribe(&["future", "run/000"]);
    let killed = server.another_gateway();
    let mut eraser = killed.connect();
    eraser.send_request("POST", &format!("/shop/__ds/erasures?{ADA}"), &[], "");
    shop.await_removal("run/000");
    drop(killed);
    assert_eq!(shop.piece(ADA).status, 202);
    assert_eq!(shop.preview("all=true"), ["wakes"]);
    assert_eq!(shop.links(), ["future"]);
}
