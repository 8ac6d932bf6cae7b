//! When purges begin.

use ursula_stream_core::{Purge, Requests};

use super::*;

const HOUR: Duration = Duration::from_secs(3600);
const DEADLINES: Deadlines =
    Deadlines { erase: Duration::from_secs(24 * 3600), delete: Duration::from_secs(720 * 3600) };
const DONE: Millis = Millis(1_000);

fn with_requests(count: u64) -> Purges {
    Purges { last: DONE, done: DONE, running: None, waiting: Requests { count, oldest: DONE }, ..Purges::default() }
}

#[test]
fn an_erasure_waits_for_the_pause_but_at_most_half_of_its_deadline() {
    let purges = with_requests(1);
    assert!(DEADLINES.is_due(&purges, DONE, true));
    assert!(!DEADLINES.is_due(&purges, DONE.after(11 * HOUR), false));
    assert!(DEADLINES.is_due(&purges, DONE.after(12 * HOUR), false));
    assert_eq!((DEADLINES.pause(Duration::ZERO), DEADLINES.pause(HOUR)), (Duration::from_secs(60), 10 * HOUR));
    assert_eq!(DEADLINES.pause(5 * HOUR), 12 * HOUR);
}

#[test]
fn without_erasures_a_purge_begins_twice_within_the_deadline_of_deletions() {
    assert!(!DEADLINES.is_due(&with_requests(0), DONE.after(359 * HOUR), true));
    assert!(DEADLINES.is_due(&with_requests(0), DONE.after(360 * HOUR), false));
}

#[test]
fn no_purge_begins_during_another_one_or_without_a_feature_level() {
    let running = Some(Purge { number: DONE, requests: Requests::default() });
    assert!(!DEADLINES.is_due(&Purges { running, ..with_requests(1) }, DONE.after(999 * HOUR), true));
    assert!(!DEADLINES.is_due(&Purges::default(), DONE.after(999 * HOUR), true));
}
