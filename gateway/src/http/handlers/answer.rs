//! What handlers return.

use axum::body::Body;
use bytes::Bytes;
use http::header::CONNECTION;
use http::{HeaderValue, Response};
use ursula_common::Error;
use ursula_protocol::{self as protocol, Context, ProtocolError, respond};

use crate::app::App;
use crate::cluster::pages::SpanError;

/// The outcome of a handler.
pub(super) type Answer<B = Bytes> = Result<Response<B>, HandlerError>;

/// An error response.
#[derive(Debug)]
pub(super) struct HandlerError(pub(super) Response<Bytes>);

impl From<Error> for HandlerError {
    /// Only errors of appends depend on the request.
    fn from(error: Error) -> HandlerError {
        HandlerError(protocol::error(&error, Context::default()))
    }
}

impl From<ProtocolError> for HandlerError {
    fn from(rejection: ProtocolError) -> HandlerError {
        HandlerError(protocol::rejection(&rejection))
    }
}

impl From<SpanError> for HandlerError {
    fn from(error: SpanError) -> HandlerError {
        match error {
            SpanError::Cluster(error) => error.into(),
            SpanError::Refused(rejection) => rejection.into(),
        }
    }
}

impl HandlerError {
    /// A reply of another kind than its op has leaves the outcome unknown.
    pub(super) fn unexpected_reply() -> HandlerError {
        Error::OutcomeUnknown.into()
    }

    /// Closes the connection after the response.
    pub(super) fn closing(self) -> HandlerError {
        HandlerError(closing(self.0))
    }
}

/// The response of a handler.
pub(super) fn respond_with<B: Into<Body>>(answer: Answer<B>) -> Response<Body> {
    match answer {
        Ok(response) => response.map(Into::into),
        Err(HandlerError(response)) => response.map(Body::from),
    }
}

/// The URL of a created resource.
pub(super) fn location(gateway: &App, head: &http::request::Parts) -> Option<HeaderValue> {
    let forwarded = gateway.trusted.scheme(head.extensions.get().copied(), &head.headers);
    let scheme = forwarded.or(gateway.tls.is_some().then_some("https"));
    respond::location(gateway.config.public_url.as_deref(), scheme, &head.uri, &head.headers)
}

/// Announces that the connection closes after this response, because the rest of the body is not read.
pub(super) fn closing<B>(mut response: Response<B>) -> Response<B> {
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}
