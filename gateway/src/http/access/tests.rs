//! Every route with every kind of token, and what a token changes about responses.

mod withdrawal;

use std::sync::Arc;

use axum::body::Body;
use http::{Request, Response};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tempfile::TempDir;
use ursula_common::BucketName;
use ursula_common::clock::ManualClock;
use ursula_common::verb::BucketSettings;
use ursula_protocol::ROUTES;
use ursula_tokens::PrivateKey;

use super::{Caller, Readable};
use crate::http::handlers;
use crate::tests::{FakeNode, within};
use crate::{Gateway, GatewayConfig};

/// The permission that each request needs. `any` is any permission in the bucket, `none` also works without a token, and
/// `+` joins permissions that are all needed. `token` is any valid token, and `administrator` is `manage` for every bucket.
const RULES: &[(&str, &str, &str)] = &[
    ("GET", "/health", "none"),
    ("HEAD", "/health", "none"),
    ("GET", "/ready", "none"),
    ("HEAD", "/ready", "none"),
    ("GET", "/console/{file}", "none"),
    ("HEAD", "/console/{file}", "none"),
    ("GET", "/v1/buckets", "token"),
    ("HEAD", "/v1/buckets", "token"),
    ("GET", "/v1/cluster", "administrator"),
    ("HEAD", "/v1/cluster", "administrator"),
    ("GET", "/v1/top", "manage"),
    ("HEAD", "/v1/top", "manage"),
    ("GET", "/{bucket}", "any"),
    ("HEAD", "/{bucket}", "any"),
    ("POST", "/{bucket}", "any"),
    ("PUT", "/{bucket}", "manage"),
    ("PATCH", "/{bucket}", "manage"),
    ("DELETE", "/{bucket}", "manage"),
    ("GET", "/{bucket}/{stream}", "read"),
    ("HEAD", "/{bucket}/{stream}", "read"),
    ("PUT", "/{bucket}/{stream}", "create"),
    ("POST", "/{bucket}/{stream}", "append"),
    ("DELETE", "/{bucket}/{stream}", "delete"),
    ("GET", "/{bucket}/{stream}/snapshot", "read"),
    ("HEAD", "/{bucket}/{stream}/snapshot", "read"),
    ("GET", "/{bucket}/{stream}/snapshot/{offset}", "read"),
    ("HEAD", "/{bucket}/{stream}/snapshot/{offset}", "read"),
    ("PUT", "/{bucket}/{stream}/snapshot/{offset}", "snapshot manage"),
    ("DELETE", "/{bucket}/{stream}/snapshot/{offset}", "snapshot manage"),
    ("GET", "/{bucket}/{stream}/bootstrap", "read"),
    ("HEAD", "/{bucket}/{stream}/bootstrap", "read"),
    ("GET", "/v1/stream/{stream}", "read"),
    ("HEAD", "/v1/stream/{stream}", "read"),
    ("PUT", "/v1/stream/{stream}", "create"),
    ("POST", "/v1/stream/{stream}", "append"),
    ("DELETE", "/v1/stream/{stream}", "delete"),
    ("GET", "/{bucket}/__ds/folds", "any"),
    ("HEAD", "/{bucket}/__ds/folds", "any"),
    ("GET", "/{bucket}/__ds/folds/{fold}", "any"),
    ("HEAD", "/{bucket}/__ds/folds/{fold}", "any"),
    ("PUT", "/{bucket}/__ds/folds/{fold}", "fold manage"),
    ("DELETE", "/{bucket}/__ds/folds/{fold}", "fold manage"),
    ("GET", "/{bucket}/__ds/state/{stream}", "read"),
    ("HEAD", "/{bucket}/__ds/state/{stream}", "read"),
    ("GET", "/{bucket}/__ds/preview/{stream}", "read"),
    ("HEAD", "/{bucket}/__ds/preview/{stream}", "read"),
    ("GET", "/{bucket}/__ds/attributes/{stream}", "read"),
    ("HEAD", "/{bucket}/__ds/attributes/{stream}", "read"),
    ("PATCH", "/{bucket}/__ds/attributes/{stream}", "append"),
    ("GET", "/{bucket}/__ds/timers/{stream}", "read"),
    ("HEAD", "/{bucket}/__ds/timers/{stream}", "read"),
    ("PUT", "/{bucket}/__ds/timers/{stream}", "append"),
    ("POST", "/{bucket}/__ds/timers/{stream}", "append"),
    ("DELETE", "/{bucket}/__ds/timers/{stream}", "append"),
    ("GET", "/{bucket}/__ds/retention", "delete"),
    ("HEAD", "/{bucket}/__ds/retention", "delete"),
    ("POST", "/{bucket}/__ds/retention", "delete"),
    ("GET", "/{bucket}/__ds/deleted", "any"),
    ("HEAD", "/{bucket}/__ds/deleted", "any"),
    ("POST", "/{bucket}/__ds/undelete/{stream}", "delete+create"),
    // The model of permissions in `tests/tests/security/access` checks its lines.
    ("POST", "/{bucket}/__ds/append", "any"),
    // `tests/tests/api/otlp.rs` checks the streams.
    ("POST", "/{bucket}/__ds/otlp/v1/{signal}", "any"),
    ("POST", "/{bucket}/__ds/otlp/{folder}/v1/{signal}", "any"),
    ("GET", "/{bucket}/__ds/erasures", "erase"),
    ("HEAD", "/{bucket}/__ds/erasures", "erase"),
    ("POST", "/{bucket}/__ds/erasures", "erase"),
    ("GET", "/{bucket}/__ds/erasures/{erasure}", "any"),
    ("HEAD", "/{bucket}/__ds/erasures/{erasure}", "any"),
];
const PERMISSIONS: [&str; 9] =
    ["read", "append", "create", "delete", "erase", "snapshot", "fold", "subscribe", "manage"];
const STREAM: &str = "a/b";

/// A gateway that needs tokens, and the key to create them.
struct World {
    gateway: Gateway,
    key: PrivateKey,
    keys: TempDir,
}

impl World {
    fn new(node: Option<&FakeNode>) -> World {
        let (folder, key) = (tempfile::tempdir().expect("a folder"), PrivateKey::generate().expect("a key"));
        let file = folder.path().join("keys.json");
        std::fs::write(&file, key.to_key_set()).expect("a file");
        let config = GatewayConfig {
            token_keys: vec![file.to_str().expect("text").to_owned()],
            sse_lifetime_ms: 3_600_000,
            ..GatewayConfig::default()
        };
        let seeds = node.into_iter().map(FakeNode::seed).collect();
        let gateway = Gateway::start(config, seeds, Arc::new(ManualClock::default())).expect("a gateway");
        World { gateway, key, keys: folder }
    }

    fn token(&self, claims: Value) -> String {
        let buckets = ["*", "default", "demo", "other", "private"];
        let mut all = json!({ "aud": "ursula", "exp": 100, "whole_buckets": buckets, "open_ended": true });
        all.as_object_mut().expect("an object").extend(claims.as_object().expect("an object").clone());
        self.key.sign(&all).expect("a token")
    }

    async fn ask(&self, method: &str, path: &str, token: Option<&str>) -> Response<Body> {
        let request = Request::builder().method(method).uri(path).header("host", "here");
        let request =
            request.header("content-type", if path.contains("/otlp/") { "application/json" } else { "text/plain" });
        // A change without a setting would be refused before its token is checked.
        let request = if method == "PATCH" { request.header("bucket-public", "false") } else { request };
        let request = match token {
            Some(token) => request.header("authorization", format!("Bearer {token}")),
            None => request,
        };
        handlers::serve(self.gateway.app(), None, request.body(Body::from("text")).expect("a request")).await
    }

    /// The status and the error code.
    async fn outcome(&self, method: &str, path: &str, token: Option<&str>) -> (u16, String) {
        let response = self.ask(method, path, token).await;
        let status = response.status().as_u16();
        (status, crate::tests::error_code(response).await)
    }
}

/// The gateway has no storage nodes, so a request that is admitted ends with an error about that.
#[tokio::test(start_paused = true)]
async fn every_route_needs_its_permission() {
    let world = World::new(None);
    let is_admitted = |outcome: &(u16, String)| !matches!(outcome.0, 401 | 403);
    // The routes of subscriptions have a test of their own.
    let is_control = |path: &str| ["__ds/subscriptions", "__ds/jwks.json"].iter().any(|part| path.contains(part));
    for (path, methods) in ROUTES.into_iter().filter(|(path, _)| !is_control(path)) {
        for method in methods.split(", ") {
            let rule = RULES.iter().find(|rule| (rule.0, rule.1) == (method, path));
            let permission = match rule {
                Some(rule) => rule.2,
                // Browsers send preflight requests without a token.
                None if method == "OPTIONS" => "none",
                None => panic!("{method} {path} has no rule"),
            };
            let at = path.replace("{bucket}", "default").replace("{stream}", STREAM).replace("{file}", "index.html");
            let at = at.replace("{offset}", &ursula_common::Offset(4).to_string());
            let at = at.replace("{fold}", if method == "PUT" { "usage?prefix=" } else { "usage" });
            let at = if at.ends_with("/erasures") { at + "?all=true" } else { at.replace("{erasure}", "00000001-5") };
            let at = if at.ends_with("/retention") { at + "?all=true&ttl=1" } else { at };
            let at = if at.ends_with("/top") { at + "?bucket=default" } else { at };
            let at = if at.contains("/preview/") { at + "?fold=count" } else { at };
            let at = if at.contains("/timers/") { at + "?id=t" } else { at };
            let at = if (method, path) == ("POST", "/{bucket}") { at + "?live=sse" } else { at };
            let at = at.replace("{signal}", "traces").replace("{folder}", "a");
            let is_bucket = !path.contains("{stream}");
            let ask = async |claims: Option<Value>| {
                let token = claims.map(|claims| world.token(claims));
                (world.outcome(method, &at, token.as_deref()).await, format!("{method} {path}"))
            };

            let (outcome, what) = ask(None).await;
            match permission {
                "none" => assert!(is_admitted(&outcome), "{what}: {outcome:?}"),
                _ => assert_eq!(outcome, (401, "token_missing".to_owned()), "{what}"),
            }
            if permission == "none" {
                continue;
            }
            if matches!(permission, "token" | "administrator") {
                let lesser = [
                    json!({ "bucket": "default", "permissions": PERMISSIONS }),
                    json!({ "bucket": "*", "prefix": "a", "permissions": PERMISSIONS }),
                    json!({ "bucket": "*", "permissions": PERMISSIONS[..8] }),
                ];
                for claims in lesser {
                    let (outcome, what) = ask(Some(claims.clone())).await;
                    assert_eq!(is_admitted(&outcome), permission == "token", "{what} with {claims}: {outcome:?}");
                }
                assert!(is_admitted(&ask(Some(json!({ "bucket": "*", "permissions": ["manage"] }))).await.0), "{what}");
                assert_eq!(world.outcome(method, &at, Some("x")).await, (401, "token_malformed".to_owned()), "{what}");
                continue;
            }
            for allowed in
                PERMISSIONS.into_iter().chain(["delete+create"].into_iter().filter(|both| *both == permission))
            {
                let has_it = permission == "any" || permission.split(' ').any(|needed| needed == allowed);
                let allowed: Vec<&str> = allowed.split('+').collect();
                let of_stream = json!({ "bucket": "default", "stream": STREAM, "permissions": allowed });
                let of_bucket = json!({ "bucket": "default", "permissions": allowed });
                for (claims, enough) in
                    [(of_stream, has_it && (!is_bucket || permission == "any")), (of_bucket, has_it)]
                {
                    let (outcome, what) = ask(Some(claims.clone())).await;
                    match enough {
                        true => assert!(is_admitted(&outcome), "{what} with {claims}: {outcome:?}"),
                        false => assert_eq!(outcome, (403, "forbidden".to_owned()), "{what} with {claims}"),
                    }
                }
            }
            let all = |bucket: &str| json!({ "bucket": bucket, "stream": "other", "permissions": PERMISSIONS });
            let forbidden = (403, "forbidden".to_owned());
            if !is_bucket {
                assert_eq!(ask(Some(all("default"))).await.0, forbidden, "{what}: another stream");
            }
            assert_eq!(ask(Some(all("elsewhere"))).await.0, forbidden, "{what}: another bucket");
            let early = json!({ "bucket": "*", "permissions": PERMISSIONS, "nbf": 1000, "exp": 2000 });
            assert_eq!(ask(Some(early)).await.0, (401, "token_not_yet_valid".to_owned()), "{what}");
            assert_eq!(world.outcome(method, &at, Some("x")).await, (401, "token_malformed".to_owned()), "{what}");
        }
    }
}

/// Also with a grant for the name of the subscription alone.
#[tokio::test(start_paused = true)]
async fn subscriptions_need_permissions_of_their_own() {
    let world = World::new(None);
    let table = [
        ("GET", "jwks.json", "none"),
        // For workers, which look for the wake stream.
        ("GET", "subscriptions/s", "subscribe manage append"),
        ("HEAD", "subscriptions/s", "subscribe manage append"),
        ("PUT", "subscriptions/s", "subscribe manage"),
        ("DELETE", "subscriptions/s", "subscribe manage"),
        ("POST", "subscriptions/s/streams", "subscribe manage"),
        ("DELETE", "subscriptions/s/streams/a", "subscribe manage"),
        ("POST", "subscriptions/s/claim", "append"),
        // With the token of a claim.
        ("POST", "subscriptions/s/ack", "none"),
        ("POST", "subscriptions/s/release", "none"),
        ("POST", "subscriptions/s/callback", "none"),
    ];
    for (method, path, permission) in table {
        let at = format!("/default/__ds/{path}");
        let without = world.outcome(method, &at, None).await;
        assert_eq!(without.1 == "token_missing", permission != "none", "{method} {path}: {without:?}");
        for allowed in PERMISSIONS.into_iter().filter(|_| permission != "none") {
            for stream in [None, Some("__ds/subscriptions/s"), Some("__ds/subscriptions/other")] {
                let scope = if stream.is_some() { "stream" } else { "prefix" };
                let grant = json!({ "bucket": "default", scope: stream.unwrap_or_default(), "permissions": [allowed] });
                let token = world.token(grant);
                let outcome = world.outcome(method, &at, Some(&token)).await;
                let is_admitted = permission.contains(allowed) && stream.is_none_or(|name| name.ends_with("/s"));
                assert_eq!(outcome.1 != "forbidden", is_admitted, "{method} {path} {allowed} {stream:?}: {outcome:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_tells_what_is_missing() {
    let world = World::new(None);
    let challenge = async |token: Option<String>| {
        let response = world.ask("GET", "/demo/run", token.as_deref()).await;
        response.headers()["www-authenticate"].to_str().expect("text").to_owned()
    };
    assert_eq!(challenge(None).await, "Bearer realm=\"ursula\"");
    let append = world.token(json!({ "bucket": "demo", "permissions": ["append"] }));
    let expected = "Bearer realm=\"ursula\", error=\"insufficient_scope\", scope=\"read\"";
    assert_eq!(challenge(Some(append)).await, expected);
    let other = challenge(Some(world.token(json!({ "aud": "mail", "bucket": "demo" })))).await;
    assert!(other.contains("error=\"invalid_token\"") && other.contains("aud must be 'ursula'"), "{other}");
}

#[tokio::test(start_paused = true)]
async fn a_fork_needs_to_read_its_source() {
    let world = World::new(None);
    let fork = async |source: Value| {
        let own = json!({ "bucket": "demo", "stream": "fork", "permissions": ["create"] });
        let token = world.token(json!({ "grants": [own, source] }));
        let request = Request::put("/demo/fork").header("host", "here").header("stream-forked-from", "/demo/source");
        let request = request.header("authorization", format!("Bearer {token}")).body(Body::empty());
        let response = handlers::serve(world.gateway.app(), None, request.expect("a request")).await;
        crate::tests::error_code(response).await
    };
    let source = |permission: &str| json!({ "bucket": "demo", "stream": "source", "permissions": [permission] });
    assert_eq!(fork(source("read")).await, "unavailable");
    assert_eq!(fork(source("append")).await, "forbidden");
    assert_eq!(fork(json!({ "bucket": "other", "permissions": ["read"] })).await, "forbidden");
}

#[tokio::test(start_paused = true)]
async fn a_token_in_the_query_works_and_its_response_is_private() {
    let node = FakeNode::new();
    node.store("stream", "text/plain").append(b"text");
    let world = World::new(Some(&node));
    let token = world.token(json!({ "bucket": "default", "permissions": ["read"] }));
    let path = format!("/v1/stream/stream?access_token={token}");
    let response = world.ask("GET", &path, None).await;
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers()["cache-control"], "private, no-cache");
    let both = world.ask("GET", &path, Some(&token)).await;
    assert_eq!(both.status(), 400);
    let refused = world.outcome("GET", "/v1/stream/stream?access_token=x", None).await;
    assert_eq!(refused, (401, "token_malformed".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn an_event_stream_ends_with_its_token_and_keeps_its_position() {
    let node = FakeNode::new();
    node.store("stream", "text/plain").append(b"text");
    let world = World::new(Some(&node));
    let token = world.token(json!({ "bucket": "default", "permissions": ["read"] }));
    let response = world.ask("GET", "/v1/stream/stream?live=sse&offset=-1", Some(&token)).await;
    assert_eq!(response.status(), 200);
    let (mut body, mut events) = (response.into_body(), String::new());
    // Heartbeats keep coming until the token ends, within two minutes of simulated time.
    while let Some(piece) = within(body.frame()).await {
        events += std::str::from_utf8(&piece.expect("no error").into_data().expect("data")).expect("text");
    }
    let last = events.split("event: ").last().expect("an event");
    assert!(last.starts_with("error\ndata:{\"error\":{\"code\":\"token_expired\""), "{events}");
    assert!(!last.contains("\nid:"), "the client continues after the last data: {last}");
}

#[tokio::test(start_paused = true)]
async fn a_token_selects_the_streams_that_are_followed() {
    let node = FakeNode::new();
    let (private, public) = ("private", "public");
    for (name, is_public) in [(private, false), (public, true)] {
        let settings = BucketSettings { is_public, ..BucketSettings::default() };
        node.set_bucket(&BucketName::parse(name).expect("a name"), Some(settings));
    }
    let world = World::new(Some(&node));
    let follow = async |bucket: &str, query: &str, claims: Option<Value>| {
        let token = claims.map(|claims| world.token(claims));
        world.outcome("GET", &format!("/{bucket}?live=sse&{query}"), token.as_deref()).await
    };
    let agents = |bucket: &str| Some(json!({ "bucket": bucket, "prefix": "agent/", "permissions": ["read"] }));
    let ok = (200, String::new());
    for query in ["prefix=agent/", "prefix=agent/1", "prefix=", "", "stream=agent/1"] {
        assert_eq!(follow(private, query, agents(private)).await, ok, "{query}");
        assert_eq!(follow(private, query, None).await, (401, "token_missing".to_owned()), "{query}");
    }
    let forbidden = (403, "forbidden".to_owned());
    assert_eq!(follow(private, "prefix=user/", agents(private)).await, forbidden);
    assert_eq!(follow(private, "stream=agent/1&stream=user/1", agents(private)).await, forbidden);
    assert_eq!(follow(private, "", agents(public)).await, forbidden);
    let appends = json!({ "bucket": private, "permissions": ["append"] });
    assert_eq!(follow(private, "", Some(appends)).await, forbidden);
    // Everybody can read a public bucket, but names are not public.
    assert_eq!(follow(public, "stream=user/1", None).await, ok);
    assert_eq!(follow(public, "stream=user/1", agents(public)).await, ok);
    assert_eq!(follow(public, "prefix=user/", None).await, (401, "token_missing".to_owned()));
}

#[test]
fn a_list_has_only_parts_that_the_token_can_read() {
    let parts = |grants: Value, prefix: &str| {
        let key = PrivateKey::generate().expect("a key");
        let keys = ursula_tokens::Keys::parse(key.to_key_set().as_bytes(), ursula_tokens::Origin::File).expect("keys");
        let claims = json!({ "aud": "ursula", "exp": 100, "grants": grants, "whole_buckets": ["*", "other"], "open_ended": true });
        let token = key.sign(&claims).expect("a token");
        let verifier = ursula_tokens::Verifier::new("ursula".to_owned(), keys);
        let caller = Caller::Holder(verifier.verify(&token, ursula_common::Millis(0)).expect("a valid token"));
        let bucket = BucketName::parse("demo").expect("a name");
        let text = |part: Readable| format!("{}{}", part.prefix, if part.is_name { "" } else { "*" });
        caller.readable(&bucket, prefix).into_iter().map(text).collect::<Vec<_>>().join(" ")
    };
    let read = |scope: &str, text: &str| json!({ "bucket": "demo", scope: text, "permissions": ["read"] });
    let some = json!([
        read("prefix", "b/"), read("stream", "b/1"), read("stream", "a"), read("prefix", "a/"), read("prefix", "a/x"),
        { "bucket": "demo", "prefix": "c/", "permissions": ["append"] },
        { "bucket": "other", "permissions": ["read"] },
    ]);
    assert_eq!(parts(some.clone(), ""), "a a/* b/*");
    assert_eq!(parts(some.clone(), "a/xyz"), "a/xyz*");
    assert_eq!(parts(some.clone(), "b"), "b/*");
    assert_eq!(parts(some, "c"), "");
    assert_eq!(parts(json!([{ "bucket": "*", "permissions": ["read"] }]), "x"), "x*");
}

#[tokio::test(start_paused = true)]
async fn no_page_of_a_list_is_empty() {
    let node = FakeNode::new();
    for name in ["a", "b/1", "b/2", "d"] {
        node.store(name, "text/plain");
    }
    node.set_bucket(&BucketName::default_bucket(), Some(BucketSettings::default()));
    let world = World::new(Some(&node));
    let read = |scope: &str, text: &str| json!({ "bucket": "default", scope: text, "permissions": ["read"] });
    let some = json!([read("stream", "a"), read("prefix", "b/"), read("stream", "c"), read("prefix", "e")]);
    let all = json!([{ "bucket": "default", "permissions": ["read"] }]);
    for (grants, expected) in [(some, vec!["a", "b/1", "b/2"]), (all, vec!["a", "b/1", "b/2", "d"])] {
        let token = world.token(json!({ "grants": grants }));
        for limit in 1..=5 {
            let (mut names, mut after) = (Vec::new(), String::new());
            loop {
                let path = format!("/default?list&limit={limit}&after={after}");
                let body = world.ask("GET", &path, Some(&token)).await.into_body().collect().await.expect("a body");
                let page: Value = serde_json::from_slice(&body.to_bytes()).expect("JSON");
                let listed = page["streams"].as_array().expect("streams");
                assert!((1..=limit).contains(&listed.len()), "{path}: {page}");
                names.extend(listed.iter().map(|stream| stream["name"].as_str().expect("a name").to_owned()));
                let Some(next) = page["next"].as_str() else { break };
                next.clone_into(&mut after);
            }
            assert_eq!(names, expected, "{limit} on a page");
        }
    }
}
