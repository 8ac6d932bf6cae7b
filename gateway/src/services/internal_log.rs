//! Internal streams: logs in which all gateways keep state together. Storage nodes treat them like any other stream.

use bytes::Bytes;
use futures_util::StreamExt;
use ursula_common::limits::PAGE_BYTES_MAX;
use ursula_common::verb::{Append, Create, Lifetime, Op, ReadFrom, Reply, Retention, Trim};
use ursula_common::{BucketName, Check, ContentType, Error, InternalKind, Offset, StreamId, StreamKey, pieces};
use ursula_proto::from_status;

use crate::cluster::Cluster;
use crate::cluster::link::RangeRequest;

/// A log. Its records are JSON messages, each with a comma at its end.
pub(crate) struct InternalLog {
    cluster: Cluster,
    key: StreamKey,
    lifetime: Lifetime,
}

/// Records, and the offset after them.
pub(crate) struct LogPart {
    pub(crate) stored: Vec<u8>,
    pub(crate) next: Offset,
}

/// Some records of a log.
pub(crate) struct LogPage {
    pub(crate) stream: StreamId,
    pub(crate) start: Offset,
    pub(crate) stored: Bytes,
    /// Whether the leader has confirmed that no record follows.
    pub(crate) is_last: bool,
}

impl LogPage {
    fn next(&self) -> Offset {
        Offset(self.start.0 + self.stored.len() as u64)
    }
}

impl InternalLog {
    /// The log of a kind with an id, which must be valid in a name.
    ///
    /// # Errors
    /// [`Error::Malformed`].
    pub(crate) fn new(
        cluster: &Cluster,
        bucket: &BucketName,
        kind: InternalKind,
        id: &str,
    ) -> Result<InternalLog, Error> {
        let name = kind.name(id).map_err(|_| Error::Malformed)?;
        let key = StreamKey { bucket: bucket.clone(), name };
        Ok(InternalLog { cluster: cluster.clone(), key, lifetime: Lifetime::Forever })
    }

    /// A log in a companion of this one. It does not count as a stream, and ends with this log or when it has not been written
    /// for `ttl_seconds`. Storage nodes cannot trim a companion, so its user must delete it before it gets long.
    pub(crate) fn companion(&self, number: u64, ttl_seconds: u64) -> InternalLog {
        let (cluster, key) = (self.cluster.clone(), self.key.companion(number));
        InternalLog { cluster, key, lifetime: Lifetime::Ttl(ttl_seconds) }
    }

    /// Creates the log with its first records. Returns whether it is new, and its end.
    ///
    /// # Errors
    /// Those of the group.
    pub(crate) async fn create(&self, stored: Vec<u8>, max_bytes: Option<u64>) -> Result<(bool, Offset), Error> {
        let create = Create {
            key: self.key.clone(),
            content_type: Some(json()),
            lifetime: self.lifetime.clone(),
            retention: Retention { max_bytes, ..Retention::default() },
            closed: false,
            body: stored.into(),
            fork: None,
            numbered: true,
            trimmed_bytes: 0,
            attributes: None,
        };
        match self.cluster.submit(&Op::Create(create)).await? {
            Reply::Created(created) => Ok((created.new, created.tail)),
            _ => Err(Error::OutcomeUnknown),
        }
    }

    /// Reads everything after an offset, or without one the whole log. The leader confirms that nothing is missing.
    ///
    /// # Errors
    /// Those of the group, such as [`Error::OffsetGone`] for an offset that was trimmed or is of an earlier log.
    pub(crate) async fn read(&self, after: Option<Offset>) -> Result<LogPart, Error> {
        let mut page = self.read_page(after).await?;
        let mut stored = page.stored.to_vec();

        while !page.is_last {
            page = self.read_page(Some(page.next())).await?;
            stored.extend_from_slice(&page.stored);
        }

        Ok(LogPart { stored, next: page.next() })
    }

    /// The first page of that.
    ///
    /// # Errors
    /// Those of [`InternalLog::read`].
    pub(crate) async fn read_page(&self, after: Option<Offset>) -> Result<LogPage, Error> {
        let request = |target| RangeRequest {
            target,
            from: after.map_or(ReadFrom::Start, ReadFrom::At),
            until: None,
            bytes_max: PAGE_BYTES_MAX,
            within_bytes: None,
            with_records: false,
            touch: false,
            applied_is_enough: false,
        };
        let (_, range) = self.cluster.read(&self.key, None, request).await?;
        let info = range.info.confirmed().ok_or(Error::Unavailable)?;

        let stored = pieces::join(&range.pieces);
        let start = Offset(range.next.0.saturating_sub(stored.len() as u64));
        Ok(LogPage { stream: info.id, start, stored, is_last: range.next >= info.tail })
    }

    /// Waits until this incarnation of the log has records after an offset. Returns how far it goes at least.
    ///
    /// # Errors
    /// Those of the group.
    pub(crate) async fn await_more(&self, stream: StreamId, after: Offset) -> Result<Offset, Error> {
        let mut tail = self.cluster.tail(&self.key, stream, after, false, false, None).await?;

        while let Some(event) = tail.events.next().await {
            let bytes = event.map_err(|status| from_status(&status))?.data.len() as u64;
            if bytes > 0 {
                return Ok(Offset(after.0 + bytes));
            }
        }

        Err(Error::Unavailable)
    }

    /// Appends records if the log ends at `expected`. Returns its new end.
    ///
    /// # Errors
    /// [`Error::OffsetMismatch`] if another gateway was faster, and those of the group.
    pub(crate) async fn append(&self, stored: Vec<u8>, expected: Offset) -> Result<Offset, Error> {
        self.submit_append(stored, Some(expected)).await
    }

    /// Appends records wherever the log ends.
    ///
    /// # Errors
    /// Those of the group.
    pub(crate) async fn append_at_end(&self, stored: Vec<u8>) -> Result<Offset, Error> {
        self.submit_append(stored, None).await
    }

    async fn submit_append(&self, stored: Vec<u8>, expected_offset: Option<Offset>) -> Result<Offset, Error> {
        let append = Append {
            key: self.key.clone(),
            content_type: Some(json()),
            body: Bytes::from(stored),
            close: false,
            producer: None,
            stream_seq: None,
            expected_offset,
            expected_check: Check::NONE,
        };
        match self.cluster.submit(&Op::Append(append)).await? {
            Reply::Appended(appended) => Ok(appended.tail),
            _ => Err(Error::OutcomeUnknown),
        }
    }

    /// Removes the records before an offset, except in a [companion](InternalLog::companion).
    ///
    /// # Errors
    /// Those of the group.
    pub(crate) async fn trim(&self, to: Offset) -> Result<(), Error> {
        if self.key.name.is_companion() {
            return Ok(());
        }
        self.cluster.submit(&Op::Trim(Trim { key: self.key.clone(), to, cut: None })).await.map(drop)
    }

    /// Deletes the log.
    ///
    /// # Errors
    /// Those of the group.
    pub(crate) async fn delete(&self) -> Result<(), Error> {
        self.cluster.submit(&Op::Delete(self.key.clone())).await.map(drop)
    }
}

/// What a register needs of a log, so that tests can replace it. See the methods of [`InternalLog`].
pub(crate) trait Log {
    /// How messages for operators name it.
    fn name(&self) -> String;
    async fn create(&self, stored: Vec<u8>, max_bytes: Option<u64>) -> Result<(bool, Offset), Error>;
    async fn read(&self, after: Option<Offset>) -> Result<LogPart, Error>;
    async fn append(&self, stored: Vec<u8>, expected: Offset) -> Result<Offset, Error>;
    async fn trim(&self, to: Offset) -> Result<(), Error>;
}

impl Log for InternalLog {
    fn name(&self) -> String {
        self.key.to_string()
    }

    async fn create(&self, stored: Vec<u8>, max_bytes: Option<u64>) -> Result<(bool, Offset), Error> {
        InternalLog::create(self, stored, max_bytes).await
    }

    async fn read(&self, after: Option<Offset>) -> Result<LogPart, Error> {
        InternalLog::read(self, after).await
    }

    async fn append(&self, stored: Vec<u8>, expected: Offset) -> Result<Offset, Error> {
        InternalLog::append(self, stored, expected).await
    }

    async fn trim(&self, to: Offset) -> Result<(), Error> {
        InternalLog::trim(self, to).await
    }
}

fn json() -> ContentType {
    ContentType::parse("application/json")
}
