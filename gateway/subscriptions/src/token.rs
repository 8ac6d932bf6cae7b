//! Tokens for callbacks and acknowledgements. Each belongs to one generation of one subscription.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::hmac;
use serde::{Deserialize, Serialize};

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
    pub(crate) fn sign(&self, generation: u64) -> String {
        let number = generation.to_be_bytes();
        let tag = hmac::sign(&self.key(), &number);
        BASE64.encode([&number[..], tag.as_ref()].concat())
    }

    /// A name that only this subscription has.
    pub(crate) fn name(&self) -> String {
        self.name_of(b"the name of this subscription")
    }

    /// A name for something of this subscription. `what` is longer than a generation, so the name is no part of a token.
    pub(crate) fn name_of(&self, what: &[u8]) -> String {
        BASE64.encode(&hmac::sign(&self.key(), what).as_ref()[..16])
    }

    /// The generation of a genuine token.
    pub(crate) fn verify(&self, token: &str) -> Option<u64> {
        let bytes = BASE64.decode(token).ok()?;
        let (number, tag) = bytes.split_first_chunk::<8>()?;
        hmac::verify(&self.key(), number, tag).ok()?;
        Some(u64::from_be_bytes(*number))
    }

    fn key(&self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, self.0.as_bytes())
    }
}
