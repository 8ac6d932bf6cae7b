//! Tests of catching up, with a leader that commits 100 entries in each step of 100 ms.

use super::*;

const STEP: Duration = Duration::from_millis(100);
const COMMITS: u64 = 100;

/// The lag of a follower at the moment when it has caught up; `None` if it does not within an hour.
fn lag_when_done(backlog: u64, applies: u64) -> Option<u64> {
    let (mut progress, mut now, mut committed, mut applied) = (CatchUp::Waiting, Instant::now(), backlog, 0);
    for _ in 0..36_000 {
        // A follower never has the entries of the current step.
        applied = committed.min(applied + applies);
        (now, committed) = (now + STEP, committed + COMMITS);
        progress = progress.heard(Commit { index: committed, heard_at: now }).applied(applied, now);
        if progress == CatchUp::Done {
            return Some(committed - applied);
        }
    }
    None
}

#[test]
fn a_follower_that_gains_on_its_leader_catches_up_with_a_lag_of_one_short_round() {
    let lag_max = COMMITS * (ROUND_MAX.as_millis() / STEP.as_millis()) as u64;
    for backlog in [0, 50, 5000, 200_000] {
        for applies in [110, 200, 1000, 1_000_000] {
            let lag = lag_when_done(backlog, applies);
            assert!(lag.is_some_and(|lag| lag <= lag_max), "{backlog} entries, {applies} in a step: {lag:?}");
        }
    }
}

#[test]
fn a_follower_that_does_not_gain_stays_behind() {
    assert_eq!(lag_when_done(5000, COMMITS), None);
}

#[test]
fn needs_a_recent_leader_and_is_final() {
    let (start, late) = (Instant::now(), Instant::now() + 2 * ROUND_MAX);
    assert_eq!(CatchUp::Waiting.applied(u64::MAX, start), CatchUp::Waiting);
    let heard = CatchUp::Waiting.heard(Commit { index: 7, heard_at: start });
    assert_ne!(heard.applied(7, late).applied(7, late), CatchUp::Done, "the leader has been silent since");
    let done = heard.applied(7, start);
    assert_eq!(done.heard(Commit { index: 1_000_000, heard_at: late }).applied(7, late), CatchUp::Done);
}
