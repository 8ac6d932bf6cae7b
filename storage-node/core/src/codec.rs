//! The error of the decoders of commands and of the state.

use ursula_common::{Error, FeatureLevel};

/// Why bytes cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// Written by a later version, or by another program.
    #[error("unknown format version {0}: it was written by a later version")]
    UnknownVersion(u8),
    /// The cluster uses ops and formats of a later version.
    #[error("the cluster has feature level {0}: it needs a later version")]
    UnknownLevel(FeatureLevel),
    /// Not what this version writes.
    #[error("damaged, truncated or empty")]
    Damaged,
}

impl From<prost::DecodeError> for CodecError {
    fn from(_: prost::DecodeError) -> CodecError {
        CodecError::Damaged
    }
}

/// From the checks of the decoder of ops.
impl From<Error> for CodecError {
    fn from(_: Error) -> CodecError {
        CodecError::Damaged
    }
}
