//! Which replicas are muted, and when.

use super::*;

#[test]
fn mutes_a_leader_after_a_failed_transfer_if_another_can_lead() {
    let mute = |seconds, can_be_spared| {
        should_mute(true, Duration::from_secs(seconds), Duration::ZERO, false, || can_be_spared)
    };
    assert_eq!([0, 3, 4, 5, 60].map(|seconds| mute(seconds, true)), [false, false, false, true, true]);
    assert!(!mute(60, false), "no other node could lead");
}

#[test]
fn a_follower_that_cannot_store_its_vote_starts_no_election() {
    let mute = |seconds, is_fit, can_be_spared| {
        should_mute(false, Duration::from_secs(seconds), Duration::ZERO, is_fit, || can_be_spared)
    };
    assert!(mute(1, false, false) && !mute(0, true, true));
    assert!(mute(0, false, true), "a fit node must win the election");
    assert!(!mute(0, false, false), "the group needs a leader");
}

#[test]
fn an_unfit_follower_starts_elections_if_the_fit_voters_elect_no_leader() {
    let mute = |seconds| should_mute(false, Duration::ZERO, Duration::from_secs(seconds), false, || true);
    assert_eq!([0, 9, 10, 60].map(mute), [true, true, false, false]);
}

#[test]
fn a_hanging_disk_mutes_also_in_a_group_without_a_leader() {
    let mute = |leads, seconds| should_mute(leads, Duration::from_secs(seconds), LEADERLESS_MAX, false, || true);
    assert!(mute(false, 1), "it could not store its vote");
    assert!(mute(true, 5), "the others must elect");
}
