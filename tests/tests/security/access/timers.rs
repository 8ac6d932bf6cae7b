//! Who may see and change timers, and what the audit log says about them.

use super::*;

const TIMER: &str = "/shop/__ds/timers/ada/run?id=t";

#[test]
fn readers_only_see_timers_and_the_audit_log_names_who_may_close_a_stream() {
    let guarded = Guarded::start("");
    let server = &guarded.server;
    guarded.must("PUT", "/shop", &[], "");
    guarded.must("PUT", "/shop/ada/run", &[], "");
    let token = |subject: &str, prefix: &str, permission: &str| {
        bearer(json!({ "sub": subject, "bucket": "shop", "prefix": prefix, "permissions": [permission] }))
    };
    for (subject, close) in [("sleeper", false), ("closer", true)] {
        let writer = token(subject, "ada/", "append");
        let body = json!({ "idle_ms": 3_600_000, "close": close }).to_string();
        eventually("a timer", || (guarded.ask(&writer, "PUT", TIMER, &[], &body).status == 201).then_some(()));
        assert_eq!(guarded.ask(&writer, "GET", TIMER, &[], "").status, 403);
    }
    let first_line = server.gateway().line_with(r#"action="set_timer""#);
    assert!(first_line.contains(r#"stream="ada/run" subject="closer""#), "{first_line}");

    let changes = [("PUT", r#"{"after_ms":0}"#), ("POST", ""), ("DELETE", "")];
    for (method, body) in changes {
        let refused = guarded.ask(&token("reader", "ada/", "read"), method, TIMER, &[], body);
        assert!(refused.status == 403 && refused.text().contains("permission append"), "{}", refused.text());
        assert_eq!(guarded.ask(&token("bob", "bob/", "append"), method, TIMER, &[], body).status, 403);
        let asks = [("Origin", "https://app.example.com"), ("Access-Control-Request-Method", method)];
        let preflight = server.request("OPTIONS", TIMER, &asks, "");
        assert!(preflight.header("access-control-allow-methods").is_some_and(|all| all.contains(method)));
    }

    assert_eq!(server.request("GET", TIMER, &[], "").status, 401);
    guarded.must("PATCH", "/shop", &[("Bucket-Public", "true")], "");
    eventually("a public bucket", || (server.request("GET", TIMER, &[], "").status == 200).then_some(()));
    for (method, body) in changes {
        assert_eq!(server.request(method, TIMER, &[], body).status, 401);
    }
    assert!(server.request("GET", TIMER, &[], "").text().contains(r#""close":true"#));
}
