//! Clients without a token, web pages of other origins, and caches.

use ursula_tests::Http;

use super::*;

#[test]
fn a_request_without_a_token_uses_no_quota_and_reveals_nothing() {
    let server = Guarded::start("");
    server.must("PUT", "/shop", &[], "");
    server.subscribe("shop", "mail", "mail/*");
    server.must("PUT", "/shop/s", &[], "");
    server.must("PATCH", "/shop", &[("Bucket-Max-Requests-Per-Second", "1"), ("Bucket-Max-Bytes-Per-Second", "9")], "");
    let mut refusals = Vec::new();
    for (bucket, action) in
        [("shop", "mail/ack"), ("shop", "mail/callback"), ("shop", "none/ack"), ("none", "mail/release")]
    {
        // The response comes although the body never does.
        let mut client = server.server.connect();
        client.send(format!(
            "POST /{bucket}/__ds/subscriptions/{action} HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer forged\r\n\
             Content-Encoding: gzip\r\nContent-Length: 9000000\r\n\r\n"
        ));
        let response = client.response(false);
        assert!(response.has_code("TOKEN_INVALID") && response.header("www-authenticate").is_some(), "{response:?}");
        refusals.push(response.text());
        assert_eq!(server.server.request("GET", "/shop/__ds/jwks.json", &[], "").header("ratelimit"), None);
    }
    assert!(refusals.iter().all(|text| *text == refusals[0]));
    server.must("POST", "/shop/s", &[], "1");
}

#[test]
fn pages_of_other_origins_change_nothing() {
    let server = Guarded::start("allowed_origins = [\"https://app.example\"]");
    server.must("PUT", "/default/s", &[("Origin", "https://app.example")], "");
    let other = [("Origin", "https://other.example")];
    assert!(server.ask(&admin(), "POST", "/default/s", &other, "1").has_code("origin_not_allowed"));
    assert_eq!(server.must("GET", "/default/s", &other, "").header("access-control-allow-origin"), None);
    for url in [&server.server.gateway_metrics_url, &server.server.node_metrics_url] {
        let status = |headers| Http::connect(url).request("PUT", "/log?filter=warn", headers, "").status;
        assert_eq!([status(&[("Origin", "https://app.example")]), status(&[])], [403, 200], "{url}");
    }
}

#[test]
fn content_is_private_and_runs_in_a_sandbox() {
    let sandbox = |settings| {
        let server = Guarded::start(settings);
        server.must("PUT", "/default/s", &[], "1");
        let response = server.must("GET", "/default/s", &[], "");
        assert!(response.head.headers.contains(&("vary".to_owned(), "authorization".to_owned())), "{response:?}");
        response.header("content-security-policy").map(str::to_owned)
    };
    assert!(sandbox("").is_some_and(|policy| policy.starts_with("sandbox ") && !policy.contains("same-origin")));
    assert_eq!(sandbox("sandbox_content = false"), None);

    let open = Server::dev_with(&["--allowed-origin", "*"]);
    assert!(open.gateway().line_with("Without --token-keys").contains("every web page"));
    open.request("PUT", "/default/s", &[JSON], "1");
    let response = open.request("GET", "/default/s", &[("Authorization", "Bearer checked-by-a-proxy")], "");
    assert_eq!(response.header("cache-control"), Some("private, no-cache"));
}
