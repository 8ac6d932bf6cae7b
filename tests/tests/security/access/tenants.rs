//! Where tokens meet quotas, leases, forks, states and the audit log.

use std::time::UNIX_EPOCH;

use super::*;

const WORKER: &str = r#"{"worker":"w"}"#;

#[test]
fn full_buckets_stop_neither_their_workers_nor_other_buckets() {
    let server = Guarded::start("");
    server.must("PATCH", "/default", &[("Bucket-Max-Streams", "0"), ("Bucket-Max-Bytes", "0")], "");
    server.must("PUT", "/shop", &[], "");
    server.must("PUT", "/shop/__ds/folds/n?prefix=", &[], "count");
    let subscription = server.subscribe("shop", "mail", "mail/*");
    server.must("PUT", "/shop/mail/1", &[], "1");
    server.must("PATCH", "/shop", &[("Bucket-Max-Bytes", "0")], "");
    assert_eq!(server.ask(&admin(), "POST", "/shop/mail/1", &[], "2").status, 429);
    let (token, body) = done(&server.must("POST", &format!("{subscription}/claim"), &[], WORKER));
    assert_eq!(server.ask(&token, "POST", &format!("{subscription}/ack"), &[], &body).status, 200);
    server.must("DELETE", "/shop/__ds/folds/n", &[], "");
}

#[test]
#[ignore = "slow"]
fn a_lease_ends_with_the_access_token() {
    let server = Guarded::start("");
    let subscription = server.subscribe("default", "mail", "mail/*");
    server.must("PUT", "/default/mail/1", &[], "1");
    // Clocks may differ by 90 seconds.
    let exp = (UNIX_EPOCH.elapsed().expect("a time") - Duration::from_secs(86)).as_secs();
    let worker = bearer(json!({ "bucket": "default", "permissions": ["read", "append"], "exp": exp }));
    let (token, body) = done(&server.ask(&worker, "POST", &format!("{subscription}/claim"), &[], WORKER));
    eventually("the end of the token", || {
        (server.ask(&worker, "GET", "/default", &[], "").status == 401).then_some(())
    });
    assert!(server.ask(&token, "POST", &format!("{subscription}/ack"), &[], &body).has_code("FENCED"));
    assert!(server.must("POST", &format!("{subscription}/claim"), &[], WORKER).text().contains("\"has_pending\":true"));
}

#[test]
fn a_public_bucket_can_be_forked_but_keeps_its_names() {
    let server = Guarded::start("");
    server.must("PUT", "/open", &[("Bucket-Public", "true")], "");
    server.must("PUT", "/open/news", &[], "1");
    let grant = |prefix| json!({ "bucket": "open", "prefix": prefix, "permissions": ["create", "read", "append", "subscribe"] });
    let tenant = bearer(json!({ "grants": [grant("own/"), grant("__ds/subscriptions/own-")] }));
    assert_eq!(server.ask(&tenant, "PUT", "/open/own/copy", &[("Stream-Forked-From", "/open/news")], "").status, 201);
    for (id, field, value, status) in
        [(1, "streams", json!(["news"]), 201), (2, "pattern", json!("**"), 403), (3, "pattern", json!("own/*/**"), 201)]
    {
        let body = json!({ "type": "pull-wake", "wake_stream": "own/wakes", field: value }).to_string();
        assert_eq!(
            server.ask(&tenant, "PUT", &format!("/open/__ds/subscriptions/own-{id}"), &[], &body).status,
            status
        );
    }

    server.must("DELETE", "/open/news", &[], "");
    let owner = bearer(json!({ "bucket": "open", "stream": "news", "permissions": ["create"] }));
    for (token, sees_fork) in [(admin(), true), (owner, false)] {
        let refusal = server.ask(&token, "PUT", "/open/news", &[], "").text();
        assert!(refusal.contains("has forks") && refusal.contains("/open/own/copy") == sees_fork, "{refusal}");
    }
}

#[test]
#[ignore = "slow"]
fn subscriptions_keep_nothing_of_public_access() {
    let server = Guarded::start("");
    server.must("PUT", "/open", &[("Bucket-Public", "true")], "");
    let grant = |prefix| json!({ "bucket": "open", "prefix": prefix, "permissions": ["read", "append", "subscribe"] });
    let tenant = bearer(json!({ "grants": [grant("own/"), grant("__ds/subscriptions/own-")] }));
    let ask = |method, path, body: Value| {
        server.ask(&tenant, method, &format!("/open/__ds/subscriptions/own-{path}"), &[], &body.to_string())
    };
    let plain = |stream| json!({ "type": "pull-wake", "wake_stream": "own/wakes", "streams": [stream] });
    let copying = |stream| {
        let mut config = plain(stream);
        config["dead_letter"] = json!({ "stream": "own/dead", "max_attempts": 1 });
        config
    };
    assert_eq!(ask("PUT", "1", copying("news")).status, 403);
    assert_eq!(ask("PUT", "1", copying("own/jobs")).status, 201);
    assert_eq!(ask("POST", "1/streams", json!({ "streams": ["news"] })).status, 403);
    assert_eq!(ask("PUT", "2", plain("news")).status, 201);

    for stream in ["/open/own/jobs", "/open/news"] {
        server.must("PUT", stream, &[], "1");
    }
    let leases = ["1/claim", "2/claim"].map(|path| done(&ask("POST", path, json!({ "worker": "w" }))));
    server.must("PATCH", "/open", &[("Bucket-Public", "false")], "");
    for ((token, body), (id, status)) in leases.iter().zip([(1, 200), (2, 409)]) {
        let ack = server.ask(token, "POST", &format!("/open/__ds/subscriptions/own-{id}/ack"), &[], body);
        assert_eq!(ack.status, status, "{}", ack.text());
    }
}

#[test]
fn a_dead_letter_ends_a_run_only_for_a_token_that_may_append_to_it() {
    let server = Guarded::start("");
    let grant =
        |prefix, permissions: &[&str]| json!({ "bucket": "default", "prefix": prefix, "permissions": permissions });
    let own = ["own/", "__ds/subscriptions/"].map(|prefix| grant(prefix, &["read", "append", "subscribe"]));
    let token = |permissions| bearer(json!({ "grants": [own[0], own[1], grant("runs/", permissions)] }));
    let (reader, writer) = (token(&["read"]), token(&["read", "append"]));
    server.must("PUT", "/default/own/dead", &[], "");

    // The tokens that create the subscription, link the stream, and ask for dead letters.
    let cases = [
        ([&writer, &writer, &writer], "failed"),
        ([&reader, &reader, &reader], "running"),
        ([&writer, &reader, &writer], "running"),
    ];
    for (number, ([creator, linker, setter], status)) in cases.into_iter().enumerate() {
        let (run, subscription) = (format!("runs/{number}"), format!("/default/__ds/subscriptions/s{number}"));
        let ask = |token: &str, method, path, body: Value| {
            let response = server.ask(token, method, &format!("{subscription}{path}"), &[], &body.to_string());
            assert!(response.status < 300, "{method} {path}: {}", response.text());
        };
        server.must("PUT", &format!("/default/{run}"), &[("Stream-Attributes", r#"{"status":"running"}"#)], "");
        ask(creator, "PUT", "", json!({ "type": "pull-wake", "wake_stream": "own/wakes", "streams": ["runs/none"] }));
        ask(setter, "PATCH", "", json!({ "dead_letter": { "stream": "own/dead", "max_attempts": 1 } }));
        ask(linker, "POST", "/streams", json!({ "streams": [run] }));

        server.must("POST", &format!("/default/{run}"), &[], "1");
        let claim = server.must("POST", &format!("{subscription}/claim"), &[], WORKER);
        let (lease, ack) = done(&claim);
        let mut failure: Value = serde_json::from_str(&ack).expect("JSON");
        failure["acks"] = json!([]);
        failure["failed"] = json!([{ "stream": run, "retry_after_ms": 0 }]);
        ask(&lease, "POST", "/ack", failure);

        eventually("the dead letter", || {
            let shown: Value = serde_json::from_slice(&server.must("GET", &subscription, &[], "").body).expect("JSON");
            (shown["dead_letters"]["count"] == 1 && shown["retrying_streams"].is_null()).then_some(())
        });
        let attributes = server.must("GET", &format!("/default/__ds/attributes/{run}"), &[], "").text();
        assert!(attributes.contains(&format!(r#""status":"{status}""#)), "{number}: {attributes}");
    }
}

#[test]
fn a_stream_that_the_token_cannot_read_does_not_hide_a_state() {
    let server = Guarded::start("");
    server.must("PUT", "/default/__ds/folds/n?prefix=", &[], "count");
    server.must("PUT", "/default/doc", &[], "[1,2]");
    server.must("PUT", "/default/doc/state", &[], "7");
    let own = bearer(json!({ "bucket": "default", "stream": "doc", "permissions": ["read"] }));
    assert_eq!(
        [own, admin()].map(|token| server.ask(&token, "GET", "/default/doc/state", &[], "").text()),
        ["2", "[7]"]
    );
}

#[test]
#[ignore = "slow"]
fn the_audit_log_says_what_changed_also_if_the_client_leaves() {
    let server = Guarded::start("");
    server.must("DELETE", "/default/__ds/subscriptions/missing", &[], "");
    server.must("PUT", "/shop", &[("Bucket-Public", "true")], "");
    server.must("PUT", "/shop/__ds/folds/totals?prefix=a/", &[], "count");
    server.must("PUT", "/shop/origin", &[], "");
    server.must("PUT", "/shop/copy", &[("Stream-Forked-From", "/shop/origin")], "");
    server.must("POST", "/shop/__ds/append", &[], r#"{"stream":"by-a-line","data":1,"create":{}}"#);
    let log = server.server.gateway();
    assert!(log.line_with("by-a-line").contains("create"));
    for part in [r#"settings="bucket-public: true""#, r#"fold="totals" prefix="a/""#, r#"source="shop/origin""#] {
        log.line_with(part);
    }
    assert!(!log.output().contains("missing"));

    // The response to this change takes seconds, in which other gateways learn of it.
    let mut client = server.server.connect();
    client.send_request("PATCH", "/shop", &[("Authorization", &admin()), ("Bucket-Public", "false")], "");
    eventually("the change", || server.must("GET", "/shop", &[], "").header("bucket-public").is_none().then_some(()));
    drop(client);
    assert!(!log.line_with(r#"settings="bucket-public: false""#).contains("unknown"));
}

#[test]
fn an_erasure_needs_its_permission_on_every_stream_and_is_audited() {
    let server = Guarded::start("");
    server.must("PUT", "/shop", &[("Bucket-Keep-Deleted", "60")], "");
    server.must("PUT", "/shop/own/chat", &[], "1");
    server.must("PUT", "/shop/other/copy", &[("Stream-Forked-From", "/shop/own/chat")], "");
    let eraser = |prefix| bearer(json!({ "sub": "job", "bucket": "shop", "prefix": prefix, "permissions": ["erase"] }));
    let erase = |token: &str, query| server.ask(token, "POST", &format!("/shop/__ds/erasures?{query}"), &[], "");
    assert!(erase(&admin(), "all=true").has_code("forbidden"), "`manage` does not include it");
    for query in ["prefix=o&open-ended=true", "all=true", "stream=other/copy", "prefix=own/&forks=true"] {
        assert_eq!(erase(&eraser("own/"), query).status, 403, "{query}");
    }
    let refused = erase(&eraser("own/"), "prefix=own/");
    assert!(refused.has_code("stream_has_forks") && !refused.text().contains("copy"), "{}", refused.text());

    server.must("DELETE", "/shop/other/copy", &[], "");
    server.must("POST", "/shop/__ds/undelete/other/copy", &[], "");
    let accepted: Value = serde_json::from_slice(&erase(&eraser(""), "prefix=own/&forks=true").body).expect("JSON");
    assert_eq!(accepted["streams"], 2, "the refusals have erased nothing");
    let log = server.server.gateway();
    assert!(log.line_with(r#"action="undelete""#).contains(r#"stream="other/copy""#));
    let line = log.line_with(r#"action="erase""#);
    for part in [r#"prefix="own/""#, r#"subject="job""#, "forks: true", accepted["id"].as_str().expect("an id")] {
        assert!(line.contains(part), "{line}");
    }
}

#[test]
fn conditions_previews_and_continuations_of_erasures_grant_nothing() {
    let server = Guarded::start("");
    for name in ["own/1", "own/2", "other/1"] {
        server.must("PUT", &format!("/default/{name}"), &[("Stream-Attributes", r#"{"user":"lovelace"}"#)], "");
    }
    let token = bearer(json!({ "bucket": "default", "prefix": "own/", "permissions": ["erase"] }));
    let path = "/default/__ds/erasures?matching=true&where=/user=lovelace&forks=true&limit=1";
    let ask = |method, query: &str| server.ask(&token, method, &format!("{path}{query}"), &[], "");
    let first: Value = serde_json::from_slice(&ask("POST", "&within=own/").body).expect("JSON");
    let next = first["next"].as_str().expect("a second piece");
    let line = server.server.gateway().line_with(r#"action="erase""#);
    assert!(line.contains("conditions: 1") && !line.contains("lovelace"), "{line}");

    // The continuation is past the check of forks.
    server.must("PUT", "/default/other/copy", &[("Stream-Forked-From", "/default/own/2")], "");
    for within in ["", "&within=o&open-ended=true", "&within=other/", "&within=own/"] {
        for refused in [ask("GET", within), ask("POST", within), ask("POST", &format!("{within}&after={next}"))] {
            assert!(refused.has_code("forbidden") && !refused.text().contains("copy"), "{}", refused.text());
        }
    }
    for name in ["own/2", "other/1", "other/copy"] {
        server.must("GET", &format!("/default/{name}"), &[], "");
    }
}

#[test]
fn a_token_for_other_streams_is_named_as_the_cause_whether_the_stream_exists_or_not() {
    let server = Guarded::start("");
    let token = bearer(json!({ "bucket": "default", "prefix": "own/", "permissions": ["read", "create"] }));
    for bucket in ["default", "other"] {
        let path = format!("/{bucket}/run/1");
        let missing = server.ask(&token, "GET", &path, &[], "");
        assert!(missing.status == 403 && missing.text().contains(&format!("the token permits nothing on {path}")));
        server.must("PUT", &format!("/{bucket}"), &[], "");
        server.must("PUT", &path, &[], "");
        assert_eq!(server.ask(&token, "PUT", &path, &[], "").text(), missing.text());
    }
}

/// The status of a follower, and its response up to this text.
fn follow_until(server: &Guarded, bearer: &str, request: (&str, &str, &str), end: &str) -> (u16, String) {
    let (method, path, body) = request;
    let headers = [("Authorization", bearer)];
    let mut client = server.server.connect();
    client.send_request(method, path, if bearer.is_empty() { &[] } else { &headers }, body);

    let status = client.try_head(false).expect("a response").status;
    let mut text = String::new();
    while !text.contains(end)
        && let Some(part) = client.body_part().expect("a body")
    {
        text += &String::from_utf8_lossy(&part);
    }
    (status, text)
}

#[test]
fn names_in_a_body_need_the_permissions_of_those_in_a_query() {
    let server = Guarded::start("");
    server.must("PUT", "/open", &[("Bucket-Public", "true")], "");
    server.must("PUT", "/open/news", &[], "1");
    server.must("PUT", "/default/own/a", &[], "1");
    let tenant = bearer(json!({ "bucket": "default", "prefix": "own/", "permissions": ["read"] }));
    let follow = |bearer: &str, bucket: &str, body: &str| {
        follow_until(&server, bearer, ("POST", &format!("{bucket}?live=sse&after=start"), body), "upToDate")
    };

    let longest = "stream=own/a".to_owned() + &"&".repeat((64 << 10) - 12);
    for bucket in ["/default", "/v1/stream"] {
        assert!(follow(&tenant, bucket, &longest).1.contains(r#""stream":"own/a""#));
    }
    assert!(follow(&tenant, "/default", &format!("{longest}&")).1.contains("at most 64 KiB"));
    assert_eq!(follow(&tenant, "/default", "stream=other").0, 403);
    assert_eq!(follow("", "/default", "stream=own/a").0, 401);

    for stranger in ["", &tenant] {
        assert!(follow(stranger, "/open", "stream=news").1.contains(r#""stream":"news""#));
        assert_eq!(follow(stranger, "/open", "stream=news&prefix=n").0, 401);
    }
}

#[test]
fn a_reader_learns_of_a_namesake_that_its_token_can_read() {
    let server = Guarded::start("");
    server.must("PUT", "/demo", &[], "");
    server.must("PUT", "/demo/hello", &[], "1");
    server.must("PUT", "/default/runs/1", &[], "1");
    let namesake = |bearer: &str, path: &str| {
        let refused = server.ask(bearer, "GET", path, &[], "");
        assert_eq!(refused.status, 404);
        serde_json::from_slice::<Value>(&refused.body).expect("JSON")["error"]["namesake"].take()
    };

    assert_eq!(namesake(&admin(), "/v1/stream/demo/hello"), "demo/hello");
    assert_eq!(namesake(&admin(), "/runs/1"), "default/runs/1");
    for path in ["/demo/demo/hello", "/v1/stream/demo/other", "/v1/stream/other/hello", "/runs/2"] {
        assert_eq!(namesake(&admin(), path), Value::Null, "{path}");
    }

    let tenant = bearer(json!({ "bucket": "default", "permissions": ["read"] }));
    assert_eq!(namesake(&tenant, "/v1/stream/demo/hello"), Value::Null);
}

#[test]
#[ignore = "slow"]
fn a_reader_that_waits_learns_of_a_namesake() {
    let server = Guarded::start("");
    server.must("PUT", "/demo", &[], "");
    server.must("PUT", "/demo/hello", &[], "1");
    let request = ("GET", "/default/demo/hello?live=sse&offset=-1&missing=wait", "");

    let (_, text) = follow_until(&server, &admin(), request, "this name\n");

    let hint = r#":hint=still waiting for the stream "demo/hello" in the bucket default, but the bucket demo has a stream "hello""#;
    assert!(text.contains(hint), "{text}");
}

#[test]
#[ignore = "slow"]
fn a_tenant_sees_only_its_own_use_and_its_users_see_none() {
    let server = Guarded::start("");
    let token = |bucket: &str, prefix: &str, subject: &str| {
        bearer(
            json!({ "bucket": bucket, "prefix": prefix, "sub": subject, "permissions": ["read", "create", "manage"] }),
        )
    };
    let (tenant, user) = (token("acme", "", "boss"), token("acme", "ada/", "ada"));
    for bucket in ["/acme", "/globex"] {
        server.must("PUT", bucket, &[], "");
    }

    let top = eventually("both tenants", || {
        server.ask(&user, "PUT", "/acme/ada/chat", &[], "1");
        server.ask(&token("globex", "", "grace"), "PUT", "/globex/secret", &[], "1");
        // No token admits these two.
        server.ask(&token("globex", "", "grace"), "GET", "/acme/stranger", &[], "");
        server.ask(&user, "POST", "/acme/__ds/subscriptions/none/ack", &[], "{}");

        let top = server.ask(&tenant, "GET", "/v1/top", &[], "").json();
        let has_both =
            server.must("GET", "/v1/top", &[], "").text().contains("grace") && top["subjects"][0].is_object();
        has_both.then_some(top)
    });
    assert_eq!([&top["subjects"][0]["name"], &top["streams"][0]["name"]], ["ada", "ada/chat"]);
    assert_eq!(top["total"]["requests_per_second"], top["subjects"][0]["requests_per_second"]);
    assert!(["globex", "grace", "secret", "stranger"].iter().all(|other| !top.to_string().contains(other)), "{top}");

    for path in ["/v1/top?bucket=globex", "/globex?usage=true", "/globex/__ds/retention?all=true&ttl=1"] {
        assert!(server.ask(&tenant, "GET", path, &[], "").status >= 403, "{path}");
    }
    for path in ["/v1/top", "/v1/top?bucket=acme", "/acme?usage=true", "/acme/__ds/retention?prefix=ada/&ttl=1"] {
        assert_eq!(server.ask(&user, "GET", path, &[], "").status, 403, "{path}");
    }

    let listed = |token| server.ask(token, "GET", "/v1/buckets?usage=true", &[], "").json()["buckets"].take();
    assert_eq!(listed(&tenant)[0]["usage"]["streams"], 1);
    assert!(listed(&tenant)[1].is_null() && listed(&user)[0]["usage"].is_null());
}
