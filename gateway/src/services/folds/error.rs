//! Why a request for a fold or a state failed.

use ursula_common::Error;
use ursula_common::backoff::Temporary;
use ursula_protocol::ProtocolError;

/// The error of a request for a fold or a state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FoldRequestError {
    /// The storage nodes refused something.
    Stored(Error),
    /// The fold, or the request for it, cannot be used.
    Refused(ProtocolError),
}

impl From<Error> for FoldRequestError {
    fn from(error: Error) -> FoldRequestError {
        FoldRequestError::Stored(error)
    }
}

impl From<ProtocolError> for FoldRequestError {
    fn from(rejection: ProtocolError) -> FoldRequestError {
        FoldRequestError::Refused(rejection)
    }
}

impl Temporary for FoldRequestError {
    fn is_temporary(&self) -> bool {
        match self {
            FoldRequestError::Stored(error) => error.is_temporary(),
            FoldRequestError::Refused(rejection) => *rejection == ProtocolError::StatePending,
        }
    }
}
