//! Renders snapshots as responses, and as parts of multipart responses.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response};
use serde::Serialize;
use ursula_common::verb::SnapshotInfo;
use ursula_common::{ClientOffset, Lineage, Millis};

use crate::headers::{
    CACHE_CONTROL, CONTENT_LENGTH, CONTENT_LOCATION, CONTENT_TYPE, ETAG, LOCATION, REPR_DIGEST, STREAM_NEXT_OFFSET,
    STREAM_SNAPSHOT_OFFSET,
};
use crate::read::page::{PageHead, place};
use crate::read::whole::response_bytes;
use crate::response::{self, NO_CACHE, content_type, json, offset};
use crate::snapshot::repr_digest;
use crate::{IfNoneMatch, at, etag, status};

/// The snapshot exists; `location` is sent if it is `new`.
pub fn published(new: bool, at: ClientOffset, digest: &[u8; 32], location: Option<HeaderValue>) -> Response<Bytes> {
    let mut response = response::new(status::created(new), Bytes::new());
    let headers = response.headers_mut();
    headers.insert(ETAG, etag::of_digest(digest));
    headers.insert(STREAM_SNAPSHOT_OFFSET, offset(at));
    if let Some(location) = location.filter(|_| new) {
        headers.insert(LOCATION, location);
    }
    response
}

/// The head of a response with a snapshot, or 304 if the client has it. `location` is the URL of the newest snapshot,
/// if the client requested that.
pub fn snapshot(
    info: &SnapshotInfo,
    lineage: &Lineage,
    if_none_match: &IfNoneMatch,
    location: Option<&HeaderValue>,
) -> Response<()> {
    let (part, at) = (snapshot_part(info, lineage), offset(lineage.show(info.at)));
    let is_known = if_none_match.has_snapshot(info);
    let mut response = response::new(if is_known { status::NOT_MODIFIED } else { status::OK }, ());
    let headers = response.headers_mut();
    headers.extend(part);
    headers.insert(CACHE_CONTROL, NO_CACHE);
    if let Some(location) = location
        && let Ok(location) = HeaderValue::from_bytes(&[location.as_bytes(), b"/", at.as_bytes()].concat())
    {
        headers.insert(CONTENT_LOCATION, location);
    }
    if is_known {
        headers.remove(CONTENT_LENGTH);
    }
    response
}

impl IfNoneMatch {
    /// Whether the client has this snapshot.
    pub fn has_snapshot(&self, info: &SnapshotInfo) -> bool {
        self.matches(&etag::of_digest(&info.digest))
    }
}

#[derive(Serialize)]
struct Snapshots<'a> {
    snapshots: Vec<Listed<'a>>,
}

#[derive(Serialize)]
struct Listed<'a> {
    offset: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<String>,
    content_type: &'a str,
    bytes: u64,
    etag: String,
}

/// All snapshots of a stream, each with its time.
pub fn snapshots(listed: &[(SnapshotInfo, Millis)], lineage: &Lineage) -> Response<Bytes> {
    let snapshots = listed.iter().map(|(info, time)| Listed {
        offset: lineage.show(info.at).to_string(),
        time: at::in_millis(*time),
        content_type: info.content_type.as_str(),
        bytes: info.bytes,
        etag: etag::of_digest(&info.digest).to_str().unwrap_or_default().to_owned(),
    });
    json(status::OK, &Snapshots { snapshots: snapshots.collect() })
}

/// The headers that describe a snapshot, and the offset after which the stream continues.
pub fn snapshot_part(info: &SnapshotInfo, lineage: &Lineage) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, content_type(&info.content_type));
    headers.insert(CONTENT_LENGTH, info.bytes.into());
    headers.insert(ETAG, etag::of_digest(&info.digest));
    let digest = HeaderValue::try_from(repr_digest(&info.digest));
    headers.insert(REPR_DIGEST, digest.expect("base64 and colons are valid in a header"));
    headers.insert(STREAM_SNAPSHOT_OFFSET, offset(lineage.show(info.at)));
    headers.insert(STREAM_NEXT_OFFSET, offset(lineage.show(info.at)));
    headers
}

/// The headers of a part with all stored bytes between the offsets of `head`.
pub fn page_part(head: &PageHead) -> HeaderMap {
    let mut headers = HeaderMap::new();
    place(&mut headers, head);
    headers.insert(CONTENT_LENGTH, response_bytes(&head.content_type, head.next.0 - head.start.0).into());
    headers
}

#[cfg(test)]
mod tests;
