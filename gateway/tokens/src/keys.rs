//! Keys that verify tokens: a JSON Web Key Set (RFC 7517), or public keys in PEM format.

mod jwk;

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind};
use serde::Deserialize;
use serde_json::value::RawValue;
use ursula_common::encoding;

use crate::Rules;

/// The most keys of one source.
const KEYS_MAX: usize = 256;
/// The shortest shared secret.
const SECRET_BYTES_MIN: usize = 32;
/// The shortest RSA key that can verify a signature, and why others are skipped.
const RSA_BYTES_MIN: usize = 256;
const RSA_LENGTH: &str = "an RSA key must have 2048 to 8192 bits";

/// Why keys cannot be used. The text continues a sentence about their file or address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeysError {
    /// The bytes are not text.
    #[error("{0}")]
    NotText(encoding::NotText),
    /// Neither JSON nor PEM.
    #[error("it is neither a JSON Web Key Set nor a public key in PEM format")]
    Format,
    /// Invalid JSON.
    #[error("it is not valid JSON: {0}")]
    Json(String),
    /// JSON of another form, such as a single key.
    #[error("it has no list `keys`: a JSON Web Key Set has the form {{\"keys\": [...]}}, also with a single key")]
    NoSet,
    /// A private key is a secret of the backend.
    #[error("it has a private key: a gateway needs only the public key")]
    Private,
    /// A PEM block is damaged, or has an unsupported key.
    #[error("it has a key that is not Ed25519, ECDSA (P-256, P-384) or RSA")]
    Unsupported,
    /// Too many keys.
    #[error("it has more than {KEYS_MAX} keys")]
    TooMany,
    /// A short secret can be guessed.
    #[error("it has a shared secret of less than {SECRET_BYTES_MIN} bytes")]
    ShortSecret,
}

/// Where keys come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// A file, which may have shared secrets.
    File,
    /// An address that others can read. A secret there would let everybody create tokens.
    Address,
}

/// A set of keys, which may be empty.
#[derive(Debug, Clone, Default)]
pub struct Keys {
    usable: Vec<Key>,
    skipped: Vec<String>,
}

/// Identifies a key at every gateway, by its content and the rules of its source. Providers can have the same keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint(pub u64);

/// A key with the algorithm that it is for. The token cannot choose another one.
#[derive(Debug, Clone)]
pub(crate) struct Key {
    pub(crate) id: Option<String>,
    pub(crate) algorithm: Algorithm,
    pub(crate) key: DecodingKey,
    pub(crate) fingerprint: Fingerprint,
    /// The only issuer that may use it.
    pub(crate) issuer: Option<String>,
    pub(crate) rules: Arc<Rules>,
}

/// What an entry of a set or a file is.
enum Entry {
    Usable(Key),
    /// A key for another purpose, such as encryption.
    Unrelated,
    /// A key that cannot verify tokens, and why.
    Unusable(String),
}

#[derive(Deserialize)]
struct KeySet<'a> {
    /// Parsed one by one, because sets may have keys of any form.
    #[serde(borrow)]
    keys: Vec<&'a RawValue>,
}

impl Keys {
    /// Parses a key set or PEM keys. A valid set may have no usable key: then all its earlier keys are withdrawn.
    ///
    /// # Errors
    /// See [`KeysError`].
    pub fn parse(bytes: &[u8], from: Origin) -> Result<Keys, KeysError> {
        let text = encoding::decode(bytes).map_err(KeysError::NotText)?;
        if !text.trim_start().starts_with('{') {
            return match pem_blocks(&text).next() {
                Some(_) => Keys::collect(pem_blocks(&text).map(of_pem)),
                None => Err(KeysError::Format),
            };
        }
        let set: KeySet<'_> = serde_json::from_str(&text)
            .map_err(|error| if error.is_data() { KeysError::NoSet } else { KeysError::Json(error.to_string()) })?;
        Keys::collect(set.keys.iter().map(|key| jwk::parse(key.get(), from)))
    }

    fn collect(entries: impl Iterator<Item = Result<Entry, KeysError>>) -> Result<Keys, KeysError> {
        let mut keys = Keys::default();
        for (number, entry) in (1..).zip(entries) {
            match entry? {
                Entry::Usable(key) => keys.usable.push(key),
                Entry::Unusable(reason) if keys.skipped.len() < KEYS_MAX => {
                    keys.skipped.push(format!("key {number}: {reason}"));
                }
                Entry::Unusable(_) | Entry::Unrelated => {}
            }
            if keys.len() > KEYS_MAX {
                return Err(KeysError::TooMany);
            }
        }
        Ok(keys)
    }

    /// The same keys for tokens that keep these rules.
    #[must_use]
    pub fn with_rules(mut self, rules: &Arc<Rules>) -> Keys {
        for key in &mut self.usable {
            (key.fingerprint, key.rules) = (Fingerprint::of(&key.key, rules), rules.clone());
        }
        self
    }

    /// Both sets together.
    #[must_use]
    pub fn and(mut self, other: &Keys) -> Keys {
        self.usable.extend(other.usable.iter().cloned());
        self
    }

    /// Number of keys.
    pub fn len(&self) -> usize {
        self.usable.len()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.usable.is_empty()
    }

    /// Why keys that seem to be meant for tokens were left out.
    pub fn skipped(&self) -> &[String] {
        &self.skipped
    }

    pub(crate) fn contains(&self, fingerprint: Fingerprint) -> bool {
        self.usable.iter().any(|key| key.fingerprint == fingerprint)
    }

    /// The keys that may have signed a token which names this key. Keys without an id may have signed any token.
    pub(crate) fn candidates<'a>(&'a self, id: Option<&'a str>) -> impl Iterator<Item = &'a Key> {
        self.usable.iter().filter(move |key| id.is_none() || key.id.is_none() || key.id.as_deref() == id)
    }
}

impl Key {
    fn new(algorithm: Algorithm, key: DecodingKey) -> Key {
        let rules = Arc::<Rules>::default();
        Key { id: None, algorithm, fingerprint: Fingerprint::of(&key, &rules), key, issuer: None, rules }
    }
}

impl Fingerprint {
    fn of(key: &DecodingKey, rules: &Rules) -> Fingerprint {
        let (DecodingKeyKind::SecretOrDer(content) | DecodingKeyKind::RsaModulusExponent { n: content, .. }) =
            key.kind();
        let Rules { issuers, audiences, audience_claim, grants_claim, required_claims } = rules;
        let rules = serde_json::json!([issuers, audiences, audience_claim, grants_claim, required_claims]).to_string();
        let digest = digest(&SHA256, &[rules.as_bytes(), content].concat());
        Fingerprint(digest.as_ref()[..8].iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }
}

/// Each block of a PEM file.
fn pem_blocks(text: &str) -> impl Iterator<Item = &str> {
    const BEGIN: &str = "-----BEGIN ";
    let starts = text.match_indices(BEGIN).map(|(at, _)| at);
    let ends = text.match_indices(BEGIN).map(|(at, _)| at).skip(1).chain([text.len()]);
    starts.zip(ends).map(|(start, end)| text[start..end].trim_end())
}

fn of_pem(block: &str) -> Result<Entry, KeysError> {
    if block.lines().next().is_some_and(|line| line.contains("PRIVATE KEY")) {
        return Err(KeysError::Private);
    }
    let bytes = block.as_bytes();
    let usable = |algorithm, key| Ok(Entry::Usable(Key::new(algorithm, key)));
    let length = |key: &DecodingKey| key.try_get_as_bytes().map_or(0, <[u8]>::len);
    if let Ok(found) = DecodingKey::from_ed_pem(bytes) {
        return usable(Algorithm::EdDSA, found);
    }
    if let Ok(found) = DecodingKey::from_ec_pem(bytes) {
        // An uncompressed point: a byte, and two coordinates.
        return match length(&found) {
            65 => usable(Algorithm::ES256, found),
            97 => usable(Algorithm::ES384, found),
            _ => Err(KeysError::Unsupported),
        };
    }
    match DecodingKey::from_rsa_pem(bytes).map_err(|_| KeysError::Unsupported)? {
        found if length(&found) < RSA_BYTES_MIN => Ok(Entry::Unusable(RSA_LENGTH.to_owned())),
        found => usable(Algorithm::RS256, found),
    }
}
