//! Errors and rejections as responses, in one JSON format.

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode};
use serde::Serialize;
use ursula_common::error::{Error, Retry};
use ursula_common::{ContentType, Offset};
use ursula_subscriptions::SubscriptionError;

use crate::fold_name::plain_type;
use crate::headers::{
    ACCEPT_ENCODING, ALLOW, CACHE_CONTROL, CONTENT_TYPE, ETAG, PRODUCER_EPOCH, PRODUCER_EXPECTED_SEQ,
    PRODUCER_RECEIVED_SEQ, RETRY_AFTER, STREAM_CLOSED, STREAM_EARLIEST_OFFSET, STREAM_NEXT_OFFSET,
    STREAM_SNAPSHOT_OFFSET, WWW_AUTHENTICATE,
};
use crate::rejection::CODINGS;
use crate::response::{self, JSON, NO_STORE, TRUE};
use crate::{Context, ProtocolError, etag, status};

#[derive(Serialize)]
struct Body<'a> {
    error: Detail<'a>,
}

#[derive(Serialize)]
struct Detail<'a> {
    code: &'static str,
    message: &'a str,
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
}

/// The error code, attached to the response as an extension.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ErrorCode(pub &'static str);

/// The response for a failed request.
pub fn error(error: &Error, context: Context) -> Response<Bytes> {
    let mut shown = error.clone();
    if let Error::ContentTypeMismatch { expected } | Error::ForkContentTypeMismatch { expected } = &mut shown {
        *expected = ContentType::parse(plain_type(expected));
    }
    error_with_message(error, context, &shown.to_string())
}

/// The response for a missing stream whose name ends like the short form of a state. The usual advice would hide that state.
pub fn missing_stream_or_state() -> Response<Bytes> {
    let message = "no stream has this name. For the state of the stream before /state, push a fold to \
                   /<bucket>/__ds/folds/<fold>; a stream that is created with this name hides that state";
    error_with_message(&Error::StreamNotFound, Context::default(), message)
}

/// Like [`error`], with a more specific message and a list of forks.
pub(crate) fn error_with_forks(error: &Error, message: &str, forks: &[String]) -> Response<Bytes> {
    let detail = Detail { forks, ..detail(error.code(), message, error.retry(), (None, None)) };
    refusal(status::error(error, Context::default()), detail)
}

/// Like [`error`], with a more specific message.
pub(crate) fn error_with_message(error: &Error, context: Context, message: &str) -> Response<Bytes> {
    let retry = error.retry();
    let continuation = match error {
        Error::OffsetGone { earliest, snapshot } => (Some(*earliest), *snapshot),
        _ => (None, None),
    };
    let mut response = refusal(status::error(error, context), detail(error.code(), message, retry, continuation));
    let headers = response.headers_mut();
    if retry == Retry::Later {
        headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
    }
    match error {
        Error::StreamClosed { tail } => {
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
        Error::HistoryDamaged { until, .. } => {
            headers.insert(STREAM_NEXT_OFFSET, response::offset(*until));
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
        // Somebody must make room first. Clients that repeat each request with status 429 should at least do so rarely.
        Error::StreamQuotaExceeded | Error::ByteQuotaExceeded => {
            headers.insert(RETRY_AFTER, HeaderValue::from_static("60"));
        }
        _ => {}
    }
    response
}

/// The response for an invalid request.
pub fn rejection(rejection: &ProtocolError) -> Response<Bytes> {
    let text = rejection.to_string();
    let mut response =
        refusal(status::rejection(rejection), detail(rejection.code(), &text, retry(rejection), (None, None)));
    match rejection {
        ProtocolError::Method { allow } => {
            response.headers_mut().insert(ALLOW, HeaderValue::from_static(allow));
            response::expose(response.headers_mut(), ALLOW.as_str());
        }
        ProtocolError::UnsupportedEncoding(_) => {
            response.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static(CODINGS));
            response::expose(response.headers_mut(), ACCEPT_ENCODING.as_str());
        }
        ProtocolError::TokenKeysMissing | ProtocolError::StatePending | ProtocolError::OtlpOverloaded => {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        ProtocolError::QuotaExceeded(quota) => {
            _ = response.headers_mut().insert(RETRY_AFTER, quota.retry_after().into())
        }
        _ => {}
    }
    if let Some(challenge) = challenge(rejection, &text) {
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    }
    response
}

/// What the client needs to get access (RFC 6750, section 3).
fn challenge(rejection: &ProtocolError, text: &str) -> Option<HeaderValue> {
    const REALM: &str = "Bearer realm=\"ursula\"";
    let challenge = match rejection {
        ProtocolError::TokenMissing => REALM.to_owned(),
        ProtocolError::TwoTokens => format!("{REALM}, error=\"invalid_request\""),
        ProtocolError::TokenRefused { .. } | ProtocolError::Subscription(SubscriptionError::TokenInvalid) => {
            let plain = |c: char| if matches!(c, ' '..='~') && c != '\\' && c != '"' { c } else { '\'' };
            let text: String = text.chars().map(plain).collect();
            format!("{REALM}, error=\"invalid_token\", error_description=\"{text}\"")
        }
        ProtocolError::Forbidden { permission } => {
            format!("{REALM}, error=\"insufficient_scope\", scope=\"{permission}\"")
        }
        ProtocolError::ForkForbidden => format!("{REALM}, error=\"insufficient_scope\", scope=\"erase\""),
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
        ProtocolError::Hidden(error) => error.retry(),
        _ => Retry::Never,
    }
}

fn detail<'a>(
    code: &'static str,
    message: &'a str,
    retry: Retry,
    (earliest, snapshot): (Option<Offset>, Option<Offset>),
) -> Detail<'a> {
    let retry = match retry {
        Retry::Never => "no",
        Retry::Later => "later",
        Retry::OnlyIfIdempotent => "if_idempotent",
    };
    let text = |offset: Option<Offset>| offset.map(|offset| offset.to_string());
    Detail { code, message, retry, earliest_offset: text(earliest), snapshot_offset: text(snapshot), forks: &[] }
}

fn refusal(status: StatusCode, error: Detail<'_>) -> Response<Bytes> {
    let code = error.code;
    let body = serde_json::to_vec(&Body { error }).expect("texts are always valid in JSON");
    let mut response = response::new(status, body.into());
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response.headers_mut().insert(CACHE_CONTROL, NO_STORE);
    response.extensions_mut().insert(ErrorCode(code));
    response
}

#[cfg(test)]
mod tests;
