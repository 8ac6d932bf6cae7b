//! Eviction: which idempotent producers a stream forgets when it has many.

use ursula_common::Millis;
use ursula_common::limits::{PRODUCER_ACTIVE, PRODUCERS_ACTIVE_MAX, PRODUCERS_EVICTED, PRODUCERS_MAX};

use crate::stream::ProducerState;

/// Whether a producer that the stream does not know may have been evicted.
pub(crate) fn may_have_forgotten(producers: &[ProducerState]) -> bool {
    producers.len() >= PRODUCERS_MAX
}

/// Makes room for one more producer. The newest [`PRODUCERS_MAX`] producers always stay, and so do up to
/// [`PRODUCERS_ACTIVE_MAX`] that appended recently. Runs only for every 256th new producer, because it looks at
/// all of them.
pub(crate) fn evict(producers: &mut Vec<ProducerState>, now: Millis) {
    let surplus = producers.len().saturating_sub(PRODUCERS_MAX);
    if surplus == 0 || !surplus.is_multiple_of(PRODUCERS_EVICTED) {
        return;
    }
    let mut times: Vec<Millis> = producers.iter().map(|known| known.at).collect();
    times.sort_unstable();
    let silent = times.partition_point(|at| now.since(*at) > PRODUCER_ACTIVE);
    let is_full = producers.len() >= PRODUCERS_ACTIVE_MAX + PRODUCERS_EVICTED;
    let count = silent.min(surplus).max(if is_full { PRODUCERS_EVICTED } else { 0 });
    let Some(newest) = count.checked_sub(1).map(|last| times[last]) else { return };
    // Several producers may have appended at that time.
    let mut as_new = count - times.partition_point(|at| *at < newest);
    producers.retain(|known| {
        let goes = known.at < newest || known.at == newest && as_new > 0;
        as_new -= usize::from(goes && known.at == newest);
        !goes
    });
}
