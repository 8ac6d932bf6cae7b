//! Retries appends of idempotent producers after refusals that are likely to be temporary.

use std::time::Duration;

use tokio::time::Instant;
use ursula_common::Error;
use ursula_common::backoff::Backoff;
use ursula_common::verb::{Op, OpResult};

use crate::app::App;

/// A stream with too many producers may evict old ones soon: it needs to know that all replicas of its group support
/// that.
const EVICTION_TIME: Duration = Duration::from_secs(3);
/// A stream with many producers reports an unknown producer as a stale epoch. Either it evicted the producer, or an
/// earlier append is still on its way over another connection.
const EARLIER_APPEND_TIME: Duration = Duration::from_millis(500);
/// Short pauses, since the append is waiting for another request.
const BACKOFF: Backoff = Backoff::from_millis(25, 100);

/// How long to retry an append that was refused with this error and not applied.
fn retry_time(op: &Op, error: &Error) -> Option<Duration> {
    let Op::Append(append) = op else { return None };
    let epoch = append.producer.as_ref()?.epoch;
    match error {
        Error::TooManyProducers => Some(EVICTION_TIME),
        // An epoch is really stale only if a greater one is known.
        Error::StaleEpoch { current } if *current == epoch => Some(EARLIER_APPEND_TIME),
        _ => None,
    }
}

/// Whether [`retry`] is worth a try.
pub(super) fn may_succeed_later(op: &Op, answer: &OpResult) -> bool {
    answer.as_ref().is_err_and(|error| retry_time(op, error).is_some())
}

/// Retries a refused append until the error changes or the time is over.
pub(super) async fn retry(gateway: &App, op: &Op, mut answer: OpResult) -> OpResult {
    let (since, mut backoff) = (Instant::now(), BACKOFF);
    while let Some(time) = answer.as_ref().err().and_then(|error| retry_time(op, error))
        && since.elapsed() < time
    {
        backoff.wait().await;
        answer = gateway.cluster.submit(op).await;
    }
    answer
}
