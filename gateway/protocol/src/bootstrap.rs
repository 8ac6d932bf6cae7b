//! The response with a snapshot and everything after it, as multipart or as one JSON object.
//!
//! Browsers have no parser for multipart. The JSON object has the same parts:
//!
//! ```text
//! {"snapshot":{"offset":"...","content_type":"application/json","data":{"sum":3}},
//!  "stream":{"content_type":"application/json","next":"...","data":[{"add":4}]}}
//! ```
//!
//! Data that is neither JSON nor text is in `base64` instead of `data`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use encoding_rs::{Decoder, UTF_8};
use http::Response;
use serde::Serialize;
use ursula_common::verb::SnapshotInfo;
use ursula_common::{ContentType, Lineage};

use crate::content::DataKind;
use crate::fold_name::plain_type;
use crate::headers::{CACHE_CONTROL, CONTENT_TYPE};
use crate::multipart::Multipart;
use crate::read::page::PageHead;
use crate::response::{self, JSON, NO_STORE};
use crate::snapshot::response::{page_part, snapshot_part};
use crate::{ProtocolError, query, status};

/// How many bytes are converted at a time. A multiple of three, so that base64 has no padding in between.
const CHUNK_BYTES: usize = 48 << 10;

/// The form that a client requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BootstrapForm {
    /// A part for the snapshot and one for the stream.
    Multipart,
    /// One JSON object.
    Json,
}

impl BootstrapForm {
    pub(crate) fn parse(text: Option<&str>) -> Result<BootstrapForm, ProtocolError> {
        let mut form = BootstrapForm::Multipart;
        for (name, value) in query::pairs(text) {
            let problem = match name {
                "format" if value == "json" => {
                    form = BootstrapForm::Json;
                    continue;
                }
                "format" => "must be json; omit it for a multipart response",
                // Ignored, it would return the newest snapshot.
                "before" | "at" => "is not supported here: read the snapshot, then the stream after it",
                _ => continue,
            };
            return Err(ProtocolError::InvalidQuery { name, problem });
        }
        Ok(form)
    }
}

/// Writes the response.
#[derive(Debug)]
pub enum Bootstrap {
    /// See [`BootstrapForm::Multipart`].
    Multipart(Multipart),
    /// See [`BootstrapForm::Json`].
    Json(JsonParts),
}

/// Writes the JSON object.
#[derive(Debug, Default)]
pub struct JsonParts {
    has_snapshot: bool,
    content: Content,
}

/// How the bytes of a part become JSON.
#[derive(Default)]
enum Content {
    /// They are valid JSON.
    #[default]
    Json,
    /// They are JSON, but strings may have invalid UTF-8.
    Unchecked(Decoder),
    Text(Decoder),
    /// The bytes that do not make up three yet.
    Base64(Vec<u8>),
}

impl std::fmt::Debug for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.field())
    }
}

#[derive(Serialize)]
struct SnapshotHead<'a> {
    offset: String,
    content_type: &'a str,
}

#[derive(Serialize)]
struct StreamHead<'a> {
    content_type: &'a str,
    next: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    closed: bool,
}

impl Bootstrap {
    /// Starts a response. `random` must be drawn for it; see [`Multipart::new`].
    pub fn new(form: BootstrapForm, random: u128) -> Bootstrap {
        match form {
            BootstrapForm::Multipart => Bootstrap::Multipart(Multipart::new(random)),
            BootstrapForm::Json => Bootstrap::Json(JsonParts::default()),
        }
    }

    /// The head of the response.
    pub fn response(&self) -> Response<()> {
        match self {
            Bootstrap::Multipart(multipart) => multipart.response(()),
            Bootstrap::Json(_) => {
                let mut response = response::new(status::OK, ());
                response.headers_mut().insert(CONTENT_TYPE, JSON);
                response.headers_mut().insert(CACHE_CONTROL, NO_STORE);
                response
            }
        }
    }

    /// Whether the caller must find out if the content of a snapshot is really JSON.
    pub fn needs_check(&self, info: &SnapshotInfo) -> bool {
        matches!(self, Bootstrap::Json(_)) && info.content_type.is_json()
    }

    /// Begins the snapshot, which must come first. `is_json` is the result of the check.
    pub fn snapshot(&mut self, info: &SnapshotInfo, lineage: &Lineage, is_json: bool) -> Bytes {
        match self {
            Bootstrap::Multipart(multipart) => multipart.part(&snapshot_part(info, lineage)),
            Bootstrap::Json(json) => {
                let content_type = info.content_type.as_str();
                let head = SnapshotHead { offset: lineage.show(info.at).to_string(), content_type };
                json.has_snapshot = true;
                let content = match Content::of(&info.content_type) {
                    Content::Json if is_json => Content::Unchecked(UTF_8.new_decoder_without_bom_handling()),
                    Content::Json => Content::Base64(Vec::new()),
                    content => content,
                };
                json.begin("{\"snapshot\":", &head, content)
            }
        }
    }

    /// Begins the stream, which must come last. It has all stored bytes between the offsets of `head`.
    pub fn stream(&mut self, head: &PageHead) -> Bytes {
        match self {
            Bootstrap::Multipart(multipart) => multipart.part(&page_part(head)),
            Bootstrap::Json(json) => {
                let content_type = plain_type(&head.content_type);
                let start = match json.has_snapshot {
                    true => json.finish() + ",\"stream\":",
                    false => "{\"snapshot\":null,\"stream\":".to_owned(),
                };
                let next = head.lineage.show(head.next).to_string();
                let head_of_stream = StreamHead { content_type, next, closed: head.closed };
                json.begin(&start, &head_of_stream, Content::of(&head.content_type))
            }
        }
    }

    /// Takes bytes of the current part from the front of `content`, as many as are converted at a time.
    pub fn content(&mut self, content: &mut Bytes) -> Bytes {
        match self {
            Bootstrap::Multipart(_) | Bootstrap::Json(JsonParts { content: Content::Json, .. }) => {
                std::mem::take(content)
            }
            Bootstrap::Json(json) => {
                let chunk = content.split_to(CHUNK_BYTES.min(content.len()));
                json.content.convert(&chunk, false).into()
            }
        }
    }

    /// The end of the body.
    pub fn end(&mut self) -> Bytes {
        match self {
            Bootstrap::Multipart(multipart) => multipart.end(),
            Bootstrap::Json(json) => (json.finish() + "}").into(),
        }
    }
}

impl JsonParts {
    fn begin(&mut self, start: &str, head: &impl Serialize, content: Content) -> Bytes {
        let head = serde_json::to_string(head).expect("texts are always valid in JSON");
        let head = head.strip_suffix('}').unwrap_or(&head);
        let text = format!("{start}{head},\"{}\":{}", content.field(), content.quote());
        self.content = content;
        text.into()
    }

    fn finish(&mut self) -> String {
        let rest = self.content.convert(&[], true);
        format!("{rest}{}}}", self.content.quote())
    }
}

impl Content {
    fn of(content_type: &ContentType) -> Content {
        match DataKind::of(content_type) {
            DataKind::Json => Content::Json,
            DataKind::Text => Content::Text(UTF_8.new_decoder_without_bom_handling()),
            DataKind::Converted(encoding) => Content::Text(encoding.new_decoder_without_bom_handling()),
            DataKind::Base64 => Content::Base64(Vec::new()),
        }
    }

    fn field(&self) -> &'static str {
        match self {
            Content::Json | Content::Unchecked(_) | Content::Text(_) => "data",
            Content::Base64(_) => "base64",
        }
    }

    fn quote(&self) -> &'static str {
        match self {
            Content::Json | Content::Unchecked(_) => "",
            Content::Text(_) | Content::Base64(_) => "\"",
        }
    }

    fn convert(&mut self, bytes: &[u8], is_end: bool) -> String {
        match self {
            // Sent unchanged.
            Content::Json => String::new(),
            Content::Unchecked(decoder) => decode(decoder, bytes, is_end),
            Content::Text(decoder) => {
                let text = serde_json::to_string(&decode(decoder, bytes, is_end)).unwrap_or_default();
                text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or_default().to_owned()
            }
            Content::Base64(rest) => {
                rest.extend_from_slice(bytes);
                let whole = if is_end { rest.len() } else { rest.len() / 3 * 3 };
                let text = STANDARD.encode(&rest[..whole]);
                rest.drain(..whole);
                text
            }
        }
    }
}

/// Decodes text that can end within a character. Invalid bytes are replaced.
fn decode(decoder: &mut Decoder, bytes: &[u8], is_end: bool) -> String {
    let mut text = String::with_capacity(decoder.max_utf8_buffer_length(bytes.len()).unwrap_or_default());
    let (_, read, _) = decoder.decode_to_string(bytes, &mut text, is_end);
    assert_eq!(read, bytes.len(), "invariant: there is room for everything");
    text
}

#[cfg(test)]
mod tests;
