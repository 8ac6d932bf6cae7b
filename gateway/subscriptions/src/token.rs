//! Tokens for callbacks and acknowledgements. Each belongs to one generation of one subscription.
//!
//! A token has the expiry and the key of the access token behind it, so a lease ends with that access without a record in the
//! log.

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde::{Deserialize, Serialize};
use ursula_common::Millis;

const TAG_BYTES: usize = 32;

/// The access token with which a worker has claimed a lease. The lease ends with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClaimAccess {
    /// When it expires.
    pub ends_at: Millis,
    /// Identifies its key.
    pub key: u64,
    /// Whether it can read some streams of the subscription only because their bucket is public.
    pub needs_public: bool,
}

/// The key of the tokens of a subscription. A subscription that is created again has another one.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Secret(String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

impl Secret {
    pub(crate) fn new(random: &[u8; 32]) -> Secret {
        Secret(BASE64.encode(random))
    }

    /// The token of a generation.
    pub(crate) fn sign(&self, generation: u64, access: Option<ClaimAccess>) -> String {
        let access = access.map(|access| [access.ends_at.0, access.key, access.needs_public.into()]);
        let numbers = [generation].into_iter().chain(access.into_iter().flatten());
        let content: Vec<u8> = numbers.flat_map(u64::to_be_bytes).collect();
        let tag = hmac::sign(&self.key(), &content);
        BASE64.encode([&content, tag.as_ref()].concat())
    }

    /// A name that only this subscription has.
    pub(crate) fn name(&self) -> String {
        self.name_of(b"the name of this subscription")
    }

    /// A name for something of this subscription. It is half of a tag, so it is no token.
    pub(crate) fn name_of(&self, what: &[u8]) -> String {
        BASE64.encode(&hmac::sign(&self.key(), what).as_ref()[..16])
    }

    /// The generation of a genuine token, and the access that it depends on.
    pub(crate) fn verify(&self, token: &str) -> Option<(u64, Option<ClaimAccess>)> {
        let bytes = BASE64.decode(token).ok()?;
        let (content, tag) = bytes.split_last_chunk::<TAG_BYTES>()?;
        hmac::verify(&self.key(), content, tag).ok()?;
        let number = |bytes: &[u8; 8]| u64::from_be_bytes(*bytes);
        match content.as_chunks() {
            ([generation], []) => Some((number(generation), None)),
            ([generation, ends_at, key, needs_public], []) => {
                let (ends_at, needs_public) = (Millis(number(ends_at)), number(needs_public) != 0);
                Some((number(generation), Some(ClaimAccess { ends_at, key: number(key), needs_public })))
            }
            _ => None,
        }
    }

    fn key(&self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, self.0.as_bytes())
    }
}
