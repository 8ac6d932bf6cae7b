//! The attributes of a stream: their header, and the requests that read and change them.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response};
use ursula_common::verb::{Op, PatchAttributes};
use ursula_common::{AttributePatch, Attributes, StreamKey};

use crate::headers::{self, CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_MATCH, STREAM_ATTRIBUTES};
use crate::response::{self, JSON, NO_STORE, expose};
use crate::{ProtocolError, status};

/// The head of a request that changes attributes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PatchParts {
    /// The stream.
    pub key: StreamKey,
    expected_tag: Option<u64>,
}

impl PatchParts {
    pub(crate) fn parse(key: StreamKey, headers: &HeaderMap) -> Result<PatchParts, ProtocolError> {
        headers::check_length(headers)?;
        let parse = |text: &str| {
            // A proxy that compresses a response makes its tag weak.
            let text = text.strip_prefix("W/").unwrap_or(text);
            let tag = u64::from_str_radix(text.trim_matches('"'), 16).ok().filter(|tag| etag(*tag) == text);
            tag.ok_or_else(|| headers::invalid(IF_MATCH, "must be one ETag of the attributes, with its quotes"))
        };
        let condition = headers::single(headers, IF_MATCH)?.filter(|text| *text != "*");
        Ok(PatchParts { key, expected_tag: condition.map(parse).transpose()? })
    }

    /// Makes the verb. The body may begin with a byte order mark.
    ///
    /// # Errors
    /// [`ProtocolError::InvalidAttributes`].
    pub fn into_op(self, body: &[u8]) -> Result<Op, ProtocolError> {
        let patch = AttributePatch::parse(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body))?;
        Ok(Op::PatchAttributes(PatchAttributes { key: self.key, patch, expected_tag: self.expected_tag }))
    }
}

/// The attributes in the head of a create request.
pub(crate) fn in_header(headers: &HeaderMap) -> Result<Option<Attributes>, ProtocolError> {
    let mut values = headers.get_all(STREAM_ATTRIBUTES).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(ProtocolError::RepeatedHeader(STREAM_ATTRIBUTES));
    }
    first(value.as_bytes())
}

/// The attributes of a new stream.
pub(crate) fn first(json: &[u8]) -> Result<Option<Attributes>, ProtocolError> {
    let attributes = Attributes::default().patched(&AttributePatch::parse(json)?);
    let attributes = attributes.map_err(|_| ProtocolError::AttributesTooLarge)?;
    Ok(Some(attributes).filter(|attributes| attributes.as_str() != Attributes::NONE))
}

/// Says what became of the attributes in a create request, if it had any.
pub fn confirm(request: &HeaderMap, is_new: bool, response: &mut HeaderMap) {
    if request.contains_key(STREAM_ATTRIBUTES) {
        response.insert(STREAM_ATTRIBUTES, HeaderValue::from_static(if is_new { "stored" } else { "ignored" }));
        expose(response, STREAM_ATTRIBUTES.as_str());
    }
}

/// The attributes of a stream.
pub fn found(attributes: &Attributes) -> Response<Bytes> {
    let mut response = response::new(status::OK, Bytes::copy_from_slice(attributes.as_str().as_bytes()));
    response.headers_mut().extend([(CONTENT_TYPE, JSON), (CACHE_CONTROL, NO_STORE), (ETAG, etag(attributes.tag()))]);
    response
}

/// The attributes are changed, and have this tag.
pub fn patched(tag: u64) -> Response<Bytes> {
    let mut response = response::new(status::NO_CONTENT, Bytes::new());
    response.headers_mut().insert(ETAG, etag(tag));
    response
}

fn etag(tag: u64) -> HeaderValue {
    HeaderValue::try_from(format!("\"{tag:016x}\"")).expect("digits and quotes are valid in a header")
}
