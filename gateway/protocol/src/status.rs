//! All HTTP statuses of the server. Other files use the constants and functions here.

use http::StatusCode;
use ursula_common::Error;
use ursula_common::verb::Appended;
use ursula_subscriptions::SubscriptionError;

use crate::ProtocolError;

pub(crate) const OK: StatusCode = StatusCode::OK;
pub(crate) const ACCEPTED: StatusCode = StatusCode::ACCEPTED;
pub(crate) const NO_CONTENT: StatusCode = StatusCode::NO_CONTENT;
pub(crate) const PARTIAL_CONTENT: StatusCode = StatusCode::PARTIAL_CONTENT;
pub(crate) const FOUND: StatusCode = StatusCode::FOUND;
pub(crate) const NOT_MODIFIED: StatusCode = StatusCode::NOT_MODIFIED;

/// A status as a number, for metrics and logs.
pub fn status_number(status: StatusCode) -> u16 {
    status.as_u16()
}

/// Whether a status reports a failure of the server. That includes 424, which looks like a fault of the client so that
/// libraries do not repeat the request; see [`error`].
pub(crate) fn is_own_failure(status: StatusCode) -> bool {
    status.is_server_error() || status == StatusCode::FAILED_DEPENDENCY
}

/// Whether a status is a rate-limit response. Its latency says nothing about the server.
pub fn is_throttled(status: StatusCode) -> bool {
    status == StatusCode::TOO_MANY_REQUESTS
}

/// For exporters of OpenTelemetry, which send a request again only after 429, 502, 503 and 504. A span that is stored twice is
/// better than a lost one.
pub(crate) fn for_exporters(status: StatusCode) -> StatusCode {
    let can_help = is_own_failure(status) || status == StatusCode::REQUEST_TIMEOUT;
    if can_help { StatusCode::SERVICE_UNAVAILABLE } else { status }
}

/// For a create request.
pub(crate) fn created(new: bool) -> StatusCode {
    if new { StatusCode::CREATED } else { StatusCode::OK }
}

/// For an append. Only a producer can tell from the status whether the append was new.
pub(crate) fn appended(reply: &Appended, context: Context) -> StatusCode {
    let news = reply.producer.is_some() && !reply.duplicate && !context.close_only;
    if news { StatusCode::OK } else { StatusCode::NO_CONTENT }
}

/// For the readiness probe.
pub(crate) fn ready(ready: bool) -> StatusCode {
    if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

/// For a failed request.
pub(crate) fn error(error: &Error, context: Context) -> StatusCode {
    match error {
        Error::EpochStart | Error::OffsetInvalid | Error::ForkOffsetInvalid { .. } | Error::ForkSubOffsetInvalid => {
            StatusCode::BAD_REQUEST
        }
        Error::AttributesTooLarge => StatusCode::BAD_REQUEST,
        Error::StaleEpoch { .. } | Error::BucketProtected => StatusCode::FORBIDDEN,
        Error::BucketNotFound | Error::StreamNotFound | Error::ForkSourceNotFound | Error::SnapshotNotFound => {
            StatusCode::NOT_FOUND
        }
        Error::NotKept | Error::TimerNotFound => StatusCode::NOT_FOUND,
        Error::OffsetMismatch { .. } if context.if_match => StatusCode::PRECONDITION_FAILED,
        Error::SnapshotMismatch { .. } | Error::AttributesMismatch => StatusCode::PRECONDITION_FAILED,
        Error::BucketNotEmpty
        | Error::BucketExists
        | Error::StoreMissing
        | Error::StreamExists { .. }
        | Error::NameInUse
        | Error::HasForks
        | Error::TooManyTimers
        | Error::TimerConditionUnmet
        | Error::TimerAfterExpiry
        | Error::StreamClosed { .. }
        | Error::ContentTypeMismatch { .. }
        | Error::ProducerGap { .. }
        | Error::StreamSeqConflict { .. }
        | Error::OffsetMismatch { .. }
        | Error::StreamFull
        | Error::SnapshotStale { .. }
        | Error::SnapshotDiffers
        | Error::ForkSourceGone
        | Error::ForkContentTypeMismatch { .. }
        | Error::TooManyForks
        | Error::ClusterRefused { .. } => StatusCode::CONFLICT,
        Error::StreamGone | Error::OffsetGone { .. } => StatusCode::GONE,
        // Many clients repeat a request after any 5xx status. A request that could be applied twice must not get one,
        // nor 409, which promises that nothing was applied.
        Error::OutcomeUnknown | Error::ResultForgotten if context.repeatable => StatusCode::FAILED_DEPENDENCY,
        Error::OutcomeUnknown | Error::ResultForgotten => StatusCode::GATEWAY_TIMEOUT,
        Error::TooManyProducers | Error::StreamQuotaExceeded | Error::ByteQuotaExceeded => {
            StatusCode::TOO_MANY_REQUESTS
        }
        Error::BucketBusy
        | Error::MemoryFull
        | Error::DiskFull
        | Error::StoreUnavailable
        | Error::UpgradePending
        | Error::QuotaPending
        | Error::Restoring
        | Error::WritesStopped
        | Error::SnapshotIncomplete
        | Error::Overloaded
        | Error::Unavailable
        | Error::NotLeader { .. } => StatusCode::SERVICE_UNAVAILABLE,
        Error::HistoryDamaged { .. } => StatusCode::INTERNAL_SERVER_ERROR,
        Error::Malformed => StatusCode::BAD_GATEWAY,
    }
}

/// For a rejected request.
pub(crate) fn rejection(rejection: &ProtocolError) -> StatusCode {
    match rejection {
        ProtocolError::Subscription(refusal) => refused(refusal),
        ProtocolError::HttpsRequired
        | ProtocolError::InvalidPath
        | ProtocolError::Name(_)
        | ProtocolError::SnapshotPath
        | ProtocolError::FoldName
        | ProtocolError::InvalidFold(_)
        | ProtocolError::RepeatedHeader(_)
        | ProtocolError::InvalidHeader { .. }
        | ProtocolError::ExpiresInThePast { .. }
        | ProtocolError::InvalidQuery { .. }
        | ProtocolError::TwoTokens
        | ProtocolError::WastefulEncoding
        | ProtocolError::InvalidOffset { .. }
        | ProtocolError::NotJson
        | ProtocolError::InvalidAttributes(_)
        | ProtocolError::AttributesTooLarge
        | ProtocolError::InvalidTimer(_)
        | ProtocolError::NoSetting
        | ProtocolError::EmptyBody
        | ProtocolError::NoLines
        | ProtocolError::InvalidLine(_)
        | ProtocolError::InvalidOtlp(_)
        | ProtocolError::MissingContentType
        | ProtocolError::InvalidJson(_)
        | ProtocolError::EmptyArray
        | ProtocolError::InvalidBody
        | ProtocolError::DigestMismatch(_)
        | ProtocolError::InvalidEncoding(_)
        | ProtocolError::BodyIncomplete => StatusCode::BAD_REQUEST,
        ProtocolError::UnsupportedEncoding(_) | ProtocolError::OtlpContentType => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        ProtocolError::TokenMissing | ProtocolError::TokenRefused { .. } => StatusCode::UNAUTHORIZED,
        ProtocolError::TokenKeysMissing | ProtocolError::OtlpOverloaded => StatusCode::SERVICE_UNAVAILABLE,
        ProtocolError::Forbidden { .. }
        | ProtocolError::ForkForbidden
        | ProtocolError::OutOfScope { .. }
        | ProtocolError::OriginNotAllowed => StatusCode::FORBIDDEN,
        ProtocolError::Cluster(cause) => error(cause, Context::default()),
        ProtocolError::NotFound
        | ProtocolError::OtlpPath
        | ProtocolError::FoldNotFound
        | ProtocolError::StateNotFound
        | ProtocolError::ErasureNotFound => StatusCode::NOT_FOUND,
        ProtocolError::FoldPrefixTaken { .. } | ProtocolError::TooManyFolds | ProtocolError::FoldFailed { .. } => {
            StatusCode::CONFLICT
        }
        ProtocolError::StateIncomplete(_) | ProtocolError::StateNotSaved(_) | ProtocolError::ReplacesState(_) => {
            StatusCode::CONFLICT
        }
        ProtocolError::EarlierLineFailed | ProtocolError::ConfirmationRequired(_) => StatusCode::CONFLICT,
        ProtocolError::FoldsLost => StatusCode::INTERNAL_SERVER_ERROR,
        ProtocolError::StatePending => StatusCode::SERVICE_UNAVAILABLE,
        ProtocolError::Method { .. } => StatusCode::METHOD_NOT_ALLOWED,
        ProtocolError::BodyTimeout => StatusCode::REQUEST_TIMEOUT,
        ProtocolError::QuotaExceeded(_) => StatusCode::TOO_MANY_REQUESTS,
        ProtocolError::RangeNotSatisfiable { .. } => StatusCode::RANGE_NOT_SATISFIABLE,
        ProtocolError::HeadTooLarge => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
        ProtocolError::BodyTooLarge
        | ProtocolError::SnapshotTooLarge { .. }
        | ProtocolError::LineTooLarge
        | ProtocolError::OtlpTooLarge
        | ProtocolError::TooManyLines => StatusCode::PAYLOAD_TOO_LARGE,
    }
}

/// For a refused request on a subscription.
pub(crate) fn refused(refusal: &SubscriptionError) -> StatusCode {
    match refusal {
        SubscriptionError::Invalid(_) | SubscriptionError::UrlRejected(_) => StatusCode::BAD_REQUEST,
        SubscriptionError::TokenInvalid => StatusCode::UNAUTHORIZED,
        SubscriptionError::Unreadable | SubscriptionError::Unlinkable(_) => StatusCode::FORBIDDEN,
        SubscriptionError::NotFound => StatusCode::NOT_FOUND,
        SubscriptionError::Exists
        | SubscriptionError::StartRequired
        | SubscriptionError::Fenced
        | SubscriptionError::Erasing
        | SubscriptionError::InvalidOffset { .. }
        | SubscriptionError::AlreadyClaimed { .. }
        | SubscriptionError::NoPendingWork
        | SubscriptionError::NamesTooLong
        | SubscriptionError::TooManyStreams(_) => StatusCode::CONFLICT,
        SubscriptionError::Lost(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// Properties of the request that the response depends on. The default is right for everything but appends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Context {
    /// The expected offset was sent as `If-Match`.
    pub if_match: bool,
    /// The request has no body and only closes the stream.
    pub close_only: bool,
    /// A repeated request would be applied twice.
    pub repeatable: bool,
}

#[cfg(test)]
mod tests;
