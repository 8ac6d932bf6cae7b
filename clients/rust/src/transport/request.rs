//! One request and its response, and the encoding of paths.

use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::{Error, Offset};

/// The characters that are encoded in a query or a segment of a path, and in a whole path.
const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const PATH: &AsciiSet = &SEGMENT.remove(b'/');

/// The path of the default bucket in the protocol.
pub(crate) const MOUNT: &str = "/v1/stream";

/// Whether a request may be sent again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repeat {
    /// Yes: it changes nothing.
    Read,
    /// Yes: a second time has no further effect.
    Idempotent,
    /// Only if the first attempt was certainly not applied.
    Never,
}

/// One request.
#[derive(Debug, Clone)]
pub struct Request {
    /// The method.
    pub method: Method,
    /// The path at the server, with its query. If the address of the client names a bucket, `/v1/stream/` stands for it.
    pub path: String,
    /// Headers. The client adds its token, unless there is an `authorization`.
    pub headers: Vec<(&'static str, String)>,
    /// The body.
    pub body: Bytes,
    /// Whether the request may be sent again.
    pub repeat: Repeat,
    /// An error response with one of these headers counts as a success.
    pub wanted: &'static [&'static str],
}

impl Request {
    /// A request without headers and body.
    pub fn new(method: Method, path: String, repeat: Repeat) -> Request {
        Request { method, path, headers: Vec::new(), body: Bytes::new(), repeat, wanted: &[] }
    }

    /// Whether the request does not use the token of the client.
    pub(crate) fn has_own_token(&self) -> bool {
        self.headers.iter().any(|(name, _)| *name == "authorization")
    }

    /// Whether it is the append of a producer, and not only its question for the epoch.
    pub(crate) fn is_append(&self) -> bool {
        self.repeat != Repeat::Read && self.headers.iter().any(|(name, _)| *name == "producer-id")
    }
}

/// A response that counts as a success.
#[derive(Debug, Clone)]
pub struct Response {
    /// The status.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The whole body.
    pub body: Bytes,
}

impl Response {
    /// A header, if it is text.
    pub fn header(&self, name: &str) -> Option<&str> {
        text(&self.headers, name)
    }

    /// The offset to continue at.
    ///
    /// # Errors
    /// If the response has none.
    pub fn next_offset(&self) -> Result<Offset, Error> {
        next_offset(&self.headers)
    }

    /// Whether a header is `true`.
    pub fn is(&self, name: &str) -> bool {
        is(&self.headers, name)
    }

    /// Checks the response to a `DELETE`, which has no header that only a gateway would send.
    pub(crate) fn deleted(self) -> Result<Response, Error> {
        if self.status == StatusCode::NO_CONTENT { Ok(self) } else { Err(Error::foreign(self.status)) }
    }
}

pub(crate) fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

pub(crate) fn is(headers: &HeaderMap, name: &str) -> bool {
    text(headers, name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// Whether a successful response is a web page, and neither a stream nor a snapshot that contains HTML.
pub(crate) fn is_web_page(headers: &HeaderMap) -> bool {
    text(headers, "content-type").is_some_and(|value| value.starts_with("text/html"))
        && !["stream-next-offset", "stream-snapshot-offset"].iter().any(|name| headers.contains_key(*name))
}

/// The values of headers that are present.
pub(crate) fn present(
    headers: impl IntoIterator<Item = (&'static str, Option<String>)>,
) -> Vec<(&'static str, String)> {
    headers.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

pub(crate) fn next_offset(headers: &HeaderMap) -> Result<Offset, Error> {
    let offset = text(headers, "stream-next-offset").map(Offset::from);
    offset.ok_or_else(|| Error::malformed("the response has no Stream-Next-Offset header: check the URL"))
}

/// Encodes a value for a query, or for one segment of a path.
pub fn encoded(text: &str) -> String {
    utf8_percent_encode(text, SEGMENT).to_string()
}

/// The path of a stream; without a bucket, in the default one.
pub fn path_of(bucket: Option<&str>, name: &str) -> String {
    let name = utf8_percent_encode(name, PATH);
    match bucket {
        Some(bucket) => format!("/{bucket}/{name}"),
        None => format!("{MOUNT}/{name}"),
    }
}
