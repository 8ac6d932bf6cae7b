//! [`NodeChannel`]: a channel to a storage node, in this process or a remote one.

use std::convert::Infallible;
use std::time::Duration;

use http::HeaderValue;
use http::uri::Authority;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tower::{Service, ServiceExt};
use ursula_common::limits::MESSAGE_BYTES_MAX;
use ursula_common::{ClusterId, NodeId};

use crate::v1::node_client;
use crate::v1::node_server::{Node, NodeServer};

pub(crate) type Request = http::Request<Body>;
pub(crate) type Response = http::Response<Body>;

/// A boxed service that sends gRPC requests to one node. Cheap to clone.
pub type NodeChannel = tower::util::BoxCloneSyncService<Request, Response, ChannelError>;

/// A request did not reach the node, or its response was lost.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct ChannelError(#[from] tonic::transport::Error);

/// A client of the node service, over any channel.
pub type NodeClient = node_client::NodeClient<NodeChannel>;

/// Metadata with the cluster and the node that a request is addressed to.
pub(crate) const CLUSTER: &str = "ursula-cluster";
pub(crate) const TO: &str = "ursula-to";
/// The default port of storage nodes.
const NODE_PORT: u16 = 4438;
/// Timeout for a connection attempt, with its TLS handshake.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval of the probes on a connection with open calls; without an answer it is closed after [`KEEP_ALIVE_TIMEOUT`].
/// A suspended process keeps its connections open, so an idle tail has no other way to notice it.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// HTTP/2 flow control: a stream has room for one page of a read, a connection for several.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 32 << 20;

/// The node service with its size limits, for the listener and for [`local`].
pub fn node_server<N: Node>(node: N) -> NodeServer<N> {
    NodeServer::new(node).max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// A client with the size limits of the node service.
pub fn node_client(channel: NodeChannel) -> NodeClient {
    NodeClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// A channel to a node in this process, without a socket.
pub fn local<S>(server: S) -> NodeChannel
where
    S: Service<Request, Response = Response, Error = Infallible> + Clone + Send + Sync + 'static,
    S::Future: Send + 'static,
{
    NodeChannel::new(server.map_err(|never| match never {}))
}

/// Adds the cluster and the node to each request, so that another node at the same address refuses it.
pub fn addressed_to(channel: NodeChannel, cluster: ClusterId, node: NodeId) -> NodeChannel {
    let cluster = HeaderValue::try_from(cluster.to_string()).expect("invariant: digits are a value");
    NodeChannel::new(channel.map_request(move |mut request: Request| {
        request.headers_mut().insert(CLUSTER, cluster.clone());
        request.headers_mut().insert(TO, node.0.into());
        request
    }))
}

/// The cluster and the node that a request is addressed to, if it names them.
pub fn addressee(metadata: &MetadataMap) -> (Option<ClusterId>, Option<NodeId>) {
    let text = |key: &str| metadata.get(key)?.to_str().ok();
    (text(CLUSTER).and_then(|id| id.parse().ok()), text(TO).and_then(|id| id.parse().ok()).map(NodeId))
}

/// Checks an address for [`remote`].
///
/// # Errors
/// If `address` is not a host and a port.
pub fn check_address(address: &str) -> Result<(), ChannelError> {
    Endpoint::from_shared(format!("http://{address}"))?;
    Ok(())
}

/// Checks that the address of a node in a setting is `HOST:PORT`.
///
/// # Errors
/// A sentence that suggests that form of the address.
pub fn check_host_and_port(setting: &str, address: &str) -> Result<(), String> {
    let is_host = |host: &str| {
        let is_name = |host: &str| host.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        !host.is_empty() && (host.starts_with('[') || is_name(host))
    };
    let authority =
        |text: &str| text.parse::<Authority>().ok().filter(|parsed| is_host(parsed.host()) && !text.contains('@'));
    if authority(address).is_some_and(|parsed| parsed.port_u16().is_some_and(|port| port > 0)) {
        return Ok(());
    }
    // A URL, or `ID=HOST:PORT` as in `ursula cluster init`.
    let bare = address.rsplit_once("://").map_or(address, |(_, rest)| rest);
    let bare = bare.split('/').next().unwrap_or_default();
    let bare = bare.split_once('=').map_or(bare, |(_, rest)| rest);
    let example = match authority(bare) {
        Some(parsed) => format!("{}:{}", parsed.host(), parsed.port_u16().unwrap_or(NODE_PORT)),
        None => format!("127.0.0.1:{NODE_PORT}"),
    };
    Err(format!("{setting}: \"{address}\" is not HOST:PORT, such as {example}"))
}

/// A channel to `address` (`host:port`) without TLS; see [`Dialer`](crate::Dialer). It connects on first use, and reconnects when
/// the connection is lost.
///
/// # Errors
/// If `address` is not a host and a port.
pub fn remote(address: &str) -> Result<NodeChannel, ChannelError> {
    Ok(over(endpoint(address)?.connect_lazy()))
}

/// The endpoint of [`remote`] with its limits, for callers that connect in their own way.
///
/// # Errors
/// If `address` is not a host and a port.
pub fn endpoint(address: &str) -> Result<Endpoint, ChannelError> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        // Responses to cancelled calls are still under way. By default, 1,024 such frames end the connection.
        .http2_max_local_error_reset_streams(None)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES))
}

/// A channel over an established connection to an [`endpoint`].
pub fn over(channel: Channel) -> NodeChannel {
    NodeChannel::new(channel.map_err(ChannelError))
}

#[cfg(test)]
mod tests;
