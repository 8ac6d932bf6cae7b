//! Renders replies as responses.

mod bucket;
mod caching;
mod fold;
mod history;
mod scan;
mod snapshot;
mod whole;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, Uri};
use serde::Serialize;
use ursula_common::verb::{Appended, Created, Lifetime, ReadFrom, Retention, StreamInfo};
use ursula_common::{ContentType, GroupId, Millis, Offset, StreamId};

use crate::fold::{chosen, plain_type};
use crate::headers::{
    ACCEPT_ENCODING, ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, CACHE_CONTROL,
    CONTENT_SECURITY_POLICY, CONTENT_TYPE, CROSS_ORIGIN_RESOURCE_POLICY, ETAG, HOST, LOCATION, ORIGIN, PRODUCER_EPOCH,
    PRODUCER_SEQ, STREAM_CLOSED, STREAM_CURSOR, STREAM_EARLIEST_OFFSET, STREAM_EXPIRES_AT, STREAM_FOLD,
    STREAM_NEXT_OFFSET, STREAM_RETENTION_MAX_AGE, STREAM_RETENTION_MAX_BYTES, STREAM_RETENTION_MAX_SNAPSHOTS,
    STREAM_RETENTION_SNAPSHOT, STREAM_SNAPSHOT_OFFSET, STREAM_TTL, STREAM_UP_TO_DATE, VARY, X_CONTENT_TYPE_OPTIONS,
};
use crate::{Context, Format, IfNoneMatch, body, etag, read, status};

pub use bucket::{Permitted, PermittedStreams, bucket, bucket_created, buckets, list};
pub use caching::keep_private;
pub use fold::{StateHead, fold, folds, state};
pub use history::add_history;
pub use scan::{Coverage, confirm_choice, has_more, scanned, scanned_body};
pub use snapshot::{page_part, published, snapshot, snapshot_part, snapshots};
pub use whole::{Part, part, response_bytes};

pub(crate) const TRUE: HeaderValue = HeaderValue::from_static("true");
pub(crate) const JSON: HeaderValue = HeaderValue::from_static("application/json");
/// One object on each line.
pub(crate) const NDJSON: HeaderValue = HeaderValue::from_static("application/x-ndjson");
pub(crate) const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");

const EXPOSED: HeaderValue = HeaderValue::from_static(
    "stream-next-offset, stream-cursor, stream-up-to-date, stream-closed, stream-earliest-offset, stream-ttl, \
     stream-expires-at, stream-retention-max-age, stream-retention-max-bytes, stream-retention-snapshot, \
     stream-retention-max-snapshots, stream-snapshot-offset, stream-sse-data-encoding, stream-fold, \
     stream-fold-version, stream-fold-error, stream-fold-start, stream-fold-skipped, producer-epoch, producer-seq, \
     producer-expected-seq, producer-received-seq, etag, repr-digest, content-type, content-encoding, \
     content-location, vary, location, retry-after, ratelimit, ratelimit-policy, bucket-ack, www-authenticate, \
     x-request-id",
);

/// A response with the headers that all responses have.
pub(crate) fn response<B>(status: StatusCode, body: B) -> Response<B> {
    let mut response = short_response(status, body);
    response.headers_mut().insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
    response
}

/// A response without the list of exposed headers, which is longer than all else and which only web pages need.
fn short_response<B>(status: StatusCode, body: B) -> Response<B> {
    let mut headers = HeaderMap::with_capacity(12);
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CROSS_ORIGIN_RESOURCE_POLICY, HeaderValue::from_static("cross-origin"));
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response
}

/// Lets web pages read further headers. Responses without these should not become longer.
pub(crate) fn expose(headers: &mut HeaderMap, names: &str) {
    let before = headers.get(ACCESS_CONTROL_EXPOSE_HEADERS).map_or(&[][..], HeaderValue::as_bytes);
    if let Ok(all) = HeaderValue::from_bytes(&[before, b", ", names.as_bytes()].concat()) {
        headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, all);
    }
}

/// Gives content that a browser opens as a page an origin of its own. Its scripts still run.
pub fn sandbox(headers: &mut HeaderMap) {
    let policy = "sandbox allow-scripts allow-forms allow-popups allow-modals allow-downloads";
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(policy));
}

pub(crate) fn offset(offset: Offset) -> HeaderValue {
    HeaderValue::from_bytes(&offset.text()).expect("digits and an underscore are valid in a header")
}

fn content_type(content_type: &ContentType) -> HeaderValue {
    HeaderValue::from_str(plain_type(content_type)).unwrap_or(HeaderValue::from_static(ContentType::DEFAULT))
}

/// The response of the liveness probe.
pub fn health() -> Response<Bytes> {
    json(status::OK, &State { status: "ok" })
}

/// Whether a gateway serves requests, or why not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readiness {
    /// It serves requests.
    Ready,
    /// It has not found its cluster yet, or waits for its first keys.
    Starting,
    /// No node of the cluster that it has found answers.
    Disconnected,
    /// It is about to stop.
    Stopping,
}

/// The response of the readiness probe.
pub fn ready(readiness: Readiness) -> Response<Bytes> {
    let status = match readiness {
        Readiness::Ready => "ready",
        Readiness::Starting => "starting",
        Readiness::Disconnected => "disconnected",
        Readiness::Stopping => "stopping",
    };
    json(status::ready(readiness == Readiness::Ready), &State { status })
}

/// The absolute URL of a new resource: the path of the request below `public_url`. Without that setting, the URL has
/// the host of the request, and the `scheme` that the client used with the first proxy.
pub fn location(public_url: Option<&str>, scheme: Option<&str>, uri: &Uri, headers: &HeaderMap) -> Option<HeaderValue> {
    let host = match uri.authority() {
        Some(authority) => Some(authority.as_str()),
        None => headers.get(HOST).and_then(|host| host.to_str().ok()),
    };
    let text = match (public_url, host) {
        (Some(base), _) => format!("{}{}", base.trim_end_matches('/'), uri.path()),
        (None, Some(host)) => format!("{}://{host}{}", scheme.or(uri.scheme_str()).unwrap_or("http"), uri.path()),
        (None, None) => uri.path().to_owned(),
    };
    HeaderValue::try_from(text).ok()
}

/// The stream exists; `location` is sent if it is new.
pub fn created(reply: &Created, location: Option<HeaderValue>) -> Response<Bytes> {
    let mut response = response(status::created(reply.new), Bytes::new());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, content_type(&reply.content_type));
    position(headers, reply.tail, reply.closed);
    if let Some(location) = location.filter(|_| reply.new) {
        headers.insert(LOCATION, location);
    }
    response
}

/// The append is stored.
pub fn appended(reply: &Appended, context: Context, request: &HeaderMap) -> Response<Bytes> {
    // A browser sends `Origin` with each POST. No cache stores this response, so it needs no `Vary`.
    let response = if request.contains_key(ORIGIN) { response } else { short_response };
    let mut response = response(status::appended(reply, context), Bytes::new());
    let headers = response.headers_mut();
    position(headers, reply.tail, reply.closed);
    if let Some((epoch, seq)) = reply.producer {
        headers.insert(PRODUCER_EPOCH, epoch.into());
        headers.insert(PRODUCER_SEQ, seq.into());
    }
    response
}

/// The stream or bucket was deleted.
pub fn deleted() -> Response<Bytes> {
    response(status::NO_CONTENT, Bytes::new())
}

/// The beginning of the stream was removed.
pub fn trimmed(earliest: Offset) -> Response<Bytes> {
    let mut response = response(status::NO_CONTENT, Bytes::new());
    response.headers_mut().insert(STREAM_EARLIEST_OFFSET, offset(earliest));
    response
}

/// The metadata of a stream, or 304 if the client has the response to a `GET` of the same URL. `sent` are the headers of the
/// request.
pub fn head(info: &StreamInfo, group: GroupId, uri: &Uri, sent: &HeaderMap) -> Response<Bytes> {
    let start = read::whole_start(uri.query(), info);
    let tag = start.map(|start| etag::etag(group, info.id, start, info.tail, info.closed, Format::Content));
    let known = tag.as_ref().and_then(|tag| IfNoneMatch::from_headers(sent).matched(tag));
    let mut response = response(if known.is_some() { status::NOT_MODIFIED } else { status::OK }, Bytes::new());
    let headers = response.headers_mut();
    if let Some(tag) = known.or(tag) {
        headers.insert(ETAG, tag);
    }
    headers.insert(CONTENT_TYPE, content_type(&info.content_type));
    headers.insert(CACHE_CONTROL, NO_STORE);
    position(headers, info.tail, info.closed);
    beginning(headers, info.earliest);
    if let Some(seconds) = info.retention.max_age {
        headers.insert(STREAM_RETENTION_MAX_AGE, seconds.into());
    }
    if let Some(bytes) = info.retention.max_bytes {
        headers.insert(STREAM_RETENTION_MAX_BYTES, bytes.into());
    }
    if info.retention.snapshot {
        headers.insert(STREAM_RETENTION_SNAPSHOT, TRUE);
    }
    if let Some(snapshots) = info.retention.max_snapshots {
        headers.insert(STREAM_RETENTION_MAX_SNAPSHOTS, u16::from(snapshots).into());
    }
    if let Some(fold) = chosen(&info.content_type).and_then(|fold| HeaderValue::from_str(fold).ok()) {
        headers.insert(STREAM_FOLD, fold);
    }
    if let Some(snapshot) = &info.snapshot {
        headers.insert(STREAM_SNAPSHOT_OFFSET, offset(snapshot.at));
    }
    match &info.lifetime {
        Lifetime::Forever => {}
        Lifetime::Ttl(seconds) => {
            headers.insert(STREAM_TTL, (*seconds).into());
        }
        Lifetime::ExpiresAt { text, .. } => {
            if let Ok(text) = HeaderValue::from_str(text) {
                headers.insert(STREAM_EXPIRES_AT, text);
            }
        }
    }
    response
}

/// A page of a stream, without its bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PageHead {
    /// The group of the stream.
    pub group: GroupId,
    /// The incarnation of the stream.
    pub stream: StreamId,
    /// The type of the stream.
    pub content_type: ContentType,
    /// The form of the response.
    pub format: Format,
    /// Where the request begins.
    pub from: ReadFrom,
    /// The offset of the first byte.
    pub start: Offset,
    /// The offset after the last byte.
    pub next: Offset,
    /// Whether the page reaches the tail.
    pub up_to_date: bool,
    /// Whether the page reaches the end of a closed stream.
    pub closed: bool,
    /// The earliest retained offset.
    pub earliest: Offset,
    /// The lifetime of the stream.
    pub lifetime: Lifetime,
    /// The retention of the stream.
    pub retention: Retention,
    /// Whether the client will request the next page, whatever is appended.
    pub is_continued: bool,
    /// The cursor, for a long poll.
    pub cursor: Option<u64>,
}

/// A page of a stream, or 304 if the client has it. `stored` begins and ends between messages.
pub fn page(head: &PageHead, if_none_match: &IfNoneMatch, now: Millis, stored: &[Bytes]) -> Response<Vec<Bytes>> {
    let sent = |is_wanted| if is_wanted { body::sent(&head.content_type, stored) } else { Vec::new() };
    page_head(head, if_none_match, now).map(sent)
}

/// The head of a page, and whether the client needs the bytes.
pub fn page_head(head: &PageHead, if_none_match: &IfNoneMatch, now: Millis) -> Response<bool> {
    // A response to `offset=now` depends on the time of the request, so it has no tag.
    let PageHead { group, stream, start, next, closed, format, .. } = *head;
    let tag = (head.from != ReadFrom::Now).then(|| etag::etag(group, stream, start, next, closed, format));
    let known = tag.as_ref().and_then(|tag| if_none_match.matched(tag));
    let mut response = response(if known.is_some() { status::NOT_MODIFIED } else { status::OK }, known.is_none());
    let headers = response.headers_mut();
    place(headers, head);
    headers.insert(CACHE_CONTROL, caching::cache_control(head, now));
    headers.insert(VARY, HeaderValue::from_name(ACCEPT_ENCODING));
    if let Some(cursor) = head.cursor {
        headers.insert(STREAM_CURSOR, cursor.into());
    }
    if let Some(tag) = known.or(tag) {
        headers.insert(ETAG, tag);
    }
    response
}

/// A long poll without data: its time is over, or the stream was closed.
pub fn no_new_data(tail: Offset, cursor: u64, closed: bool) -> Response<Bytes> {
    let mut response = response(status::NO_CONTENT, Bytes::new());
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, NO_STORE);
    headers.insert(STREAM_UP_TO_DATE, TRUE);
    headers.insert(STREAM_CURSOR, cursor.into());
    position(headers, tail, closed);
    response
}

/// The type and the position of a page.
fn place(headers: &mut HeaderMap, head: &PageHead) {
    let content_type = match head.format {
        Format::Content => content_type(&head.content_type),
        Format::Records => NDJSON,
    };
    headers.insert(CONTENT_TYPE, content_type);
    position(headers, head.next, head.closed);
    beginning(headers, head.earliest);
    if head.up_to_date {
        headers.insert(STREAM_UP_TO_DATE, TRUE);
    }
}

fn position(headers: &mut HeaderMap, next: Offset, closed: bool) {
    headers.insert(STREAM_NEXT_OFFSET, offset(next));
    if closed {
        headers.insert(STREAM_CLOSED, TRUE);
    }
}

/// The earliest retained offset, if the stream was trimmed.
fn beginning(headers: &mut HeaderMap, earliest: Offset) {
    if earliest > earliest.first() {
        headers.insert(STREAM_EARLIEST_OFFSET, offset(earliest));
    }
}

#[derive(Serialize)]
struct State {
    status: &'static str,
}

pub(crate) fn json(status: StatusCode, body: &impl Serialize) -> Response<Bytes> {
    let body = serde_json::to_vec(body).expect("texts are always valid in JSON");
    let mut response = response(status, body.into());
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response.headers_mut().insert(CACHE_CONTROL, NO_STORE);
    response
}

#[cfg(test)]
mod tests;
