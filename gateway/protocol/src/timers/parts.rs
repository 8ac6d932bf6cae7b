//! The query and the headers of requests for timers.

use std::sync::Arc;

use http::HeaderMap;
use ursula_common::StreamKey;
use ursula_common::limits::{TIMER_ID_BYTES_MAX, TIMER_KEY_BYTES_MAX};
use ursula_common::verb::{ChangeTimer, Op, Producer, TimerChange};

use crate::ProtocolError;
use crate::append::checked_producer;
use crate::headers::{self, PRODUCER_EPOCH, PRODUCER_ID};
use crate::query::{self, TIMER_KEY};

/// The head of a request that sets, cancels or renews a timer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimerParts {
    /// The stream.
    pub key: StreamKey,
    pub(super) id: Arc<str>,
    pub(super) idempotency_key: Option<Arc<str>>,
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

    pub(super) fn change(&self, change: TimerChange) -> ChangeTimer {
        ChangeTimer {
            key: self.key.clone(),
            change,
            content_type: None,
            idempotency_key: self.idempotency_key.clone(),
            producer: self.producer.clone(),
        }
    }
}

/// The id in a query.
pub(crate) fn id(text: Option<&str>) -> Result<Option<Arc<str>>, ProtocolError> {
    let Some(id) = query::single(text, "id")? else { return Ok(None) };
    if !(1..=TIMER_ID_BYTES_MAX).contains(&id.len()) || id.contains(char::is_control) {
        return Err(query::invalid("id", "must have 1 to 128 bytes, without control characters"));
    }
    Ok(Some(id.into()))
}

pub(super) fn is_valid_key(key: &str) -> bool {
    (1..=TIMER_KEY_BYTES_MAX).contains(&key.len())
}

fn producer(headers: &HeaderMap) -> Result<Option<Producer>, ProtocolError> {
    match (headers::single(headers, PRODUCER_ID)?, headers::single(headers, PRODUCER_EPOCH)?) {
        (None, None) => Ok(None),
        (Some(id), Some(epoch)) => checked_producer(id, headers::digits(epoch), Some(0)).map(Some),
        _ => Err(headers::invalid(PRODUCER_ID, "needs Producer-Epoch: send both or none")),
    }
}

pub(super) fn invalid(problem: impl Into<String>) -> ProtocolError {
    ProtocolError::InvalidTimer(problem.into())
}
