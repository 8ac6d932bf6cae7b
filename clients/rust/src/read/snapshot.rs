//! Snapshots: the state that a client computed from a stream, up to an offset.

use std::time::SystemTime;

use bytes::Bytes;
use http::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::transport::error::code;
use crate::transport::request::{Repeat, Request, encoded, present, text};
use crate::transport::time;
use crate::transport::{Transport, collect};
use crate::{Error, ErrorKind, Offset, Position, Stream};

/// The largest snapshot that the library reads. Servers have a limit of their own.
const SNAPSHOT_BYTES_MAX: usize = 1 << 30;
/// How often a snapshot is read again because a newer one replaced it meanwhile.
const READS_MAX: u32 = 5;

/// A state that was published for a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Snapshot {
    /// The state covers the stream up to this offset. Continue reading here.
    pub offset: Offset,
    /// The media type of the data.
    pub content_type: String,
    /// The state.
    pub data: Bytes,
    /// Identifies the data in conditions.
    pub etag: String,
}

/// A snapshot without its data.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotInfo {
    /// The state covers the stream up to this offset.
    pub offset: Offset,
    /// When it was published; `None` if the server does not say.
    pub time: Option<SystemTime>,
    /// The media type of the data.
    pub content_type: String,
    /// The size of the data.
    pub bytes: u64,
    /// Identifies the data in conditions.
    pub etag: String,
}

#[derive(Deserialize)]
struct ListBody {
    snapshots: Vec<InfoBody>,
}

#[derive(Deserialize)]
struct InfoBody {
    offset: Offset,
    time: Option<String>,
    content_type: String,
    bytes: u64,
    etag: String,
}

impl Snapshot {
    /// The state, if it is JSON.
    ///
    /// # Errors
    /// If the state is not a `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.data)
            .map_err(|error| Error::invalid(format!("the snapshot at {} has another form: {error}", self.offset)))
    }
}

impl Stream {
    /// The newest snapshot, if there is one.
    ///
    /// # Errors
    /// The stream is missing, or the token does not permit reading.
    pub async fn snapshot(&self) -> Result<Option<Snapshot>, Error> {
        self.snapshot_at(Position::Now).await
    }

    /// The newest snapshot at or before an offset, or the newest one that was published until a time.
    ///
    /// # Errors
    /// Those of [`Stream::snapshot`].
    pub async fn snapshot_at(&self, until: impl Into<Position>) -> Result<Option<Snapshot>, Error> {
        let until = until.into();
        let found = read(self.transport(), &self.path(), &until).await?;
        // A server without the parameter returns the newest one.
        Ok(found.filter(|found| !matches!(&until, Position::Offset(end) if found.offset > *end)))
    }

    /// All snapshots, the oldest first.
    ///
    /// # Errors
    /// Those of [`Stream::snapshot`].
    pub async fn snapshots(&self) -> Result<Vec<SnapshotInfo>, Error> {
        let request = Request::new(Method::GET, format!("{}/snapshot?list", self.path()), Repeat::Read);
        let ListBody { snapshots } = serde_json::from_slice(&self.transport().hedged().send(&request).await?.body)
            .map_err(|error| Error::malformed(format!("the server did not return a list of snapshots: {error}")))?;
        let info = |InfoBody { offset, time, content_type, bytes, etag }| SnapshotInfo {
            offset,
            time: time.and_then(|time| time::parse(&time)),
            content_type,
            bytes,
            etag,
        };
        Ok(snapshots.into_iter().map(info).collect())
    }

    /// Publishes a snapshot: the state of the stream up to an offset. Returns whether it is new.
    ///
    /// # Errors
    /// There is a newer snapshot, or another one at this offset.
    pub async fn publish(&self, at: &Offset, content_type: &str, state: impl Into<Bytes>) -> Result<bool, Error> {
        self.put_snapshot(at, content_type, state.into(), None).await
    }

    /// Publishes a snapshot in place of the one with this [`Snapshot::etag`]. Returns whether it is new.
    ///
    /// # Errors
    /// The snapshot is another one (`snapshot_mismatch`), or there is a newer one.
    pub async fn publish_if_match(
        &self,
        at: &Offset,
        content_type: &str,
        state: impl Into<Bytes>,
        etag: &str,
    ) -> Result<bool, Error> {
        self.put_snapshot(at, content_type, state.into(), Some(etag)).await
    }

    /// Deletes the snapshot at an offset. Returns false if there is none.
    ///
    /// # Errors
    /// The stream is missing, or the token does not permit it.
    pub async fn delete_snapshot(&self, at: &Offset) -> Result<bool, Error> {
        self.remove_snapshot(at, None).await
    }

    /// Deletes the snapshot at an offset if it has this [`Snapshot::etag`]. Returns false if there is none.
    ///
    /// # Errors
    /// The snapshot is another one (`snapshot_mismatch`), and those of [`Stream::delete_snapshot`].
    pub async fn delete_snapshot_if_match(&self, at: &Offset, etag: &str) -> Result<bool, Error> {
        self.remove_snapshot(at, Some(etag)).await
    }

    async fn put_snapshot(
        &self,
        at: &Offset,
        content_type: &str,
        state: Bytes,
        etag: Option<&str>,
    ) -> Result<bool, Error> {
        let mut request = self.snapshot_request(Method::PUT, at, etag);
        request.headers.push(("content-type", content_type.to_owned()));
        request.body = state;
        let response = self.transport().send(&request).await?;
        response.header("stream-snapshot-offset").ok_or_else(|| Error::foreign(response.status))?;
        Ok(response.header("location").is_some())
    }

    async fn remove_snapshot(&self, at: &Offset, etag: Option<&str>) -> Result<bool, Error> {
        match self.transport().send(&self.snapshot_request(Method::DELETE, at, etag)).await {
            Err(error) if error.has_code(code::SNAPSHOT_NOT_FOUND) => Ok(false),
            response => response?.deleted().map(|_| true),
        }
    }

    fn snapshot_request(&self, method: Method, at: &Offset, etag: Option<&str>) -> Request {
        let path = format!("{}/snapshot/{}", self.path(), encoded(&at.to_string()));
        let headers = present([("if-match", etag.map(str::to_owned))]);
        Request { headers, ..Request::new(method, path, Repeat::Idempotent) }
    }
}

/// Reads the newest snapshot until a position; `None` if there is none.
pub(crate) async fn read(transport: &Transport, path: &str, until: &Position) -> Result<Option<Snapshot>, Error> {
    let query = match until {
        Position::Start => format!("?before={}", Offset::start()),
        Position::Now => String::new(),
        Position::Offset(offset) => format!("?before={}", encoded(offset.as_str())),
        Position::Time(_) => format!("?{}", until.query()),
    };
    let request = Request::new(Method::GET, format!("{path}/snapshot{query}"), Repeat::Read);
    for _ in 0..READS_MAX {
        let (head, body) = match transport.hedged().open(&request).await {
            Ok(response) => response.into_parts(),
            Err(error) if error.has_code(code::SNAPSHOT_NOT_FOUND) => return Ok(None),
            Err(error) => return Err(error),
        };
        let offset = text(&head.headers, "stream-snapshot-offset").map(Offset::from);
        let offset = offset.ok_or_else(|| Error::malformed("the response has no Stream-Snapshot-Offset header"))?;
        let content_type = text(&head.headers, "content-type").unwrap_or("application/octet-stream").to_owned();
        if let Ok(data) = collect(body, SNAPSHOT_BYTES_MAX).await {
            let etag = text(&head.headers, "etag").unwrap_or_default().to_owned();
            return Ok(Some(Snapshot { offset, content_type, data, etag }));
        }
    }
    Err(Error::new(ErrorKind::Lost, format!("the connection was lost within each of {READS_MAX} snapshots")))
}
