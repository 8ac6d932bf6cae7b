//! Converts the messages for buckets and their settings.

use prost::Message;

use super::field::{fields, messages};
use super::{BucketLimits, BucketSettings, Limit};
use crate::{Error, verb};

messages! {
    BucketStep = verb::BucketStep { bucket, order, ack, keep_deleted, default_ttl };

    ConfigureBucket = verb::ConfigureBucket { bucket, create, change };

    BucketChange = verb::BucketChange {
        is_public, streams, bytes, requests_per_second, bytes_per_second, readers, keep_deleted, default_ttl
    };

    BucketSettings = verb::BucketSettings { ack, is_public, limits, keep_deleted, default_ttl };

    BucketTraffic = verb::BucketTraffic { bucket, traffic };

    Traffic = verb::Traffic { requests, received_bytes, sent_bytes };

    BucketLimits = verb::BucketLimits { streams, bytes, requests_per_second, bytes_per_second, readers };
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
