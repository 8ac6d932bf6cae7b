//! Slips of backends, and the places where tokens have their grants.

use std::sync::Arc;

use super::*;
use crate::{Rules, Token};

/// Verifies these claims with an audience and an end, unless they have their own.
fn verify(rules: Rules, claims: Value) -> Result<Arc<Token>, TokenError> {
    let (key, mut all) = (key(), json!({ "aud": AUDIENCE, "exp": NOW + 60 }));
    all.as_object_mut().expect("an object").extend(claims.as_object().expect("an object").clone());
    let keys = Keys::parse(key.to_key_set().as_bytes(), Origin::File).expect("a key set").with_rules(&Arc::new(rules));
    Verifier::new(AUDIENCE.to_owned(), keys).verify(&key.sign(&all).expect("a token"), now())
}

fn permits(token: &Token, permission: Permission, stream: Option<&str>) -> bool {
    token.permits(permission, &BucketName::parse("demo").expect("a name"), stream)
}

#[test]
fn a_wrong_claim_is_refused_by_name() {
    let grant = |name: &str, value: Value| {
        let mut grant = json!({ "bucket": "demo", "permissions": ["read"] });
        grant[name] = value;
        (name.to_owned(), grant)
    };
    let in_grants = [
        grant("prefix", Value::Null),
        grant("stream", Value::Null),
        grant("stream", json!("")),
        grant("prefix", json!(7)),
        grant("bucket", json!(["demo"])),
        grant("permissions", json!("read create")),
    ];
    let listed = in_grants.iter().cloned().chain([grant("prefx", json!("a/")), grant("streams", json!(["a"]))]);
    let listed: Vec<_> = listed.map(|(name, grant)| (name, json!({ "grants": [grant] }))).collect();
    let others = [
        grant("sub", json!(42)),
        grant("exp", json!("1900000000")),
        grant("exp", json!(NOW * 1000)),
        grant("nbf", json!(-1)),
        grant("whole_buckets", json!(true)),
        grant("open_ended", json!(1)),
        grant("grants", json!("[")),
        grant("limits", json!({ "readers": "many" })),
    ];
    for (name, claims) in in_grants.into_iter().chain(listed).chain(others) {
        let refused = verify(Rules::default(), claims.clone()).expect_err(&claims.to_string());
        assert!(refused.code() == "token_malformed" && refused.to_string().contains(&name), "{claims}: {refused}");
    }
}

#[test]
fn a_slip_of_a_backend_opens_no_streams_of_others() {
    let whole = json!({ "bucket": "demo", "permissions": ["read"] });
    let narrow = json!({ "bucket": "other", "stream": "a", "permissions": ["read"] });

    for (mut claims, advice) in [
        (json!({}), r#""whole_buckets":["demo"]"#),
        (json!({ "prefix": "" }), r#""whole_buckets":["demo"]"#),
        (json!({ "stream_prefix": "user/7/" }), r#""whole_buckets":["demo"]"#),
        (json!({ "prefixes": ["user/7/"] }), r#""whole_buckets":["demo"]"#),
        (json!({ "whole_buckets": ["other", "*"] }), r#""whole_buckets":["demo"]"#),
        (json!({ "stream": "a", "grants": [narrow, whole] }), r#""whole_buckets":["demo"]"#),
        (json!({ "bucket": "*", "whole_buckets": ["demo"] }), r#""whole_buckets":["*"]"#),
        (json!({ "prefix": "user/7" }), r#""open_ended":true"#),
        (json!({ "prefix": "user/zoë", "open_ended": false }), r#""open_ended":true"#),
    ] {
        claims["bucket"] = claims.get("bucket").unwrap_or(&whole["bucket"]).clone();
        claims["permissions"] = whole["permissions"].clone();

        let refused = verify(Rules::default(), claims.clone()).expect_err(&claims.to_string());
        assert!(refused.code() == "token_malformed" && refused.to_string().contains(advice), "{claims}: {refused}");
    }
}

#[test]
fn safe_grants_are_accepted() {
    let read = json!({ "bucket": "demo", "stream": "a", "permissions": ["read"] });
    for (claims, is_whole_bucket) in [
        (json!({ "bucket": "demo", "prefix": "", "whole_buckets": ["demo"], "permissions": ["read"] }), true),
        (json!({ "grants": { "bucket": "*", "permissions": ["read"] }, "whole_buckets": "*" }), true),
        (json!({ "bucket": "demo", "prefix": "a", "open_ended": "true", "permissions": ["read"] }), false),
        (json!({ "bucket": "demo", "stream": "a", "prefix": null, "permissions": ["read"], "sub": null }), false),
        (json!({ "permissions": ["read:invoices"], "grants": [read] }), false),
        (json!({ "bucket": null, "prefix": null, "grants": json!([read]).to_string() }), false),
    ] {
        let token = verify(Rules::default(), claims.clone()).expect("a valid token");
        let permitted = ["a", "b"].map(|stream| permits(&token, Permission::Read, Some(stream)));
        assert_eq!(permitted, [true, is_whole_bucket], "{claims}");
    }
}

#[test]
fn manage_includes_the_narrower_permissions_and_no_others() {
    let permitted = |name: &str| {
        let claims = json!({ "bucket": "demo", "whole_buckets": ["demo"], "permissions": [name] });
        let token = verify(Rules::default(), claims).expect("a token");
        let all = Permission::ALL.into_iter().filter(|permission| permits(&token, *permission, None));
        all.map(Permission::name).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(["manage", "fold"].map(permitted), ["snapshot fold subscribe manage", "fold"]);
}

#[test]
fn only_a_prefix_with_the_control_segment_covers_subscriptions() {
    for (prefix, covers) in [("_", false), ("__ds", false), ("__ds/", true), ("__ds/subscriptions/a", true), ("", true)]
    {
        let claims = json!({
            "bucket": "demo", "prefix": prefix, "permissions": ["append"], "whole_buckets": ["demo"], "open_ended": true,
        });
        let token = verify(Rules::default(), claims);
        let name = Some("__ds/subscriptions/all");
        assert_eq!(permits(&token.expect("a token"), Permission::Append, name), covers, "{prefix}");
    }
}

#[test]
fn the_rules_of_a_source_are_checked() {
    let rules = Rules {
        issuers: vec!["one".to_owned(), "two".to_owned()],
        audiences: vec!["web".to_owned(), "app".to_owned()],
        audience_claim: Some("client_id".to_owned()),
        grants_claim: Some("/https:~1~1example.com~1data/grants".to_owned()),
        required_claims: [("token_use".to_owned(), "access".to_owned())].into(),
    };
    let valid = json!({
        "iss": "two", "client_id": "app", "token_use": "access", "bucket": "*", "permissions": ["delete"],
        "whole_buckets": ["demo"],
        "https://example.com/data": { "grants": { "bucket": "demo", "permissions": ["read"] } },
    });
    let token = verify(rules.clone(), valid.clone()).expect("a valid token");
    assert_eq!(
        [Permission::Read, Permission::Delete].map(|permission| permits(&token, permission, None)),
        [true, false]
    );
    for (name, value, code) in [
        ("iss", json!("three"), "token_issuer"),
        ("iss", Value::Null, "token_issuer"),
        ("client_id", json!(AUDIENCE), "token_audience"),
        ("token_use", json!("id"), "token_malformed"),
        ("https://example.com/data", json!({ "grants": null }), "token_malformed"),
    ] {
        let mut claims = valid.clone();
        claims[name] = value;
        assert_eq!(verify(rules.clone(), claims).expect_err(name).code(), code, "{name}");
    }
}
