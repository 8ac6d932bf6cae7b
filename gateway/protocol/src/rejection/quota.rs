//! A quota that a request counts against, or exceeds.

use std::fmt;
use std::time::Duration;

use ursula_common::BucketName;

/// A quota, and what is left of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quota {
    /// What the quota belongs to.
    pub owner: QuotaOwner,
    /// What it counts.
    pub unit: QuotaUnit,
    /// The whole quota.
    pub max: u64,
    /// What is left of it.
    pub left: u64,
    /// How long nothing will be left; zero if something is.
    pub wait: Duration,
}

/// What a quota belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QuotaOwner {
    /// A token, or all tokens of one subject.
    Token,
    /// A bucket.
    Bucket(BucketName),
}

/// What a quota counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuotaUnit {
    /// Requests in a second.
    Requests,
    /// Bytes of request bodies in a second.
    Bytes,
    /// Live readers at the same time.
    Readers,
}

impl Quota {
    /// All names.
    pub const NAMES: [&str; 6] =
        ["token-requests", "token-bytes", "token-readers", "bucket-requests", "bucket-bytes", "bucket-readers"];

    /// When to send a refused request again, in whole seconds.
    pub(crate) fn retry_after(&self) -> u64 {
        (self.wait.as_secs() + u64::from(self.wait.subsec_nanos() > 0)).max(1)
    }

    /// The name in headers.
    pub fn name(&self) -> &'static str {
        let [token_requests, token_bytes, token_readers, bucket_requests, bucket_bytes, bucket_readers] = Quota::NAMES;
        match (&self.owner, self.unit) {
            (QuotaOwner::Token, QuotaUnit::Requests) => token_requests,
            (QuotaOwner::Token, QuotaUnit::Bytes) => token_bytes,
            (QuotaOwner::Token, QuotaUnit::Readers) => token_readers,
            (QuotaOwner::Bucket(_), QuotaUnit::Requests) => bucket_requests,
            (QuotaOwner::Bucket(_), QuotaUnit::Bytes) => bucket_bytes,
            (QuotaOwner::Bucket(_), QuotaUnit::Readers) => bucket_readers,
        }
    }
}

impl fmt::Display for QuotaOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            QuotaOwner::Token => f.write_str("the token"),
            QuotaOwner::Bucket(name) => write!(f, "the bucket {}", name.as_str()),
        }
    }
}

impl fmt::Display for QuotaUnit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            QuotaUnit::Requests => "requests per second",
            QuotaUnit::Bytes => "bytes per second",
            QuotaUnit::Readers => "live readers",
        })
    }
}
