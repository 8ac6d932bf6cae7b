//! Key sets as identity providers and people write them.

use aws_lc_rs::signature::Ed25519KeyPair;

use super::*;

/// The key set of a key, with other members.
fn set(key: &PrivateKey, members: Value) -> Result<Keys, KeysError> {
    let mut set: Value = serde_json::from_str(&key.to_key_set()).expect("JSON");
    set["keys"][0].as_object_mut().expect("a key").extend(members.as_object().expect("an object").clone());
    Keys::parse(set.to_string().as_bytes(), Origin::File)
}

fn code(keys: Keys, token: &str) -> Result<(), &'static str> {
    Verifier::new(AUDIENCE.to_owned(), keys).verify(token, now()).map(drop).map_err(|error| error.code())
}

#[test]
fn a_key_verifies_only_tokens_of_its_issuer() {
    let key = key();
    for (issuer, changes, expected) in [
        ("https://id/1", json!({ "iss": "https://id/1" }), Ok(())),
        ("https://id/1", json!({ "iss": "https://id/2" }), Err("token_issuer")),
        ("https://id/1", json!({}), Err("token_issuer")),
        ("https://id/{tenantid}", json!({ "iss": "https://id/2", "tid": "2" }), Ok(())),
        ("https://id/{tenantid}", json!({ "iss": "https://id/2", "tid": "1" }), Err("token_issuer")),
    ] {
        let (keys, token) = (set(&key, json!({ "issuer": issuer })), key.sign(&claims(changes.clone())));
        assert_eq!(code(keys.expect("keys"), &token.expect("a token")), expected, "{issuer} {changes}");
    }
}

#[test]
fn ed25519_is_another_name_of_eddsa() {
    let key = key();
    let der: String = key.to_pem().lines().filter(|line| !line.starts_with('-')).collect();
    let der = base64::engine::general_purpose::STANDARD.decode(der).expect("base64");
    let pair = Ed25519KeyPair::from_pkcs8(&der).expect("a key");
    for (in_key, in_token) in [("Ed25519", "EdDSA"), ("EdDSA", "Ed25519")] {
        let signed =
            [json!({ "alg": in_token }), claims(json!({}))].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let signed = signed.join(".");
        let token = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(pair.sign(signed.as_bytes())));
        assert_eq!(code(set(&key, json!({ "alg": in_key })).expect("keys"), &token), Ok(()));
    }
}

#[test]
fn an_unknown_key_id_is_an_unknown_key_beside_keys_without_ids() {
    let without_id = json!({ "keys": [{ "kty": "oct", "k": URL_SAFE_NO_PAD.encode(SECRET) }] });
    let keys = Keys::parse(without_id.to_string().as_bytes(), Origin::File).expect("keys");
    assert_eq!(code(keys, &key().sign(&claims(json!({}))).expect("a token")), Err("token_key_unknown"));
}

#[test]
fn a_set_that_cannot_be_used_says_why() {
    let parse = |text: &str, from| Keys::parse(text.as_bytes(), from).map_err(|error| error.to_string());
    assert!(parse("{\"keys\": [\n{},\n]}", Origin::File).expect_err("a comma").contains("line 3"));
    assert_eq!(set(&key(), json!({ "d": "AA" })).map(drop), Err(KeysError::Private));
    let rsa = |n: &[u8]| json!({ "kty": "RSA", "n": URL_SAFE_NO_PAD.encode(n) + "==", "e": "AQAB" });
    let mut private = rsa(&[255; 256]);
    private["d"] = json!("AA");
    let text = json!({ "keys": [rsa(&[255; 256]), rsa(&[255; 128]), private] }).to_string();
    let keys = parse(&text, Origin::Address).expect("a set");
    let [short, published] = keys.skipped() else { panic!("{keys:?}") };
    assert!(
        keys.len() == 1 && short.starts_with("key 2: an RSA key must") && published.contains("published"),
        "{keys:?}"
    );
}

#[test]
fn a_key_is_withdrawn_with_its_source_although_another_source_has_it() {
    let key = key();
    let of = |issuer: &str| {
        let rules = crate::Rules { issuers: vec![issuer.to_owned()], ..crate::Rules::default() };
        set(&key, json!({})).expect("keys").with_rules(&rules.into())
    };
    let verifier = Verifier::new(AUDIENCE.to_owned(), of("one").and(&of("two")));
    let signed = key.sign(&claims(json!({ "iss": "two" }))).expect("a token");
    let token = verifier.verify(&signed, now()).expect("a valid token");
    for (issuer, is_valid) in [("two", true), ("one", false)] {
        verifier.set_keys(of(issuer));
        assert_eq!(verifier.has_key(token.key), is_valid);
    }
}
