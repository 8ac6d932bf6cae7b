//! Key sets, tokens and their claims.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ursula_common::Millis;
use ursula_tokens::{AUDIENCE, Keys, Origin, Verifier, unverified};

use crate::Target;

/// A key set, a PEM file, or claims.
pub(crate) const KEYS: Target = Target {
    name: "keys",
    parse,
    examples: &[
        br#"{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"a","alg":"Ed25519","x":"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="}]}"#,
        br#"{"keys":[{"kty":"RSA","n":"AAEC","e":"AQAB","use":"sig"},{"kty":"EC","crv":"P-256","x":"AA","y":"AA","key_ops":["verify"]}]}"#,
        br#"{"keys":[{"kty":"oct","k":"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA","issuer":"{tenantid}"}]}"#,
        b"-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\n-----END PUBLIC KEY-----\n",
        br#"{"aud":["ursula"],"exp":1.9e9,"bucket":"*","prefix":"a","open_ended":true,"permissions":["read"],"limits":{"readers":1}}"#,
        br#"{"exp":1,"whole_buckets":["shop"],"a":{"b":[{"bucket":"shop"}]},"grants":"[{\"bucket\":\"shop\",\"stream\":\"a\"}]"}"#,
    ],
};

fn parse(input: &[u8]) -> bool {
    let token = |algorithm| {
        let header = URL_SAFE_NO_PAD.encode(format!(r#"{{"alg":"{algorithm}"}}"#));
        format!("{header}.{}.{}", URL_SAFE_NO_PAD.encode(input), URL_SAFE_NO_PAD.encode([7; 64]))
    };
    drop((unverified(&String::from_utf8_lossy(input), None), unverified(&token("none"), Some("/a/b"))));
    drop(Keys::parse(input, Origin::Address));
    let Ok(keys) = Keys::parse(input, Origin::File) else { return unverified(&token("none"), None).is_ok() };
    let verifier = Verifier::new(AUDIENCE.to_owned(), keys);
    for algorithm in ["EdDSA", "ES256", "ES384", "RS256", "HS256"] {
        assert!(verifier.verify(&token(algorithm), Millis(0)).is_err(), "a forged token is accepted");
    }
    true
}
