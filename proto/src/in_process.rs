//! Messages between a gateway and a storage node in the same process: they travel in the extensions of the request and the
//! response instead of the gRPC body, which saves the copies of encoding and decoding.
//!
//! Extensions never cross a network, so the same calls work with a remote node: then the messages are encoded.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use parking_lot::Mutex;
use tonic::{Extensions, Request, Response, Status, Streaming};

/// The messages of one direction of a call, in order.
pub type Messages<M> = BoxStream<'static, Result<M, Status>>;

/// Marks a request whose caller accepts a response without encoding.
#[derive(Debug, Clone)]
struct Accepted;

/// A value in an extension, which must be `Clone`. The first reader takes the value.
struct TakeOnce<T>(Arc<Mutex<Option<T>>>);

impl<T> Clone for TakeOnce<T> {
    fn clone(&self) -> Self {
        TakeOnce(self.0.clone())
    }
}

impl<T: Send + 'static> TakeOnce<T> {
    fn new(value: T) -> TakeOnce<T> {
        TakeOnce(Arc::new(Mutex::new(Some(value))))
    }

    fn take_from(extensions: &mut Extensions) -> Option<T> {
        extensions.remove::<TakeOnce<T>>()?.0.lock().take()
    }
}

/// The body of a request to a remote node, which encodes the messages. A local node has taken them: the body is empty.
impl<M> Stream for TakeOnce<BoxStream<'static, M>> {
    type Item = M;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<M>> {
        match &mut *self.0.lock() {
            Some(messages) => messages.poll_next_unpin(context),
            None => Poll::Ready(None),
        }
    }
}

/// Marks that the caller accepts a response without encoding.
pub fn accept<T>(request: &mut Request<T>) {
    request.extensions_mut().insert(Accepted);
}

/// Whether the caller is in this process and accepts a response without encoding.
pub fn is_accepted<T>(request: &Request<T>) -> bool {
    request.extensions().get::<Accepted>().is_some()
}

/// A request with a stream of messages, whose caller accepts a response without encoding.
pub fn request<M: Send + 'static>(messages: BoxStream<'static, M>) -> Request<impl Stream<Item = M> + Send + 'static> {
    let messages = TakeOnce::new(messages);
    let mut request = Request::new(messages.clone());
    request.extensions_mut().insert(messages);
    accept(&mut request);
    request
}

/// The messages of a [`request`].
pub fn request_messages<M: Send + 'static>(mut request: Request<Streaming<M>>) -> Messages<M> {
    match TakeOnce::<BoxStream<'static, M>>::take_from(request.extensions_mut()) {
        Some(messages) => messages.map(Ok).boxed(),
        None => request.into_inner().boxed(),
    }
}

/// A response with a stream of messages, without encoding if the caller accepts that.
pub fn response<M: Send + 'static>(is_accepted: bool, messages: Messages<M>) -> Response<Messages<M>> {
    if !is_accepted {
        return Response::new(messages);
    }
    let mut response = Response::new(stream::empty().boxed());
    response.extensions_mut().insert(TakeOnce::new(messages));
    response
}

/// The messages of a [`response`].
pub fn response_messages<M: Send + 'static>(mut response: Response<Streaming<M>>) -> Messages<M> {
    TakeOnce::take_from(response.extensions_mut()).unwrap_or_else(|| response.into_inner().boxed())
}
