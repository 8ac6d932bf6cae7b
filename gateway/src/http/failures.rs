//! Logs each request that failed on the server side, at a limited rate, and gives responses their request ids.

use std::net::IpAddr;
use std::time::Duration;

use http::{HeaderName, HeaderValue, Method, Response, Uri};
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;
use ursula_protocol::{ErrorCode, is_own_failure, status_number};

use crate::http::origin::{Peer, TrustedProxies};

const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// Longer request ids of clients are ignored.
const REQUEST_ID_BYTES_MAX: usize = 128;
/// Log lines in each interval. The first line of the next interval has the number of lines left out.
const LINES_MAX: u32 = 20;
const INTERVAL: Duration = Duration::from_secs(1);

/// The parts of a request that a log line needs, kept until the response is known.
pub(crate) struct RequestInfo {
    method: Method,
    uri: Uri,
    client: Option<IpAddr>,
    id: Option<HeaderValue>,
}

impl RequestInfo {
    /// Copies them from the head of a request.
    pub(crate) fn new(trusted: &TrustedProxies, peer: Option<Peer>, head: &http::request::Parts) -> RequestInfo {
        let is_plain = |id: &&HeaderValue| (1..=REQUEST_ID_BYTES_MAX).contains(&id.len()) && id.to_str().is_ok();
        RequestInfo {
            method: head.method.clone(),
            uri: head.uri.clone(),
            client: peer.map(|peer| trusted.client(peer, &head.headers)),
            id: head.headers.get(REQUEST_ID).filter(is_plain).cloned(),
        }
    }

    /// The address of the client, if it is known.
    pub(crate) fn client(&self) -> Option<IpAddr> {
        self.client
    }

    /// The request id that the client sent.
    pub(crate) fn id(&self) -> Option<&str> {
        self.id.as_ref().and_then(|id| id.to_str().ok())
    }
}

/// The failure log with its rate limit.
#[derive(Default)]
pub(crate) struct FailureLog(Mutex<LogInterval>);

#[derive(Default)]
struct LogInterval {
    since: Option<Instant>,
    lines: u32,
    left_out: u64,
}

impl FailureLog {
    /// Whether another line may be written; returns how many were left out before it.
    pub(crate) fn line(&self) -> Option<u64> {
        let mut interval = self.0.lock();
        if interval.since.is_none_or(|since| since.elapsed() >= INTERVAL) {
            interval.since = Some(Instant::now());
            interval.lines = 0;
        }
        if interval.lines == LINES_MAX {
            interval.left_out += 1;
            return None;
        }
        interval.lines += 1;
        Some(std::mem::take(&mut interval.left_out))
    }

    /// Adds the request id to a response if the client sent one or the request failed, and logs a failure. `since` is
    /// when the request arrived.
    pub(crate) fn note<B>(&self, request: RequestInfo, since: Instant, mut response: Response<B>) -> Response<B> {
        let failed = is_own_failure(response.status());
        let Some(id) = request.id.or_else(|| failed.then(new_id)) else { return response };
        if failed && let Some(left_out) = self.line() {
            warn!(
                request_id = id.to_str().unwrap_or_default(),
                client = request.client.map(tracing::field::display),
                method = %request.method,
                path = request.uri.path(),
                status = status_number(response.status()),
                code = response.extensions().get::<ErrorCode>().map(|code| code.0),
                took_ms = since.elapsed().as_millis() as u64,
                left_out,
                "a request failed"
            );
        }
        response.headers_mut().insert(REQUEST_ID, id);
        response
    }
}

fn new_id() -> HeaderValue {
    HeaderValue::try_from(format!("{:032x}", rand::random::<u128>())).unwrap_or(HeaderValue::from_static("-"))
}

#[cfg(test)]
mod tests;
