//! The timers of a stream: the requests that set, cancel, renew and list them, and their responses.

mod listing;
mod new_timer;

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Response};
use ursula_common::StreamKey;
use ursula_common::limits::{TIMER_ID_BYTES_MAX, TIMER_KEY_BYTES_MAX};
use ursula_common::verb::{ChangeTimer, Op, Producer, TimerChange};

use crate::append::checked_producer;
use crate::headers::{self, PRODUCER_EPOCH, PRODUCER_ID};
use crate::query::{self, TIMER_KEY};
use crate::{ProtocolError, response, status};
pub use listing::listed;
pub use new_timer::NewTimer;

/// The head of a request that sets, cancels or renews a timer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimerParts {
    /// The stream.
    pub key: StreamKey,
    id: Arc<str>,
    idempotency_key: Option<Arc<str>>,
    producer: Option<Producer>,
}

impl TimerParts {
    pub(crate) fn parse(key: StreamKey, text: Option<&str>, headers: &HeaderMap) -> Result<TimerParts, ProtocolError> {
        headers::check_length(headers)?;
        let id = id(text)?.ok_or(query::invalid("id", "is missing: name the timer, as in ?id=approval"))?;
        let idempotency_key = query::single(text, TIMER_KEY)?.map(Arc::from);
        if !idempotency_key.as_deref().is_none_or(is_valid_key) {
            return Err(query::invalid(TIMER_KEY, "must have 1 to 2048 bytes"));
        }
        Ok(TimerParts { key, id, idempotency_key, producer: producer(headers)? })
    }

    /// The verb that cancels the timer.
    pub fn cancellation(&self) -> Op {
        Op::ChangeTimer(Box::new(self.change(TimerChange::Cancel(self.id.clone()))))
    }

    /// The verb that renews the timer.
    ///
    /// # Errors
    /// [`ProtocolError::InvalidTimer`] if there is a body, because the client then means to set a timer.
    pub fn renewal(&self, body: &[u8]) -> Result<Op, ProtocolError> {
        if !body.is_empty() {
            return Err(invalid("POST renews an idle timer and takes no body: send PUT to set a timer"));
        }
        Ok(Op::ChangeTimer(Box::new(self.change(TimerChange::Renew(self.id.clone())))))
    }

    fn change(&self, change: TimerChange) -> ChangeTimer {
        ChangeTimer {
            key: self.key.clone(),
            change,
            content_type: None,
            idempotency_key: self.idempotency_key.clone(),
            producer: self.producer.clone(),
        }
    }
}

/// The timer is set, by this request or by an earlier one with its key.
pub fn set(is_new: bool) -> Response<Bytes> {
    response::new(status::created(is_new), Bytes::new())
}

/// The timer is cancelled or renewed.
pub fn changed() -> Response<Bytes> {
    response::new(status::NO_CONTENT, Bytes::new())
}

/// The id in a query.
pub(crate) fn id(text: Option<&str>) -> Result<Option<Arc<str>>, ProtocolError> {
    let Some(id) = query::single(text, "id")? else { return Ok(None) };
    if !(1..=TIMER_ID_BYTES_MAX).contains(&id.len()) || id.contains(char::is_control) {
        return Err(query::invalid("id", "must have 1 to 128 bytes, without control characters"));
    }
    Ok(Some(id.into()))
}

fn is_valid_key(key: &str) -> bool {
    (1..=TIMER_KEY_BYTES_MAX).contains(&key.len())
}

fn producer(headers: &HeaderMap) -> Result<Option<Producer>, ProtocolError> {
    match (headers::single(headers, PRODUCER_ID)?, headers::single(headers, PRODUCER_EPOCH)?) {
        (None, None) => Ok(None),
        (Some(id), Some(epoch)) => checked_producer(id, headers::digits(epoch), Some(0)).map(Some),
        _ => Err(headers::invalid(PRODUCER_ID, "needs Producer-Epoch: send both or none")),
    }
}

fn invalid(problem: impl Into<String>) -> ProtocolError {
    ProtocolError::InvalidTimer(problem.into())
}

#[cfg(test)]
mod tests;
