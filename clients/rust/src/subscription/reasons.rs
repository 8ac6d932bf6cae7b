//! The reasons of failures: their length, and whether a worker sends them. Sends no request.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::StatusCode;
use tokio::time::Instant;

use crate::Error;

const REASON_CHARS_MAX: usize = 256;
/// For so long after a refusal, reports have no reasons. The gateways may be upgraded by then.
pub(super) const REFUSAL_TIME: Duration = Duration::from_secs(300);

/// Whether the gateways of a worker accept reasons. A gateway of 0.4.0 refuses a whole request that has one.
#[derive(Default)]
pub(super) struct ReasonSupport {
    refused_at: Mutex<Option<Instant>>,
}

impl ReasonSupport {
    pub(super) fn is_expected(&self) -> bool {
        self.refused_at().is_none_or(|at| at.elapsed() >= REFUSAL_TIME)
    }

    pub(super) fn note_refusal(&self) {
        *self.refused_at() = Some(Instant::now());
    }

    fn refused_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.refused_at.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether a request with reasons may succeed without them.
pub(super) fn may_refuse_reasons(error: &Error) -> bool {
    matches!(error.status(), Some(StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE))
}

/// The beginning of a text, as a report has it.
pub(super) fn cut(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.chars().take(REASON_CHARS_MAX).collect())
}
