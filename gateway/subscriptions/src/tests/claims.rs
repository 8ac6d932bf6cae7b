//! Leases of workers: one holder, fences, heartbeats, expiry.

use super::*;

fn world() -> World {
    let mut world = World::new(pull(r#""pattern":"events/*""#), &[("events/a", 10)]);
    world.put("events/a", 20);
    world
}

#[test]
fn new_data_wakes_once_until_the_wake_ends() {
    let mut world = World::new(pull(r#""pattern":"events/*""#), &[("events/a", 10)]);
    world.check();
    assert!(!world.is_woken(), "old data is not delivered");
    world.put("events/a", 20);
    world.check();
    let first = world.state.wake.clone().expect("a wake");
    assert_eq!((world.state.generation, &*first.stream), (1, "events/a"));
    world.put("events/a", 30);
    world.check();
    assert_eq!(world.state.wake, Some(first), "one wake for all appends");
}

#[test]
fn one_of_six_workers_gets_the_lease() {
    let mut world = world();
    world.check();
    let claims: Vec<_> = ["a", "b", "c", "d", "e", "f"].iter().map(|worker| world.claim(worker)).collect();
    assert_eq!(claims.iter().filter(|claim| claim.is_ok()).count(), 1);
    let refused = SubscriptionError::AlreadyClaimed { holder: "a".into(), generation: 1 };
    assert!(claims[1..].iter().all(|claim| *claim == Err(refused.clone())));
}

#[test]
fn a_claim_needs_no_earlier_wake_but_work() {
    let mut world = world();
    let claimed = world.claim("w").expect("a lease");
    assert_eq!((claimed.generation, claimed.lease_ttl_ms), (1, LEASE_MS));
    let link = &claimed.streams[0];
    assert_eq!((&*link.acked_offset, &*link.tail_offset, link.has_pending), (&*text(10), &*text(20), true));
    assert_eq!(world.ack(&claimed, &[("events/a", 20)], true), Ok(false));
    assert_eq!(world.claim("w"), Err(SubscriptionError::NoPendingWork));
}

#[test]
fn a_claim_without_work_ends_the_wake_so_that_new_data_makes_another() {
    let mut world = world();
    world.check();
    world.tails.remove("events/a");
    assert_eq!(world.claim("w"), Err(SubscriptionError::NoPendingWork));
    assert!(!world.is_woken());
    world.put("events/b", 1);
    world.check();
    assert_eq!(world.state.generation, 2);
}

#[test]
fn what_came_during_a_lease_makes_the_next_wake() {
    let mut world = world();
    let claimed = world.claim("w").expect("a lease");
    world.put("events/b", 5);
    assert_eq!(world.ack(&claimed, &[("events/a", 20)], true), Ok(true));
    assert_eq!((world.state.generation, world.pending()), (2, vec![("events/b".to_owned(), 0)]));
}

#[test]
fn heartbeats_renew_the_lease() {
    let mut world = world();
    let claimed = world.claim("w").expect("a lease");
    for _ in 0..5 {
        world.now += LEASE_MS - 1;
        assert_eq!(world.ack(&claimed, &[], false), Ok(false));
        world.check();
    }
    assert_eq!(world.state.generation, 1);
}

#[test]
fn a_lease_ends_in_time_and_its_worker_is_fenced() {
    let mut world = world();
    let claimed = world.claim("w").expect("a lease");
    world.now += LEASE_MS;
    assert_eq!(
        world.ack(&claimed, &[("events/a", 20)], true),
        Err(SubscriptionError::Fenced),
        "even before the next wake"
    );
    world.check();
    assert_eq!(world.state.generation, 2);
    let second = world.claim("v").expect("a lease");
    assert_eq!(world.ack(&claimed, &[("events/a", 20)], true), Err(SubscriptionError::Fenced));
    assert_eq!(world.release(&claimed), Err(SubscriptionError::Fenced));
    assert_eq!(world.pending(), [("events/a".to_owned(), 10)], "the late report moved no cursor");
    assert_eq!(world.ack(&second, &[("events/a", 20)], true), Ok(false));
}

#[test]
fn a_claim_takes_an_expired_lease_without_a_check() {
    let mut world = world();
    world.claim("w").expect("a lease");
    world.now += LEASE_MS;
    assert_eq!(world.claim("v").expect("a lease").generation, 2);
}

#[test]
fn a_release_keeps_the_work() {
    let mut world = world();
    let claimed = world.claim("w").expect("a lease");
    assert_eq!(world.release(&claimed), Ok(()));
    assert_eq!((world.state.generation, world.pending().len()), (2, 1));
    assert_eq!(world.release(&claimed), Err(SubscriptionError::Fenced));
}

#[test]
fn done_without_acks_leaves_the_work() {
    let mut world = world();
    let claimed = world.claim("w").expect("a lease");
    assert_eq!(world.ack(&claimed, &[], true), Ok(true));
}

#[test]
fn tokens_open_one_generation_of_one_subscription() {
    let mut world = world();
    let claimed = world.claim("w").expect("a lease");
    let mut other = World::new((*world.state.config).clone(), &[]);
    other.state = State::new((*world.state.config).clone(), Millis(5), &[8; 32]);
    other.put("events/a", 20);
    let foreign = other.claim("w").expect("a lease");
    let body = ack_body(&claimed.wake_id, 1, &[], true);
    let mut ask = |token: Option<&str>| world.decide(|transition| transition.ack(token, &body));
    let changed = claimed.token.replacen('A', "B", 1);
    for token in [None, Some(""), Some("x"), Some("\u{e4}"), Some(&*changed), Some(&*foreign.token)] {
        assert_eq!(ask(token), Err(SubscriptionError::TokenInvalid), "{token:?}");
    }
    assert_eq!(ask(Some(&claimed.token)), Ok(true));
}

#[test]
fn acks_count_together_or_not_at_all() {
    let mut world = world();
    world.put("events/b", 8);
    let claimed = world.claim("w").expect("a lease");
    for (stream, at, problem) in [
        ("events/b", 9, "it is after the end of the stream"),
        ("events/a", 9, "a later offset was acknowledged before"),
        ("events/c/d", 1, "the subscription does not have this stream"),
        ("events/b", Offset::first_of(3).0, "it belongs to an earlier stream of this name"),
    ] {
        let refused = SubscriptionError::InvalidOffset { stream: stream.to_owned(), problem };
        assert_eq!(world.ack(&claimed, &[("events/a", 15), (stream, at)], true), Err(refused));
        assert_eq!(world.pending(), [("events/a".to_owned(), 10), ("events/b".to_owned(), 0)]);
    }
    let mut body = ack_body(&claimed.wake_id, 1, &[("events/a", 15)], false);
    body.acks[0].offset = "-1".to_owned();
    let refused = world.decide(|transition| transition.ack(Some(&claimed.token), &body));
    assert!(matches!(refused, Err(SubscriptionError::InvalidOffset { .. })));
    // Slashes at both ends do not count, and of several acks the last offset.
    assert_eq!(world.ack(&claimed, &[("/events/a/", 20), ("events/a", 15)], false), Ok(false));
    assert_eq!(world.pending(), [("events/b".to_owned(), 0)]);
}

#[test]
fn appends_after_the_claim_can_be_acknowledged() {
    let mut world = world();
    let claimed = world.claim("w").expect("a lease");
    world.put("events/a", 50);
    assert_eq!(world.ack(&claimed, &[("events/a", 50)], true), Ok(false));
}

#[test]
fn the_event_of_a_wake_is_delivered_and_then_waits_for_a_claim() {
    let mut world = world();
    world.check();
    let wake_id = world.state.wake.as_ref().expect("a wake").id.clone();
    assert_eq!(world.due(), Some(Millis(0)));
    let delivery = world.delivery().expect("a delivery");
    let Delivery::Event { stream, event, .. } = delivery else { panic!("{delivery:?}") };
    assert_eq!((&*stream, &*event.stream, event.generation, event.ts), ("wake/all", "events/a", 1, 5));
    let failed = Report::Failed { reason: "it does not exist".to_owned(), retry_after: None };
    world.decide(|transition| transition.report(&wake_id, failed));
    assert_eq!(world.state.status(), Status::Failed);
    let Some(at) = world.due() else { panic!("it is tried again") };
    assert!((805..=1205).contains(&at.0), "{at:?}");
    world.decide(|transition| transition.report(&wake_id, Report::Accepted));
    assert_eq!((world.state.status(), world.due()), (Status::Active, None));
    world.now += 1_000_000;
    world.check();
    assert_eq!(world.state.generation, 1, "a wake without a lease does not end by itself");
    world.claim("w").expect("a lease");
}

#[test]
fn the_lease_of_a_worker_without_access_passes_on_at_once() {
    let mut world = world();
    let mut claimed = world.claim("a").expect("a lease");
    let access = ClaimAccess { ends_at: Millis(9), key: 4, needs_public: true };
    claimed.token = world.state.token_for(claimed.generation, access);
    assert_eq!(world.state.check_token(Some(&claimed.token)), Ok(Some(access)));
    assert_eq!(world.ack(&claimed, &[], false), Ok(false));
    for generation in [2, 2] {
        world.decide(|transition| transition.withdraw(Some(&claimed.token)));
        assert_eq!((world.state.generation, world.state.stalls.count()), (generation, 0));
    }
    assert!(world.claim("b").is_ok());
}

#[test]
fn accepts_an_ack_of_trimmed_messages_that_a_low_watermark_has_passed() {
    let mut world = World::new(pull(r#""pattern":"events/*""#), &[]);
    world.put("events/a", 20);
    let claimed = world.claim("w").expect("a lease");
    world.tails.insert("events/a".into(), Tail { earliest: Offset(20), ..tail(20) });
    world.state.skip_before(Millis(5));
    assert_eq!(world.ack(&claimed, &[("events/a", 10)], true), Ok(false));
}

#[test]
fn accepts_an_ack_of_trimmed_messages_beside_the_cursor_of_an_earlier_stream() {
    let mut world = world();
    let earlier = world.claim("w").expect("a lease");
    assert_eq!(world.ack(&earlier, &[("events/a", 20)], true), Ok(false));

    let successor = Tail { id: StreamId(2), ..tail(20) };
    world.tails.insert("events/a".into(), successor.clone());
    let claimed = world.claim("w").expect("a lease");

    world.tails.insert("events/a".into(), Tail { earliest: Offset(20), ..successor });
    world.state.skip_before(Millis(5));
    assert!(world.state.has_cursor("events/a"));

    assert_eq!(world.ack(&claimed, &[("events/a", 10)], true), Ok(false));
}

#[test]
fn refuses_an_ack_of_a_replaced_fork_while_the_position_in_the_new_one_is_unknown() {
    let mut world = World::new(pull(r#""pattern":"events/*""#), &[]);
    world.tails.insert("events/a".into(), fork(1, 10, 20));
    let claimed = world.claim("w").expect("a lease");

    let replacement = Tail { created: Millis(3), appended: Millis(7), ..fork(2, 10, 30) };
    world.tails.insert("events/a".into(), replacement.clone());
    world.state.skip_before(Millis(5));
    assert!(!world.state.is_located("events/a", &replacement));

    let problem = "it belongs to an earlier stream of this name";
    let refused = SubscriptionError::InvalidOffset { stream: "events/a".to_owned(), problem };
    assert_eq!(world.ack(&claimed, &[("events/a", 20)], true), Err(refused));
}
