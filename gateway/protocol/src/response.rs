//! What all responses have in common, and the headers that several features send.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, Uri};
use serde::Serialize;
use ursula_common::{ClientOffset, ContentType};

use crate::fold_name::plain_type;
use crate::headers::{
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, CACHE_CONTROL, CONTENT_RANGE, CONTENT_SECURITY_POLICY,
    CONTENT_TYPE, CROSS_ORIGIN_RESOURCE_POLICY, HOST, SERVER_TIMING, SETTINGS_APPLIED, STREAM_CLOSED,
    STREAM_EARLIEST_OFFSET, STREAM_NEXT_OFFSET, VARY, X_CONTENT_TYPE_OPTIONS,
};
use crate::status;

pub(crate) const TRUE: HeaderValue = HeaderValue::from_static("true");
pub(crate) const JSON: HeaderValue = HeaderValue::from_static("application/json");
/// A line of JSON for each record, followed by the bytes of the record.
pub(crate) const RAW_RECORDS: HeaderValue = HeaderValue::from_static("application/vnd.ursula.records");
/// One object on each line.
pub(crate) const NDJSON: HeaderValue = HeaderValue::from_static("application/x-ndjson");
pub(crate) const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");
/// Caches must revalidate the response, because streams grow and snapshots can be replaced.
pub(crate) const NO_CACHE: HeaderValue = HeaderValue::from_static("no-cache");

const EXPOSED: HeaderValue = HeaderValue::from_static(
    "stream-next-offset, stream-cursor, stream-up-to-date, stream-closed, stream-earliest-offset, stream-lost, stream-ttl, \
     stream-expires-at, stream-retention-max-age, stream-retention-max-bytes, stream-retention-snapshot, \
     stream-retention-max-snapshots, stream-snapshot-offset, stream-sse-data-encoding, stream-fold, \
     stream-fold-version, stream-fold-error, stream-fold-start, stream-fold-skipped, producer-epoch, producer-seq, \
     producer-expected-seq, producer-received-seq, etag, repr-digest, content-type, content-encoding, \
     content-location, vary, location, retry-after, ratelimit, ratelimit-policy, bucket-ack, www-authenticate, \
     x-request-id",
);

/// A response with the headers that all responses have.
pub(crate) fn new<B>(status: StatusCode, body: B) -> Response<B> {
    let mut response = short(status, body);
    response.headers_mut().insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
    response
}

/// A response without the list of exposed headers, which is longer than all else and which only web pages need.
pub(crate) fn short<B>(status: StatusCode, body: B) -> Response<B> {
    let mut headers = HeaderMap::with_capacity(12);
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CROSS_ORIGIN_RESOURCE_POLICY, HeaderValue::from_static("cross-origin"));
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response
}

pub(crate) fn json(status: StatusCode, body: &impl Serialize) -> Response<Bytes> {
    let body = serde_json::to_vec(body).expect("texts are always valid in JSON");
    let mut response = new(status, body.into());
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response.headers_mut().insert(CACHE_CONTROL, NO_STORE);
    response
}

/// The stream or bucket was deleted.
pub fn deleted() -> Response<Bytes> {
    new(status::NO_CONTENT, Bytes::new())
}

/// Marks the response to a change of settings. It is otherwise that of a `GET`, which some clients send after a redirect.
pub fn applied(mut response: Response<Bytes>) -> Response<Bytes> {
    response.headers_mut().insert(SETTINGS_APPLIED, TRUE);
    expose(response.headers_mut(), SETTINGS_APPLIED.as_str());
    response
}

/// Tells the client how long each phase of its request has taken.
pub fn add_timing(headers: &mut HeaderMap, phases: impl Iterator<Item = (&'static str, Duration)>) {
    let phases = phases.map(|(name, time)| format!("{name};dur={:.1}", time.as_secs_f64() * 1000.0));
    let text = Vec::from_iter(phases).join(", ");

    headers.insert(SERVER_TIMING, HeaderValue::try_from(text).expect("words and numbers are valid in a header"));
    expose(headers, SERVER_TIMING.as_str());
}

/// `part` is the first and the last byte, or `*` if the range lies beyond the end.
pub(crate) fn add_content_range(headers: &mut HeaderMap, part: &str, bytes: u64) {
    let value = HeaderValue::try_from(format!("bytes {part}/{bytes}"));

    headers.insert(CONTENT_RANGE, value.expect("digits are valid in a header"));
    expose(headers, CONTENT_RANGE.as_str());
}

/// Lets web pages read further headers. Responses without these should not become longer.
pub(crate) fn expose(headers: &mut HeaderMap, names: &str) {
    let before = headers.get(ACCESS_CONTROL_EXPOSE_HEADERS).map(HeaderValue::as_bytes);
    let all = Vec::from_iter(before.into_iter().chain([names.as_bytes()]));

    if let Ok(all) = HeaderValue::from_bytes(&all.join(&b", "[..])) {
        headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, all);
    }
}

/// Gives content that a browser opens as a page an origin of its own. Its scripts still run.
pub fn sandbox(headers: &mut HeaderMap) {
    let policy = "sandbox allow-scripts allow-forms allow-popups allow-modals allow-downloads";
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(policy));
}

/// Forbids caches that several people share, such as those of a CDN, to keep a response to a request with a token, and
/// the cache of a browser to reuse it for another token.
pub fn keep_private(headers: &mut HeaderMap) {
    let Some(text) = headers.get(CACHE_CONTROL).and_then(|value| value.to_str().ok()) else { return };
    let private = match text {
        "no-store" => return,
        text => format!("private, {}", text.trim_start_matches("public, ")),
    };
    if let Ok(private) = HeaderValue::try_from(private) {
        headers.insert(CACHE_CONTROL, private);
    }
    headers.append(VARY, HeaderValue::from_static("authorization"));
}

/// The absolute URL of a new resource: the path of the request below `public_url`. Without that setting, the URL has
/// the host of the request, and the `scheme` that the client used with the first proxy.
pub fn location(public_url: Option<&str>, scheme: Option<&str>, uri: &Uri, headers: &HeaderMap) -> Option<HeaderValue> {
    let host = match uri.authority() {
        Some(authority) => Some(authority.as_str()),
        None => headers.get(HOST).and_then(|host| host.to_str().ok()).filter(|host| !host.is_empty()),
    };
    let text = match (public_url, host) {
        (Some(base), _) => format!("{}{}", base.trim_end_matches('/'), uri.path()),
        (None, Some(host)) => format!("{}://{host}{}", scheme.or(uri.scheme_str()).unwrap_or("http"), uri.path()),
        (None, None) => uri.path().to_owned(),
    };
    // A path can have bytes beyond ASCII, which a conversion from text refuses.
    HeaderValue::try_from(text.into_bytes()).ok()
}

pub(crate) fn offset(offset: ClientOffset) -> HeaderValue {
    HeaderValue::from_bytes(&offset.text()).expect("digits and an underscore are valid in a header")
}

pub(crate) fn content_type(content_type: &ContentType) -> HeaderValue {
    HeaderValue::from_bytes(plain_type(content_type).as_bytes())
        .unwrap_or(HeaderValue::from_static(ContentType::DEFAULT))
}

pub(crate) fn position(headers: &mut HeaderMap, next: ClientOffset, closed: bool) {
    headers.insert(STREAM_NEXT_OFFSET, offset(next));
    if closed {
        headers.insert(STREAM_CLOSED, TRUE);
    }
}

/// The earliest retained offset, if the stream was trimmed.
pub(crate) fn beginning(headers: &mut HeaderMap, earliest: ClientOffset) {
    if earliest.at > earliest.at.first() {
        headers.insert(STREAM_EARLIEST_OFFSET, offset(earliest));
    }
}
