//! Sends one request to a receiver: looks up its host, checks all addresses, and connects to one of these.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST, RETRY_AFTER, USER_AGENT};
use http::{HeaderName, HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use tokio::time::{Instant, timeout, timeout_at};
use ursula_common::Millis;
use ursula_tls::Connector;

use crate::network::{Network, Socket};
use crate::target::{Policy, Target, Unsafe};

const SIGNATURE: HeaderName = HeaderName::from_static("webhook-signature");
/// Time limit for the look-up of a host at registration.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for each connection attempt, so that the next address gets a chance.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The largest answer that is read.
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// What a receiver gets.
pub struct Message<'a> {
    /// JSON.
    pub body: Bytes,
    /// The header `Webhook-Signature`.
    pub signature: &'a str,
    /// The header `Authorization`, which is secret.
    pub authorization: Option<&'a str>,
}

/// What a receiver answered to a webhook that it accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// The work is done.
    Done,
    /// The receiver works, and will report to the callback URL.
    Accepted,
}

/// Why a webhook was not delivered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// The URL or its host is not allowed any more.
    #[error("the URL cannot be used: {0}")]
    Unsafe(#[from] Unsafe),
    /// There was no connection.
    #[error("no connection to {target}: {reason}")]
    Unreachable {
        /// Host and port.
        target: String,
        /// The reason.
        reason: String,
    },
    /// The answer is not a success.
    #[error("{target} answered {status}")]
    Refused {
        /// Host and port.
        target: String,
        /// The status with its name.
        status: StatusCode,
        /// Its header `Retry-After`.
        retry_after: Option<String>,
    },
    /// There was no complete answer.
    #[error("no complete answer from {target}: {reason}")]
    Lost {
        /// Host and port.
        target: String,
        /// The reason.
        reason: String,
    },
}

impl SendError {
    /// Whether the receiver refused the request because of its size.
    pub fn is_too_large(&self) -> bool {
        matches!(self, SendError::Refused { status: StatusCode::PAYLOAD_TOO_LARGE, .. })
    }

    /// How long the receiver wants to be left alone. It names seconds or a date.
    pub fn retry_after(&self, now: Millis) -> Option<Duration> {
        match self {
            SendError::Refused { retry_after, .. } => {
                let text = retry_after.as_deref()?.trim();
                let until = || httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok();
                let left = || until()?.checked_sub(Duration::from_millis(now.0));
                text.parse().ok().map(Duration::from_secs).or_else(left)
            }
            SendError::Unsafe(_) | SendError::Unreachable { .. } | SendError::Lost { .. } => None,
        }
    }

    /// A short name for metrics.
    pub fn name(&self) -> &'static str {
        match self {
            SendError::Unsafe(_) => "unsafe",
            SendError::Unreachable { .. } => "unreachable",
            SendError::Refused { .. } => "refused",
            SendError::Lost { .. } => "lost",
        }
    }
}

/// The body of an answer. Other members are ignored.
#[derive(Deserialize)]
struct AnswerBody {
    done: bool,
}

/// Sends webhooks. Cheap to clone.
#[derive(Clone)]
pub struct Sender {
    policy: Arc<Policy>,
    network: Arc<dyn Network>,
    tls: Connector,
}

impl Sender {
    /// A sender that verifies receivers with `tls`.
    pub fn new(policy: Policy, network: Arc<dyn Network>, tls: Connector) -> Sender {
        Sender { policy: Arc::new(policy), network, tls }
    }

    /// Checks the URL of a new subscription, and looks up its host.
    ///
    /// # Errors
    /// The rule that it breaks.
    pub async fn check(&self, url: &str) -> Result<(), Unsafe> {
        let target = self.policy.check(url)?;
        let late = || Unsafe::Unknown { host: target.host.clone(), reason: "there is no answer in time".to_owned() };
        timeout(LOOKUP_TIMEOUT, self.addresses(&target)).await.unwrap_or_else(|_| Err(late())).map(drop)
    }

    /// Sends a message, and reads the answer, all within `limit`. Redirects are failures.
    ///
    /// # Errors
    /// Why the receiver has not accepted the webhook. It may have received it.
    pub async fn send(&self, url: &str, message: Message<'_>, limit: Duration) -> Result<Answer, SendError> {
        let target = self.policy.check(url)?;
        let deadline = Instant::now() + limit;
        let late = |_| format!("nothing within {} s", limit.as_secs_f32());
        let unreachable = |reason| SendError::Unreachable { target: target.to_string(), reason };
        let socket = timeout_at(deadline, self.connect(&target)).await.map_err(|at| unreachable(late(at)))??;
        let lost = |reason| SendError::Lost { target: target.to_string(), reason };
        let asked = timeout_at(deadline, ask(socket, &target, message)).await;
        asked.map_err(|at| lost(late(at)))?
    }

    /// The addresses of a host, if all of them are allowed.
    async fn addresses(&self, target: &Target) -> Result<Vec<SocketAddr>, Unsafe> {
        let unknown = |error: io::Error| Unsafe::Unknown { host: target.host.clone(), reason: error.to_string() };
        let addresses = self.network.resolve(&target.host, target.port).await.map_err(unknown)?;
        self.policy.admit(target, &addresses)?;
        Ok(addresses)
    }

    /// A connection to the first address that accepts one. The host is not looked up again.
    async fn connect(&self, target: &Target) -> Result<Socket, SendError> {
        let mut reason = String::new();
        for address in self.addresses(target).await? {
            let connected = match timeout(CONNECT_TIMEOUT, self.network.connect(address)).await {
                Ok(Ok(socket)) if target.is_encrypted => match self.tls.connect(&target.host, socket).await {
                    Ok(socket) => Ok(Box::new(socket) as Socket),
                    Err(error) => Err(ursula_tls::explain(&error)),
                },
                Ok(Ok(socket)) => Ok(socket),
                Ok(Err(error)) => Err(error.to_string()),
                Err(_) => Err(format!("no connection within {} s", CONNECT_TIMEOUT.as_secs())),
            };
            match connected {
                Ok(socket) => return Ok(socket),
                Err(problem) => reason = problem,
            }
        }
        Err(SendError::Unreachable { target: target.to_string(), reason })
    }
}

/// Sends the request on a connection that is used only once.
async fn ask(socket: Socket, target: &Target, message: Message<'_>) -> Result<Answer, SendError> {
    let lost = |reason: String| SendError::Lost { target: target.to_string(), reason };
    let mut request = Request::post(target.path.to_string())
        .header(HOST, &target.authority)
        .header(USER_AGENT, "ursula")
        .header(CONTENT_TYPE, "application/json")
        .header(ACCEPT, "application/json")
        .header(CONNECTION, "close")
        .header(SIGNATURE, message.signature)
        .body(Full::new(message.body))
        .map_err(|error| lost(error.to_string()))?;
    if let Some(secret) = message.authorization {
        let mut value = HeaderValue::from_bytes(secret.as_bytes()).map_err(|error| lost(error.to_string()))?;
        value.set_sensitive(true);
        request.headers_mut().insert(AUTHORIZATION, value);
    }

    let (mut sender, connection) =
        http1::handshake(TokioIo::new(socket)).await.map_err(|error| lost(error.to_string()))?;
    let answer = async move {
        let response = sender.send_request(request).await.map_err(|error| lost(error.to_string()))?;
        read(response, target).await
    };
    tokio::pin!(answer);
    // The connection makes progress only while it is polled. Its end is no reason to stop: the answer may be complete.
    tokio::select! {
        answered = &mut answer => answered,
        _ = connection => answer.await,
    }
}

async fn read(response: Response<Incoming>, target: &Target) -> Result<Answer, SendError> {
    let (head, body) = response.into_parts();
    if !head.status.is_success() {
        let retry_after = head.headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()).map(str::to_owned);
        return Err(SendError::Refused { target: target.to_string(), status: head.status, retry_after });
    }
    match Limited::new(body, ANSWER_BYTES_MAX).collect().await {
        Ok(body) => {
            let is_done = serde_json::from_slice(&body.to_bytes()).is_ok_and(|AnswerBody { done }| done);
            Ok(if is_done { Answer::Done } else { Answer::Accepted })
        }
        // The receiver has accepted the webhook, and says more than it has to.
        Err(error) if error.is::<LengthLimitError>() => Ok(Answer::Accepted),
        Err(error) => Err(SendError::Lost { target: target.to_string(), reason: error.to_string() }),
    }
}

#[cfg(test)]
mod tests;
