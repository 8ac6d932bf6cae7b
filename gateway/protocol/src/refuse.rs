//! A refusal: an error of the cluster or a rejected request, and its response in one JSON format.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use serde::Serialize;
use ursula_common::ContentType;
use ursula_common::error::{Error, Retry};
use ursula_subscriptions::SubscriptionError;

use crate::fold_name::plain_type;
use crate::headers::{
    ACCEPT_ENCODING, ALLOW, CACHE_CONTROL, CONTENT_TYPE, ETAG, PRODUCER_EPOCH, PRODUCER_EXPECTED_SEQ,
    PRODUCER_RECEIVED_SEQ, PRODUCER_SEQ, RETRY_AFTER, STREAM_CLOSED, STREAM_EARLIEST_OFFSET, STREAM_LOST,
    STREAM_NEXT_OFFSET, STREAM_SNAPSHOT_OFFSET, WWW_AUTHENTICATE,
};
use crate::rejection::CODINGS;
use crate::response::{self, JSON, NO_STORE, TRUE};
use crate::{Context, Namesake, ProtocolError, etag, status};

#[derive(Serialize)]
struct Body<'a> {
    error: Detail<'a>,
}

/// The member `error` of a body.
#[derive(Serialize, Default)]
pub(crate) struct Detail<'a> {
    code: &'static str,
    message: String,
    retry: &'a str,
    /// Where a reader can continue after its offset was trimmed, for clients that see no headers.
    #[serde(skip_serializing_if = "Option::is_none")]
    earliest_offset: Option<String>,
    /// The same, with the newest snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    snapshot_offset: Option<String>,
    /// The forks that keep streams from being erased.
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    forks: &'a [String],
    /// The stream that the reader of a missing one may mean, as `bucket/stream`.
    #[serde(skip_serializing_if = "Option::is_none")]
    namesake: Option<String>,
    /// The worker that has claimed a subscription, and its generation.
    #[serde(skip_serializing_if = "Option::is_none")]
    current_holder: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    generation: Option<u64>,
}

/// Why a request, or a line of one, has failed. It becomes a response, a result line or an event only at the end.
#[derive(Debug)]
pub struct Refusal(Box<Parts>);

#[derive(Debug)]
struct Parts {
    cause: Cause,
    /// More specific than that of the cause.
    message: Option<String>,
    forks: Vec<String>,
    namesake: Option<Namesake>,
}

#[derive(Debug)]
enum Cause {
    Cluster(Error, Context),
    Request(ProtocolError),
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        Refusal::of_append(error, Context::default())
    }
}

impl From<ProtocolError> for Refusal {
    fn from(rejection: ProtocolError) -> Refusal {
        Refusal::new(Cause::Request(rejection))
    }
}

impl From<SubscriptionError> for Refusal {
    fn from(error: SubscriptionError) -> Refusal {
        match error {
            SubscriptionError::Unreadable => ProtocolError::Forbidden { permission: "read" }.into(),
            SubscriptionError::Unlinkable(_) => {
                Refusal::from(ProtocolError::Forbidden { permission: "read" }).with_message(error.to_string())
            }
            error => ProtocolError::Subscription(error).into(),
        }
    }
}

impl Refusal {
    /// Only the errors of appends depend on the request.
    pub fn of_append(mut error: Error, context: Context) -> Refusal {
        if let Error::ContentTypeMismatch { expected } | Error::ForkContentTypeMismatch { expected } = &mut error {
            *expected = ContentType::parse(plain_type(expected));
        }
        Refusal::new(Cause::Cluster(error, context))
    }

    fn new(cause: Cause) -> Refusal {
        Refusal(Box::new(Parts { cause, message: None, forks: Vec::new(), namesake: None }))
    }

    pub(crate) fn with_message(mut self, message: String) -> Refusal {
        self.0.message = Some(message);
        self
    }

    pub(crate) fn with_forks(mut self, forks: Vec<String>) -> Refusal {
        self.0.forks = forks;
        self
    }

    /// Points from a missing stream or bucket to the stream that the client may mean. The usual advice would create another one.
    pub fn point_to(&mut self, namesake: Namesake) {
        let missing = if self.error() == Some(&Error::BucketNotFound) { "bucket" } else { "stream" };
        self.0.message = Some(format!("the {missing} does not exist, but {}", namesake.advice()));
        self.0.namesake = Some(namesake);
    }

    /// The error of the cluster, unless the gateway itself has refused the request.
    pub fn error(&self) -> Option<&Error> {
        match &self.0.cause {
            Cause::Cluster(error, _) => Some(error),
            Cause::Request(_) => None,
        }
    }

    /// Its HTTP status.
    pub fn status(&self) -> StatusCode {
        match &self.0.cause {
            Cause::Cluster(error, context) => status::error(error, *context),
            Cause::Request(rejection) => status::rejection(rejection),
        }
    }

    /// Its code, such as `stream_closed`.
    pub fn code(&self) -> &'static str {
        match &self.0.cause {
            Cause::Cluster(error, _) => error.code(),
            Cause::Request(rejection) => rejection.code(),
        }
    }

    /// Whether the server is at fault.
    pub fn is_own_failure(&self) -> bool {
        status::is_own_failure(self.status())
    }

    /// Whether the change may have been made nevertheless.
    pub fn may_be_applied(&self) -> bool {
        matches!(self.error(), Some(Error::OutcomeUnknown | Error::ResultForgotten))
    }

    /// The response to a request that has failed as a whole.
    pub fn response(&self) -> Response<Bytes> {
        let mut response = self.head().map(|()| self.body().into());
        response.headers_mut().insert(CONTENT_TYPE, JSON);
        if let Some(seconds) = self.retry_after() {
            response.headers_mut().insert(RETRY_AFTER, seconds.into());
        }
        response
    }

    /// The status and the headers, except `Content-Type` and `Retry-After`.
    pub(crate) fn head(&self) -> Response<()> {
        let mut response = response::new(self.status(), ());
        let headers = response.headers_mut();
        headers.insert(CACHE_CONTROL, NO_STORE);
        match &self.0.cause {
            Cause::Cluster(error, _) => add_error_headers(error, headers),
            Cause::Request(rejection) => add_rejection_headers(rejection, headers),
        }
        response
    }

    pub(crate) fn body(&self) -> Vec<u8> {
        serde_json::to_vec(&Body { error: self.detail() }).expect("texts are always valid in JSON")
    }

    pub(crate) fn message(&self) -> String {
        match (&self.0.message, &self.0.cause) {
            (Some(message), _) => message.clone(),
            (None, Cause::Cluster(error, _)) => error.to_string(),
            (None, Cause::Request(rejection)) => rejection.to_string(),
        }
    }

    /// The seconds that a client should wait.
    pub(crate) fn retry_after(&self) -> Option<u64> {
        match &self.0.cause {
            // Somebody must make room first. Clients that repeat each 429 should at least do so rarely.
            Cause::Cluster(Error::StreamQuotaExceeded | Error::ByteQuotaExceeded, _) => Some(60),
            Cause::Cluster(error, _) => (error.retry() == Retry::Later).then_some(1),
            Cause::Request(ProtocolError::QuotaExceeded(quota)) => Some(quota.retry_after()),
            Cause::Request(
                ProtocolError::TokenKeysMissing | ProtocolError::StatePending | ProtocolError::OtlpOverloaded,
            ) => Some(1),
            Cause::Request(_) => None,
        }
    }

    pub(crate) fn detail(&self) -> Detail<'_> {
        let retry = match &self.0.cause {
            Cause::Cluster(error, _) => error.retry(),
            Cause::Request(rejection) => retry(rejection),
        };
        let retry = match retry {
            Retry::Never => "no",
            Retry::Later => "later",
            Retry::OnlyIfIdempotent => "if_idempotent",
        };
        let mut detail =
            Detail { code: self.code(), message: self.message(), retry, forks: &self.0.forks, ..Detail::default() };
        detail.namesake = self.0.namesake.as_ref().map(|Namesake(key)| format!("{}/{}", key.bucket, key.name.as_str()));
        match &self.0.cause {
            Cause::Cluster(Error::OffsetGone { earliest, snapshot }, _) => {
                detail.earliest_offset = Some(earliest.to_string());
                detail.snapshot_offset = snapshot.map(|at| at.to_string());
            }
            Cause::Request(ProtocolError::Subscription(SubscriptionError::AlreadyClaimed { holder, generation })) => {
                detail.current_holder = Some(holder);
                detail.generation = Some(*generation);
            }
            Cause::Cluster(..) | Cause::Request(_) => {}
        }
        detail
    }
}

/// The response for a failed request.
pub fn error(error: &Error, context: Context) -> Response<Bytes> {
    Refusal::of_append(error.clone(), context).response()
}

/// The response for an invalid request.
pub fn rejection(rejection: &ProtocolError) -> Response<Bytes> {
    Refusal::from(rejection.clone()).response()
}

/// A missing stream whose name ends like the short form of a state. The usual advice would hide that state.
pub fn missing_stream_or_state() -> Refusal {
    let message = "no stream has this name. For the state of the stream before /state, push a fold to \
                   /<bucket>/__ds/folds/<fold>; a stream that is created with this name hides that state";
    Refusal::from(Error::StreamNotFound).with_message(message.to_owned())
}

fn add_error_headers(error: &Error, headers: &mut HeaderMap) {
    match error {
        Error::StreamClosed { tail, producer } => {
            if let Some((epoch, seq)) = *producer {
                headers.insert(PRODUCER_EPOCH, epoch.into());
                headers.insert(PRODUCER_SEQ, seq.into());
            }
            headers.insert(STREAM_CLOSED, TRUE);
            headers.insert(STREAM_NEXT_OFFSET, response::offset(*tail));
        }
        Error::StreamExists { tail, .. } | Error::StreamSeqConflict { tail } | Error::OffsetMismatch { tail } => {
            headers.insert(STREAM_NEXT_OFFSET, response::offset(*tail));
        }
        Error::OffsetGone { earliest, snapshot } => {
            headers.insert(STREAM_EARLIEST_OFFSET, response::offset(*earliest));
            if let Some(at) = snapshot {
                headers.insert(STREAM_SNAPSHOT_OFFSET, response::offset(*at));
            }
        }
        Error::HistoryDamaged { until, is_lost, .. } => {
            headers.insert(STREAM_NEXT_OFFSET, response::offset(*until));
            if *is_lost {
                headers.insert(STREAM_LOST, HeaderValue::from_static("true"));
            }
        }
        Error::SnapshotStale { newest } => {
            headers.insert(STREAM_SNAPSHOT_OFFSET, response::offset(*newest));
        }
        Error::SnapshotMismatch { current: Some(digest) } => {
            headers.insert(ETAG, etag::of_digest(digest));
        }
        Error::StaleEpoch { current } => {
            headers.insert(PRODUCER_EPOCH, HeaderValue::from(*current));
        }
        Error::ProducerGap { expected, received } => {
            headers.insert(PRODUCER_EXPECTED_SEQ, HeaderValue::from(*expected));
            headers.insert(PRODUCER_RECEIVED_SEQ, HeaderValue::from(*received));
        }
        _ => {}
    }
}

fn add_rejection_headers(rejection: &ProtocolError, headers: &mut HeaderMap) {
    match rejection {
        ProtocolError::Method { allow } => {
            headers.insert(ALLOW, HeaderValue::from_static(allow));
            response::expose(headers, ALLOW.as_str());
        }
        ProtocolError::UnsupportedEncoding(_) => {
            headers.insert(ACCEPT_ENCODING, HeaderValue::from_static(CODINGS));
            response::expose(headers, ACCEPT_ENCODING.as_str());
        }
        ProtocolError::RangeNotSatisfiable { bytes } => response::add_content_range(headers, "*", *bytes),
        _ => {}
    }
    if let Some(challenge) = challenge(rejection) {
        headers.insert(WWW_AUTHENTICATE, challenge);
    }
}

/// What the client needs to get access (RFC 6750, section 3).
fn challenge(rejection: &ProtocolError) -> Option<HeaderValue> {
    const REALM: &str = "Bearer realm=\"ursula\"";
    let challenge = match rejection {
        ProtocolError::TokenMissing => REALM.to_owned(),
        ProtocolError::TwoTokens => format!("{REALM}, error=\"invalid_request\""),
        ProtocolError::TokenRefused { .. } | ProtocolError::Subscription(SubscriptionError::TokenInvalid) => {
            let plain = |c: char| if matches!(c, ' '..='~') && c != '\\' && c != '"' { c } else { '\'' };
            let text: String = rejection.to_string().chars().map(plain).collect();
            format!("{REALM}, error=\"invalid_token\", error_description=\"{text}\"")
        }
        ProtocolError::Forbidden { permission } => {
            format!("{REALM}, error=\"insufficient_scope\", scope=\"{permission}\"")
        }
        ProtocolError::ForkForbidden => format!("{REALM}, error=\"insufficient_scope\", scope=\"erase\""),
        ProtocolError::OutOfScope { .. } => format!("{REALM}, error=\"insufficient_scope\""),
        _ => return None,
    };
    HeaderValue::try_from(challenge).ok()
}

/// Whether the same request may succeed later.
pub(crate) fn retry(rejection: &ProtocolError) -> Retry {
    match rejection {
        ProtocolError::BodyTimeout
        | ProtocolError::BodyIncomplete
        | ProtocolError::TokenKeysMissing
        | ProtocolError::StatePending
        | ProtocolError::OtlpOverloaded
        | ProtocolError::QuotaExceeded(_) => Retry::Later,
        ProtocolError::Cluster(error) => error.retry(),
        _ => Retry::Never,
    }
}

#[cfg(test)]
mod tests;
