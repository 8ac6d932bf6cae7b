//! Tests of the command line, and of explanations.

use clap::{Args, Command, FromArgMatches};
use serde_json::json;
use ursula_tokens::{Claims, Permission, TokenError};

use super::{CreateFlags, explain, seconds, worker_grant};

#[test]
fn times_have_a_unit() {
    assert_eq!(["90s", "15m", "12h", "30d"].map(seconds), [Ok(90), Ok(900), Ok(43_200), Ok(2_592_000)]);
    for wrong in ["", "5", "h", "0m", "-1h", "1.5h", "1 h", "99999999999999999999d", "18446744073709551615h"] {
        assert!(seconds(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn an_explanation_names_every_grant_and_the_result() {
    let claims: Claims = serde_json::from_value(json!({
        "aud": "ursula", "sub": "a\nb", "exp": 1_800_000_000, "bucket": "docs", "prefix": "team/", "permissions": ["read"],
        "grants": [{ "bucket": "*", "permissions": ["append", "create"] }],
        "limits": { "requests_per_second": 10, "readers": 3 },
    }))
    .expect("claims");
    let (text, value) = explain(&claims, Some(&Err(TokenError::UnknownKey)));
    let expected = "\
subject   a\\nb
audience  ursula
expires   2027-01-15T08:00:00Z
permits   read on streams that begin with team/ in docs
permits   append, create on all streams in *
quotas    10 requests per second, 3 live readers
result    refused: the token was signed with a key that the server does not know
";
    assert_eq!(text, expected);
    assert_eq!((&value["accepted"], &value["code"]), (&json!(false), &json!("token_key_unknown")));
}

#[test]
fn the_help_lists_every_permission() {
    let command = CreateFlags::augment_args(Command::new("create"));
    let allow = command.get_arguments().find(|flag| flag.get_id() == "allow").expect("the flag");
    let help = allow.get_help().expect("its help").to_string();
    assert!(help.contains(&Permission::ALL.map(Permission::name).join(", ")), "{help}");
}

#[test]
fn a_worker_may_change_its_subscription_only_with_the_permission_subscribe() {
    for (allowed, expected) in [("read,create", &["append"][..]), ("read,subscribe", &["subscribe", "append"])] {
        let command = CreateFlags::augment_args(Command::new("create"));
        let matches = command.get_matches_from(["create", "--key", "key.pem", "--bucket", "shop", "--allow", allowed]);
        let grant = worker_grant(&CreateFlags::from_arg_matches(&matches).expect("flags"), "jobs");

        assert_eq!((grant.bucket.as_deref(), grant.stream.as_deref()), (Some("shop"), Some("__ds/subscriptions/jobs")));
        assert_eq!(grant.permissions, expected);
    }
}
