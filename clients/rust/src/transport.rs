//! Sends requests to one server, with or without TLS. Retries and hedges them if that is safe. The folder also has what every
//! request needs: addresses, tokens, errors and offsets.

pub(crate) mod address;
mod connector;
pub(crate) mod content;
pub(crate) mod error;
pub(crate) mod exact;
mod hedge;
pub(crate) mod offset;
pub(crate) mod order;
mod persist;
mod policy;
mod pools;
pub(crate) mod position;
pub(crate) mod request;
mod retry;
mod silence;
mod sleep;
pub(crate) mod time;
pub(crate) mod tls;
pub(crate) mod token;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Method, Version};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use rustls::ClientConfig;
use tokio::sync::Mutex;
use tokio::time::timeout;

use self::address::{Address, Root};
use self::connector::CONNECT_TIMEOUT;
use self::error::{Refusal, code};
pub(crate) use self::hedge::{GRACE, Hedger};
pub(crate) use self::policy::Permit;
pub(crate) use self::pools::peer;
use self::pools::{Pools, Protocol, Route};
use self::request::{Repeat, Request, Response, is_web_page};
use self::retry::AttemptError;
pub(crate) use self::retry::{Retries, quick_retries};
pub(crate) use self::silence::Silence;
pub(crate) use self::sleep::SleepWatch;
use self::token::Tokens;
use crate::{Error, ErrorKind};

/// How long a connection is retried if the server has never responded: the address may be wrong.
const FIRST_PATIENCE: Duration = Duration::from_secs(5);
/// The largest response that is read as a whole: a page and one record, with an escape of JSON for each byte.
const RESPONSE_BYTES_MAX: usize = 128 << 20;

/// How a transport behaves.
pub(crate) struct Options {
    pub(crate) tls: ClientConfig,
    pub(crate) tokens: Tokens,
    /// How long a request is retried.
    pub(crate) patience: Duration,
    /// The same for connections to a server that has never responded, if the program has chosen it.
    pub(crate) first_patience: Option<Duration>,
}

/// A client for one gateway. Cheap to clone; clones share connections.
#[derive(Debug, Clone)]
pub(crate) struct Transport {
    protocol: Protocol,
    mode: Mode,
    retries: bool,
    patience: Duration,
    is_follower: bool,
    renews_ttl: bool,
    shared: Arc<Shared>,
}

/// The kind of requests that a transport sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Plain,
    Hedged,
    LongPoll,
    /// Event streams: hedged, with quick retries after 503, and on a new connection after an alarm.
    Live {
        after_alarm: bool,
    },
}

#[derive(Debug)]
struct Shared {
    address: Address,
    /// Known after the first request.
    root: OnceLock<Root>,
    hedger: Hedger,
    tokens: Tokens,
    first_patience: Option<Duration>,
    /// Whether the gateway has ever responded.
    has_responded: AtomicBool,
    /// `None` until a writer has asked.
    speaks_http2: Mutex<Option<bool>>,
}

/// Takes what the caller needs from a response.
type Take<T> = fn(http::Response<Incoming>) -> BoxFuture<'static, Result<T, AttemptError>>;

impl Transport {
    pub(crate) fn new(address: Address, options: Options) -> Transport {
        let Options { tls, tokens, patience, first_patience } = options;
        let hedger = Hedger::new(Pools::new(&tls, !address.url.starts_with("http:")));
        let shared = Shared {
            address,
            root: OnceLock::new(),
            hedger,
            tokens,
            first_patience,
            has_responded: AtomicBool::new(false),
            speaks_http2: Mutex::default(),
        };
        Transport {
            protocol: Protocol::Http1,
            mode: Mode::Plain,
            retries: true,
            patience,
            is_follower: false,
            renews_ttl: true,
            shared: Arc::new(shared),
        }
    }

    /// A transport for requests that are safe to repeat and normally quick. An overdue one gets a copy.
    pub(crate) fn hedged(&self) -> Transport {
        self.hedged_if(true)
    }

    pub(crate) fn hedged_if(&self, is_hedged: bool) -> Transport {
        Transport { mode: if is_hedged { Mode::Hedged } else { Mode::Plain }, ..self.clone() }
    }

    /// A transport for long polls that are safe to repeat. They start again after evidence of a dead gateway.
    pub(crate) fn long_polling(&self) -> Transport {
        Transport { mode: Mode::LongPoll, ..self.clone() }
    }

    /// A transport that opens an event stream.
    pub(crate) fn live(&self, after_alarm: bool) -> Transport {
        Transport { mode: Mode::Live { after_alarm }, ..self.clone() }
    }

    pub(crate) fn hedger(&self) -> &Hedger {
        &self.shared.hedger
    }

    pub(crate) fn watch_sleeps(&self) -> SleepWatch {
        self.hedger().pools.sleeps.watch()
    }

    /// A transport for a live reader, which may begin while the server is down.
    pub(crate) fn following(&self) -> Transport {
        Transport { is_follower: true, ..self.clone() }
    }

    /// A transport that retries without a time limit.
    pub(crate) fn patient(&self) -> Transport {
        Transport { patience: Duration::MAX, ..self.clone() }
    }

    /// A transport whose reads do not renew the time to live of streams.
    pub(crate) fn without_renewal(&self) -> Transport {
        Transport { renews_ttl: false, ..self.clone() }
    }

    /// A transport whose caller retries. It still replaces a refused token.
    pub(crate) fn without_retries(&self) -> Transport {
        Transport { retries: false, ..self.clone() }
    }

    /// A transport that uses one HTTP/2 connection, on which requests arrive in the order in which they were sent. `None` if the
    /// gateway does not serve `path` over HTTP/2.
    pub(crate) async fn in_order(&self, path: &str) -> Option<Transport> {
        let mut known = self.shared.speaks_http2.lock().await;
        let transport = Transport { protocol: Protocol::Http2, ..self.clone() };
        if let Some(speaks_http2) = *known {
            return speaks_http2.then_some(transport);
        }
        let token = self.shared.tokens.get(None, self.patience).await.ok()?;
        let url = self.root().await.ok()?.url_of(path);
        let request = Request::new(Method::HEAD, path.to_owned(), Repeat::Read);
        let send = |route| self.attempt(route, &url, &request, token.as_deref());
        let probe = self.hedger().race(&request, self.hedger().pools.shared(Protocol::Http2), send);
        // A failure may be temporary, so it is not remembered.
        let response = timeout(CONNECT_TIMEOUT, probe).await.ok()?.ok()?;
        let is_http2 = response.version() == Version::HTTP_2;
        *known = Some(is_http2);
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
            async move { self.hedged().persist(&url, &request, whole).await }
        };
        // Requests that begin together each ask: the first may be that of a reader that is no longer polled. The box keeps this
        // rare work out of the future of every request.
        let root = Box::pin(self.shared.address.resolve(probe)).await?;
        Ok(self.shared.root.get_or_init(|| root))
    }

    /// Whether requests arrive in the order in which they were sent.
    pub(crate) fn keeps_order(&self) -> bool {
        self.protocol == Protocol::Http2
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
            whole(self.attempt(self.route(false), &url, request, token.as_deref()).await?).await
        };
        let late = || AttemptError::Lost(format!("no response within {} s", patience.as_secs()));
        let sent = timeout(patience, once).await.unwrap_or_else(|_| Err(late()));
        sent.map_err(|error| self.error(error, false))
    }

    /// How long a request is retried. `is_unreachable`: its last attempt got no connection.
    pub(crate) fn patience(&self, is_unreachable: bool) -> Duration {
        let first_patience = self.shared.first_patience.or((!self.is_follower).then_some(FIRST_PATIENCE));
        match first_patience {
            Some(first_patience) if is_unreachable && !self.has_responded() => self.patience.min(first_patience),
            _ => self.patience,
        }
    }

    fn has_responded(&self) -> bool {
        self.shared.has_responded.load(Ordering::Relaxed)
    }

    fn route(&self, needs_new_connection: bool) -> Arc<Route> {
        let pools = &self.hedger().pools;
        // The pool of HTTP/2 has dropped its only connection then, and the retries share the next.
        if needs_new_connection && !self.keeps_order() {
            pools.fresh(self.protocol)
        } else {
            pools.shared(self.protocol)
        }
    }

    /// Sends a request and its copies, without retries.
    async fn once<T, F>(
        &self,
        request: &Request,
        route: Arc<Route>,
        mut send: impl FnMut(Arc<Route>) -> F + Send,
        take: Take<T>,
    ) -> Result<T, AttemptError>
    where
        F: Future<Output = Result<http::Response<Incoming>, AttemptError>> + Send,
    {
        self.hedger().count_request();
        let response = match self.mode {
            Mode::Plain => send(route).await?,
            Mode::LongPoll => self.hedger().long_poll(route, send).await?,
            Mode::Hedged | Mode::Live { .. } => self.hedger().race(request, route, send).await?,
        };
        take(response).await
    }

    /// An attempt for which an error response is an error.
    async fn checked_attempt(
        &self,
        route: Arc<Route>,
        url: &str,
        request: &Request,
        token: Option<&str>,
    ) -> Result<http::Response<Incoming>, AttemptError> {
        let response = self.attempt(route.clone(), url, request, token).await?;
        if response.status().is_success() && is_web_page(response.headers()) {
            return Err(AttemptError::Final(Error::foreign(response.status())));
        }
        if response.status().is_success() || request.wanted.iter().any(|name| response.headers().contains_key(*name)) {
            return Ok(response);
        }
        let Response { status, headers, body } = whole(response).await?;
        let refusal = Refusal::parse(status, headers, &body);
        let error = AttemptError::Refused(Box::new(refusal));
        if error.blames_gateway() {
            self.hedger().pools.leave(&route);
        }
        Err(error)
    }

    async fn attempt(
        &self,
        route: Arc<Route>,
        url: &str,
        ask: &Request,
        token: Option<&str>,
    ) -> Result<http::Response<Incoming>, AttemptError> {
        let mut request = http::Request::builder().method(&ask.method).uri(url);
        for (name, value) in &ask.headers {
            let invalid = |_| AttemptError::Invalid(format!("the header {name} contains a control character"));
            request = request.header(*name, HeaderValue::from_bytes(value.as_bytes()).map_err(invalid)?);
        }
        if !self.renews_ttl {
            request = request.header("stream-renew", "false");
        }
        if let Some(token) = token.filter(|_| !ask.has_own_token()) {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let request =
            request.body(Full::new(ask.body.clone())).map_err(|error| AttemptError::Invalid(error.to_string()))?;
        let response = self.hedger().pools.send(&route, request).await.map_err(|error| {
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
