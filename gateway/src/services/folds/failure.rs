//! Why a request for a fold or a state failed.

use ursula_common::Error;
use ursula_protocol::Rejection;

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FoldFailure {
    /// The storage nodes refused something.
    Stored(Error),
    /// The fold, or the request for it, cannot be used.
    Refused(Rejection),
}

impl From<Error> for FoldFailure {
    fn from(error: Error) -> FoldFailure {
        FoldFailure::Stored(error)
    }
}

impl From<Rejection> for FoldFailure {
    fn from(rejection: Rejection) -> FoldFailure {
        FoldFailure::Refused(rejection)
    }
}
