//! Reads a key set from the address of an identity provider.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, HOST, USER_AGENT};
use http::uri::{Authority, Scheme};
use http::{Request, Uri};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use ursula_tls::{Connector, explain};

/// Time limit for an answer.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The largest key set.
const BYTES_MAX: usize = 1 << 20;

/// The address of a key set.
pub(super) struct KeyAddress {
    uri: Uri,
    authority: Authority,
    /// `None` for an address of this machine without TLS.
    tls: Option<Connector>,
}

/// Without the query and a user, which may be secret.
impl fmt::Display for KeyAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = self.authority.as_str().rsplit('@').next().unwrap_or_default();
        write!(f, "{}://{host}{}", self.uri.scheme_str().unwrap_or_default(), self.uri.path())
    }
}

impl KeyAddress {
    /// Checks an address, and loads the authorities of this machine for it.
    ///
    /// # Errors
    /// A sentence that names the address.
    pub(super) fn parse(text: &str) -> Result<KeyAddress, String> {
        let uri = check(text)?;
        let authority = uri.authority().cloned().ok_or("token_keys or token_providers: a URL has no host")?;
        let tls = match uri.scheme() == Some(&Scheme::HTTPS) {
            true => Some(Connector::of_machine(&[b"http/1.1"])?),
            false => None,
        };
        Ok(KeyAddress { uri, authority, tls })
    }

    /// The bytes of the key set.
    ///
    /// # Errors
    /// The reason in words.
    pub(super) async fn fetch(&self) -> Result<Bytes, String> {
        let fetched = timeout(TIMEOUT, self.connect_and_ask()).await;
        fetched.unwrap_or_else(|_| Err(format!("no answer within {} s", TIMEOUT.as_secs())))
    }

    async fn connect_and_ask(&self) -> Result<Bytes, String> {
        let host = self.authority.host().trim_matches(['[', ']']);
        let port = self.authority.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let socket = TcpStream::connect((host, port)).await.map_err(|error| error.to_string())?;
        match &self.tls {
            None => self.ask(socket).await,
            Some(tls) => self.ask(tls.connect(host, socket).await.map_err(|error| explain(&error))?).await,
        }
    }

    async fn ask<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(&self, socket: S) -> Result<Bytes, String> {
        let failed = |error: hyper::Error| error.to_string();
        let (mut sender, connection) = http1::handshake(TokioIo::new(socket)).await.map_err(failed)?;
        let path = self.uri.path_and_query().map_or("/", |path| path.as_str());
        let request = Request::get(path)
            .header(HOST, self.authority.as_str())
            .header(ACCEPT, "application/json")
            // Firewalls in front of identity providers refuse requests without one.
            .header(USER_AGENT, "ursula")
            .body(Empty::<Bytes>::new())
            .map_err(|error| error.to_string())?;
        // The connection ends when this drops the sender.
        let answer = async move {
            let response = sender.send_request(request).await.map_err(failed)?;
            if !response.status().is_success() {
                return Err(format!("the answer is {}", response.status()));
            }
            let body = Limited::new(response.into_body(), BYTES_MAX).collect().await;
            body.map(|body| body.to_bytes()).map_err(|error| error.to_string())
        };
        tokio::join!(answer, connection).0
    }
}

/// Checks an address of keys. Without TLS, anybody on the way could replace the keys.
///
/// # Errors
/// A sentence that names the address.
pub(crate) fn check(text: &str) -> Result<Uri, String> {
    let (whole, text) = (text, text.split('?').next().unwrap_or_default());
    let uri: Uri =
        whole.parse().map_err(|error| format!("token_keys or token_providers: {text} is not a URL: {error}"))?;
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    match uri.scheme_str() {
        Some("https") => Ok(uri),
        Some("http") if is_local => Ok(uri),
        Some("http") => Err(format!(
            "token_keys or token_providers: {text} must begin with https://: others could replace the keys"
        )),
        _ => Err(format!("token_keys or token_providers: {text} is neither a file nor an https URL")),
    }
}

#[cfg(test)]
mod tests;
