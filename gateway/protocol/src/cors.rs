//! Cross-origin requests of web pages: <https://fetch.spec.whatwg.org/#http-cors-protocol>.

mod hosts;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response};
use ursula_common::host;

use crate::headers::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_ALLOW_PRIVATE_NETWORK, ACCESS_CONTROL_MAX_AGE,
    ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_PRIVATE_NETWORK, CROSS_ORIGIN_RESOURCE_POLICY, HOST, ORIGIN,
    REFERER, SEC_FETCH_SITE, VARY,
};
use crate::response::{self, TRUE};
use crate::{ProtocolError, status};
pub use hosts::AllowedHosts;

const ALLOWED_METHODS: HeaderValue = HeaderValue::from_static("GET, POST, PUT, PATCH, DELETE, HEAD, OPTIONS");
/// For preflight requests that do not list their headers.
const ALLOWED_HEADERS: HeaderValue = HeaderValue::from_static(
    "content-type, content-encoding, authorization, if-none-match, if-match, last-event-id, stream-seq, stream-ttl, \
     stream-expires-at, stream-retention-max-age, stream-retention-max-bytes, stream-retention-snapshot, stream-closed, \
     stream-expected-offset, stream-forked-from, stream-fork-offset, stream-fork-sub-offset, producer-id, \
     producer-epoch, producer-seq, content-digest, repr-digest, bucket-ack, bucket-public, bucket-max-streams, \
     bucket-max-bytes, bucket-max-requests-per-second, bucket-max-bytes-per-second, bucket-max-readers, traceparent, \
     bucket-keep-deleted, bucket-default-ttl, x-request-id",
);
const MAX_AGE_SECONDS: u32 = 86_400;

/// The origins whose pages may use this server. Origins that are listed by name may send credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cors {
    /// Whether `*` allows all other origins.
    is_open: bool,
    /// The text before and after the `*` of each listed origin, or the whole origin and `None`.
    named: Vec<(String, Option<String>)>,
    /// See [`Cors::with_own_pages`].
    allows_own: bool,
    /// See [`Cors::local`].
    is_local: bool,
}

impl Default for Cors {
    fn default() -> Self {
        Cors { is_open: true, named: Vec::new(), allows_own: false, is_local: false }
    }
}

/// What a request says about its origin. The response headers depend on it.
#[derive(Debug, Default)]
pub struct RequestOrigin {
    origin: Option<HeaderValue>,
    is_named: bool,
    /// Whether it comes from an allowed page of the server itself.
    is_own: bool,
    /// Whether a page that is not allowed may be loading the response as an image or a script, which needs no `Origin`.
    is_embedded: bool,
    asks_for_private_network: bool,
}

impl Cors {
    /// For a server without access tokens: allows the pages of this machine, and the server's own. The latter is safe only
    /// together with [`AllowedHosts`].
    pub fn local() -> Cors {
        Cors { is_open: false, is_local: true, ..Cors::default() }
    }

    /// Parses the setting `allowed_origins`. Each entry is an origin such as `https://example.com`, with at most one
    /// `*` for a part of the host or for the port, or `*` alone.
    ///
    /// # Errors
    /// Names the first invalid entry.
    pub fn parse(origins: &[String]) -> Result<Cors, String> {
        let mut cors = Cors { is_open: false, ..Cors::default() };
        for origin in origins {
            if origin == "*" {
                cors.is_open = true;
                continue;
            }
            let host = origin.split_once("://").map(|(_, host)| host).unwrap_or_default();
            let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"/?#@,".contains(&byte);
            if host.is_empty() || !host.bytes().all(is_plain) || origin.matches('*').count() > 1 {
                return Err(format!(
                    "allowed_origins: {origin} is not an origin: write it like https://example.com, https://*.example.com or *"
                ));
            }
            let origin = origin.to_ascii_lowercase();
            cors.named.push(match origin.split_once('*') {
                Some((before, after)) => (before.to_owned(), Some(after.to_owned())),
                None => (origin, None),
            });
        }
        Ok(cors)
    }

    /// Sets whether pages of the server's own origin may make changes, which is safe only if no stream can be such a page.
    ///
    /// The browser says so in `Sec-Fetch-Site`, which it sends only over HTTPS and to loopback hosts. A comparison of `Origin`
    /// with `Host` would also admit a foreign name that resolves to this server (DNS rebinding).
    #[must_use]
    pub fn with_own_pages(self, allows_own: bool) -> Cors {
        Cors { allows_own, ..self }
    }

    /// Reads the origin of a request; `None` if responses do not depend on the origin.
    pub fn origin(&self, request: &HeaderMap) -> Option<RequestOrigin> {
        if self.is_open && self.named.is_empty() {
            return None;
        }

        if crate::headers::are_common(request) {
            return Some(RequestOrigin::default());
        }

        let text = |name: HeaderName| request.get(name)?.to_str().ok();
        let (origin, site) = (text(ORIGIN), text(SEC_FETCH_SITE));
        let is_of_host = |origin: &str| origin.split_once("://").is_some_and(|(_, name)| Some(name) == text(HOST));
        let is_own = |origin| match site {
            Some("same-origin") => self.allows_own || self.is_local,
            _ => self.is_local && is_of_host(origin),
        };

        Some(RequestOrigin {
            origin: request.get(ORIGIN).cloned(),
            is_named: origin.is_some_and(|origin| self.names(origin)),
            is_own: origin.is_some_and(is_own),
            is_embedded: self.is_local && site == Some("cross-site") && !text(REFERER).is_some_and(is_local_url),
            asks_for_private_network: request.contains_key(ACCESS_CONTROL_REQUEST_PRIVATE_NETWORK),
        })
    }

    /// Refuses a change from an origin that is not allowed. A browser sends a simple POST without a preflight request.
    ///
    /// # Errors
    /// [`ProtocolError::OriginNotAllowed`].
    pub fn check(&self, method: &Method, request: &RequestOrigin) -> Result<(), ProtocolError> {
        let is_allowed =
            self.is_open || request.is_named || request.is_own || request.origin.is_none() || method.is_safe();
        if is_allowed { Ok(()) } else { Err(ProtocolError::OriginNotAllowed) }
    }

    fn names(&self, origin: &str) -> bool {
        if self.is_local {
            return is_local_url(origin);
        }

        let origin = origin.to_ascii_lowercase();
        let is_part = |part: &str| {
            !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte))
        };
        self.named.iter().any(|(before, after)| match after {
            None => origin == *before,
            Some(after) => {
                let part = origin.strip_prefix(before.as_str()).and_then(|rest| rest.strip_suffix(after.as_str()));
                part.is_some_and(is_part)
            }
        })
    }

    /// Adds the CORS headers to a response.
    pub fn apply(&self, request: RequestOrigin, response: &mut HeaderMap) {
        response.append(VARY, HeaderValue::from_static("origin"));
        if request.is_embedded {
            response.insert(CROSS_ORIGIN_RESOURCE_POLICY, HeaderValue::from_static("same-origin"));
        }

        match request.origin {
            Some(origin) if request.is_named => {
                response.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
                response.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, TRUE);
                if request.asks_for_private_network {
                    response.insert(ACCESS_CONTROL_ALLOW_PRIVATE_NETWORK, TRUE);
                }
            }
            _ if self.is_open => {}
            _ => _ = response.remove(ACCESS_CONTROL_ALLOW_ORIGIN),
        }
    }
}

fn is_local_url(url: &str) -> bool {
    host::of_url(url).is_some_and(host::is_local)
}

/// The response to a preflight request, which allows all headers that the page lists.
pub fn preflight(request: &HeaderMap) -> Response<Bytes> {
    let mut response = response::new(status::NO_CONTENT, Bytes::new());
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, ALLOWED_METHODS);
    headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, requested(request).unwrap_or(ALLOWED_HEADERS));
    headers.insert(ACCESS_CONTROL_MAX_AGE, MAX_AGE_SECONDS.into());
    headers.insert(VARY, HeaderValue::from_static("access-control-request-headers"));
    response
}

/// The headers that a preflight request lists; `None` if one of them is invalid.
fn requested(request: &HeaderMap) -> Option<HeaderValue> {
    let lists = request.get_all(ACCESS_CONTROL_REQUEST_HEADERS).iter().map(|list| list.to_str().ok());
    let lists: Vec<&str> = lists.collect::<Option<_>>()?;
    let names = lists.iter().flat_map(|list| list.split(',')).map(str::trim).filter(|name| !name.is_empty());
    let names: Vec<HeaderName> = names.map(|name| name.parse().ok()).collect::<Option<_>>()?;
    let text = names.iter().map(HeaderName::as_str).collect::<Vec<_>>().join(", ");
    HeaderValue::try_from(text).ok().filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests;
