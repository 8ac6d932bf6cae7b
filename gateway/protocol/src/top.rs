//! The busiest buckets, streams and subjects of all gateways, and their slow requests.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::Response;
use serde::Serialize;
use ursula_common::BucketName;
use ursula_common::limits::TOP_ROWS_MAX;

use crate::query::{self, invalid};
use crate::{ProtocolError, headers, response, status};

const ROWS_DEFAULT: u32 = 10;

/// A request for the tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopParts {
    /// Only this bucket.
    pub bucket: Option<BucketName>,
    /// The most rows of each table.
    pub limit: u32,
}

impl TopParts {
    pub(crate) fn parse(text: Option<&str>) -> Result<TopParts, ProtocolError> {
        let bucket = query::single(text, "bucket")?.as_deref().map(BucketName::parse).transpose()?;

        let limit = match query::single(text, "limit")?.as_deref().map(headers::digits) {
            None => ROWS_DEFAULT,
            Some(Some(rows)) if (1..=TOP_ROWS_MAX as u64).contains(&rows) => rows as u32,
            Some(_) => return Err(invalid("limit", "must be a number from 1 to 50")),
        };
        Ok(TopParts { bucket, limit })
    }
}

/// The tables. Each begins with the busiest row, or with the latest request.
#[derive(Debug, Serialize)]
pub struct Top {
    /// The sum of all buckets that the client has asked for, also of those without a row.
    pub total: Load,
    /// Their rows have no name.
    pub buckets: Vec<Row>,
    /// By the names of streams.
    pub streams: Vec<Row>,
    /// By the subjects of access tokens.
    pub subjects: Vec<Row>,
    /// Those of the last minutes.
    pub slow: Vec<SlowRequest>,
}

/// The load of a bucket, or of something in it.
#[derive(Debug, Serialize)]
pub struct Row {
    /// The bucket.
    pub bucket: String,
    /// The stream or the subject.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Its load.
    #[serde(flatten)]
    pub load: Load,
}

/// Rates of the last seconds.
#[derive(Debug, Serialize)]
pub struct Load {
    /// Each line of an append to many streams counts as one.
    pub requests_per_second: f64,
    /// In the bodies of requests.
    pub received_bytes_per_second: u64,
    /// In the bodies of responses.
    pub sent_bytes_per_second: u64,
    /// Open event streams.
    pub readers: u64,
}

/// A request that took longer than it should.
#[derive(Debug, Serialize)]
pub struct SlowRequest {
    /// When it ended, as in RFC 3339.
    pub time: String,
    /// Its bucket.
    pub bucket: String,
    /// Its stream, if the request has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<String>,
    /// As in the metrics.
    pub operation: String,
    /// Absent if the client left before the response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<u32>,
    /// In its body.
    pub received_bytes: u64,
    /// In the body of its response.
    pub sent_bytes: u64,
    /// The sum of the phases.
    pub took_ms: u64,
    /// The phases that took any time.
    pub phases_ms: BTreeMap<String, u64>,
    /// Its `X-Request-Id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
}

impl Top {
    /// The response.
    pub fn response(&self) -> Response<Bytes> {
        response::json(status::OK, self)
    }
}
