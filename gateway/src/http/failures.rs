//! Logs each request that failed on the server side, at a limited rate, and gives responses their request ids.

use std::net::IpAddr;
use std::time::Duration;

use http::{HeaderName, HeaderValue, Method, Uri};
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;
use ursula_protocol::{Refusal, status_number};

use crate::http::origin::{Peer, TrustedProxies};

pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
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

    pub(crate) fn is_head(&self) -> bool {
        self.method == Method::HEAD
    }

    pub(crate) fn has_id(&self) -> bool {
        self.id.is_some()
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

    /// Logs a failure of the server. Returns the request id for the response, if the client sent one or the server has
    /// failed. `since` is when the request arrived.
    pub(crate) fn note(&self, request: &RequestInfo, since: Instant, refusal: Option<&Refusal>) -> Option<HeaderValue> {
        let Some(failure) = refusal.filter(|refusal| refusal.is_own_failure()) else { return request.id.clone() };
        let id = request.id.clone().unwrap_or_else(new_id);
        if let Some(left_out) = self.line() {
            warn!(
                request_id = id.to_str().unwrap_or_default(),
                client = request.client.map(tracing::field::display),
                method = %request.method,
                path = request.uri.path(),
                status = status_number(failure.status()),
                code = failure.code(),
                took_ms = since.elapsed().as_millis() as u64,
                left_out,
                "a request failed"
            );
        }
        Some(id)
    }
}

fn new_id() -> HeaderValue {
    HeaderValue::try_from(format!("{:032x}", rand::random::<u128>())).unwrap_or(HeaderValue::from_static("-"))
}

#[cfg(test)]
mod tests;
