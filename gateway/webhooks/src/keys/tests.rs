//! Signatures, as a receiver verifies them, and the times of a rotation.

use std::time::Duration;

use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;
use ursula_common::Millis;

use super::{KeyRing, Secret, UnusableKeys};

const START: Millis = Millis(1_800_000_000_000);

fn after(seconds: u64) -> Millis {
    START.after(Duration::from_secs(seconds))
}

fn keys(ring: &KeyRing, now: Millis) -> Vec<Value> {
    let set: Value = serde_json::from_str(&ring.key_set(now)).expect("JSON");
    set["keys"].as_array().expect("a list").clone()
}

fn ids(ring: &KeyRing, now: Millis) -> Vec<String> {
    keys(ring, now).iter().map(|key| key["kid"].as_str().expect("an id").to_owned()).collect()
}

/// Verifies a signature like a receiver that knows `keys`.
fn verifies(keys: &[Value], header: &str, body: &[u8]) -> bool {
    let fields: Vec<&str> = header.split(',').collect();
    let [time, id, signature] = fields[..] else { panic!("{header}") };
    let (time, id) = (time.strip_prefix("t=").expect("a time"), id.strip_prefix("kid=").expect("an id"));
    let signature = signature.strip_prefix("ed25519=").expect("a signature");
    let signature = URL_SAFE_NO_PAD.decode(signature).expect("base64url");
    let Some(key) = keys.iter().find(|key| key["kid"] == id) else { return false };
    let key = URL_SAFE_NO_PAD.decode(key["x"].as_str().expect("a key")).expect("base64url");
    UnparsedPublicKey::new(&ED25519, key).verify(&[time.as_bytes(), b".", body].concat(), &signature).is_ok()
}

#[test]
fn the_key_set_verifies_signatures() {
    let ring = KeyRing::new(Secret::generate().expect("randomness"), START);
    let (header, keys) = (ring.sign(b"{}", after(1)), keys(&ring, after(1)));
    assert!(header.starts_with("t=1800000001,kid=ds_"), "{header}");
    assert!(verifies(&keys, &header, b"{}"));
    assert!(!verifies(&keys, &header, b"{ }"));
    assert!(!verifies(&keys, &header.replace("t=1800000001", "t=1800000002"), b"{}"));
    let mut members: Vec<&String> = keys[0].as_object().expect("an object").keys().collect();
    members.sort();
    assert_eq!(members, ["alg", "crv", "kid", "kty", "use", "x"]);
}

#[test]
fn a_known_secret_has_a_known_key() {
    // The first test of RFC 8032, section 7.1, and the thumbprint of RFC 8037, appendix A.3.
    let secret = URL_SAFE_NO_PAD.decode("nWGxne_9WmC6hEr0kuwsxERJxWl7MmkZcDusAxyuf2A").expect("base64url");
    let ring = KeyRing::new(Secret(secret.try_into().expect("32 bytes")), START);
    assert_eq!(ring.id(START), "ds_kPrK_qmxVWaYVA9wwBF6Iuo3vVzz7TxHCTwXBygrS4k");
    assert_eq!(keys(&ring, START)[0]["x"], "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo");
}

#[test]
fn receivers_know_every_key_before_and_after_it_signs() {
    let secret = || Secret::generate().expect("randomness");
    let old = KeyRing::new(secret(), START);
    let ring = old.rotated(secret(), after(1000)).expect("a rotation");
    let known = ids(&ring, after(1000));
    let [first, second] = &known[..] else { panic!("{ring:?}") };
    assert_eq!([ring.id(after(1000)), ring.id(after(1599)), ring.id(after(1600))], [first, first, second]);
    assert_eq!(ids(&ring, after(2199)).len(), 2);
    assert_eq!(ids(&ring, after(2200)), std::slice::from_ref(second));
    // A key set that was cached before the rotation is valid until the new key signs.
    assert!(verifies(&keys(&old, after(999)), &ring.sign(b"a", after(1599)), b"a"));

    assert_eq!(ring.rotated(secret(), after(1599)).map(drop), Err(after(1600)));
    let third = ring.rotated(secret(), after(5000)).expect("another rotation");
    assert_eq!(ids(&third, after(5000)).len(), 2);
    assert!(!third.to_json().contains(&old.to_json()[20..60]), "the first key is gone");
}

#[test]
fn keys_from_a_clock_that_was_ahead_can_be_rotated() {
    let secret = || Secret::generate().expect("randomness");
    let old = KeyRing::new(secret(), after(86_400));
    let ring = old.rotated(secret(), START).expect("a rotation");
    let stored = KeyRing::parse(ring.to_json().as_bytes()).expect("keys in order");
    assert_eq!(stored.id(after(599)), old.id(START));
    assert_ne!(stored.id(after(600)), old.id(START));
}

#[test]
fn stored_keys_sign_like_before() {
    let ring = KeyRing::new(Secret::generate().expect("randomness"), START);
    let ring = ring.rotated(Secret::generate().expect("randomness"), after(1)).expect("a rotation");
    let stored = KeyRing::parse(ring.to_json().as_bytes()).expect("keys");
    assert_eq!(stored.to_json(), ring.to_json());
    assert_eq!(stored.sign(b"a", after(5000)), ring.sign(b"a", after(5000)));
    assert!(!format!("{ring:?}").contains(&ring.to_json()[20..60]), "no secret in logs");
}

#[test]
fn damaged_keys_are_an_error() {
    let short = r#"{"keys":[{"secret":"AAAA","signs_from_ms":1}]}"#;
    for text in ["", "{}", "[]", r#"{"keys":[]}"#, short] {
        assert_eq!(KeyRing::parse(text.as_bytes()).map(drop), Err(UnusableKeys), "{text}");
    }
}
