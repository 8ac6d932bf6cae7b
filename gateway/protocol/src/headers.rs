//! The names of all headers that the server reads or sends, and functions for headers with a single value.
//!
//! Other modules take names only from here, so [`REQUEST`] and [`RESPONSE`] are complete.

use http::{HeaderMap, HeaderName};
use ursula_common::limits::APPEND_BYTES_MAX;

use crate::ProtocolError;

macro_rules! names {
    (@constants $($constant:ident = $text:literal)*) => {
        $(#[doc = concat!("`", $text, "`")] pub const $constant: HeaderName = HeaderName::from_static($text);)*
    };
    (
        request { $($request:ident = $read:literal;)* }
        response { $($response:ident = $sent:literal;)* }
        both { $($both:ident = $text:literal;)* }
    ) => {
        names!(@constants $($request = $read)* $($response = $sent)* $($both = $text)*);
        /// The headers that the server reads.
        pub const REQUEST: &[&str] = &[$($read,)* $($text),*];
        /// The headers that the server sends.
        pub const RESPONSE: &[&str] = &[$($sent,)* $($text),*];
    };
}

names! {
    request {
        ACCEPT = "accept";
        ACCESS_CONTROL_REQUEST_HEADERS = "access-control-request-headers";
        ACCESS_CONTROL_REQUEST_PRIVATE_NETWORK = "access-control-request-private-network";
        AUTHORIZATION = "authorization";
        CONTENT_DIGEST = "content-digest";
        HOST = "host";
        IF_MATCH = "if-match";
        IF_NONE_MATCH = "if-none-match";
        IF_RANGE = "if-range";
        LAST_EVENT_ID = "last-event-id";
        ORIGIN = "origin";
        PRODUCER_ID = "producer-id";
        RANGE = "range";
        REFERER = "referer";
        SEC_FETCH_SITE = "sec-fetch-site";
        STREAM_EXPECTED_OFFSET = "stream-expected-offset";
        STREAM_FORKED_FROM = "stream-forked-from";
        STREAM_FORK_OFFSET = "stream-fork-offset";
        STREAM_FORK_SUB_OFFSET = "stream-fork-sub-offset";
        STREAM_RENEW = "stream-renew";
        STREAM_SEQ = "stream-seq";
        STREAM_TRIMMED_BYTES = "stream-trimmed-bytes";
        TRACEPARENT = "traceparent";
        TRANSFER_ENCODING = "transfer-encoding";
        WANT_SERVER_TIMING = "want-server-timing";
        X_FORWARDED_FOR = "x-forwarded-for";
        X_FORWARDED_PROTO = "x-forwarded-proto";
    }
    response {
        ACCEPT_RANGES = "accept-ranges";
        ACCESS_CONTROL_ALLOW_CREDENTIALS = "access-control-allow-credentials";
        ACCESS_CONTROL_ALLOW_HEADERS = "access-control-allow-headers";
        ACCESS_CONTROL_ALLOW_METHODS = "access-control-allow-methods";
        ACCESS_CONTROL_ALLOW_ORIGIN = "access-control-allow-origin";
        ACCESS_CONTROL_ALLOW_PRIVATE_NETWORK = "access-control-allow-private-network";
        ACCESS_CONTROL_EXPOSE_HEADERS = "access-control-expose-headers";
        ACCESS_CONTROL_MAX_AGE = "access-control-max-age";
        ALLOW = "allow";
        CACHE_CONTROL = "cache-control";
        CONNECTION = "connection";
        CONTENT_LOCATION = "content-location";
        CONTENT_SECURITY_POLICY = "content-security-policy";
        CROSS_ORIGIN_OPENER_POLICY = "cross-origin-opener-policy";
        CROSS_ORIGIN_RESOURCE_POLICY = "cross-origin-resource-policy";
        ETAG = "etag";
        LOCATION = "location";
        PRODUCER_EXPECTED_SEQ = "producer-expected-seq";
        PRODUCER_RECEIVED_SEQ = "producer-received-seq";
        RATELIMIT = "ratelimit";
        RATELIMIT_POLICY = "ratelimit-policy";
        REFERRER_POLICY = "referrer-policy";
        RETRY_AFTER = "retry-after";
        SERVER_TIMING = "server-timing";
        SETTINGS_APPLIED = "settings-applied";
        STREAM_APPENDED_AT = "stream-appended-at";
        STREAM_CREATED_AT = "stream-created-at";
        STREAM_CURSOR = "stream-cursor";
        STREAM_EARLIEST_OFFSET = "stream-earliest-offset";
        STREAM_FOLD_ERROR = "stream-fold-error";
        STREAM_FOLD_SKIPPED = "stream-fold-skipped";
        STREAM_FOLD_START = "stream-fold-start";
        STREAM_FOLD_VERSION = "stream-fold-version";
        STREAM_HAS_MORE = "stream-has-more";
        STREAM_LOST = "stream-lost";
        STREAM_NEXT_OFFSET = "stream-next-offset";
        STREAM_NEXT_PAGE = "stream-next-page";
        STREAM_SEARCHED = "stream-searched";
        STREAM_SEARCHED_TO = "stream-searched-to";
        STREAM_SNAPSHOT_OFFSET = "stream-snapshot-offset";
        STREAM_SOURCE = "stream-source";
        STREAM_SOURCE_OFFSET = "stream-source-offset";
        STREAM_SSE_DATA_ENCODING = "stream-sse-data-encoding";
        STREAM_START_OFFSET = "stream-start-offset";
        STREAM_UP_TO_DATE = "stream-up-to-date";
        VARY = "vary";
        WWW_AUTHENTICATE = "www-authenticate";
        X_ACCEL_BUFFERING = "x-accel-buffering";
        X_CONTENT_TYPE_OPTIONS = "x-content-type-options";
        X_FRAME_OPTIONS = "x-frame-options";
    }
    both {
        ACCEPT_ENCODING = "accept-encoding";
        BUCKET_ACK = "bucket-ack";
        BUCKET_DEFAULT_TTL = "bucket-default-ttl";
        BUCKET_KEEP_DELETED = "bucket-keep-deleted";
        BUCKET_MAX_BYTES = "bucket-max-bytes";
        BUCKET_MAX_BYTES_PER_SECOND = "bucket-max-bytes-per-second";
        BUCKET_MAX_READERS = "bucket-max-readers";
        BUCKET_MAX_REQUESTS_PER_SECOND = "bucket-max-requests-per-second";
        BUCKET_MAX_STREAMS = "bucket-max-streams";
        BUCKET_PUBLIC = "bucket-public";
        CONTENT_ENCODING = "content-encoding";
        CONTENT_LENGTH = "content-length";
        CONTENT_RANGE = "content-range";
        CONTENT_TYPE = "content-type";
        PRODUCER_EPOCH = "producer-epoch";
        PRODUCER_SEQ = "producer-seq";
        REPR_DIGEST = "repr-digest";
        STREAM_ATTRIBUTES = "stream-attributes";
        STREAM_CLOSED = "stream-closed";
        STREAM_EXPIRES_AT = "stream-expires-at";
        STREAM_FOLD = "stream-fold";
        STREAM_RETENTION_MAX_AGE = "stream-retention-max-age";
        STREAM_RETENTION_MAX_BYTES = "stream-retention-max-bytes";
        STREAM_RETENTION_MAX_SNAPSHOTS = "stream-retention-max-snapshots";
        STREAM_RETENTION_SNAPSHOT = "stream-retention-snapshot";
        STREAM_TTL = "stream-ttl";
        X_REQUEST_ID = "x-request-id";
    }
}

/// Whether a request has only headers that nearly all clients send. One pass over the names is faster than a look-up of each
/// optional header.
pub(crate) fn are_common(headers: &HeaderMap) -> bool {
    headers.keys().all(|name| {
        matches!(
            name.as_str(),
            "accept"
                | "accept-encoding"
                | "authorization"
                | "connection"
                | "content-length"
                | "content-type"
                | "host"
                | "user-agent"
        )
    })
}

/// The value of a header that may be sent at most once.
pub(crate) fn single(headers: &HeaderMap, name: HeaderName) -> Result<Option<&str>, ProtocolError> {
    let mut values = headers.get_all(&name).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(ProtocolError::RepeatedHeader(name));
    }
    match value.to_str() {
        Ok(text) => Ok(Some(text)),
        Err(_) => Err(invalid(name, "must be plain ASCII text")),
    }
}

/// The rejection of a header with an invalid value.
pub(crate) fn invalid(name: HeaderName, problem: &'static str) -> ProtocolError {
    ProtocolError::InvalidHeader { name, problem }
}

/// Whether `Stream-Closed` is `true`, in any case. Other values are ignored.
pub(crate) fn closed(headers: &HeaderMap) -> Result<bool, ProtocolError> {
    Ok(single(headers, STREAM_CLOSED)?.is_some_and(|text| text.eq_ignore_ascii_case("true")))
}

/// Whether a read renews the time to live of its stream: unless `Stream-Renew` is `false`, in any case.
pub fn renews_ttl(headers: &HeaderMap) -> bool {
    !headers.get(STREAM_RENEW).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"false"))
}

/// Parses a `u64` that has only digits.
pub(crate) fn digits(text: &str) -> Option<u64> {
    // `parse` alone would accept a sign.
    if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse().ok() } else { None }
}

/// Parses a `u64` that has only digits and no leading zeros.
pub(crate) fn canonical_digits(text: &str) -> Option<u64> {
    digits(text).filter(|_| text.len() == 1 || !text.starts_with('0'))
}

/// Rejects a request whose `Content-Length` is too large.
pub(crate) fn check_length(headers: &HeaderMap) -> Result<(), ProtocolError> {
    match single(headers, CONTENT_LENGTH)?.map(digits) {
        None => Ok(()),
        Some(Some(length)) if length <= APPEND_BYTES_MAX as u64 => Ok(()),
        Some(_) => Err(ProtocolError::BodyTooLarge),
    }
}
