//! Calls that reach their node through another node, because the caller cannot reach it.
//!
//! The node in between relays HTTP/2 streams without decoding them, so the call means the same as a direct one. It is
//! addressed to its final node: a node that does not forward therefore refuses it, instead of answering it itself.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use http::HeaderValue;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::server::NamedService;
use tower::{Service, ServiceExt};
use ursula_common::{ClusterId, Error, NodeId};

use crate::channel::{Request, Response};
use crate::{NodeChannel, addressee, to_status};

/// Marks a call that its receiver must forward. The receiver removes the mark, so a call makes one hop at most.
const FORWARD: &str = "ursula-forward";

/// The channel to a node of a cluster, if calls may be forwarded to that node.
pub type NextHop = dyn Fn(ClusterId, NodeId) -> Option<NodeChannel> + Send + Sync;

/// Makes the node behind `channel` forward each call to the node that the call is addressed to.
pub fn forwarded_by(channel: NodeChannel) -> NodeChannel {
    NodeChannel::new(channel.map_request(|mut request: Request| {
        request.headers_mut().insert(FORWARD, HeaderValue::from_static("1"));
        request
    }))
}

/// A service that forwards marked calls, and answers all others.
#[derive(Clone)]
pub struct Forwarding<S> {
    /// Answers the calls for this node.
    pub service: S,
    /// Where the others go.
    pub next_hop: Arc<NextHop>,
}

impl<S: NamedService> NamedService for Forwarding<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B> Service<Request> for Forwarding<S>
where
    S: Service<Request, Response = http::Response<B>, Error = Infallible>,
    S::Future: Send + 'static,
    B: tonic::codegen::Body<Data = Bytes, Error = Status> + Send + 'static,
{
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response, Infallible>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: Request) -> Self::Future {
        if request.headers_mut().remove(FORWARD).is_none() {
            return self.service.call(request).map_ok(|response| response.map(Body::new)).boxed();
        }
        let channel = match addressee(&MetadataMap::from_headers(request.headers().clone())) {
            (Some(cluster), Some(node)) => (self.next_hop)(cluster, node),
            _ => None,
        };
        forward(channel, request)
    }
}

/// A failure says nothing about the outcome, as with a direct connection that breaks.
fn forward(channel: Option<NodeChannel>, request: Request) -> BoxFuture<'static, Result<Response, Infallible>> {
    let relayed = async move { channel?.oneshot(request).await.ok() };
    relayed.map(|response| Ok(response.unwrap_or_else(|| to_status(Error::Unavailable).into_http()))).boxed()
}
