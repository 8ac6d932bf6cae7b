//! Bodies that create subscriptions, and patterns.

use super::*;

#[test]
fn equal_requests_have_equal_configurations() {
    let base = r#""type":"pull-wake","wake_stream":"w""#;
    let same = [
        format!(r#"{{{base},"streams":["a","b"],"pattern":"x/*"}}"#),
        format!(r#"{{{base},"streams":["/b/","a","a"],"pattern":"/x/*/","lease_ttl_ms":30000}}"#),
        format!(r#"{{"pattern":"x/*","streams":["b","a"],{base},"from":"now"}}"#),
    ];
    assert!(same.iter().all(|body| config(body) == config(&same[0])));
    for other in
        [r#""streams":["a"]"#, r#""pattern":"x/**""#, r#""streams":["a","b"],"pattern":"x/*","description":"d""#]
    {
        assert_ne!(config(&format!("{{{base},{other}}}")), config(&same[0]));
    }
}

#[test]
fn invalid_requests_are_refused() {
    let valid = r#""type":"pull-wake","wake_stream":"w","pattern":"a/*""#;
    for body in [
        "",
        "[]",
        r#"["pull-wake","a",null,null,"w",null,null]"#,
        "{",
        r#"{"type":"other","pattern":"a"}"#,
        r#"{"type":"webhook","pattern":"a"}"#,
        r#"{"type":"webhook","webhook":{},"pattern":"a"}"#,
        r#"{"type":"pull-wake","pattern":"a"}"#,
        r#"{"type":"pull-wake","wake_stream":"w"}"#,
        r#"{"type":"pull-wake","wake_stream":"../w","pattern":"a"}"#,
        r#"{"type":"pull-wake","wake_stream":"w","webhook":{"url":"u"},"pattern":"a"}"#,
        r#"{"type":"pull-wake","wake_stream":"w","streams":["w"]}"#,
        r#"{"type":"pull-wake","wake_stream":"w","streams":["a//b"]}"#,
        r#"{"type":"pull-wake","wake_stream":"w","streams":["__ds/x"]}"#,
        r#"{"type":"pull-wake","wake_stream":"~ds/waker/all/bootstrap","pattern":"a"}"#,
        &format!(r#"{{{valid},"dead_letter":{{"stream":"~ds/waker/all/bootstrap"}}}}"#),
        &format!(r#"{{{valid},"dead_letter":{{"stream":"w"}}}}"#),
        &format!(r#"{{{valid},"dead_letter":{{"stream":"d","max_attempts":0}}}}"#),
        &format!(r#"{{{valid},"dead_letter":{{"stream":"d","attempts":3}}}}"#),
        &format!(r#"{{{valid},"dead_letter":{{"stream":"d"}},"streams":["d"]}}"#),
        &format!(r#"{{{valid},"unknown":1}}"#),
        &format!(r#"{{{valid},"from":"yesterday"}}"#),
        &format!(r#"{{{valid},"pending_only":true}}"#),
        &format!(r#"{{{valid},"lease_ttl_ms":999}}"#),
        &format!(r#"{{{valid},"lease_ttl_ms":600001}}"#),
        &format!(r#"{{{valid},"lease_ttl_ms":1000.5}}"#),
        &format!(r#"{{{valid},"lease_ttl_ms":"1000"}}"#),
        &format!(r#"{{{valid},"description":"{}"}}"#, "d".repeat(4097)),
    ] {
        assert!(matches!(Config::parse(body.as_bytes()), Err(SubscriptionError::Invalid(_))), "{body}");
    }
    for id in ["", ".", "..", "a/b", "a\0", "__ds", &"i".repeat(257)] {
        assert!(SubscriptionId::parse(id).is_err(), "{id:?}");
    }
    assert!(SubscriptionId::parse("worker \u{e4}:1").is_ok());
}

#[test]
fn patterns_match_whole_segments() {
    let table = [
        ("events/*", "events/a", true),
        ("events/*", "events", false),
        ("events/*", "events/a/b", false),
        ("events/**", "events", true),
        ("events/**", "events/a/b", true),
        ("events/**", "eventsx", false),
        ("**", "a/b/c", true),
        ("*", "a", true),
        ("*", "a/b", false),
        ("**/log", "log", true),
        ("**/log", "a/b/log", true),
        ("**/log", "a/log/b", false),
        ("a/**/b/**/c", "a/x/b/b/y/c", true),
        ("a/**/b/*/c", "a/b/b/x/c", true),
        ("a/**/b/*/c", "a/b/c", false),
        ("a/%2A", "a/*", true),
        ("a/%2A", "a/b", false),
        ("/a b/\u{e4}/", "a b/\u{e4}", true),
    ];
    for (pattern, name, expected) in table {
        let pattern = Pattern::parse(pattern).expect("a pattern");
        assert_eq!(pattern.matches(name), expected, "{} {name}", pattern.as_str());
        assert!(!expected || pattern.part().contains(name), "{} selects {name}", pattern.as_str());
    }
    for wrong in ["", "/", "a*", "a/b*c", "***", "a//b", "a/../*", "__ds/*", "a/\0"] {
        assert!(Pattern::parse(wrong).is_err(), "{wrong:?}");
    }
}

#[test]
fn long_patterns_take_no_long_time() {
    let pattern = Pattern::parse(&["**/a"; 150].join("/")).expect("a pattern");
    assert!(pattern.matches(&["a"; 500].join("/")));
    assert!(!pattern.matches(&[vec!["a"; 500], vec!["b"]].concat().join("/")));
}
