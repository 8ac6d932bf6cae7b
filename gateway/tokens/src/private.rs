//! Private keys that create tokens. Backends may use any other library for that.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde::Serialize;
use serde_json::json;
use ursula_common::encoding;

/// What precedes the 32 secret bytes of an Ed25519 key in PKCS #8, version 1, which all tools read (RFC 8410).
const PKCS8_HEAD: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
const BEGIN: &str = "-----BEGIN PRIVATE KEY-----";
const END: &str = "-----END PRIVATE KEY-----";

/// An Ed25519 key.
pub struct PrivateKey {
    pkcs8: Vec<u8>,
    public: Vec<u8>,
}

impl PrivateKey {
    /// Creates a random key.
    ///
    /// # Errors
    /// If the system has no randomness.
    pub fn generate() -> Result<PrivateKey, String> {
        let mut secret = [0; 32];
        SystemRandom::new().fill(&mut secret).map_err(|_| "the system has no randomness".to_owned())?;
        PrivateKey::from_pkcs8([&PKCS8_HEAD[..], &secret].concat())
    }

    fn from_pkcs8(pkcs8: Vec<u8>) -> Result<PrivateKey, String> {
        let pair = Ed25519KeyPair::from_pkcs8(&pkcs8)
            .map_err(|_| "it is not an Ed25519 key: create one with `ursula token key`".to_owned())?;
        let public = pair.public_key().as_ref().to_vec();
        Ok(PrivateKey { pkcs8, public })
    }

    /// Reads a key in PEM format.
    ///
    /// # Errors
    /// The rest of a sentence about the file.
    pub fn parse(bytes: &[u8]) -> Result<PrivateKey, String> {
        let text = encoding::decode(bytes).map_err(|error| error.to_string())?;
        let inner = text.split_once(BEGIN).and_then(|(_, rest)| rest.split_once(END));
        let (inner, _) = inner.ok_or("it has no private key in PEM format")?;
        let inner: String = inner.split_whitespace().collect();
        PrivateKey::from_pkcs8(STANDARD.decode(inner).map_err(|_| "its private key is damaged")?)
    }

    /// The key in PEM format. Keep it secret: who has it can create tokens.
    pub fn to_pem(&self) -> String {
        let encoded = STANDARD.encode(&self.pkcs8);
        format!("{BEGIN}\n{encoded}\n{END}\n")
    }

    /// The public key as a key set for gateways.
    pub fn to_key_set(&self) -> String {
        let key = json!({
            "kty": "OKP", "crv": "Ed25519", "alg": "EdDSA", "use": "sig", "kid": self.id(), "x": URL_SAFE_NO_PAD.encode(&self.public),
        });
        format!("{:#}\n", json!({ "keys": [key] }))
    }

    /// The thumbprint of the public key (RFC 7638).
    pub fn id(&self) -> String {
        let x = URL_SAFE_NO_PAD.encode(&self.public);
        let members = format!(r#"{{"crv":"Ed25519","kty":"OKP","x":"{x}"}}"#);
        URL_SAFE_NO_PAD.encode(digest(&SHA256, members.as_bytes()))
    }

    /// Creates a token.
    ///
    /// # Errors
    /// If the claims cannot be written.
    pub fn sign(&self, claims: &impl Serialize) -> Result<String, String> {
        let header = Header { kid: Some(self.id()), ..Header::new(Algorithm::EdDSA) };
        let key = EncodingKey::from_ed_der(&self.pkcs8);
        jsonwebtoken::encode(&header, claims, &key).map_err(|error| error.to_string())
    }
}
