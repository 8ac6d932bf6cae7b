//! Responses about buckets.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Response, StatusCode};
use serde::Serialize;
use ursula_common::verb::{BucketLimits, BucketSettings, BucketUsage, Traffic};
use ursula_common::{BucketName, StreamName};

use crate::at::in_seconds;
use crate::headers::{
    ACCESS_CONTROL_EXPOSE_HEADERS, BUCKET_ACK, BUCKET_DEFAULT_TTL, BUCKET_KEEP_DELETED, BUCKET_MAX_BYTES,
    BUCKET_MAX_BYTES_PER_SECOND, BUCKET_MAX_READERS, BUCKET_MAX_REQUESTS_PER_SECOND, BUCKET_MAX_STREAMS, BUCKET_PUBLIC,
    LOCATION,
};
use crate::response::{TRUE, json};
use crate::status;

/// Other responses do not have these headers, and should not become longer.
const EXPOSED: HeaderValue = HeaderValue::from_static(
    "bucket-ack, bucket-public, bucket-max-streams, bucket-max-bytes, bucket-max-requests-per-second, \
     bucket-max-bytes-per-second, bucket-max-readers, bucket-keep-deleted, bucket-default-ttl, content-type, \
     location, x-request-id",
);

/// Settings with their default value are left out, except the acknowledgement.
#[derive(Serialize)]
struct Bucket<'a> {
    bucket: &'a str,
    ack: &'static str,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    public: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_streams: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_requests_per_second: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_bytes_per_second: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_readers: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    keep_deleted: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    default_ttl: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    usage: Option<Usage>,
}

#[derive(Serialize)]
struct Usage {
    streams: u64,
    bytes: u64,
    requests: u64,
    received_bytes: u64,
    sent_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    traffic_since: Option<String>,
}

impl From<BucketUsage> for Usage {
    fn from(BucketUsage { streams, bytes, traffic, traffic_since }: BucketUsage) -> Usage {
        let Traffic { requests, received_bytes, sent_bytes } = traffic;
        Usage { streams, bytes, requests, received_bytes, sent_bytes, traffic_since: traffic_since.map(in_seconds) }
    }
}

impl Bucket<'_> {
    fn new(bucket: &BucketName, settings: BucketSettings, usage: Option<BucketUsage>) -> Bucket<'_> {
        let BucketSettings { ack, is_public, limits, keep_deleted, default_ttl } = settings;
        let BucketLimits { streams, bytes, requests_per_second, bytes_per_second, readers } = limits;
        Bucket {
            bucket: bucket.as_str(),
            ack: ack.as_str(),
            public: is_public,
            max_streams: streams,
            max_bytes: bytes,
            max_requests_per_second: requests_per_second,
            max_bytes_per_second: bytes_per_second,
            max_readers: readers,
            keep_deleted,
            default_ttl,
            usage: usage.map(Usage::from),
        }
    }
}

/// What a client may do with some streams of a bucket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Permitted<'a> {
    /// The streams.
    #[serde(flatten)]
    pub streams: PermittedStreams<'a>,
    /// The names of the permissions.
    pub permissions: Vec<&'static str>,
}

/// The streams of a [`Permitted`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum PermittedStreams<'a> {
    /// Names with this prefix. The empty prefix includes the bucket itself.
    Prefix(&'a str),
    /// One name.
    Stream(&'a str),
}

#[derive(Serialize)]
struct Buckets<'a> {
    buckets: Vec<ListedBucket<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<&'a str>,
}

#[derive(Serialize)]
struct ListedBucket<'a> {
    #[serde(flatten)]
    bucket: Bucket<'a>,
    access: Vec<Permitted<'a>>,
}

#[derive(Serialize)]
struct Names<'a> {
    bucket: &'a str,
    streams: Vec<Name<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<&'a str>,
}

#[derive(Serialize)]
struct Name<'a> {
    name: &'a str,
}

/// The bucket exists; `location` is sent if it is `new`.
pub fn bucket_created(
    bucket: &BucketName,
    settings: BucketSettings,
    new: bool,
    location: Option<HeaderValue>,
) -> Response<Bytes> {
    let mut response = configured(status::created(new), bucket, settings, None);
    if let Some(location) = location.filter(|_| new) {
        response.headers_mut().insert(LOCATION, location);
    }
    response
}

/// The description of a bucket.
pub fn bucket(bucket: &BucketName, settings: BucketSettings) -> Response<Bytes> {
    configured(status::OK, bucket, settings, None)
}

/// The same with what it uses.
pub fn bucket_with_usage(bucket: &BucketName, settings: BucketSettings, usage: BucketUsage) -> Response<Bytes> {
    configured(status::OK, bucket, settings, Some(usage))
}

fn configured(
    status: StatusCode,
    bucket: &BucketName,
    settings: BucketSettings,
    usage: Option<BucketUsage>,
) -> Response<Bytes> {
    let BucketSettings { ack, is_public, limits, keep_deleted, default_ttl } = settings;
    let BucketLimits { streams, bytes, requests_per_second, bytes_per_second, readers } = limits;
    let mut response = json(status, &Bucket::new(bucket, settings, usage));
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
    headers.insert(BUCKET_ACK, HeaderValue::from_static(ack.as_str()));
    if is_public {
        headers.insert(BUCKET_PUBLIC, TRUE);
    }
    let limits: [(HeaderName, Option<u64>); 7] = [
        (BUCKET_MAX_STREAMS, streams),
        (BUCKET_MAX_BYTES, bytes),
        (BUCKET_MAX_REQUESTS_PER_SECOND, requests_per_second.map(u64::from)),
        (BUCKET_MAX_BYTES_PER_SECOND, bytes_per_second),
        (BUCKET_MAX_READERS, readers.map(u64::from)),
        (BUCKET_KEEP_DELETED, keep_deleted.map(u64::from)),
        (BUCKET_DEFAULT_TTL, default_ttl.map(u64::from)),
    ];
    headers.extend(limits.into_iter().filter_map(|(name, limit)| Some((name, HeaderValue::from(limit?)))));
    response
}

/// Names of streams in a bucket. `more` says that others follow, which a request with the last name as `after` returns.
pub fn list(bucket: &BucketName, names: &[StreamName], more: bool) -> Response<Bytes> {
    let streams = names.iter().map(|name| Name { name: name.as_str() }).collect();
    let next = names.last().filter(|_| more).map(StreamName::as_str);
    json(status::OK, &Names { bucket: bucket.as_str(), streams, next })
}

/// A page of buckets, each with what the client may do there, and some with what they use. `more` is as in [`list`].
pub fn buckets<'a>(
    page: &'a [(BucketName, BucketSettings)],
    usage: &BTreeMap<BucketName, BucketUsage>,
    more: bool,
    access: impl Fn(&BucketName) -> Vec<Permitted<'a>>,
) -> Response<Bytes> {
    let buckets = page.iter().map(|(name, settings)| ListedBucket {
        bucket: Bucket::new(name, *settings, usage.get(name).copied()),
        access: access(name),
    });
    let next = page.last().filter(|_| more).map(|(name, _)| name.as_str());
    json(status::OK, &Buckets { buckets: buckets.collect(), next })
}
