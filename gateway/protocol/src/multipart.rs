//! Multipart bodies, as in RFC 2046.

use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, Response};

use crate::headers::{CACHE_CONTROL, CONTENT_TYPE};
use crate::response::{self, NO_STORE};
use crate::status;

/// Writes the boundaries and headers of the parts.
#[derive(Debug, Clone)]
pub struct Multipart {
    boundary: String,
    has_parts: bool,
}

impl Multipart {
    /// Starts a body. `random` must be drawn for this body, so that no part contains the boundary, by chance or on
    /// purpose.
    pub fn new(random: u128) -> Multipart {
        Multipart { boundary: format!("ursula-{random:032x}"), has_parts: false }
    }

    /// The head of the response. The parts show the present state, so caches must not store them.
    pub fn response<B>(&self, body: B) -> Response<B> {
        let mut response = response::new(status::OK, body);
        let content_type = HeaderValue::try_from(format!("multipart/mixed; boundary={}", self.boundary));
        response.headers_mut().insert(CONTENT_TYPE, content_type.expect("digits and letters are valid in a header"));
        response.headers_mut().insert(CACHE_CONTROL, NO_STORE);
        response
    }

    /// The boundary and the headers before the content of the next part.
    pub fn part(&mut self, headers: &HeaderMap) -> Bytes {
        let mut text = BytesMut::new();
        if std::mem::replace(&mut self.has_parts, true) {
            text.put_slice(b"\r\n");
        }
        text.put_slice(format!("--{}\r\n", self.boundary).as_bytes());
        for (name, value) in headers {
            text.put_slice(name.as_str().as_bytes());
            text.put_slice(b": ");
            text.put_slice(value.as_bytes());
            text.put_slice(b"\r\n");
        }
        text.put_slice(b"\r\n");
        text.freeze()
    }

    /// The boundary after the last part.
    pub fn end(&self) -> Bytes {
        format!("\r\n--{}--\r\n", self.boundary).into()
    }
}

#[cfg(test)]
mod tests;
