//! Conversions between errors and gRPC statuses. No other file has gRPC codes.

use bytes::Bytes;
use prost::Message;
use tonic::{Code, Status};
use ursula_common::Error;
use ursula_common::wire::reply::Failure;

/// Makes a status that contains the whole error.
pub fn to_status(error: Error) -> Status {
    let code = match &error {
        Error::Malformed => Code::InvalidArgument,
        Error::Unavailable | Error::Restoring | Error::NotLeader { .. } | Error::BucketBusy => Code::Unavailable,
        Error::StoreUnavailable | Error::UpgradePending | Error::QuotaPending | Error::WritesStopped => {
            Code::Unavailable
        }
        Error::StreamQuotaExceeded | Error::ByteQuotaExceeded => Code::ResourceExhausted,
        Error::Overloaded | Error::MemoryFull | Error::DiskFull | Error::TooManyProducers | Error::TooManyForks => {
            Code::ResourceExhausted
        }
        Error::HistoryDamaged { .. } => Code::DataLoss,
        Error::OutcomeUnknown | Error::ResultForgotten => Code::Unknown,
        Error::BucketNotFound | Error::StreamNotFound | Error::StreamGone => Code::NotFound,
        Error::ForkSourceNotFound | Error::ForkSourceGone => Code::NotFound,
        Error::SnapshotNotFound | Error::TimerNotFound | Error::NotKept => Code::NotFound,
        Error::NameInUse
        | Error::HasForks
        | Error::AttributesTooLarge
        | Error::TooManyTimers
        | Error::TimerConditionUnmet
        | Error::TimerAfterExpiry
        | Error::AttributesMismatch => Code::FailedPrecondition,
        Error::SnapshotStale { .. } | Error::SnapshotMismatch { .. } | Error::SnapshotDiffers => {
            Code::FailedPrecondition
        }
        Error::SnapshotIncomplete => Code::Unavailable,
        Error::OffsetGone { .. } | Error::OffsetInvalid => Code::OutOfRange,
        Error::ForkOffsetInvalid { .. } | Error::ForkSubOffsetInvalid => Code::OutOfRange,
        Error::BucketNotEmpty | Error::BucketProtected | Error::BucketExists | Error::StoreMissing => {
            Code::FailedPrecondition
        }
        Error::StreamExists { .. } | Error::StreamClosed { .. } => Code::FailedPrecondition,
        Error::ContentTypeMismatch { .. } | Error::ForkContentTypeMismatch { .. } => Code::FailedPrecondition,
        Error::StaleEpoch { .. } | Error::EpochStart | Error::ProducerGap { .. } => Code::FailedPrecondition,
        Error::StreamSeqConflict { .. } | Error::OffsetMismatch { .. } => Code::FailedPrecondition,
        Error::StreamFull | Error::ClusterRefused { .. } => Code::FailedPrecondition,
    };
    let message = error.to_string();
    Status::with_details(code, message, encode_failure(error))
}

/// Encodes an error that concerns only a part of a call.
pub fn encode_failure(error: Error) -> Bytes {
    Failure::from(error).encode_to_vec().into()
}

/// Undoes [`encode_failure`].
pub fn decode_failure(failure: &[u8]) -> Error {
    Failure::decode(failure).map_or(Error::Malformed, Error::from)
}

/// Extracts the error from a status. A status without one comes from the transport: the node was not reached. Only
/// valid for calls that change nothing. After a lost reply to an op, the lane decides.
pub fn from_status(status: &Status) -> Error {
    if status.details().is_empty() {
        return match status.code() {
            Code::InvalidArgument | Code::Unimplemented | Code::OutOfRange => Error::Malformed,
            _ => Error::Unavailable,
        };
    }
    decode_failure(status.details())
}

/// Whether the node does not know the call.
pub fn is_unknown_call(status: &Status) -> bool {
    status.code() == Code::Unimplemented && status.details().is_empty()
}

/// Whether a node has refused a connection because it accepts only TLS.
pub fn needs_tls(status: &Status) -> bool {
    // The HTTP/2 error INADEQUATE_SECURITY, as tonic reports it. No service of a node uses this code.
    status.code() == Code::PermissionDenied && status.details().is_empty()
}

/// Why a call failed, for operators: the innermost error, such as "Connection refused", is the most specific.
pub fn explain(status: &Status) -> String {
    if needs_tls(status) {
        return "it accepts only TLS: see the setting `cluster_tls`".to_owned();
    }
    let mut source = std::error::Error::source(status);
    while let Some(inner) = source.and_then(|error| error.source()) {
        source = Some(inner);
    }
    source.map_or_else(|| status.message().to_owned(), ToString::to_string)
}

/// A status for a refused caller, with the reason as a sentence.
pub fn refusal(sentence: impl Into<String>) -> Status {
    Status::new(Code::FailedPrecondition, sentence)
}
