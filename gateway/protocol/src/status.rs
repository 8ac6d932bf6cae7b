//! All HTTP statuses of the server. Other files use the constants and functions here.

use http::StatusCode;
use ursula_common::Error;
use ursula_common::verb::Appended;
use ursula_subscriptions::SubscriptionError;

use crate::{Context, Rejection};

pub(crate) const OK: StatusCode = StatusCode::OK;
pub(crate) const NO_CONTENT: StatusCode = StatusCode::NO_CONTENT;
pub(crate) const NOT_MODIFIED: StatusCode = StatusCode::NOT_MODIFIED;

/// A status as a number, for metrics and logs.
pub fn status_number(status: StatusCode) -> u16 {
    status.as_u16()
}

/// Whether a status reports a failure of the server. That includes 424, which looks like a fault of the client so that
/// libraries do not repeat the request; see [`error`].
pub fn is_own_failure(status: StatusCode) -> bool {
    status.is_server_error() || status == StatusCode::FAILED_DEPENDENCY
}

/// Whether a status is a rate-limit response. Its latency says nothing about the server.
pub fn is_throttled(status: StatusCode) -> bool {
    status == StatusCode::TOO_MANY_REQUESTS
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
        Error::StaleEpoch { .. } | Error::BucketProtected => StatusCode::FORBIDDEN,
        Error::BucketNotFound | Error::StreamNotFound | Error::ForkSourceNotFound | Error::SnapshotNotFound => {
            StatusCode::NOT_FOUND
        }
        Error::OffsetMismatch { .. } if context.if_match => StatusCode::PRECONDITION_FAILED,
        Error::SnapshotMismatch { .. } => StatusCode::PRECONDITION_FAILED,
        Error::BucketNotEmpty
        | Error::BucketExists
        | Error::StoreMissing
        | Error::StreamExists { .. }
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
        | Error::SnapshotIncomplete
        | Error::Overloaded
        | Error::Unavailable
        | Error::NotLeader { .. } => StatusCode::SERVICE_UNAVAILABLE,
        Error::HistoryDamaged { .. } => StatusCode::INTERNAL_SERVER_ERROR,
        Error::Malformed => StatusCode::BAD_GATEWAY,
    }
}

/// For a rejected request.
pub(crate) fn rejection(rejection: &Rejection) -> StatusCode {
    match rejection {
        Rejection::Subscription(refusal) => refused(refusal),
        Rejection::HttpsRequired
        | Rejection::InvalidPath
        | Rejection::Name(_)
        | Rejection::SnapshotPath
        | Rejection::FoldName
        | Rejection::InvalidFold(_)
        | Rejection::RepeatedHeader(_)
        | Rejection::InvalidHeader { .. }
        | Rejection::ExpiresInThePast { .. }
        | Rejection::InvalidQuery { .. }
        | Rejection::NoSetting
        | Rejection::EmptyBody
        | Rejection::MissingContentType
        | Rejection::InvalidJson(_)
        | Rejection::EmptyArray
        | Rejection::InvalidBody
        | Rejection::DigestMismatch(_)
        | Rejection::InvalidEncoding(_)
        | Rejection::BodyIncomplete => StatusCode::BAD_REQUEST,
        Rejection::UnsupportedEncoding(_) => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        Rejection::TokenMissing | Rejection::TokenRefused { .. } => StatusCode::UNAUTHORIZED,
        Rejection::TokenKeysMissing => StatusCode::SERVICE_UNAVAILABLE,
        Rejection::Forbidden { .. } => StatusCode::FORBIDDEN,
        Rejection::Hidden(hidden) => error(hidden, Context::default()),
        Rejection::NotFound | Rejection::FoldNotFound | Rejection::StateNotFound => StatusCode::NOT_FOUND,
        Rejection::FoldPrefixTaken { .. } | Rejection::TooManyFolds | Rejection::FoldFailed { .. } => {
            StatusCode::CONFLICT
        }
        Rejection::StatePending => StatusCode::SERVICE_UNAVAILABLE,
        Rejection::Method { .. } => StatusCode::METHOD_NOT_ALLOWED,
        Rejection::BodyTimeout => StatusCode::REQUEST_TIMEOUT,
        Rejection::QuotaExceeded(_) => StatusCode::TOO_MANY_REQUESTS,
        Rejection::HeadTooLarge => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
        Rejection::BodyTooLarge | Rejection::SnapshotTooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
    }
}

/// For a refused request on a subscription.
pub(crate) fn refused(refusal: &SubscriptionError) -> StatusCode {
    match refusal {
        SubscriptionError::Invalid(_) | SubscriptionError::UrlRejected(_) => StatusCode::BAD_REQUEST,
        SubscriptionError::TokenInvalid => StatusCode::UNAUTHORIZED,
        SubscriptionError::NotFound => StatusCode::NOT_FOUND,
        SubscriptionError::Exists
        | SubscriptionError::Fenced
        | SubscriptionError::InvalidOffset { .. }
        | SubscriptionError::AlreadyClaimed { .. }
        | SubscriptionError::NoPendingWork
        | SubscriptionError::NamesTooLong
        | SubscriptionError::TooManyStreams(_) => StatusCode::CONFLICT,
    }
}

#[cfg(test)]
mod tests;
