//! The keys that sign the webhooks of a bucket, and their rotation. The owner stores them.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rand::TryRng as _;
use rand::rngs::SysRng;
use serde::{Deserialize, Serialize};
use serde_json::json;
use ursula_common::Millis;

/// A new key is published for this time before it signs. Receivers cache the key set for 5 minutes, and gateways read the keys once
/// a minute.
const ANNOUNCED: Duration = Duration::from_secs(600);
/// A replaced key stays published for this time, so that receivers can verify what it has signed.
const RETAINED: Duration = Duration::from_secs(600);

/// The secret half of an Ed25519 key.
#[derive(Clone)]
pub struct Secret([u8; 32]);

impl Secret {
    /// A random secret.
    ///
    /// # Errors
    /// If the system has no randomness.
    pub fn generate() -> Result<Secret, String> {
        let mut secret = [0; 32];
        SysRng.try_fill_bytes(&mut secret).map_err(|_| "the system has no randomness".to_owned())?;
        Ok(Secret(secret))
    }
}

/// The stored keys cannot be used. Contains no part of them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the stored keys of webhooks are damaged")]
pub struct UnusableKeys;

/// The keys of one bucket, the oldest first. There is at least one.
#[derive(Clone)]
pub struct KeyRing(Vec<Key>);

#[derive(Clone)]
struct Key {
    secret: Secret,
    pair: Arc<Ed25519KeyPair>,
    id: String,
    /// When the key begins to sign.
    since: Millis,
}

/// The stored form of a key.
#[derive(Serialize, Deserialize)]
struct StoredKey {
    secret: String,
    signs_from_ms: u64,
}

/// The stored form of a ring.
#[derive(Serialize, Deserialize)]
struct StoredKeys {
    keys: Vec<StoredKey>,
}

impl KeyRing {
    /// A ring with one key, which signs at once.
    pub fn new(secret: Secret, now: Millis) -> KeyRing {
        KeyRing(vec![Key::new(secret, now)])
    }

    /// Adds a key, which signs after it was published for long enough, and drops keys that are not published any more.
    ///
    /// # Errors
    /// The time from which the last new key signs, if that is in the future: a second rotation would replace it before receivers know
    /// it.
    pub fn rotated(&self, secret: Secret, now: Millis) -> Result<KeyRing, Millis> {
        let last = self.0.last().map_or(Millis(0), |key| key.since);
        // Only a wrong clock announces a key for twice as long.
        if last > now && last <= now.after(2 * ANNOUNCED) {
            return Err(last);
        }

        let mut keys: Vec<Key> = self.published(now).cloned().collect();
        for key in &mut keys {
            key.since = key.since.min(now);
        }
        keys.push(Key::new(secret, now.after(ANNOUNCED)));
        Ok(KeyRing(keys))
    }

    /// The header `Webhook-Signature` for a body.
    pub fn sign(&self, body: &[u8], now: Millis) -> String {
        let key = self.signing(now);
        let seconds = now.0 / 1000;
        let signature = key.pair.sign(&[format!("{seconds}.").as_bytes(), body].concat());
        format!("t={seconds},kid={},ed25519={}", key.id, URL_SAFE_NO_PAD.encode(signature))
    }

    /// The id of the key that signs.
    pub fn id(&self, now: Millis) -> &str {
        &self.signing(now).id
    }

    /// The public keys as a JSON Web Key Set.
    pub fn key_set(&self, now: Millis) -> String {
        let keys: Vec<_> = self.published(now).map(Key::to_jwk).collect();
        json!({ "keys": keys }).to_string()
    }

    /// The stored form, which contains the secrets.
    pub fn to_json(&self) -> String {
        let stored = |key: &Key| StoredKey { secret: URL_SAFE_NO_PAD.encode(key.secret.0), signs_from_ms: key.since.0 };
        let keys = StoredKeys { keys: self.0.iter().map(stored).collect() };
        serde_json::to_string(&keys).expect("text and numbers become JSON")
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// If it is something else.
    pub fn parse(json: &[u8]) -> Result<KeyRing, UnusableKeys> {
        let stored: StoredKeys = serde_json::from_slice(json).map_err(|_| UnusableKeys)?;
        let key = |StoredKey { secret, signs_from_ms }: StoredKey| {
            let secret = URL_SAFE_NO_PAD.decode(secret).ok()?.try_into().ok()?;
            Some(Key::new(Secret(secret), Millis(signs_from_ms)))
        };
        let keys: Vec<Key> = stored.keys.into_iter().map(key).collect::<Option<_>>().ok_or(UnusableKeys)?;
        let is_ordered = keys.is_sorted_by_key(|key| key.since);
        if keys.is_empty() || !is_ordered { Err(UnusableKeys) } else { Ok(KeyRing(keys)) }
    }

    /// The newest key that signs already. A gateway whose clock is behind uses the oldest one.
    fn signing(&self, now: Millis) -> &Key {
        self.0.iter().rev().find(|key| key.since <= now).unwrap_or(&self.0[0])
    }

    /// The keys that receivers need: the ones that will sign, the one that signs, and those that did until a moment ago.
    fn published(&self, now: Millis) -> impl Iterator<Item = &Key> {
        let replaced = self.0.iter().skip(1).map(|next| Some(next.since.after(RETAINED))).chain([None]);
        let is_needed = move |until: Option<Millis>| until.is_none_or(|until| until > now);
        self.0.iter().zip(replaced).filter(move |(_, until)| is_needed(*until)).map(|(key, _)| key)
    }
}

impl fmt::Debug for KeyRing {
    /// Only the ids: the rest is secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|key| &key.id)).finish()
    }
}

impl Key {
    fn new(secret: Secret, since: Millis) -> Key {
        let pair = Ed25519KeyPair::from_seed_unchecked(&secret.0).expect("32 bytes are a key");
        let members = format!(r#"{{"crv":"Ed25519","kty":"OKP","x":"{}"}}"#, encoded(&pair));
        // The thumbprint of the public key (RFC 7638).
        let id = format!("ds_{}", URL_SAFE_NO_PAD.encode(digest(&SHA256, members.as_bytes())));
        Key { secret, pair: Arc::new(pair), id, since }
    }

    fn to_jwk(&self) -> serde_json::Value {
        let x = encoded(&self.pair);
        json!({ "kty": "OKP", "crv": "Ed25519", "x": x, "kid": self.id, "use": "sig", "alg": "EdDSA" })
    }
}

/// The public half of a key.
fn encoded(pair: &Ed25519KeyPair) -> String {
    URL_SAFE_NO_PAD.encode(pair.public_key())
}

#[cfg(test)]
mod tests;
