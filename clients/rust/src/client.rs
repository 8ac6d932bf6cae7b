//! The client: the server, the access token, the certificates, and the bucket.

use std::error::Error as StdError;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderValue, Uri};
use hyper::body::Incoming;
use rustls::ClientConfig;

use crate::Error;
use crate::transport::address::Address;
use crate::transport::error::code;
use crate::transport::order::CallOrder;
use crate::transport::request::{Request, Response, encoded};
use crate::transport::tls::TlsFiles;
use crate::transport::token::{self, Tokens};
use crate::transport::{Options, Transport};

/// The bucket of `/v1/stream/`.
const DEFAULT_BUCKET: &str = "default";
/// How long a request is retried.
const PATIENCE: Duration = Duration::from_secs(300);

/// A client for the streams of one bucket. Cheap to clone; clones share connections.
#[derive(Debug, Clone)]
pub struct Client {
    transport: Transport,
    bucket: Option<Arc<str>>,
    order: Arc<CallOrder>,
    has_default_patience: bool,
}

impl Client {
    /// A client for an open server, such as `http://127.0.0.1:4437`. A path in the URL is a bucket, the prefix of a proxy, or both:
    /// the first request asks the server.
    ///
    /// # Errors
    /// If the URL is not valid, or this machine has no certificates of authorities.
    pub fn new(url: &str) -> Result<Client, Error> {
        Client::builder(url).build()
    }

    /// A client with a token or other settings.
    pub fn builder(url: &str) -> ClientBuilder {
        ClientBuilder {
            url: url.to_owned(),
            tokens: Tokens::None,
            bucket: None,
            authorities: Vec::new(),
            certificate: None,
            tls: None,
            patience: None,
            first_patience: None,
        }
    }

    /// A client for another bucket.
    #[must_use]
    pub fn bucket(&self, name: &str) -> Client {
        Client { bucket: Some(name.into()), ..self.clone() }
    }

    /// A client whose reads do not renew the `ttl` of streams, as for a report. Appends and followers at the tail still do.
    #[must_use]
    pub fn without_renewal(&self) -> Client {
        Client { transport: self.transport.without_renewal(), ..self.clone() }
    }

    /// Sends a request, with retries, and reads the whole response.
    ///
    /// # Errors
    /// The error response, or the reason why there is no response.
    pub async fn send(&self, request: &Request) -> Result<Response, Error> {
        self.transport.send(request).await
    }

    /// Sends a request, with retries, and returns when the response begins.
    ///
    /// # Errors
    /// Those of [`Client::send`].
    pub async fn open(&self, request: &Request) -> Result<http::Response<Incoming>, Error> {
        self.transport.open(request).await
    }

    /// Sends a request once, and returns a response with any status.
    ///
    /// # Errors
    /// The reason why there is no response within `patience`.
    pub async fn send_once(&self, request: &Request, patience: Duration) -> Result<Response, Error> {
        self.transport.send_once(request, patience).await
    }

    /// The URL of the server.
    pub fn url(&self) -> &str {
        self.transport.base()
    }

    /// The URL of the server without a bucket, and the name of the bucket of this client. Asks the server if the URL has a path,
    /// which can be a bucket or the prefix of a proxy.
    ///
    /// # Errors
    /// The server does not answer, or the URL is neither that of a server nor that of a bucket.
    pub async fn server_and_bucket(&self) -> Result<(String, String), Error> {
        let bucket = self.bucket_name().await?;
        Ok((self.transport.server().await?.to_owned(), bucket.as_deref().unwrap_or(DEFAULT_BUCKET).to_owned()))
    }

    pub(crate) fn transport(&self) -> &Transport {
        &self.transport
    }

    /// A client for a live reader.
    pub(crate) fn following(&self) -> Client {
        Client { transport: self.transport.following(), ..self.clone() }
    }

    /// A client that retries without a time limit.
    pub(crate) fn patient(&self) -> Client {
        Client { transport: self.transport.patient(), ..self.clone() }
    }

    /// The same, unless the program has set a patience.
    pub(crate) fn patient_by_default(self) -> Client {
        if self.has_default_patience { self.patient() } else { self }
    }

    /// A client whose caller retries.
    pub(crate) fn without_retries(&self) -> Client {
        Client { transport: self.transport.without_retries(), ..self.clone() }
    }

    pub(crate) fn order(&self) -> &CallOrder {
        &self.order
    }

    /// The bucket that the caller named beside the address.
    pub(crate) fn named_bucket(&self) -> Option<&str> {
        self.bucket.as_deref()
    }

    /// The bucket that the caller named, or else that of the address; `None` for the default one.
    pub(crate) async fn bucket_name(&self) -> Result<Option<Arc<str>>, Error> {
        if self.bucket.is_some() { Ok(self.bucket.clone()) } else { self.transport.bucket().await }
    }

    pub(crate) async fn bucket_path(&self) -> Result<String, Error> {
        Ok(format!("/{}", encoded(self.bucket_name().await?.as_deref().unwrap_or(DEFAULT_BUCKET))))
    }
}

/// Settings of a [`Client`].
#[derive(Debug)]
#[must_use]
pub struct ClientBuilder {
    url: String,
    tokens: Tokens,
    bucket: Option<Arc<str>>,
    authorities: Vec<PathBuf>,
    certificate: Option<(PathBuf, PathBuf)>,
    tls: Option<ClientConfig>,
    patience: Option<Duration>,
    first_patience: Option<Duration>,
}

impl ClientBuilder {
    /// An access token.
    pub fn token(self, token: &str) -> ClientBuilder {
        ClientBuilder { tokens: Tokens::Fixed(token::trimmed(token).to_owned()), ..self }
    }

    /// A function that returns an access token. It is called at the first request, before a JWT expires, and after the
    /// server has refused a token. If it fails, hangs or returns something else, it is called again with pauses, within
    /// the patience.
    pub fn token_from<F, R, E>(self, fetch: F) -> ClientBuilder
    where
        F: Fn() -> R + Send + Sync + 'static,
        R: Future<Output = Result<String, E>> + Send + 'static,
        E: Into<Box<dyn StdError + Send + Sync>>,
    {
        ClientBuilder { tokens: Tokens::renewed(fetch), ..self }
    }

    /// The bucket; by default that of the URL, or else of `/v1/stream/`.
    pub fn bucket(self, name: &str) -> ClientBuilder {
        ClientBuilder { bucket: Some(name.into()), ..self }
    }

    /// Trusts the authorities in this PEM file, in addition to those of this machine.
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> ClientBuilder {
        self.authorities.push(path.into());
        self
    }

    /// PEM files with the certificate of this client and its private key, for servers that require one.
    pub fn client_certificate(self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> ClientBuilder {
        ClientBuilder { certificate: Some((certificate.into(), key.into())), ..self }
    }

    /// Settings of TLS, instead of files.
    pub fn tls_config(self, config: ClientConfig) -> ClientBuilder {
        ClientBuilder { tls: Some(config), ..self }
    }

    /// How long a request is retried while the server is away or busy; 5 minutes by default. Readers that follow a stream wait
    /// without limit once the server has responded.
    pub fn patience(self, patience: Duration) -> ClientBuilder {
        ClientBuilder { patience: Some(patience), ..self }
    }

    /// How long a connection is retried if the server has never responded, so that the address may be wrong. By default that is
    /// 5 seconds, and for a live reader the whole patience.
    pub fn first_patience(self, first_patience: Duration) -> ClientBuilder {
        ClientBuilder { first_patience: Some(first_patience), ..self }
    }

    /// The client. Connections are opened by requests.
    ///
    /// # Errors
    /// If the URL is not valid, or the token or a certificate cannot be used.
    pub fn build(self) -> Result<Client, Error> {
        let base = base_url(&self.url)?;
        if matches!(&self.tokens, Tokens::Fixed(token) if !token.is_ascii() || HeaderValue::from_str(token).is_err()) {
            return Err(Error::invalid("the token cannot be sent: it must be one line of ASCII text"));
        }
        let tls = match self.tls {
            Some(tls) => tls,
            None => {
                let mut files = TlsFiles::default();
                self.authorities.iter().try_for_each(|path| files.trust(path))?;
                if let Some((certificate, key)) = &self.certificate {
                    files.identify(certificate, key)?;
                }
                files.config(base.starts_with("https:"))?
            }
        };
        let options = Options {
            tls,
            tokens: self.tokens,
            patience: self.patience.unwrap_or(PATIENCE),
            first_patience: self.first_patience,
        };
        let transport = Transport::new(Address { url: base, bucket: self.bucket.clone() }, options);
        let has_default_patience = self.patience.is_none();
        Ok(Client { transport, bucket: self.bucket, order: Arc::new(CallOrder::new()), has_default_patience })
    }
}

/// Checks a URL: `http://host:port` or `https://host`, and optionally a path.
///
/// # Errors
/// If it is something else.
pub fn base_url(url: &str) -> Result<String, Error> {
    let wrong = || {
        Error::invalid("a gateway looks like http://127.0.0.1:4437 or https://streams.example")
            .with_code(code::INVALID_ADDRESS)
    };
    let uri: Uri = url.parse().map_err(|_| wrong())?;
    let host = uri.authority().filter(|at| !at.as_str().contains('@') && !at.host().is_empty());
    match (uri.scheme_str(), host, uri.query()) {
        // The path of a request would become a part of a fragment.
        (Some("http" | "https"), Some(_), None) if !url.contains('#') => Ok(url.trim_end_matches('/').to_owned()),
        _ => Err(wrong()),
    }
}

#[cfg(test)]
mod tests;
