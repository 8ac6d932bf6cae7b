//! Why an attempt failed, whether it is retried, and after which pause.

use std::time::Duration;

use http::StatusCode;

use crate::transport::error::{Refusal, Retry, code};
use crate::transport::request::Repeat;
use crate::{Error, ErrorKind};

/// The largest backoff of the first retry, which doubles each time, and that of any retry.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// How many retries are quick, because a balancer may have another gateway. Until the balancer notices a dead one, some
/// of thousands of requests meet it many times in a row.
const QUICK_AFTER_LOSS: u32 = 3;
const QUICK_AFTER_BAD_GATEWAY: u32 = 12;
pub(super) const QUICK_FOR_REFUSED_READER: u32 = 6;
const QUICK_PAUSE: Duration = Duration::from_millis(50);
/// The code of a server that needs fewer requests and connections.
const OVERLOADED: &str = "overloaded";

/// Why an attempt failed.
#[derive(Debug)]
pub(super) enum AttemptError {
    /// The request was not sent.
    Unreachable(String),
    /// There is no token, so the request was not sent.
    NoToken(String),
    /// The request was sent, and no complete response arrived.
    Lost(String),
    /// No retry helps: TLS has failed, or the address is not that of a gateway.
    Final(Error),
    /// The request cannot be sent.
    Invalid(String),
    /// The server responded with an error.
    Refused(Box<Refusal>),
}

/// What to do after a failed attempt.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Wait at least this long, and beside that for the backoff.
    Retry(Duration),
    /// Send the request again at once with a new token.
    Renew,
    Fail,
}

impl AttemptError {
    /// Whether the request may have been applied.
    pub(super) fn may_be_applied(&self) -> bool {
        match self {
            AttemptError::Unreachable(_)
            | AttemptError::NoToken(_)
            | AttemptError::Final(_)
            | AttemptError::Invalid(_) => false,
            AttemptError::Lost(_) => true,
            AttemptError::Refused(refusal) => matches!(refusal.retry, Retry::IfIdempotent | Retry::Unknown),
        }
    }

    /// Whether the server has decided about the request, so that another attempt would get the same response.
    pub(super) fn is_answer(&self) -> bool {
        matches!(self, AttemptError::Refused(refusal) if matches!(refusal.retry, Retry::No | Retry::Unknown))
    }

    /// Whether the cause of a refusal can begin between two copies of a request, of which a proxy shows only the last.
    pub(super) fn may_follow_copy(&self) -> bool {
        let is_temporary = matches!(self, AttemptError::Refused(refusal) if refusal.retry == Retry::Later);
        is_temporary || self.has_code(code::TOKEN_EXPIRED)
    }

    /// Whether the attempt has ended before the server could recognise a repeated append.
    pub(super) fn is_turned_away(&self) -> bool {
        !self.is_answer() || self.has_status(StatusCode::UNAUTHORIZED) || self.has_code(code::FORBIDDEN)
    }

    /// How many retries after this failure are quick.
    pub(super) fn quick_retries(&self) -> u32 {
        match self {
            AttemptError::Lost(_) => QUICK_AFTER_LOSS,
            _ if self.has_status(StatusCode::BAD_GATEWAY) => QUICK_AFTER_BAD_GATEWAY,
            _ => 0,
        }
    }

    /// Whether the response is a 503 for another reason than overload.
    pub(super) fn is_unavailable(&self) -> bool {
        self.has_status(StatusCode::SERVICE_UNAVAILABLE) && !self.has_code(OVERLOADED)
    }

    /// Whether the response suggests that another gateway would do better.
    pub(super) fn blames_gateway(&self) -> bool {
        self.is_unavailable() || self.has_status(StatusCode::BAD_GATEWAY)
    }

    fn has_code(&self, code: &str) -> bool {
        matches!(self, AttemptError::Refused(refusal) if refusal.code.as_deref() == Some(code))
    }

    fn has_status(&self, status: StatusCode) -> bool {
        matches!(self, AttemptError::Refused(refusal) if refusal.status == status)
    }

    /// Decides what to do next. `can_renew`: the token comes from a function that was not called since the last
    /// refusal.
    pub(super) fn next(&self, repeat: Repeat, can_renew: bool) -> Next {
        let is_safe = repeat != Repeat::Never || !self.may_be_applied();
        match self {
            AttemptError::Refused(refusal) if refusal.status == StatusCode::UNAUTHORIZED && can_renew => Next::Renew,
            AttemptError::Refused(_) if self.is_answer() => Next::Fail,
            AttemptError::Final(_) | AttemptError::Invalid(_) => Next::Fail,
            AttemptError::Refused(refusal) if is_safe => Next::Retry(refusal.retry_after),
            AttemptError::Unreachable(_) | AttemptError::NoToken(_) => Next::Retry(Duration::ZERO),
            AttemptError::Lost(_) if is_safe => Next::Retry(Duration::ZERO),
            AttemptError::Lost(_) | AttemptError::Refused(_) => Next::Fail,
        }
    }
}

/// The time before a retry: between half of a maximum and the maximum, so that clients do not come back all at once.
/// `random` is at least 0 and less than 1.
pub(super) fn backoff(retries: u32, random: f64) -> Duration {
    let most = BACKOFF_MIN.saturating_mul(1 << retries.min(16)).min(BACKOFF_MAX);
    most.mul_f64(0.5 + random / 2.0)
}

/// [`AttemptError::quick_retries`] for a caller that retries by itself.
pub(crate) fn quick_retries(error: &Error) -> u32 {
    match error.kind() {
        ErrorKind::Lost => QUICK_AFTER_LOSS,
        _ if error.status() == Some(StatusCode::BAD_GATEWAY) => QUICK_AFTER_BAD_GATEWAY,
        _ => 0,
    }
}

/// The retries of one request. Quick ones do not raise the backoff.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    quick: u32,
    slow: u32,
}

impl Retries {
    /// Counts a retry, and returns the time before it.
    pub(crate) fn pause(&mut self, quick_max: u32, random: f64) -> Duration {
        if self.is_next_quick(quick_max) {
            self.quick += 1;
            return QUICK_PAUSE.mul_f64(0.5 + random);
        }
        let pause = backoff(self.slow, random);
        self.slow += 1;
        pause
    }

    pub(super) fn is_next_quick(&self, quick_max: u32) -> bool {
        self.quick < quick_max
    }

    pub(crate) fn count(&self) -> u32 {
        self.quick + self.slow
    }
}
