//! What handlers return.

use axum::body::Body;
use bytes::Bytes;
use http::header::CONNECTION;
use http::{HeaderMap, HeaderValue, Response};
use ursula_common::Error;
use ursula_protocol::otlp::{self, Encoding};
use ursula_protocol::{ProtocolError, Refusal, respond};

use crate::app::App;
use crate::cluster::pages::SpanError;
use crate::http::audit::Effect;

const CLOSE: HeaderValue = HeaderValue::from_static("close");

/// The outcome of a handler.
pub(super) type Answer<B = Bytes> = Result<Response<B>, HandlerError>;

/// A refusal, and the headers that its response gets besides its own.
#[derive(Debug)]
pub(super) struct HandlerError {
    pub(super) refusal: Refusal,
    headers: Box<HeaderMap>,
}

impl From<Refusal> for HandlerError {
    fn from(refusal: Refusal) -> HandlerError {
        HandlerError { refusal, headers: Box::default() }
    }
}

impl From<Error> for HandlerError {
    fn from(error: Error) -> HandlerError {
        Refusal::from(error).into()
    }
}

impl From<ProtocolError> for HandlerError {
    fn from(rejection: ProtocolError) -> HandlerError {
        Refusal::from(rejection).into()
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
    pub(super) fn closing(mut self) -> HandlerError {
        self.headers.insert(CONNECTION, CLOSE);
        self
    }

    /// The response, in JSON or in an encoding of OTLP.
    pub(super) fn render(self, otlp: Option<Encoding>) -> Response<Body> {
        let mut response = match otlp {
            Some(encoding) => otlp::refusal(encoding, &self.refusal),
            None => self.refusal.response(),
        };
        for (name, value) in self.headers.iter() {
            response.headers_mut().append(name, value.clone());
        }
        response.map(Body::from)
    }
}

/// Gives the answers of all handlers one type.
pub(super) fn respond_with<B: Into<Body>>(answer: Answer<B>) -> Answer<Body> {
    answer.map(|response| response.map(Into::into))
}

/// Where further headers of an answer go.
pub(super) fn headers_of<B>(answer: &mut Answer<B>) -> &mut HeaderMap {
    match answer {
        Ok(response) => response.headers_mut(),
        Err(error) => &mut error.headers,
    }
}

/// What a request has done, for the audit log.
pub(super) fn effect_of(answer: &Answer<Body>) -> Effect {
    match answer {
        Ok(response) if response.extensions().get::<Unchanged>().is_some() => Effect::Unchanged,
        Ok(response) => Effect::Changed(response.extensions().get().copied()),
        Err(error) => Effect::of(&error.refusal),
    }
}

/// A success that has a line in the audit log only if it has changed something.
pub(super) fn changed_if(has_changed: bool, mut response: Response<Bytes>) -> Response<Bytes> {
    if !has_changed {
        response.extensions_mut().insert(Unchanged);
    }
    response
}

#[derive(Clone, Copy)]
struct Unchanged;

/// The URL of a created resource.
pub(super) fn location(gateway: &App, head: &http::request::Parts) -> Option<HeaderValue> {
    let forwarded = gateway.trusted.scheme(head.extensions.get().copied(), &head.headers);
    let scheme = forwarded.or(gateway.tls.is_some().then_some("https"));
    respond::location(gateway.config.public_url.as_deref(), scheme, &head.uri, &head.headers)
}

/// Announces that the connection closes after this response, because the rest of the body is not read.
pub(super) fn closing<B>(mut answer: Answer<B>) -> Answer<B> {
    headers_of(&mut answer).insert(CONNECTION, CLOSE);
    answer
}
