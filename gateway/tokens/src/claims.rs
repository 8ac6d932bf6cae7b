//! The claims of a token, as backends write them.

mod read;

use serde::{Deserialize, Serialize};

pub(crate) use read::{Members, texts};

/// The audience that a token must name, unless the gateway is configured otherwise.
pub const AUDIENCE: &str = "ursula";

/// All claims that the server reads. It ignores others.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "Members")]
pub struct Claims {
    /// The issuer of the token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub iss: Option<String>,
    /// The services that the token is for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub aud: Vec<String>,
    /// Whom the token was given to. Quotas apply to all tokens of one subject together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sub: Option<String>,
    /// The last second of the token, as seconds since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exp: Option<u64>,
    /// The first second of the token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nbf: Option<u64>,
    /// When the token was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub iat: Option<u64>,
    /// A single grant.
    #[serde(flatten)]
    pub grant: GrantClaims,
    /// More grants.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<GrantClaims>,
    /// Confirms grants that a slip of a backend could have widened.
    #[serde(flatten)]
    pub confirmed: Confirmed,
    /// Quotas of the token.
    #[serde(skip_serializing_if = "TokenLimits::is_unlimited")]
    pub limits: TokenLimits,
}

/// The claims that confirm a wide grant. They are top-level claims, and hold for all grants of the token.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Confirmed {
    /// The buckets whose grants may name no streams, as the grants spell them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub whole_buckets: Vec<String>,
    /// Whether a prefix may end within a word, like `user/7`, which also covers `user/70`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub open_ended: bool,
}

/// Permissions on some streams.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct GrantClaims {
    /// The name of a bucket, or `*`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket: Option<String>,
    /// The name of one stream. Without it and `prefix`, the grant needs [`Confirmed::whole_buckets`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<String>,
    /// What the names of streams begin with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// Names of [`Permission`](crate::Permission)s.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub permissions: Vec<String>,
}

impl GrantClaims {
    /// Whether no claim of a grant is there.
    pub(crate) fn is_empty(&self) -> bool {
        *self == GrantClaims::default()
    }
}

/// Quotas of a token, at each gateway. `None` is unlimited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TokenLimits {
    /// Requests in a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_per_second: Option<u32>,
    /// Bytes that requests send in a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// Live reads at the same time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub readers: Option<u32>,
}

impl TokenLimits {
    /// Whether there are none.
    pub fn is_unlimited(&self) -> bool {
        *self == TokenLimits::default()
    }
}
