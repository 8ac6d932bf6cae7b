//! Several appends in one request. This is only a shortcut: the caller sends what it has not stored as plain appends, which
//! have the retries and the errors.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Method;
use serde::{Deserialize, Serialize};

use crate::transport::request::{Repeat, Request, path_of};
use crate::{Client, Offset};

/// The most lines of a request.
pub const LINES_MAX: usize = 1000;
/// A longer append gains nothing from sharing a request.
pub const LINE_BYTES_MAX: usize = 64 << 10;
/// Proxies often limit a body to 1 MB.
const REQUEST_BYTES_MAX: usize = 512 << 10;

/// An append. It has a producer, so a second copy has no effect.
#[derive(Debug, Clone, Serialize)]
pub struct Line<'a> {
    /// The name of the stream.
    pub stream: &'a str,
    /// The type of the body.
    pub content_type: &'a str,
    /// The body.
    #[serde(rename = "base64", serialize_with = "in_base64")]
    pub body: Bytes,
    /// The producer.
    pub producer: LineProducer<'a>,
    /// The offset at which the stream must end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub if_match: Option<String>,
}

/// The values of the headers `Producer-Id`, `Producer-Epoch` and `Producer-Seq`.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct LineProducer<'a> {
    /// Its id.
    pub id: &'a str,
    /// Its epoch.
    pub epoch: u64,
    /// The number of the append.
    pub seq: u64,
}

/// What became of some lines.
#[derive(Debug, Clone, Default)]
pub struct StoredLines {
    /// An offset after each of the first lines, as far as they are known to be stored.
    pub offsets: Vec<Offset>,
    /// Whether further lines may be stored.
    pub is_uncertain: bool,
    /// Whether the request as a whole was refused for good, for example by a proxy.
    pub is_unsupported: bool,
}

#[derive(Deserialize)]
struct LineResult {
    next_offset: Option<Offset>,
    error: Option<LineError>,
}

#[derive(Deserialize)]
struct LineError {
    retry: String,
}

impl Client {
    /// Sends as many of the first lines as fit into one request, once. The server applies them in their order, and none after one
    /// that has failed.
    pub async fn append_lines<'a>(&self, lines: impl IntoIterator<Item = Line<'a>>) -> StoredLines {
        let (body, count) = body_of(lines);
        let path = format!("{}?order=lines", path_of(self.named_bucket(), "__ds/append"));
        let headers = vec![("content-type", "application/x-ndjson".to_owned())];
        let request = Request { headers, body, ..Request::new(Method::POST, path, Repeat::Idempotent) };

        match self.transport().hedged().without_retries().send(&request).await {
            Ok(response) => stored_lines(&response.body, count),
            Err(error) => StoredLines {
                offsets: Vec::new(),
                is_uncertain: error.may_be_applied(),
                is_unsupported: error.status().is_some() && !error.is_temporary() && !error.may_be_applied(),
            },
        }
    }
}

/// The body of a request, and the number of its lines.
fn body_of<'a>(lines: impl IntoIterator<Item = Line<'a>>) -> (Bytes, usize) {
    let (mut body, mut count) = (Vec::new(), 0);

    for line in lines.into_iter().take(LINES_MAX) {
        let length = body.len();
        serde_json::to_writer(&mut body, &line).expect("texts and numbers are valid in JSON");
        body.push(b'\n');

        if count > 0 && body.len() > REQUEST_BYTES_MAX {
            body.truncate(length);
            break;
        }
        count += 1;
    }
    (body.into(), count)
}

fn stored_lines(response: &[u8], count: usize) -> StoredLines {
    let results: Result<Vec<LineResult>, _> = serde_json::Deserializer::from_slice(response).into_iter().collect();
    let Some(results) = results.ok().filter(|results| results.len() == count) else {
        return StoredLines { offsets: Vec::new(), is_uncertain: true, is_unsupported: true };
    };

    let stored = results.iter().take_while(|result| result.error.is_none());
    let offsets: Vec<Offset> = stored.map_while(|result| result.next_offset.clone()).collect();

    // A temporary refusal can follow a copy that a proxy has sent.
    let is_final = |result: &LineResult| result.error.as_ref().is_some_and(|error| error.retry == "no");
    let is_uncertain = !results[offsets.len()..].iter().all(is_final);

    StoredLines { offsets, is_uncertain, is_unsupported: false }
}

fn in_base64<S: serde::Serializer>(body: &Bytes, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&STANDARD.encode(body))
}
