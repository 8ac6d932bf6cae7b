//! Why a request to another node failed.

use std::error::Error;
use std::fmt;
use std::sync::Arc;

use ursula_proto::peer::v1::refused::Reason;

/// The error of a request to a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PeerError {
    /// The request was not sent.
    Unreachable(Arc<str>),
    /// The request was sent, and the link was lost.
    Lost,
    /// No reply arrived in time.
    TimedOut,
    /// The other node did not process the request.
    Refused { reason: Reason, sentence: Arc<str> },
    /// The reply does not fit the request.
    Malformed,
}

impl PeerError {
    pub(crate) fn unreachable(why: impl Into<Arc<str>>) -> PeerError {
        PeerError::Unreachable(why.into())
    }
}

impl fmt::Display for PeerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PeerError::Unreachable(why) => f.write_str(why),
            PeerError::Lost => f.write_str("the link was lost"),
            PeerError::TimedOut => f.write_str("no reply in time"),
            PeerError::Refused { sentence, .. } => f.write_str(sentence),
            PeerError::Malformed => f.write_str("the reply does not fit the request"),
        }
    }
}

impl Error for PeerError {}
