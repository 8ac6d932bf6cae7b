//! Sends the requests of the SDK over HTTP/1.1, perhaps through a proxy.
//!
//! The SDK's own client never reads certificates again, and cannot trust a self-signed one that is marked as an authority.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_s3::config::SharedHttpClient;
use aws_sdk_s3::config::http::{HttpRequest, HttpResponse};
use aws_sdk_s3::error::ConnectorError;
use aws_sdk_s3::primitives::SdkBody;
use aws_smithy_runtime_api::client::connection::{CaptureSmithyConnection, ConnectionMetadata};
use aws_smithy_runtime_api::client::http::{HttpConnector, HttpConnectorFuture, SharedHttpConnector, http_client_fn};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{TryFutureExt as _, TryStreamExt as _, stream};
use http::Uri;
use http::uri::Scheme;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector as TcpConnector, capture_connection};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_io_timeout::TimeoutWriter;
use tower::util::BoxCloneSyncService;
use tower::{ServiceExt as _, service_fn};
use ursula_tls::Connector;

use crate::store::Movement;

/// Time limit for a connection, with its tunnel and its TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A connection ends if the server takes no bytes for this time. hyper would otherwise keep it, and the body, even after the
/// request was given up.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
/// A body is sent in pieces of this size, and neither hyper nor the system takes much more in advance. So the next piece is
/// asked for when the line has carried one.
const PIECE_BYTES: usize = 64 << 10;
const PROTOCOLS: &[&[u8]] = &[b"http/1.1"];

type BoxError = Box<dyn Error + Send + Sync>;
type Connecting = BoxFuture<'static, Result<Socket, BoxError>>;
type Pool = Client<BoxCloneSyncService<Uri, TokioIo<Socket>, BoxError>, SdkBody>;
type Socket = Box<dyn Stream>;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

impl Connection for Socket {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

/// Opens connections to the store, and to the services that give credentials.
pub(super) struct Transport {
    tcp: TcpConnector,
    /// An error if the machine has no certificates. Only `https` needs them.
    tls: Result<Connector, String>,
    proxy: Matcher,
}

/// Why a TLS handshake failed, in words.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct HandshakeError(String);

impl Transport {
    /// Follows the variables of the AWS tools. As there, `AWS_CA_BUNDLE` replaces the certificates of the machine.
    ///
    /// # Errors
    /// A sentence that names the invalid variable.
    pub(super) fn new(variable: impl Fn(&str) -> Option<String>) -> Result<Transport, String> {
        let tls = match variable("AWS_CA_BUNDLE") {
            Some(path) => {
                let bundle = Connector::load(PathBuf::from(path), None, PROTOCOLS);
                Ok(bundle.map_err(|reason| format!("AWS_CA_BUNDLE is not usable: {reason}"))?)
            }
            None => Connector::of_machine(PROTOCOLS),
        };

        let mut tcp = TcpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        Ok(Transport { tcp, tls, proxy: proxy(variable)? })
    }

    /// A client for the SDK, with one pool of connections.
    pub(super) fn into_client(self) -> SharedHttpClient {
        let transport = Arc::new(self);
        let connect = service_fn(move |uri| {
            let connecting = timeout(CONNECT_TIMEOUT, transport.clone().connect(uri));
            async move {
                let late = |_| format!("no connection within {} s", CONNECT_TIMEOUT.as_secs());
                connecting.await.map_err(late)?.map(TokioIo::new)
            }
        });

        let mut builder = Client::builder(TokioExecutor::new());
        builder.http1_max_buf_size(4 * PIECE_BYTES);
        let pool: Pool = builder.pool_timer(TokioTimer::new()).build(BoxCloneSyncService::new(connect));
        http_client_fn(move |settings, _| {
            let response_timeout = settings.read_timeout().unwrap_or(Duration::MAX);
            SharedHttpConnector::new(Sender { pool: pool.clone(), response_timeout })
        })
    }

    fn connect(self: Arc<Self>, uri: Uri) -> Connecting {
        let Some(proxy) = self.proxy.intercept(&uri) else { return self.connect_directly(uri) };

        let transport = self.clone();
        let to_proxy = service_fn(move |uri| transport.clone().connect_directly(uri).map_ok(TokioIo::new));
        let mut tunnel = Tunnel::new(proxy.uri().clone(), to_proxy);
        if let Some(credentials) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }

        let tunneling: Connecting = Box::pin(tunnel.oneshot(uri.clone()).map_ok(TokioIo::into_inner).err_into());
        Box::pin(async move { self.encrypt(&uri, tunneling.await?).await })
    }

    fn connect_directly(self: Arc<Self>, uri: Uri) -> Connecting {
        Box::pin(async move {
            let socket = with_write_limits(self.tcp.clone().oneshot(uri.clone()).await?.into_inner());
            if uri.scheme() != Some(&Scheme::HTTPS) {
                return Ok(socket);
            }
            self.encrypt(&uri, socket).await
        })
    }

    async fn encrypt(&self, uri: &Uri, socket: Socket) -> Result<Socket, BoxError> {
        let tls = self.tls.as_ref().map_err(|reason| HandshakeError(reason.clone()))?;
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let error = match tls.connect(host, socket).await {
            Ok(socket) => return Ok(Box::new(socket)),
            Err(error) => error,
        };

        let mut reason = format!("no TLS connection to {host}: {}", ursula_tls::explain(&error));
        if ursula_tls::is_untrusted(&error) {
            reason += "; set AWS_CA_BUNDLE to a PEM file with that certificate, or with its authority";
        }
        Err(HandshakeError(reason).into())
    }
}

#[derive(Debug)]
struct Sender {
    pool: Pool,
    /// Only providers of credentials set one. `retry.rs` has the deadlines of the store.
    response_timeout: Duration,
}

impl HttpConnector for Sender {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let (pool, response_timeout) = (self.pool.clone(), self.response_timeout);
        HttpConnectorFuture::new(async move {
            let mut request = request.try_into_http1x().map_err(|error| ConnectorError::user(error.into()))?;
            allow_closing(&mut request);

            let movement = Movement::current();
            if let Some(movement) = movement.clone() {
                request = request.map(|body| in_pieces(body, movement));
            }

            let response = timeout(response_timeout, pool.request(request)).await;
            let response = response.map_err(|error| ConnectorError::timeout(error.into()))?;
            let response = response.map_err(|error| ConnectorError::io(error.into()))?;

            let report = move |frame: &Frame<Bytes>| {
                movement.iter().zip(frame.data_ref()).for_each(|(movement, data)| movement.add(data.len()));
            };
            let response = response.map(|body| SdkBody::from_body_1_x(body.inspect_frame(report)));
            HttpResponse::try_from(response).map_err(|error| ConnectorError::other(error.into(), None))
        })
    }
}

fn with_write_limits(socket: TcpStream) -> Socket {
    // The connection works without the option, too.
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(&socket).set_tcp_notsent_lowat(2 * PIECE_BYTES as u32);

    let mut socket = TimeoutWriter::new(socket);
    socket.set_timeout(Some(WRITE_TIMEOUT));
    Box::new(Box::pin(socket))
}

/// A large body that reports each piece that the connection takes. The request has its `Content-Length` already.
fn in_pieces(body: SdkBody, movement: Movement) -> SdkBody {
    if body.bytes().is_none_or(|bytes| bytes.len() <= PIECE_BYTES) {
        return body;
    }

    let pieces = body.into_data_stream().map_ok(move |mut rest| {
        let movement = movement.clone();
        stream::iter(std::iter::from_fn(move || {
            let piece = rest.split_to(rest.len().min(PIECE_BYTES));
            movement.add(piece.len());
            (!piece.is_empty()).then_some(Ok::<_, BoxError>(Frame::data(piece)))
        }))
    });
    SdkBody::from_body_1_x(StreamBody::new(pieces.try_flatten()))
}

/// Lets the SDK close the connection after a transient error, so that the next request may reach another server.
fn allow_closing(request: &mut http::Request<SdkBody>) {
    let Some(for_sdk) = request.extensions().get::<CaptureSmithyConnection>().cloned() else { return };
    let captured = capture_connection(request);
    let close = move || captured.connection_metadata().iter().for_each(Connected::poison);
    let connection = ConnectionMetadata::builder().proxied(false).poison_fn(close).build();
    for_sdk.set_connection_retriever(move || Some(connection.clone()));
}

/// The proxy for `https` requests. Plain requests never use a proxy: they go to servers nearby, such as the metadata service of a
/// machine.
fn proxy(variable: impl Fn(&str) -> Option<String>) -> Result<Matcher, String> {
    let first = |names: [&'static str; 2]| names.into_iter().find_map(|name| Some((name, variable(name)?)));
    let Some((name, address)) = first(["https_proxy", "HTTPS_PROXY"]) else {
        return Ok(Matcher::builder().build_lossy());
    };

    // The matcher ignores an invalid address. The error leaves it out, because it may have a password.
    let url = if address.contains("://") { address } else { format!("http://{address}") };
    let is_valid = url.parse::<Uri>().is_ok_and(|url| matches!(url.scheme_str(), Some("http" | "https")));
    if !is_valid {
        return Err(format!("{name} is not a URL such as http://proxy.example.com:3128"));
    }

    let (_, exceptions) = first(["no_proxy", "NO_PROXY"]).unwrap_or_default();
    Ok(Matcher::builder().https(url).no(exceptions).build_lossy())
}
