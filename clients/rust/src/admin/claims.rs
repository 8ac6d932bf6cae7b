//! The claims of an access token. A backend signs them with a library for JSON Web Tokens.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::Serialize;

/// What an access token says.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Claims {
    /// `ursula`, or the setting `token_audience`.
    pub aud: String,
    /// The end of the token, in seconds since 1970.
    pub exp: u64,
    /// The user, for the audit log and for quotas.
    pub sub: String,
    /// What the token permits first.
    #[serde(flatten)]
    pub grant: Grant,
    /// Further grants.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<Grant>,
    /// The buckets for which a grant may have [`Scope::WholeBucket`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub whole_buckets: Vec<String>,
    /// The quotas of the token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limits: Option<TokenLimits>,
}

impl Claims {
    /// Claims for a user that end after `lifetime`.
    pub fn new(user: &str, lifetime: Duration, grant: Grant) -> Claims {
        #[expect(clippy::disallowed_methods, reason = "a token ends at a time of the wall clock")]
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Claims {
            aud: "ursula".to_owned(),
            exp: now.saturating_add(lifetime).as_secs(),
            sub: user.to_owned(),
            grant,
            grants: Vec::new(),
            whole_buckets: Vec::new(),
            limits: None,
        }
    }
}

/// What a token permits on some streams.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Grant {
    /// The name of a bucket, or `*`.
    pub bucket: String,
    /// The streams.
    #[serde(flatten)]
    pub scope: Scope,
    /// What it permits on them.
    pub permissions: Vec<Permission>,
}

/// The streams of a grant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Scope {
    /// The stream of this name.
    Stream(String),
    /// All streams whose names begin with this text. End it with `/`.
    Prefix(String),
    /// All streams of a bucket that [`Claims::whole_buckets`] names.
    #[serde(untagged)]
    WholeBucket {},
}

/// A kind of request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Permission {
    /// Reading, following, searching and listing.
    Read,
    /// Appending, closing, and changing attributes and timers.
    Append,
    /// Creating and forking.
    Create,
    /// Deleting, trimming, and changing the retention.
    Delete,
    /// Erasing.
    Erase,
    /// Publishing and deleting snapshots.
    Snapshot,
    /// Pushing and removing folds.
    Fold,
    /// Managing subscriptions.
    Subscribe,
    /// The last three, and the settings of a whole bucket.
    Manage,
}

/// The quotas of an access token.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct TokenLimits {
    /// Requests in a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_per_second: Option<u64>,
    /// Bytes in a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// Live readers at a time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub readers: Option<u64>,
}

#[cfg(test)]
mod tests;
