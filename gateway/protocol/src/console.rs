//! Requests for the files of the web console, and their responses. The gateway has the files.

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Response};

use crate::headers::{
    ACCEPT, ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE,
    CROSS_ORIGIN_OPENER_POLICY, ETAG, LOCATION, REFERRER_POLICY, VARY, X_FRAME_OPTIONS,
};
use crate::response::{self, NO_STORE};
use crate::{IfNoneMatch, status};

/// The console runs only its own scripts, calls only its own origin, and cannot turn text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
    trusted-types 'none'";

/// A request for the console.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConsoleParts {
    /// `/console`, or `/` in a browser.
    Entrance,
    /// A file.
    File {
        /// Its path below `/console/`.
        path: String,
        /// Whether the client accepts gzip.
        accepts_gzip: bool,
        /// The versions that the client has.
        if_none_match: IfNoneMatch,
    },
}

impl ConsoleParts {
    /// Parses a `GET` or `HEAD`; `None` if it is not for the console.
    pub(crate) fn parse(path: &str, headers: &HeaderMap) -> Option<ConsoleParts> {
        if path == "/console" || path == "/" && accepts(headers, ACCEPT, "text/html") {
            return Some(ConsoleParts::Entrance);
        }
        let path = path.strip_prefix("/console/")?;
        Some(ConsoleParts::File {
            path: if path.is_empty() { "index.html" } else { path }.to_owned(),
            accepts_gzip: accepts(headers, ACCEPT_ENCODING, "gzip"),
            if_none_match: IfNoneMatch::from_headers(headers),
        })
    }
}

/// Whether a header lists a value by name, with a weight above zero.
fn accepts(headers: &HeaderMap, name: HeaderName, wanted: &str) -> bool {
    let is_zero = |parameter: &str| parameter.strip_prefix("q=").is_some_and(|weight| weight.parse() == Ok(0.0_f32));
    let lists = headers.get_all(name).into_iter().filter_map(|list| list.to_str().ok());
    lists.flat_map(|list| list.split(',')).any(|item| {
        let mut parts = item.split(';').map(str::trim);
        parts.next().is_some_and(|value| value.eq_ignore_ascii_case(wanted)) && !parts.any(is_zero)
    })
}

/// A file of the console, ready to be sent.
#[derive(Debug)]
pub struct ConsoleFile {
    content_type: HeaderValue,
    /// Weak, because it stands for both codings.
    etag: HeaderValue,
    plain: Bytes,
    gzipped: Bytes,
}

impl ConsoleFile {
    /// `hash` changes with the content.
    pub fn new(path: &str, hash: u64, plain: Bytes, gzipped: Bytes) -> ConsoleFile {
        let content_type = HeaderValue::from_static(match path.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("js") => "text/javascript; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("md") => "text/plain; charset=utf-8",
            Some("svg") => "image/svg+xml",
            Some("json") => "application/json",
            _ => "application/octet-stream",
        });
        let etag =
            HeaderValue::try_from(format!("W/\"{hash:016x}\"")).expect("digits and quotes are valid in a header");
        ConsoleFile { content_type, etag, plain, gzipped }
    }

    /// The response with this file. Browsers revalidate it, so that an upgrade takes effect at the next load.
    pub fn response(&self, accepts_gzip: bool, if_none_match: &IfNoneMatch) -> Response<Bytes> {
        let is_known = if_none_match.matches(&self.etag);
        let mut response = match (is_known, accepts_gzip) {
            (true, _) => response::new(status::NOT_MODIFIED, Bytes::new()),
            (false, true) => response::new(status::OK, self.gzipped.clone()),
            (false, false) => response::new(status::OK, self.plain.clone()),
        };
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, self.content_type.clone());
        headers.insert(ETAG, self.etag.clone());
        if accepts_gzip && !is_known {
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        let fixed = [
            (CACHE_CONTROL, "no-cache"),
            (VARY, "accept-encoding"),
            (CONTENT_SECURITY_POLICY, POLICY),
            (CROSS_ORIGIN_OPENER_POLICY, "same-origin"),
            (X_FRAME_OPTIONS, "DENY"),
            (REFERRER_POLICY, "no-referrer"),
        ];
        headers.extend(fixed.map(|(name, value)| (name, HeaderValue::from_static(value))));
        response
    }
}

/// The redirect to the console. Its location is relative, so that it also works below a path of a proxy.
pub fn entrance() -> Response<Bytes> {
    let mut response = response::new(status::FOUND, Bytes::new());
    let headers = response.headers_mut();
    headers.insert(LOCATION, HeaderValue::from_static("console/"));
    headers.insert(VARY, HeaderValue::from_static("accept"));
    headers.insert(CACHE_CONTROL, NO_STORE);
    response
}
