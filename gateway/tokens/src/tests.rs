//! Tests of tokens: each way to be refused, and what a valid token permits.

mod grants;
mod keys;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use serde_json::{Value, json};
use ursula_common::{BucketName, Millis};

use crate::{AUDIENCE, Keys, KeysError, LEEWAY, Origin, Permission, PrivateKey, TokenError, Verifier};

const NOW: u64 = 1_800_000_000;
const SECRET: &[u8] = b"a secret of at least thirty-two bytes";

fn now() -> Millis {
    Millis(NOW * 1000)
}

/// The claims of a token for one stream, with some of them replaced. `null` removes a claim.
fn claims(changes: Value) -> Value {
    let mut claims = json!({
        "aud": AUDIENCE, "iat": NOW, "exp": NOW + 60, "bucket": "demo", "stream": "run", "permissions": ["read", "append"],
    });
    let all = claims.as_object_mut().expect("an object");
    for (name, value) in changes.as_object().expect("an object") {
        all.insert(name.clone(), value.clone());
    }
    all.retain(|_, value| !value.is_null());
    claims
}

fn verifier(key: &PrivateKey) -> Verifier {
    let keys = Keys::parse(key.to_key_set().as_bytes(), Origin::File).expect("a key set");
    Verifier::new(AUDIENCE.to_owned(), keys)
}

fn key() -> PrivateKey {
    PrivateKey::generate().expect("a key")
}

#[test]
fn each_fault_has_its_code() {
    let key = key();
    let verifier = verifier(&key);
    let sign = |changes| key.sign(&claims(changes)).expect("a token");
    let good = sign(json!({}));
    let [head, body, signature] = good.split('.').collect::<Vec<_>>()[..] else { panic!("three parts") };
    let encode_text = |text: &str| URL_SAFE_NO_PAD.encode(text);
    let shared = EncodingKey::from_secret(SECRET).expect("a key");
    let of_other_algorithm = Header { kid: Some(key.id()), ..Header::new(Algorithm::HS256) };
    let table = [
        ("token_expired", sign(json!({ "exp": NOW - 91 }))),
        ("token_expired", sign(json!({ "exp": NOW - 3600 }))),
        ("token_not_yet_valid", sign(json!({ "nbf": NOW + 3600 }))),
        ("token_not_yet_valid", sign(json!({ "iat": NOW + 3600, "exp": NOW + 7200 }))),
        ("token_audience", sign(json!({ "aud": "mail" }))),
        ("token_audience", sign(json!({ "aud": null }))),
        ("token_key_unknown", self::key().sign(&claims(json!({}))).expect("a token")),
        ("token_unsigned", format!("{}.{body}.", encode_text(r#"{"alg":"none"}"#))),
        ("token_unsigned", format!("{}.{body}.", encode_text(r#"{"typ":"JWT","alg":"NONE"}"#))),
        ("token_algorithm", encode(&of_other_algorithm, &claims(json!({})), &shared).expect("a token")),
        ("token_signature", format!("{head}.{}.{signature}", encode_text(r#"{"aud":"ursula","exp":9999999999}"#))),
        ("token_signature", format!("{head}.{body}.{}", URL_SAFE_NO_PAD.encode([0; 64]))),
        ("token_too_large", format!("{good}{}", "a".repeat(8 << 10))),
        ("token_malformed", String::new()),
        ("token_malformed", "secret".to_owned()),
        ("token_malformed", format!("{good}.more")),
        ("token_malformed", sign(json!({ "exp": null }))),
        ("token_malformed", sign(json!({ "bucket": null }))),
        ("token_malformed", sign(json!({ "bucket": "No Bucket" }))),
        ("token_malformed", sign(json!({ "prefix": "both/" }))),
        ("token_malformed", sign(json!({ "permissions": ["reed"] }))),
    ];
    for (code, token) in table {
        let refused = verifier.verify(&token, now()).expect_err(&token);
        assert_eq!(refused.code(), code, "{refused}: {token}");
    }
    assert!(verifier.verify(&good, now()).is_ok());
    for accepted in [json!({ "exp": NOW - 60 }), json!({ "nbf": NOW + 60 }), json!({ "iat": NOW + 60 })] {
        assert!(verifier.verify(&sign(accepted.clone()), now()).is_ok(), "clocks differ by a minute: {accepted}");
    }
}

#[test]
fn a_remembered_token_still_expires_and_ends_with_its_key() {
    let key = key();
    let verifier = verifier(&key);
    let token = key.sign(&claims(json!({}))).expect("a token");
    let end = Millis((NOW + 60) * 1000).after(LEEWAY);
    assert_eq!(verifier.verify(&token, now()).map(|token| token.ends_at()), Ok(end));
    assert_eq!(verifier.cached(), 1);
    assert!(verifier.verify(&token, end).is_ok());
    assert!(matches!(verifier.verify(&token, Millis(end.0 + 1)), Err(TokenError::Expired(_))));
    verifier.set_keys(Keys::default());
    assert_eq!(verifier.verify(&token, now()), Err(TokenError::UnknownKey));
}

#[test]
fn a_token_permits_what_its_grants_say() {
    let key = key();
    let token = claims(json!({
        "whole_buckets": ["own"],
        "grants": [
            { "bucket": "docs", "prefix": "team/", "permissions": ["read"] },
            { "bucket": "own", "permissions": ["manage", "manage"] },
            { "bucket": "*", "stream": "news", "permissions": ["read"] },
        ],
    }));
    let token = verifier(&key).verify(&key.sign(&token).expect("a token"), now()).expect("a valid token");
    let bucket = |name: &str| BucketName::parse(name).expect("a name");
    let permits = |permission, name: &str, stream| token.permits(permission, &bucket(name), stream);
    assert!(permits(Permission::Append, "demo", Some("run")) && !permits(Permission::Delete, "demo", Some("run")));
    assert!(!permits(Permission::Read, "demo", Some("run/1")) && !permits(Permission::Read, "demo", None));
    assert!(permits(Permission::Read, "docs", Some("team/a")) && !permits(Permission::Read, "docs", Some("team")));
    assert!(permits(Permission::Manage, "own", None) && permits(Permission::Manage, "own", Some("any")));
    assert!(
        permits(Permission::Read, "elsewhere", Some("news")) && !permits(Permission::Read, "elsewhere", Some("new"))
    );
    assert!(token.knows(&bucket("docs"), Some("team/a")) && !token.knows(&bucket("docs"), Some("b")));
    assert!(token.knows(&bucket("docs"), None));
}

#[test]
fn key_sets_of_identity_providers_and_pem_files_are_read() {
    // From RFC 8037, appendix A.2, and RFC 7517, appendix A.1.
    let ed = json!({ "kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo" });
    let ec = json!({
        "kty": "EC", "crv": "P-256", "kid": "1", "x": "MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4",
        "y": "4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM",
    });
    let mut for_encryption = ec.clone();
    for_encryption["use"] = json!("enc");
    let unknown = json!({ "kty": "EC", "crv": "secp256k1", "x": "AA", "y": "AA" });
    let oct = |bytes: &[u8]| json!({ "kty": "oct", "k": URL_SAFE_NO_PAD.encode(bytes) });
    let parse = |keys: &[&Value], from| {
        Keys::parse(json!({ "keys": keys }).to_string().as_bytes(), from).map(|keys| keys.len())
    };
    assert_eq!(parse(&[&ed, &ec, &for_encryption, &unknown, &oct(SECRET)], Origin::File), Ok(3));
    assert_eq!(parse(&[&ed, &oct(SECRET)], Origin::Address), Ok(1), "a published secret is none");
    assert_eq!(parse(&[&unknown], Origin::Address), Ok(0), "earlier keys are withdrawn");
    assert_eq!(parse(&[&oct(b"short")], Origin::File), Err(KeysError::ShortSecret));

    let pem = |encoded: &str| format!("-----BEGIN PUBLIC KEY-----\r\n{encoded}\r\n-----END PUBLIC KEY-----\r\n");
    // From RFC 8410, section 10.1.
    let ed = pem("MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=");
    assert_eq!(Keys::parse(format!("\u{feff}{ed}\n{ed}").as_bytes(), Origin::File).map(|keys| keys.len()), Ok(2));
    let refused = |text: &str| Keys::parse(text.as_bytes(), Origin::File).map(|keys| keys.len());
    assert_eq!(refused(&key().to_pem()), Err(KeysError::Private));
    assert_eq!(refused(""), Err(KeysError::Format));
    assert_eq!(refused("{}"), Err(KeysError::NoSet));
}

#[test]
fn a_private_key_survives_its_file() {
    let key = key();
    let read = PrivateKey::parse(key.to_pem().replace('\n', "\r\n").as_bytes()).expect("a key");
    assert_eq!(read.id(), key.id());
    let token = read.sign(&claims(json!({}))).expect("a token");
    assert!(verifier(&key).verify(&token, now()).is_ok());
    assert!(PrivateKey::parse(b"-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----").is_err());
}
