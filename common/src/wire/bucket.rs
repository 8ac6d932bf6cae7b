//! The messages for buckets and their settings.

use prost::Message;

use super::field::{fields, message};
use crate::{Error, verb};

message! {
    BucketStep = verb::BucketStep {
        bucket: String = 1 (string),
        order: u64 = 2 (uint64),
        ack: u32 = 3 (uint32),
        keep_deleted: Option<u32> = 4 (uint32, optional),
        default_ttl: Option<u32> = 5 (uint32, optional),
    }
}

/// A new bucket whose acknowledgement is not the default.
#[derive(Clone, PartialEq, Message)]
pub struct BucketConfig {
    /// The name.
    #[prost(string, tag = 1)]
    pub bucket: String,
    /// See [`encode_ack`](super::encode_ack).
    #[prost(uint32, tag = 2)]
    pub ack: u32,
}

message! {
    ConfigureBucket = verb::ConfigureBucket {
        bucket: String = 1 (string),
        create: Option<u32> = 2 (uint32, optional),
        change: BucketChange = 3 (message, required),
    }
}

message! {
    #[derive(Copy)]
    BucketChange = verb::BucketChange {
        is_public: Option<bool> = 1 (bool, optional),
        streams: Option<Limit> = 2 (message, optional),
        bytes: Option<Limit> = 3 (message, optional),
        requests_per_second: Option<Limit> = 4 (message, optional),
        bytes_per_second: Option<Limit> = 5 (message, optional),
        readers: Option<Limit> = 6 (message, optional),
        keep_deleted: Option<Limit> = 7 (message, optional),
        default_ttl: Option<Limit> = 8 (message, optional),
    }
}

/// The new value of a limit.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Limit {
    /// Absent: no limit.
    #[prost(uint64, optional, tag = 1)]
    pub limit: Option<u64>,
}

message! {
    #[derive(Copy)]
    BucketSettings = verb::BucketSettings {
        ack: u32 = 1 (uint32),
        is_public: bool = 2 (bool),
        limits: Option<BucketLimits> = 3 (message, optional),
        keep_deleted: Option<u32> = 4 (uint32, optional),
        default_ttl: Option<u32> = 5 (uint32, optional),
    }
}

message! {
    #[derive(Copy)]
    BucketLimits = verb::BucketLimits {
        streams: Option<u64> = 1 (uint64, optional),
        bytes: Option<u64> = 2 (uint64, optional),
        requests_per_second: Option<u32> = 3 (uint32, optional),
        bytes_per_second: Option<u64> = 4 (uint64, optional),
        readers: Option<u32> = 5 (uint32, optional),
    }
}

fields! {
    verb::BucketLimits as Option<BucketLimits>:
        |limits| (limits != verb::BucketLimits::default()).then(|| limits.into()),
        |limits| limits.map_or(Some(verb::BucketLimits::default()), |limits| limits.try_into().ok());
    Option<u64> as Limit: |limit| Limit { limit }, |wire| Some(wire.limit);
    Option<u32> as Limit: |limit| Limit { limit: limit.map(u64::from) },
        |wire| wire.limit.map(u32::try_from).transpose().ok();
}

/// Encodes the settings of a bucket, for the reply to `DescribeBucket`.
pub fn encode_settings(settings: verb::BucketSettings) -> Vec<u8> {
    BucketSettings::from(settings).encode_to_vec()
}

/// Decodes the settings of a bucket.
///
/// # Errors
/// [`Error::Malformed`] for anything that [`encode_settings`] does not write.
pub fn decode_settings(bytes: &[u8]) -> Result<verb::BucketSettings, Error> {
    BucketSettings::decode(bytes).map_err(|_| Error::Malformed)?.try_into()
}
