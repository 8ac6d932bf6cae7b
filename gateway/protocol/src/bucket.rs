//! Requests about buckets: their settings in headers, and lists of them and their names.

pub(crate) mod response;

use http::{HeaderMap, HeaderName};
use ursula_common::BucketName;
use ursula_common::limits::{BUCKET_LIMIT_MAX, KEEP_DELETED_SECONDS_MAX, TTL_SECONDS_MAX};
use ursula_common::verb::{Ack, BucketChange};

use crate::ProtocolError;
use crate::headers::{
    self, BUCKET_ACK, BUCKET_DEFAULT_TTL, BUCKET_KEEP_DELETED, BUCKET_MAX_BYTES, BUCKET_MAX_BYTES_PER_SECOND,
    BUCKET_MAX_READERS, BUCKET_MAX_REQUESTS_PER_SECOND, BUCKET_MAX_STREAMS, BUCKET_PUBLIC,
};

/// The head of a request that creates a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateBucketParts {
    /// The bucket.
    pub bucket: BucketName,
    /// When ops in it are acknowledged.
    pub ack: Ack,
    /// The other settings.
    pub settings: BucketChange,
}

impl CreateBucketParts {
    pub(crate) fn parse(bucket: BucketName, headers: &HeaderMap) -> Result<Self, ProtocolError> {
        let ack = match headers::single(headers, BUCKET_ACK)? {
            None => Ack::default(),
            Some(text) => {
                let named = [Ack::Quorum, Ack::Offloaded].into_iter().find(|ack| ack.as_str() == text);
                named.ok_or_else(|| headers::invalid(BUCKET_ACK, "must be quorum or offloaded"))?
            }
        };
        Ok(CreateBucketParts { bucket, ack, settings: settings(headers)? })
    }
}

/// The settings that a request changes.
pub(crate) fn change(headers: &HeaderMap) -> Result<BucketChange, ProtocolError> {
    if headers.contains_key(BUCKET_ACK) {
        return Err(headers::invalid(BUCKET_ACK, "cannot be changed: create another bucket"));
    }
    match settings(headers)? {
        nothing if nothing == BucketChange::default() => Err(ProtocolError::NoSetting),
        change => Ok(change),
    }
}

fn settings(headers: &HeaderMap) -> Result<BucketChange, ProtocolError> {
    let is_public = match headers::single(headers, BUCKET_PUBLIC)? {
        None => None,
        Some("true") => Some(true),
        Some("false") => Some(false),
        Some(_) => return Err(headers::invalid(BUCKET_PUBLIC, "must be true or false")),
    };
    let amount = |name| limit(headers, name, 0..=BUCKET_LIMIT_MAX, "must be a whole number up to 2^53 - 1, or none");
    let small = |name, max: u32, problem| {
        // The range is within that of the type.
        limit(headers, name, 1..=max.into(), problem).map(|limit| limit.map(|limit| u32::try_from(limit?).ok()))
    };
    let rate = |name| small(name, u32::MAX, "must be a whole number from 1 to 4294967295, or none");
    let seconds = "must be a whole number of seconds from 1 to 316224000 (10 years), or none";
    let ttl = "must be a whole number of seconds from 1 to 3162240000 (100 years), or none";
    let bytes_per_second = "must be a whole number from 1 to 2^53 - 1, or none";
    Ok(BucketChange {
        is_public,
        streams: amount(BUCKET_MAX_STREAMS)?,
        bytes: amount(BUCKET_MAX_BYTES)?,
        requests_per_second: rate(BUCKET_MAX_REQUESTS_PER_SECOND)?,
        bytes_per_second: limit(headers, BUCKET_MAX_BYTES_PER_SECOND, 1..=BUCKET_LIMIT_MAX, bytes_per_second)?,
        readers: rate(BUCKET_MAX_READERS)?,
        keep_deleted: small(BUCKET_KEEP_DELETED, KEEP_DELETED_SECONDS_MAX, seconds)?,
        default_ttl: small(BUCKET_DEFAULT_TTL, TTL_SECONDS_MAX as u32, ttl)?,
    })
}

/// The new value of a limit, if the request names it.
fn limit(
    headers: &HeaderMap,
    name: HeaderName,
    range: std::ops::RangeInclusive<u64>,
    problem: &'static str,
) -> Result<Option<Option<u64>>, ProtocolError> {
    match headers::single(headers, name.clone())? {
        None => Ok(None),
        Some("none") => Ok(Some(None)),
        Some(text) => match headers::canonical_digits(text).filter(|limit| range.contains(limit)) {
            None => Err(headers::invalid(name, problem)),
            limit => Ok(Some(limit)),
        },
    }
}

/// A page of the names in a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListParts {
    /// The bucket.
    pub bucket: BucketName,
    /// Only names with this prefix.
    pub prefix: String,
    /// Only names after this one.
    pub after: Option<String>,
    /// The most names to return, 1 to [`LIST_ITEMS_MAX`](ursula_common::limits::LIST_ITEMS_MAX).
    pub limit: u32,
}

/// A page of the list of buckets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketsParts {
    /// Only names with this prefix.
    pub prefix: String,
    /// Only names after this one.
    pub after: String,
    /// The most buckets to return, 1 to [`LIST_ITEMS_MAX`](ursula_common::limits::LIST_ITEMS_MAX).
    pub limit: u32,
    /// Whether the list tells what each bucket uses.
    pub with_usage: bool,
}

#[cfg(test)]
mod tests;
