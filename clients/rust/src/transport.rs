//! Connections to one gateway, with or without TLS. Retries requests if that is safe.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Method, Version};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{Builder, Client};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::ClientConfig;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::address::{Address, Root};
use crate::error::{Refusal, Retry, code};
use crate::request::{Repeat, Request, Response, is_web_page};
use crate::token::Tokens;
use crate::{Error, ErrorKind, tls};

/// Timeout of a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of a response, longer than that of a long poll at the server.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// The largest response that is read as a whole: a page and one record, with an escape of JSON for each byte.
const RESPONSE_BYTES_MAX: usize = 128 << 20;
/// The largest backoff of the first retry, which doubles each time, and that of any retry.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// An HTTP/2 connection is probed after this time without a response, and given up after this time without an answer.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

type HttpClient = Arc<Client<HttpsConnector<HttpConnector>, Full<Bytes>>>;

/// How a transport behaves.
pub(crate) struct Options {
    pub(crate) tls: ClientConfig,
    pub(crate) tokens: Tokens,
    /// How long a request is retried.
    pub(crate) patience: Duration,
    /// The same for connections to a server that has never responded.
    pub(crate) first_patience: Duration,
}

/// A client for one gateway. Cheap to clone; clones share connections.
#[derive(Debug, Clone)]
pub(crate) struct Transport {
    client: HttpClient,
    keeps_order: bool,
    retries: bool,
    patience: Duration,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    address: Address,
    /// Known after the first request.
    root: OnceLock<Root>,
    tls: ClientConfig,
    tokens: Tokens,
    first_patience: Duration,
    /// Whether the gateway has ever responded.
    has_responded: AtomicBool,
    /// A client with one HTTP/2 connection; `Some(None)` if the gateway does not speak HTTP/2.
    in_order: Mutex<Option<Option<HttpClient>>>,
}

/// Why an attempt failed.
#[derive(Debug)]
enum AttemptError {
    /// The request was not sent.
    Unreachable(String),
    /// There is no token, so the request was not sent.
    NoToken(String),
    /// The request was sent, and no complete response arrived.
    Lost(String),
    /// No retry helps: TLS has failed, or the address is not that of a gateway.
    Final(Error),
    /// The request cannot be sent.
    Invalid(String),
    /// The server responded with an error.
    Refused(Box<Refusal>),
}

/// What to do after a failed attempt.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    /// Wait at least this long, and beside that for the backoff.
    Retry(Duration),
    /// Send the request again at once with a new token.
    Renew,
    Fail,
}

/// Takes what the caller needs from a response.
type Take<T> = fn(http::Response<Incoming>) -> BoxFuture<'static, Result<T, AttemptError>>;

impl Transport {
    pub(crate) fn new(address: Address, options: Options) -> Transport {
        let Options { tls, tokens, patience, first_patience } = options;
        let client = client(Client::builder(TokioExecutor::new()), &tls, false);
        let (has_responded, in_order) = (AtomicBool::new(false), Mutex::default());
        let shared = Shared { address, root: OnceLock::new(), tls, tokens, first_patience, has_responded, in_order };
        Transport { client, keeps_order: false, retries: true, patience, shared: Arc::new(shared) }
    }

    /// A transport that retries without a time limit.
    pub(crate) fn patient(&self) -> Transport {
        Transport { patience: Duration::MAX, ..self.clone() }
    }

    /// A transport whose caller retries. It still replaces a refused token.
    pub(crate) fn without_retries(&self) -> Transport {
        Transport { retries: false, ..self.clone() }
    }

    /// A transport that uses one HTTP/2 connection, on which requests arrive in the order in which they were sent. `None` if the
    /// gateway does not serve `path` over HTTP/2.
    pub(crate) async fn in_order(&self, path: &str) -> Option<Transport> {
        let mut known = self.shared.in_order.lock().await;
        let with = |client| Transport { client, keeps_order: true, ..self.clone() };
        if let Some(known) = &*known {
            return known.clone().map(with);
        }
        let mut builder = Client::builder(TokioExecutor::new());
        // With TLS, the version is negotiated.
        builder.http2_only(self.base().starts_with("http:"));
        let transport = with(client(builder, &self.shared.tls, true));
        let token = self.shared.tokens.get(None, self.patience).await.ok()?;
        let url = self.root().await.ok()?.url_of(path);
        let request = Request::new(Method::HEAD, path.to_owned(), Repeat::Read);
        // A failure may be temporary, so it is not remembered.
        let response =
            timeout(CONNECT_TIMEOUT, transport.attempt(&url, &request, token.as_deref())).await.ok()?.ok()?;
        let is_http2 = response.version() == Version::HTTP_2;
        *known = Some(is_http2.then(|| transport.client.clone()));
        is_http2.then_some(transport)
    }

    /// The URL of the gateway.
    pub(crate) fn base(&self) -> &str {
        &self.shared.address.url
    }

    /// The bucket that the address names. May ask the server.
    pub(crate) async fn bucket(&self) -> Result<Option<Arc<str>>, Error> {
        Ok(self.root().await?.bucket.clone())
    }

    /// The URL of the gateway without the bucket that the address names. May ask the server.
    pub(crate) async fn server(&self) -> Result<&str, Error> {
        Ok(&self.root().await?.url)
    }

    async fn root(&self) -> Result<&Root, Error> {
        if let Some(root) = self.shared.root.get() {
            return Ok(root);
        }
        let probe = |url: String| {
            let request = Request::new(Method::GET, String::new(), Repeat::Read);
            async move { self.persist(&url, &request, whole).await }
        };
        // Requests that begin together each ask: the first may be that of a reader that is no longer polled. The box keeps this
        // rare work out of the future of every request.
        let root = Box::pin(self.shared.address.resolve(probe)).await?;
        Ok(self.shared.root.get_or_init(|| root))
    }

    /// Whether requests arrive in the order in which they were sent.
    pub(crate) fn keeps_order(&self) -> bool {
        self.keeps_order
    }

    /// Sends a request, with retries, and reads the whole response.
    pub(crate) async fn send(&self, request: &Request) -> Result<Response, Error> {
        let url = self.root().await?.url_of(&request.path);
        self.persist(&url, request, whole).await
    }

    /// Sends a request, with retries, and returns when the response begins.
    pub(crate) async fn open(&self, request: &Request) -> Result<http::Response<Incoming>, Error> {
        let url = self.root().await?.url_of(&request.path);
        self.persist(&url, request, |response| Box::pin(async { Ok(response) })).await
    }

    /// Sends a request once, and returns any response.
    pub(crate) async fn send_once(&self, request: &Request, patience: Duration) -> Result<Response, Error> {
        let once = async {
            let url = self.root().await.map_err(AttemptError::Final)?.url_of(&request.path);
            let token = self.shared.tokens.get(None, patience).await.map_err(AttemptError::NoToken)?;
            whole(self.attempt(&url, request, token.as_deref()).await?).await
        };
        let late = || AttemptError::Lost(format!("no response within {} s", patience.as_secs()));
        let sent = timeout(patience, once).await.unwrap_or_else(|_| Err(late()));
        sent.map_err(|error| self.error(error, false))
    }

    async fn persist<T>(&self, url: &str, request: &Request, take: Take<T>) -> Result<T, Error> {
        let begin = Instant::now();
        let (mut retries, mut uncertain, mut refused) = (0, false, None);
        loop {
            let (token, error) = match self.shared.tokens.get(refused.as_deref(), self.patience).await {
                Ok(token) => match self.once(url, request, token.as_deref(), take).await {
                    Ok(taken) => return Ok(taken),
                    Err(error) => (token, error),
                },
                Err(why) => (None, AttemptError::NoToken(why)),
            };
            uncertain |= error.may_be_applied() && request.repeat != Repeat::Read;
            let can_renew = self.shared.tokens.can_renew() && refused.is_none() && !request.has_own_token();
            match error.next(request.repeat, can_renew) {
                Next::Renew => refused = Some(token.unwrap_or_default()),
                Next::Retry(least) => {
                    let pause = backoff(retries, rand::random()).max(least);
                    if !self.retries || begin.elapsed() + pause > self.patience_after(&error) {
                        return Err(self.error(error, uncertain));
                    }
                    sleep(pause).await;
                    (retries, refused) = (retries + 1, None);
                }
                Next::Fail => return Err(self.error(error, uncertain)),
            }
        }
    }

    fn patience_after(&self, error: &AttemptError) -> Duration {
        self.patience(matches!(error, AttemptError::Unreachable(_)))
    }

    /// How long a request is retried. `is_unreachable`: its last attempt got no connection.
    pub(crate) fn patience(&self, is_unreachable: bool) -> Duration {
        let may_be_wrong = is_unreachable && !self.shared.has_responded.load(Ordering::Relaxed);
        if may_be_wrong { self.patience.min(self.shared.first_patience) } else { self.patience }
    }

    async fn once<T>(
        &self,
        url: &str,
        request: &Request,
        token: Option<&str>,
        take: Take<T>,
    ) -> Result<T, AttemptError> {
        let once = async {
            let response = self.attempt(url, request, token).await?;
            if response.status().is_success() && is_web_page(response.headers()) {
                return Err(AttemptError::Final(Error::foreign(response.status())));
            }
            if response.status().is_success()
                || request.wanted.iter().any(|name| response.headers().contains_key(*name))
            {
                return take(response).await;
            }
            let Response { status, headers, body } = whole(response).await?;
            Err(AttemptError::Refused(Box::new(Refusal::parse(status, headers, &body))))
        };
        let late = || AttemptError::Lost(format!("no response within {} s", RESPONSE_TIMEOUT.as_secs()));
        timeout(RESPONSE_TIMEOUT, once).await.unwrap_or_else(|_| Err(late()))
    }

    async fn attempt(
        &self,
        url: &str,
        ask: &Request,
        token: Option<&str>,
    ) -> Result<http::Response<Incoming>, AttemptError> {
        let mut request = http::Request::builder().method(&ask.method).uri(url);
        for (name, value) in &ask.headers {
            let invalid = |_| AttemptError::Invalid(format!("the header {name} contains a control character"));
            request = request.header(*name, HeaderValue::from_str(value).map_err(invalid)?);
        }
        if let Some(token) = token.filter(|_| !ask.has_own_token()) {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let request =
            request.body(Full::new(ask.body.clone())).map_err(|error| AttemptError::Invalid(error.to_string()))?;
        let response = self.client.request(request).await.map_err(|error| {
            if let Some((problem, cause)) = tls::problem(&error) {
                let message = format!("no secure connection to {} ({cause})", self.base());
                return AttemptError::Final(Error::new(ErrorKind::Tls(problem), message));
            }
            let why = root_cause(&error);
            if error.is_connect() { AttemptError::Unreachable(why) } else { AttemptError::Lost(why) }
        })?;
        self.shared.has_responded.store(true, Ordering::Relaxed);
        Ok(response)
    }

    fn error(&self, error: AttemptError, uncertain: bool) -> Error {
        let base = self.base();
        let (error, is_final) = match error {
            AttemptError::Unreachable(why) => {
                (Error::new(ErrorKind::Unreachable, format!("cannot connect to {base} ({why})")).because(why), false)
            }
            AttemptError::NoToken(why) => {
                let error = Error::new(ErrorKind::Unreachable, format!("there is no access token ({why})"));
                (error.with_code(code::TOKEN_UNAVAILABLE).because(why), false)
            }
            AttemptError::Lost(why) => {
                (Error::new(ErrorKind::Lost, format!("no complete response from {base} ({why})")).because(why), false)
            }
            AttemptError::Final(error) => (error, false),
            AttemptError::Invalid(why) => (Error::invalid(format!("the request is not valid: {why}")), true),
            AttemptError::Refused(refusal) => {
                let is_final = !refusal.hides_earlier_attempt();
                (Error::refused(*refusal), is_final)
            }
        };
        error.uncertain_if(uncertain && !is_final)
    }
}

impl AttemptError {
    /// Whether the request may have been applied.
    fn may_be_applied(&self) -> bool {
        match self {
            AttemptError::Unreachable(_)
            | AttemptError::NoToken(_)
            | AttemptError::Final(_)
            | AttemptError::Invalid(_) => false,
            AttemptError::Lost(_) => true,
            AttemptError::Refused(refusal) => matches!(refusal.retry, Retry::IfIdempotent | Retry::Unknown),
        }
    }

    /// Decides what to do next. `can_renew`: the token comes from a function that was not called since the last refusal.
    fn next(&self, repeat: Repeat, can_renew: bool) -> Next {
        let is_safe = repeat != Repeat::Never || !self.may_be_applied();
        match self {
            AttemptError::Refused(refusal) if refusal.status == http::StatusCode::UNAUTHORIZED && can_renew => {
                Next::Renew
            }
            AttemptError::Refused(refusal) if matches!(refusal.retry, Retry::No | Retry::Unknown) => Next::Fail,
            AttemptError::Final(_) | AttemptError::Invalid(_) => Next::Fail,
            AttemptError::Refused(refusal) if is_safe => Next::Retry(refusal.retry_after),
            AttemptError::Unreachable(_) | AttemptError::NoToken(_) => Next::Retry(Duration::ZERO),
            AttemptError::Lost(_) if is_safe => Next::Retry(Duration::ZERO),
            AttemptError::Lost(_) | AttemptError::Refused(_) => Next::Fail,
        }
    }
}

/// The time before a retry: between half of a maximum and the maximum, so that clients do not come back all at once. `random` is
/// at least 0 and less than 1.
pub(crate) fn backoff(retries: u32, random: f64) -> Duration {
    let most = BACKOFF_MIN.saturating_mul(1 << retries.min(16)).min(BACKOFF_MAX);
    most.mul_f64(0.5 + random / 2.0)
}

fn client(mut builder: Builder, tls: &ClientConfig, is_in_order: bool) -> HttpClient {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
    tcp.set_nodelay(true);
    let https = HttpsConnectorBuilder::new().with_tls_config(tls.clone()).https_or_http();
    builder.timer(TokioTimer::new()).pool_timer(TokioTimer::new());
    // All requests share the connection, also those that repeat what a dead connection has lost.
    builder.http2_keep_alive_interval(PROBE_INTERVAL).http2_keep_alive_timeout(PROBE_TIMEOUT);
    let https = match is_in_order {
        true => https.enable_all_versions().wrap_connector(tcp),
        false => https.enable_http1().wrap_connector(tcp),
    };
    Arc::new(builder.build(https))
}

fn whole(response: http::Response<Incoming>) -> BoxFuture<'static, Result<Response, AttemptError>> {
    Box::pin(async {
        let (head, body) = response.into_parts();
        let body = collect(body, RESPONSE_BYTES_MAX).await.map_err(AttemptError::Lost)?;
        Ok(Response { status: head.status, headers: head.headers, body })
    })
}

/// Reads a whole body.
pub(crate) async fn collect(body: Incoming, bytes_max: usize) -> Result<Bytes, String> {
    let collected = Limited::new(body, bytes_max).collect().await;
    collected.map(|body| body.to_bytes()).map_err(|error| error.to_string())
}

/// The innermost error, which is the most specific one.
fn root_cause(error: &dyn std::error::Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

#[cfg(test)]
mod tests;
