//! The settings of a bucket, and ops that set them.

use super::{Ack, ClusterQuota};
use crate::BucketName;

/// What can be set for a bucket, and changed later.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BucketSettings {
    /// When ops in the bucket are acknowledged.
    pub ack: Ack,
    /// Whether everybody can read the streams of the bucket, also without a token.
    pub is_public: bool,
    /// The quotas of the bucket.
    pub limits: BucketLimits,
    /// For how many seconds deleted streams can be undeleted; at least 1.
    pub keep_deleted: Option<u32>,
    /// The time to live in seconds of new streams of clients that name no lifetime, except forks; at least 1.
    pub default_ttl: Option<u32>,
}

/// The quotas of a bucket. `None` is unlimited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BucketLimits {
    /// Streams, in the whole cluster.
    pub streams: Option<u64>,
    /// Stored bytes, in the whole cluster.
    pub bytes: Option<u64>,
    /// Requests in a second, at each gateway.
    pub requests_per_second: Option<u32>,
    /// Bytes that requests send in a second, at each gateway.
    pub bytes_per_second: Option<u64>,
    /// Live reads at the same time, at each gateway.
    pub readers: Option<u32>,
}

/// A change of settings. `None` keeps a setting, and `Some(None)` removes a limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BucketChange {
    /// See [`BucketSettings::is_public`].
    pub is_public: Option<bool>,
    /// See [`BucketLimits::streams`].
    pub streams: Option<Option<u64>>,
    /// See [`BucketLimits::bytes`].
    pub bytes: Option<Option<u64>>,
    /// See [`BucketLimits::requests_per_second`].
    pub requests_per_second: Option<Option<u32>>,
    /// See [`BucketLimits::bytes_per_second`].
    pub bytes_per_second: Option<Option<u64>>,
    /// See [`BucketLimits::readers`].
    pub readers: Option<Option<u32>>,
    /// See [`BucketSettings::keep_deleted`].
    pub keep_deleted: Option<Option<u32>>,
    /// See [`BucketSettings::default_ttl`].
    pub default_ttl: Option<Option<u32>>,
}

/// Changes the settings of a bucket, or creates a bucket with settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigureBucket {
    /// The bucket.
    pub bucket: BucketName,
    /// Creates the bucket, with this acknowledgement and otherwise default settings. If the bucket exists, the op changes
    /// nothing, and succeeds only if the bucket has all settings of the op. `None`: changes an existing bucket.
    pub create: Option<Ack>,
    /// The settings.
    pub change: BucketChange,
}

impl BucketSettings {
    /// The settings of a new bucket with this acknowledgement.
    pub fn new(ack: Ack) -> BucketSettings {
        BucketSettings { ack, ..BucketSettings::default() }
    }

    /// The settings after a change.
    #[must_use]
    pub fn changed(self, change: BucketChange) -> BucketSettings {
        let BucketChange {
            is_public,
            streams,
            bytes,
            requests_per_second,
            bytes_per_second,
            readers,
            keep_deleted,
            default_ttl,
        } = change;
        let limits = BucketLimits {
            streams: streams.unwrap_or(self.limits.streams),
            bytes: bytes.unwrap_or(self.limits.bytes),
            requests_per_second: requests_per_second.unwrap_or(self.limits.requests_per_second),
            bytes_per_second: bytes_per_second.unwrap_or(self.limits.bytes_per_second),
            readers: readers.unwrap_or(self.limits.readers),
        };
        BucketSettings {
            ack: self.ack,
            is_public: is_public.unwrap_or(self.is_public),
            limits,
            keep_deleted: keep_deleted.unwrap_or(self.keep_deleted),
            default_ttl: default_ttl.unwrap_or(self.default_ttl),
        }
    }
}

impl BucketChange {
    /// Whether the change sets this quota.
    pub fn names(&self, quota: ClusterQuota) -> bool {
        match quota {
            ClusterQuota::Streams => self.streams.is_some(),
            ClusterQuota::Bytes => self.bytes.is_some(),
        }
    }
}

impl From<BucketSettings> for BucketChange {
    /// The change that gives a new bucket these settings, except the acknowledgement.
    fn from(settings: BucketSettings) -> BucketChange {
        let BucketSettings { ack: _, is_public, limits, keep_deleted, default_ttl } = settings;
        let BucketLimits { streams, bytes, requests_per_second, bytes_per_second, readers } = limits;
        BucketChange {
            is_public: Some(is_public),
            streams: Some(streams),
            bytes: Some(bytes),
            requests_per_second: Some(requests_per_second),
            bytes_per_second: Some(bytes_per_second),
            readers: Some(readers),
            keep_deleted: keep_deleted.map(Some),
            default_ttl: default_ttl.map(Some),
        }
    }
}
