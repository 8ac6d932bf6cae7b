//! Leases for single streams.

use super::*;
use crate::limits::{STREAM_LEASES_MAX, STREAM_WEBHOOKS_MAX, WORKER_LEASES_MAX};

const SETTINGS: &str = r#""pattern":"*","leases":"stream""#;

/// A subscription with so many streams that have work.
fn world(config: Config, streams: usize) -> World {
    let mut world = World::new(config, &[]);
    (0..streams).for_each(|stream| world.put(&stream.to_string(), 10));
    world.check();
    world
}

fn stream(claimed: &Claimed) -> &str {
    let [link] = &claimed.streams[..] else { panic!("{claimed:?}") };
    &link.path
}

#[test]
fn each_lease_is_renewed_and_lost_by_itself() {
    let mut world = world(pull(SETTINGS), 2);
    let [kept, lost] = &world.claim_many("a", 5).expect("leases")[..] else { panic!("two streams") };
    assert_eq!(world.claim("b"), Err(SubscriptionError::NoPendingWork));
    world.now += LEASE_MS - 1;
    assert_eq!(world.ack(kept, &[(stream(kept), 4)], false), Ok(false));
    world.now += 1;
    assert_eq!(world.finish(lost), Err(SubscriptionError::Fenced));
    let taken = world.claim_many("b", 5).expect("a lease");
    assert_eq!(taken.iter().map(stream).collect::<Vec<_>>(), [stream(lost)]);
    assert_eq!((world.finish(kept), world.finish(&taken[0]), world.pending()), (Ok(false), Ok(false), Vec::new()));
}

#[test]
fn a_holder_cannot_acknowledge_another_stream() {
    let mut world = world(pull(SETTINGS), 2);
    let [one, other] = &world.claim_many("a", 2).expect("leases")[..] else { panic!("two streams") };
    let refused = world.ack(one, &[(stream(other), 10)], false);
    assert!(matches!(refused, Err(SubscriptionError::InvalidOffset { .. })), "{refused:?}");
    let borrowed = Claimed { token: one.token.clone(), ..other.clone() };
    assert_eq!(world.finish(&borrowed), Err(SubscriptionError::Fenced));
}

#[test]
fn workers_are_woken_while_a_stream_is_free() {
    let mut world = world(pull(SETTINGS), 2);
    let first = world.claim("a").expect("a lease");
    assert!(world.is_woken() && world.state.generation > first.generation);
    world.claim("b").expect("a lease");
    world.put(stream(&first), 20);
    world.check();
    assert!(!world.is_woken(), "the new message belongs to a stream with a holder");
    assert_eq!(world.finish(&first), Ok(true));
}

#[test]
fn a_stream_that_fails_pauses_no_other() {
    let mut world = world(pull(SETTINGS), 5);
    for _ in 0..3 {
        for claimed in world.claim_many("a", 5).expect("leases") {
            world.release(&claimed).expect("it has the lease");
        }
    }
    assert_eq!(world.claim("a"), Err(SubscriptionError::NoPendingWork), "all five pause");
    world.put("new", 1);
    world.check();
    assert!(world.is_woken());
    assert_eq!(world.claim_many("a", 9).expect("a lease").iter().map(stream).collect::<Vec<_>>(), ["new"]);
}

#[test]
fn a_subscription_is_stuck_only_after_many_attempts_on_one_message() {
    let mut world = world(pull(SETTINGS), 1);
    for attempts in 1..=30 {
        let claimed = world.claim("a").expect("a lease");
        world.release(&claimed).expect("it has the lease");
        assert_eq!(world.state.status() == Status::Failed, attempts >= 3);
        assert_eq!(world.state.is_stuck(), attempts == 30);
        world.now += 100_000;
    }
    let claimed = world.claim("a").expect("a lease");
    world.finish(&claimed).expect("it has the lease");
    assert!(!world.state.is_stuck());
}

#[test]
fn a_message_that_crashes_its_workers_is_the_only_dead_letter() {
    let mut world = world(pull(&format!(r#"{SETTINGS},"dead_letter":{{"stream":"d/d","max_attempts":3}}"#)), 9);
    for _ in 0..12 {
        let claims = world.claim_many("a", 9).unwrap_or_default();
        if claims.iter().all(|claimed| stream(claimed) != "4") {
            claims.iter().for_each(|claimed| _ = world.finish(claimed).expect("it has the lease"));
        }
        world.now += LEASE_MS;
    }
    assert_eq!(world.pending(), [("4".to_owned(), 0)]);
    assert!(world.state.dead_letters(Millis(world.now)).next().is_some());
}

#[test]
fn a_worker_that_is_stopped_makes_no_attempt() {
    let mut world = world(pull(SETTINGS), 1);
    let Claimed { wake_id, generation, token, .. } = world.claim("a").expect("a lease");
    let body = ReleaseBody { wake_id, generation, stopped: true };
    assert_eq!(world.decide(|transition| transition.release(Some(&token), &body)), Ok(()));
    assert!(world.is_woken() && world.state.stalls.is_empty());
}

#[test]
fn a_stream_has_its_turn_again_in_the_decision_that_ends_its_lease() {
    let mut world = world(pull(SETTINGS), 3);
    let [_, second] = &world.claim_many("a", 2).expect("leases")[..] else { panic!("two streams") };
    let body = ClaimBody { worker: "b".into(), pending_only: true, max_streams: 3.try_into().ok() };
    let claimed = world.decide(|transition| {
        transition.withdraw(Some(&second.token));
        transition.claim(body)
    });
    let claimed = claimed.expect("leases");
    assert_eq!(stream(&claimed), "1");
    assert_eq!(claimed.further.iter().map(stream).collect::<Vec<_>>(), ["2"]);
}

/// Claims streams until the subscription refuses, and checks that it does so for lack of room.
fn claim_all_leases(world: &mut World) -> Vec<Claimed> {
    let mut claims = Vec::new();
    while let Ok(further) = world.claim_many("a", 9999) {
        claims.extend(further);
    }
    assert!(matches!(world.claim("b"), Err(SubscriptionError::AlreadyClaimed { .. })));
    claims
}

#[test]
#[ignore = "slow"]
fn workers_hold_thousands_of_leases_up_to_a_limit() {
    let mut workers = world(pull(SETTINGS), WORKER_LEASES_MAX + 1);
    let claims = claim_all_leases(&mut workers);
    assert_eq!(claims.len(), WORKER_LEASES_MAX);
    assert_eq!(workers.finish(&claims[0]), Ok(true));
}

#[test]
fn streams_with_long_names_get_fewer_leases() {
    let mut workers = World::new(pull(SETTINGS), &[]);
    for stream in 0..=STREAM_LEASES_MAX {
        workers.put(&format!("{stream:01024}"), 10);
    }
    workers.check();
    let claims = claim_all_leases(&mut workers);
    assert_eq!(claims.len(), STREAM_LEASES_MAX);
    assert_eq!(workers.finish(&claims[0]), Ok(true));
}

#[test]
fn calls_of_webhooks_have_a_limit() {
    let mut hooks = world(webhook(SETTINGS), STREAM_WEBHOOKS_MAX + 1);
    let ids = |world: &World| world.state.wakes().map(|(_, wake)| wake.id.clone()).collect::<Vec<_>>();
    let before = ids(&hooks);
    hooks.decide(|transition| transition.report(&before[0], Report::Done));
    assert_eq!((before.len(), &ids(&hooks)[..STREAM_WEBHOOKS_MAX - 1]), (STREAM_WEBHOOKS_MAX, &before[1..]));
    assert_eq!((ids(&hooks).len(), hooks.pending().len()), (STREAM_WEBHOOKS_MAX, STREAM_WEBHOOKS_MAX));
}

#[test]
fn every_claim_says_that_it_is_for_one_stream() {
    let claims = world(pull(SETTINGS), 3).claim_many("a", 3).expect("leases");
    assert_eq!(claims.iter().map(|claimed| claimed.leases).collect::<Vec<_>>(), [Leases::Stream; 3]);
}

#[test]
fn streams_are_served_in_the_order_in_which_they_began_to_wait() {
    let mut world = world(pull(SETTINGS), 0);
    for (name, appended) in [("c", 2), ("a", 4), ("b", 3)] {
        world.tails.insert(name.into(), Tail { appended: Millis(appended), ..tail(1) });
    }
    world.check();
    world.tails.insert("c".into(), Tail { appended: Millis(5), ..tail(2) });
    assert_eq!(world.claim_many("w", 3).expect("leases").iter().map(stream).collect::<Vec<_>>(), ["c", "b", "a"]);
}

#[test]
#[ignore = "slow"]
fn streams_whose_webhooks_fail_hold_up_no_other() {
    let streams = STREAM_LEASES_MAX + STREAM_WEBHOOKS_MAX;
    let mut world = world(webhook(SETTINGS), streams);
    let mut called = std::collections::BTreeSet::new();
    while called.len() < streams {
        let new: Vec<Wake> = world
            .state
            .wakes()
            .map(|(_, wake)| wake.clone())
            .filter(|wake| called.insert(wake.stream.clone()))
            .collect();
        assert!(!new.is_empty(), "{} failing streams hold up the others", called.len());
        world.decide(|transition| {
            for wake in &new {
                transition.report(&wake.id, Report::Failed { reason: "500".to_owned(), retry_after: None });
            }
        });
        world.check();
    }
    assert_eq!(world.state.stalls.count(), 0, "a failed delivery is no attempt");
}
