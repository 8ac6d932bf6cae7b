//! HEAD: describe a stream.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, Uri};
use ursula_common::verb::{Lifetime, StreamInfo};
use ursula_common::{GroupId, StreamKey};

use crate::fold_name::chosen;
use crate::headers::{
    CACHE_CONTROL, CONTENT_TYPE, ETAG, STREAM_APPENDED_AT, STREAM_CREATED_AT, STREAM_EXPIRES_AT, STREAM_FOLD,
    STREAM_RETENTION_MAX_AGE, STREAM_RETENTION_MAX_BYTES, STREAM_RETENTION_MAX_SNAPSHOTS, STREAM_RETENTION_SNAPSHOT,
    STREAM_SNAPSHOT_OFFSET, STREAM_SOURCE, STREAM_SOURCE_OFFSET, STREAM_TTL,
};
use crate::response::{self, NO_STORE, TRUE, beginning, content_type, expose, offset, position};
use crate::{Format, IfNoneMatch, at, etag, path, read, status};

/// The metadata of a stream, or 304 if the client has the response to a `GET` of the same URL. `sent` are the headers of the
/// request.
pub fn head(info: &StreamInfo, group: GroupId, uri: &Uri, sent: &HeaderMap) -> Response<Bytes> {
    let start = read::whole_start(uri.query(), info);
    let tag = start.map(|start| etag::etag(group, info.id, start, info.tail, info.closed, Format::Content));
    let known = tag.as_ref().and_then(|tag| IfNoneMatch::from_headers(sent).matched(tag));
    let mut response = response::new(if known.is_some() { status::NOT_MODIFIED } else { status::OK }, Bytes::new());
    let headers = response.headers_mut();
    if let Some(tag) = known.or(tag) {
        headers.insert(ETAG, tag);
    }
    headers.insert(CONTENT_TYPE, content_type(&info.content_type));
    headers.insert(CACHE_CONTROL, NO_STORE);
    position(headers, info.show(info.tail), info.closed);
    beginning(headers, info.show(info.earliest));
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
        headers.insert(STREAM_SNAPSHOT_OFFSET, offset(info.show(snapshot.at)));
    }
    match &info.lifetime {
        Lifetime::Forever | Lifetime::NoDefault => {}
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

/// Adds when a stream was created and appended to, and where it was forked, as far as that is known.
/// `may_name` says whether the client may learn the name of the source.
pub fn add_history(headers: &mut HeaderMap, info: &StreamInfo, may_name: impl Fn(&StreamKey) -> bool) {
    let fork = info.fork.as_ref();
    let values = [
        (STREAM_CREATED_AT, at::in_millis(info.created.time())),
        (STREAM_APPENDED_AT, at::in_millis(info.appended.time())),
        // The protocol forbids the headers of a request for a fork in responses.
        (STREAM_SOURCE, fork.filter(|fork| may_name(&fork.source)).map(|fork| path::of(&fork.source))),
        (STREAM_SOURCE_OFFSET, fork.map(|fork| info.show(fork.at).to_string())),
    ];
    headers.extend(values.into_iter().filter_map(|(name, text)| Some((name, HeaderValue::try_from(text?).ok()?))));
    expose(headers, "stream-created-at, stream-appended-at, stream-source, stream-source-offset");
}
