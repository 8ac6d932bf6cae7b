//! The statuses of all errors, compared with `docs/reference/errors.md`.

use std::collections::BTreeSet;
use std::time::Duration;

use http::HeaderName;
use ursula_common::attributes::InvalidAttributes;
use ursula_common::error::Retry;
use ursula_common::name::InvalidName;
use ursula_common::{Check, ContentType, Offset};

use super::*;
use crate::{Quota, QuotaOwner, QuotaUnit};

const PLAIN: Context = Context { if_match: false, close_only: false, repeatable: true };

/// The error after `error` in a list of all errors. A new variant does not compile until it is in the list.
fn after(error: &Error) -> Option<Error> {
    let (tail, expected) = (Offset(42), ContentType::default());
    Some(match error {
        Error::BucketNotFound => Error::BucketNotEmpty,
        Error::BucketNotEmpty => Error::BucketBusy,
        Error::BucketBusy => Error::BucketProtected,
        Error::BucketProtected => Error::BucketExists,
        Error::BucketExists => Error::StoreMissing,
        Error::StoreMissing => Error::StreamNotFound,
        Error::StreamNotFound => Error::StreamGone,
        Error::StreamGone => Error::StreamExists { tail: tail.into(), closed: false },
        Error::StreamExists { .. } => Error::NotKept,
        Error::NotKept => Error::NameInUse,
        Error::NameInUse => Error::HasForks,
        Error::HasForks => Error::AttributesTooLarge,
        Error::AttributesTooLarge => Error::AttributesMismatch,
        Error::AttributesMismatch => Error::TooManyTimers,
        Error::TooManyTimers => Error::TimerNotFound,
        Error::TimerNotFound => Error::TimerConditionUnmet,
        Error::TimerConditionUnmet => Error::TimerAfterExpiry,
        Error::TimerAfterExpiry => Error::StreamClosed { tail: tail.into(), producer: None },
        Error::StreamClosed { .. } => Error::ContentTypeMismatch { expected },
        Error::ContentTypeMismatch { .. } => Error::StaleEpoch { current: 7 },
        Error::StaleEpoch { .. } => Error::EpochStart,
        Error::EpochStart => Error::ProducerGap { expected: 3, received: 5 },
        Error::ProducerGap { .. } => Error::StreamSeqConflict { tail: tail.into() },
        Error::StreamSeqConflict { .. } => Error::OffsetMismatch { tail: tail.into() },
        Error::OffsetMismatch { .. } => Error::TooManyProducers,
        Error::TooManyProducers => Error::OffsetGone { earliest: tail.into(), snapshot: None },
        Error::OffsetGone { .. } => Error::OffsetInvalid,
        Error::OffsetInvalid => Error::StreamFull,
        Error::StreamFull => Error::SnapshotNotFound,
        Error::SnapshotNotFound => Error::SnapshotStale { newest: tail.into() },
        Error::SnapshotStale { .. } => Error::SnapshotMismatch { current: None },
        Error::SnapshotMismatch { .. } => Error::SnapshotDiffers,
        Error::SnapshotDiffers => Error::SnapshotIncomplete,
        Error::SnapshotIncomplete => Error::ForkSourceNotFound,
        Error::ForkSourceNotFound => Error::ForkSourceGone,
        Error::ForkSourceGone => Error::ForkContentTypeMismatch { expected },
        Error::ForkContentTypeMismatch { .. } => Error::ForkOffsetInvalid { tail: tail.into() },
        Error::ForkOffsetInvalid { .. } => Error::ForkSubOffsetInvalid,
        Error::ForkSubOffsetInvalid => Error::TooManyForks,
        Error::TooManyForks => Error::ClusterRefused { reason: "a rule".into() },
        Error::ClusterRefused { .. } => Error::MemoryFull,
        Error::MemoryFull => Error::DiskFull,
        Error::DiskFull => Error::StoreUnavailable,
        Error::StoreUnavailable => Error::UpgradePending,
        Error::UpgradePending => Error::QuotaPending,
        Error::QuotaPending => Error::StreamQuotaExceeded,
        Error::StreamQuotaExceeded => Error::ByteQuotaExceeded,
        Error::ByteQuotaExceeded => Error::Restoring,
        Error::Restoring => Error::WritesStopped,
        Error::WritesStopped => Error::HistoryDamaged { from: tail.into(), until: tail.into(), is_lost: false },
        Error::HistoryDamaged { .. } => Error::Overloaded,
        Error::Overloaded => Error::Unavailable,
        Error::Unavailable => Error::OutcomeUnknown,
        Error::OutcomeUnknown => Error::NOT_HERE,
        Error::NotLeader { .. } => Error::ResultForgotten,
        Error::ResultForgotten => Error::Malformed,
        Error::Malformed => return None,
    })
}

/// The same for rejections.
fn next(rejection: &ProtocolError) -> Option<ProtocolError> {
    let (name, problem) = (HeaderName::from_static("stream-ttl"), "is wrong");
    Some(match rejection {
        ProtocolError::NotFound => ProtocolError::InvalidPath,
        ProtocolError::InvalidPath => ProtocolError::Name(InvalidName::Bucket),
        ProtocolError::Name(InvalidName::Bucket) => ProtocolError::Name(InvalidName::ReservedBucket),
        ProtocolError::Name(InvalidName::ReservedBucket) => ProtocolError::Name(InvalidName::EmptyStream),
        ProtocolError::Name(InvalidName::EmptyStream) => ProtocolError::Name(InvalidName::LongStream),
        ProtocolError::Name(InvalidName::LongStream) => ProtocolError::Name(InvalidName::ControlCharacter),
        ProtocolError::Name(InvalidName::ControlCharacter) => ProtocolError::Name(InvalidName::Segment),
        ProtocolError::Name(InvalidName::Segment) => ProtocolError::Name(InvalidName::ReservedStream),
        ProtocolError::Name(InvalidName::ReservedStream) => ProtocolError::Name(InvalidName::InternalStream),
        ProtocolError::Name(InvalidName::InternalStream) => ProtocolError::SnapshotPath,
        ProtocolError::SnapshotPath => ProtocolError::FoldName,
        ProtocolError::FoldName => ProtocolError::FoldNotFound,
        ProtocolError::FoldNotFound => ProtocolError::FoldsLost,
        ProtocolError::FoldsLost => ProtocolError::StateNotFound,
        ProtocolError::StateNotFound => ProtocolError::ErasureNotFound,
        ProtocolError::ErasureNotFound => ProtocolError::InvalidFold("too large".into()),
        ProtocolError::InvalidFold(_) => ProtocolError::FoldPrefixTaken { name: "other".into() },
        ProtocolError::FoldPrefixTaken { .. } => ProtocolError::TooManyFolds,
        ProtocolError::TooManyFolds => ProtocolError::FoldFailed { fold: "sum".into(), reason: "a trap".into() },
        ProtocolError::FoldFailed { .. } => ProtocolError::StateIncomplete("a trap".into()),
        ProtocolError::StateIncomplete(_) => ProtocolError::StateNotSaved("a trap".into()),
        ProtocolError::StateNotSaved(_) => ProtocolError::ReplacesState(Offset(7).into()),
        ProtocolError::ReplacesState(_) => ProtocolError::ConfirmationRequired("runs/1".into()),
        ProtocolError::ConfirmationRequired(_) => ProtocolError::StatePending,
        ProtocolError::StatePending => ProtocolError::Method { allow: "GET" },
        ProtocolError::Method { .. } => ProtocolError::RepeatedHeader(name),
        ProtocolError::RepeatedHeader(_) => ProtocolError::InvalidHeader { name, problem },
        ProtocolError::InvalidHeader { .. } => ProtocolError::ExpiresInThePast { now: "now".into() },
        ProtocolError::ExpiresInThePast { .. } => ProtocolError::InvalidQuery { name: "offset", problem },
        ProtocolError::InvalidQuery { .. } => ProtocolError::InvalidOffset { name: "before", problem },
        ProtocolError::InvalidOffset { .. } => ProtocolError::NotJson,
        ProtocolError::NotJson => ProtocolError::InvalidAttributes(InvalidAttributes::NoObject),
        ProtocolError::InvalidAttributes(_) => ProtocolError::AttributesTooLarge,
        ProtocolError::AttributesTooLarge => ProtocolError::InvalidTimer("it has no time".into()),
        ProtocolError::InvalidTimer(_) => ProtocolError::NoSetting,
        ProtocolError::NoSetting => ProtocolError::EmptyBody,
        ProtocolError::EmptyBody => ProtocolError::MissingContentType,
        ProtocolError::MissingContentType => ProtocolError::InvalidJson("at line 1".into()),
        ProtocolError::InvalidJson(_) => ProtocolError::EmptyArray,
        ProtocolError::EmptyArray => ProtocolError::InvalidLine("it must be an object".into()),
        ProtocolError::InvalidLine(_) => ProtocolError::EarlierLineFailed,
        ProtocolError::EarlierLineFailed => ProtocolError::LineTooLarge,
        ProtocolError::LineTooLarge => ProtocolError::NoLines,
        ProtocolError::NoLines => ProtocolError::TooManyLines,
        ProtocolError::TooManyLines => ProtocolError::OtlpContentType,
        ProtocolError::OtlpContentType => ProtocolError::InvalidOtlp("it is cut off".into()),
        ProtocolError::InvalidOtlp(_) => ProtocolError::OtlpTooLarge,
        ProtocolError::OtlpTooLarge => ProtocolError::OtlpOverloaded,
        ProtocolError::OtlpOverloaded => ProtocolError::OtlpPath,
        ProtocolError::OtlpPath => ProtocolError::HeadTooLarge,
        ProtocolError::HeadTooLarge => ProtocolError::RangeNotSatisfiable { bytes: 1 },
        ProtocolError::RangeNotSatisfiable { .. } => ProtocolError::BodyTooLarge,
        ProtocolError::BodyTooLarge => ProtocolError::SnapshotTooLarge { bytes_max: 1 },
        ProtocolError::SnapshotTooLarge { .. } => ProtocolError::DigestMismatch(name),
        ProtocolError::DigestMismatch(_) => ProtocolError::UnsupportedEncoding("lz4".into()),
        ProtocolError::UnsupportedEncoding(_) => ProtocolError::InvalidEncoding("gzip".into()),
        ProtocolError::InvalidEncoding(_) => ProtocolError::BodyTimeout,
        ProtocolError::BodyTimeout => ProtocolError::BodyIncomplete,
        ProtocolError::BodyIncomplete => ProtocolError::QuotaExceeded(quota()),
        ProtocolError::QuotaExceeded(_) => ProtocolError::InvalidBody,
        ProtocolError::InvalidBody => ProtocolError::TwoTokens,
        ProtocolError::TwoTokens => ProtocolError::OriginNotAllowed,
        ProtocolError::OriginNotAllowed => ProtocolError::WastefulEncoding,
        ProtocolError::WastefulEncoding => ProtocolError::HttpsRequired,
        ProtocolError::HttpsRequired => ProtocolError::Subscription(SubscriptionError::NotFound),
        ProtocolError::Subscription(_) => ProtocolError::TokenMissing,
        ProtocolError::TokenMissing => ProtocolError::TokenKeysMissing,
        ProtocolError::TokenKeysMissing => ProtocolError::Forbidden { permission: "read" },
        ProtocolError::Forbidden { .. } => ProtocolError::ForkForbidden,
        ProtocolError::ForkForbidden => refused_token("token_expired"),
        ProtocolError::TokenRefused { code: "token_expired", .. } => refused_token("token_not_yet_valid"),
        ProtocolError::TokenRefused { code: "token_not_yet_valid", .. } => refused_token("token_audience"),
        ProtocolError::TokenRefused { code: "token_audience", .. } => refused_token("token_issuer"),
        ProtocolError::TokenRefused { code: "token_issuer", .. } => refused_token("token_key_unknown"),
        ProtocolError::TokenRefused { code: "token_key_unknown", .. } => refused_token("token_signature"),
        ProtocolError::TokenRefused { code: "token_signature", .. } => refused_token("token_algorithm"),
        ProtocolError::TokenRefused { code: "token_algorithm", .. } => refused_token("token_unsigned"),
        ProtocolError::TokenRefused { code: "token_unsigned", .. } => refused_token("token_malformed"),
        ProtocolError::TokenRefused { code: "token_malformed", .. } => refused_token("token_too_large"),
        // The last two have the codes of other errors.
        ProtocolError::TokenRefused { .. } | ProtocolError::Cluster(_) | ProtocolError::OutOfScope { .. } => {
            return None;
        }
    })
}

fn quota() -> Quota {
    Quota { owner: QuotaOwner::Token, unit: QuotaUnit::Requests, max: 1, left: 0, wait: Duration::from_secs(1) }
}

/// The codes come from `TokenError` in `gateway/tokens`.
fn refused_token(code: &'static str) -> ProtocolError {
    ProtocolError::TokenRefused { code, message: "it is wrong".to_owned() }
}

/// Each refusal after another one, so that the compiler asks for new ones.
fn refusals() -> impl Iterator<Item = SubscriptionError> {
    let next = |refusal: &SubscriptionError| {
        Some(match refusal {
            SubscriptionError::Invalid(_) => SubscriptionError::UrlRejected(String::new()),
            SubscriptionError::UrlRejected(_) => SubscriptionError::Exists,
            SubscriptionError::Exists => SubscriptionError::StartRequired,
            SubscriptionError::StartRequired => SubscriptionError::NotFound,
            SubscriptionError::NotFound => SubscriptionError::TokenInvalid,
            SubscriptionError::TokenInvalid => SubscriptionError::Unreadable,
            SubscriptionError::Unreadable => SubscriptionError::Unlinkable(String::new()),
            SubscriptionError::Unlinkable(_) => SubscriptionError::Fenced,
            SubscriptionError::Fenced => {
                SubscriptionError::InvalidOffset { stream: String::new(), problem: "is wrong" }
            }
            SubscriptionError::InvalidOffset { .. } => {
                SubscriptionError::AlreadyClaimed { holder: "w".into(), generation: 1 }
            }
            SubscriptionError::AlreadyClaimed { .. } => SubscriptionError::NoPendingWork,
            SubscriptionError::NoPendingWork => SubscriptionError::TooManyStreams(1),
            SubscriptionError::TooManyStreams(_) => SubscriptionError::NamesTooLong,
            SubscriptionError::NamesTooLong => SubscriptionError::Erasing,
            SubscriptionError::Erasing => SubscriptionError::Lost(String::new()),
            SubscriptionError::Lost(_) => return None,
        })
    };
    std::iter::successors(Some(SubscriptionError::Invalid(String::new())), next)
}

fn errors() -> impl Iterator<Item = Error> {
    std::iter::successors(Some(Error::BucketNotFound), after)
}

/// Each code with its status and `retry`.
fn actual() -> BTreeSet<[String; 3]> {
    let word = |retry| match retry {
        Retry::Never => "no",
        Retry::Later => "later",
        Retry::OnlyIfIdempotent => "if_idempotent",
    };
    let of_errors = errors().map(|failure| {
        let statuses =
            [Context::default(), Context { if_match: true, ..PLAIN }].map(|context| error(&failure, context));
        let mut statuses = Vec::from(statuses.map(|status| status.as_str().to_owned()));
        statuses.dedup();
        [failure.code().to_owned(), statuses.join(", "), word(failure.retry()).to_owned()]
    });
    let of_rejections = std::iter::successors(Some(ProtocolError::NotFound), next).map(|refusal| {
        let retry = crate::refuse::retry(&refusal);
        [refusal.code(), rejection(&refusal).as_str(), word(retry)].map(str::to_owned)
    });
    let of_subscriptions =
        refusals().map(|refusal| [refusal.code(), refused(&refusal).as_str(), "no"].map(str::to_owned));
    of_errors.chain(of_rejections).chain(of_subscriptions).collect()
}

#[test]
fn the_document_lists_all_errors() {
    let document = include_str!("../../../../docs/reference/errors.md");
    let rows = document.lines().filter_map(|line| line.strip_prefix("| `"));
    let documented: BTreeSet<[String; 3]> = rows
        .map(|row| {
            let cells: Vec<&str> = row.split(" | ").collect();
            let [code, status, retry, _meaning] = cells[..] else { panic!("four cells: {row}") };
            [code.trim_end_matches('`'), status, retry.trim_matches('`')].map(str::to_owned)
        })
        .collect();
    assert_eq!(documented, actual());
}

#[test]
fn clients_repeat_an_unknown_outcome_only_if_that_is_safe() {
    for failure in [Error::OutcomeUnknown, Error::ResultForgotten] {
        assert_eq!(error(&failure, Context::default()), StatusCode::GATEWAY_TIMEOUT);
        let status = error(&failure, PLAIN);
        assert!(status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS, "{status} would be repeated");
        assert!(errors().all(|other| other.outcome() == failure.outcome() || error(&other, PLAIN) != status));
    }
}

#[test]
fn errors_without_effect_are_not_timeouts() {
    use ursula_common::Outcome;
    for failure in errors().filter(|failure| failure.outcome() == Outcome::NotApplied) {
        assert_ne!(error(&failure, PLAIN), StatusCode::GATEWAY_TIMEOUT, "{failure:?}");
    }
}

#[test]
fn if_match_changes_one_status_only() {
    let differ = |failure: &Error| error(failure, PLAIN) != error(failure, Context { if_match: true, ..PLAIN });
    assert_eq!(errors().filter(differ).collect::<Vec<_>>(), [Error::OffsetMismatch { tail: Offset(42).into() }]);
}

#[test]
fn successes_have_their_statuses() {
    let reply =
        |producer, duplicate| Appended { tail: Offset(1), closed: false, duplicate, producer, check: Check::NONE };
    let close = Context { close_only: true, ..Context::default() };
    let table = [
        (reply(None, false), PLAIN, NO_CONTENT),
        (reply(Some((0, 0)), false), Context::default(), OK),
        (reply(Some((0, 0)), true), Context::default(), NO_CONTENT),
        (reply(Some((0, 0)), false), close, NO_CONTENT),
        (reply(None, false), close, NO_CONTENT),
    ];
    for (reply, context, status) in table {
        assert_eq!(appended(&reply, context), status, "{reply:?} {context:?}");
    }
    assert_eq!((created(true), created(false)), (StatusCode::CREATED, OK));
    assert_eq!((ready(true), ready(false)), (OK, StatusCode::SERVICE_UNAVAILABLE));
}
