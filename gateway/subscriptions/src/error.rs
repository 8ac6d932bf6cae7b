//! Why a request on a subscription is refused. The codes are those of the protocol.

use std::sync::Arc;

/// A request that is invalid, or does not fit the state of its subscription.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubscriptionError {
    /// A field is missing or wrong, or the subscription has another type.
    #[error("{0}")]
    Invalid(String),
    /// Webhooks may not call this address.
    #[error("{0}")]
    UrlRejected(String),
    /// A subscription with this id has another configuration.
    #[error(
        "a subscription with this id and another configuration exists: change it with `ursula subscription update` or PATCH, which keeps its pending work, or choose another id"
    )]
    Exists,
    /// Streams of a new subscription have events, and the client has not chosen what becomes of them.
    #[error(
        "streams of this subscription have events already, so nothing was created: send \"from\":\"start\" to handle them, or \"from\":\"now\" to skip them for good"
    )]
    StartRequired,
    /// No subscription has this id.
    #[error("the subscription does not exist: create it with PUT")]
    NotFound,
    /// The token is missing, forged, or of another subscription.
    #[error("this needs the token of a claim or webhook of this subscription: send Authorization: Bearer <token>")]
    TokenInvalid,
    /// The client may not read all streams of the subscription.
    #[error("the token does not permit to read all streams of the subscription")]
    Unreadable,
    /// The client may not read these streams, which its own request wants to link.
    #[error("the token does not permit to link these streams: it needs the permission read on {0}")]
    Unlinkable(String),
    /// The wake has ended, and another one may be under way.
    #[error("this wake has ended and another worker may have its streams: nothing was changed, stop working on them")]
    Fenced,
    /// An offset cannot be acknowledged.
    #[error("the offset of {stream} cannot be acknowledged, and no other one was: {problem}")]
    InvalidOffset {
        /// The stream.
        stream: String,
        /// The problem, as the rest of a sentence.
        problem: &'static str,
    },
    /// Another worker has the lease.
    #[error("the worker {holder} has the lease: wait for the next wake")]
    AlreadyClaimed {
        /// The worker that has the lease.
        holder: Arc<str>,
        /// The generation of its wake.
        generation: u64,
    },
    /// No stream has anything new.
    #[error("no stream of the subscription has anything new: wait for the next wake")]
    NoPendingWork,
    /// The subscription would link more streams by name than this limit.
    #[error("a subscription can link at most {0} streams by name: use a pattern, which can match any number")]
    TooManyStreams(usize),
    /// The names of these streams need too much space.
    #[error(
        "the names of the streams that are linked by name need more than {} MiB: use a pattern, which can match any number",
        crate::limits::NAME_BYTES_MAX >> 20
    )]
    NamesTooLong,
    /// An erasure copies the dead letters, or was interrupted at that.
    #[error("an erasure is rewriting the dead letters: try again in a moment, and repeat the erasure if it has failed")]
    Erasing,
    /// The object store has lost the log of the subscription with this id.
    #[error(
        "the object store has lost the settings and the progress of the subscription {0}: unless an operator can bring the object back, delete the subscription and create it again"
    )]
    Lost(String),
}

impl SubscriptionError {
    /// The code in the response.
    pub fn code(&self) -> &'static str {
        match self {
            SubscriptionError::Invalid(_) => "INVALID_REQUEST",
            SubscriptionError::UrlRejected(_) => "WEBHOOK_URL_REJECTED",
            SubscriptionError::Exists => "SUBSCRIPTION_ALREADY_EXISTS",
            SubscriptionError::StartRequired => "START_REQUIRED",
            SubscriptionError::NotFound => "SUBSCRIPTION_NOT_FOUND",
            SubscriptionError::TokenInvalid => "TOKEN_INVALID",
            SubscriptionError::Unreadable | SubscriptionError::Unlinkable(_) => "forbidden",
            SubscriptionError::Fenced => "FENCED",
            SubscriptionError::InvalidOffset { .. } => "INVALID_OFFSET",
            SubscriptionError::AlreadyClaimed { .. } => "ALREADY_CLAIMED",
            SubscriptionError::NoPendingWork => "NO_PENDING_WORK",
            SubscriptionError::TooManyStreams(_) | SubscriptionError::NamesTooLong => "TOO_MANY_STREAMS",
            SubscriptionError::Erasing => "ERASURE_UNFINISHED",
            SubscriptionError::Lost(_) => "history_damaged",
        }
    }
}

/// A refusal for a wrong field.
pub(crate) fn invalid(problem: impl Into<String>) -> SubscriptionError {
    SubscriptionError::Invalid(problem.into())
}
