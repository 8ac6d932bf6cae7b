//! The secret that the receiver of a webhook wants. No response, error or log line may contain it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::error::{SubscriptionError, invalid};

/// Common proxies refuse a longer header.
const BYTES_MAX: usize = 8192;

/// The value of the header `Authorization`. It is serialized only into the log of its subscription.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Authorization(String);

impl Authorization {
    /// The secret, for the request to the receiver.
    pub fn expose(&self) -> &str {
        &self.0
    }

    pub(crate) fn check(&self) -> Result<(), SubscriptionError> {
        let is_printable = self.0.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        if self.0.trim().is_empty() || self.0.len() > BYTES_MAX || !is_printable {
            return Err(invalid(format!(
                "webhook.authorization must be a header value such as \"Bearer TOKEN\": 1 to {BYTES_MAX} printable ASCII characters"
            )));
        }
        Ok(())
    }
}

impl fmt::Debug for Authorization {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Authorization")
    }
}
