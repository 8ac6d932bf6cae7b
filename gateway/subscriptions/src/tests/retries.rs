//! Failures that workers report, and the pauses after them.

use super::*;

fn world(leases: &str, extra: &str) -> World {
    let mut world = World::new(pull(&format!(r#""pattern":"*","leases":"{leases}"{extra}"#)), &[]);
    world.put("a", 10);
    world
}

#[test]
fn the_default_attempts_outlast_ten_minutes_however_often_workers_ask() {
    for (leases, is_reported) in [("subscription", false), ("subscription", true), ("stream", false), ("stream", true)]
    {
        let mut world = world(leases, r#","dead_letter":{"stream":"d"}"#);
        let mut attempts = Vec::new();
        while world.state.dead_letters(Millis(world.now)).next().is_none() {
            world.check();
            let Ok(claimed) = world.claim_short() else {
                world.now += 5000;
                assert!(world.now < 800_000);
                continue;
            };
            attempts.extend(claimed.streams[0].attempt);
            let ended = if is_reported { world.renew(&claimed, failure("a", None)) } else { world.release(&claimed) };
            assert_eq!(ended, Ok(()));
        }
        assert_eq!(attempts, [1, 2, 3, 4, 5]);
        assert!(world.now > 600_000, "{leases}: {} ms", world.now);
    }
}

#[test]
fn a_named_pause_holds_for_its_stream_until_an_operator_ends_it() {
    let mut world = world("subscription", "");
    world.put("b", 1);
    let claimed = world.claim_short().expect("a lease");
    assert_eq!(world.renew(&claimed, failure("b", Some(3_600_000))), Ok(()));
    let claimed = world.claim_short().expect("a lease");
    assert_eq!((paths(&claimed.streams), claimed.streams[0].attempt), (vec!["a"], Some(1)));
    assert_eq!(world.finish(&claimed), Ok(false));
    for (keep_pauses, pause) in [(true, 3_600_000), (false, 0)] {
        let config = Config { keep_pauses, ..Config::clone(&world.state.config) };
        assert_eq!(world.decide(|transition| transition.confirm(&config)), Ok(()));
        world.check();
        assert_eq!((world.pause(), world.claim_short().is_ok()), (pause, !keep_pauses));
    }
}

#[test]
fn each_lease_of_a_request_is_accepted_or_refused_by_itself() {
    let mut world = world("stream", "");
    world.put("b", 10);
    let claims = world.claim_many("w", 2).expect("leases");
    let report = |claimed: &Claimed, at: u64| Renewal {
        token: claimed.token.clone(),
        wake_id: claimed.wake_id.clone(),
        generation: claimed.generation,
        acks: vec![Ack { stream: claimed.streams[0].path.to_string(), offset: text(at) }],
        ..Renewal::default()
    };
    let body = RenewBody { leases: vec![report(&claims[0], 11), report(&claims[1], 4)] };
    let renewed = world.decide(|transition| transition.renew(&body));
    assert!(matches!(renewed.leases[..], [Err(SubscriptionError::InvalidOffset { .. }), Ok(_)]), "{renewed:?}");
    assert_eq!(world.pending(), [("a".to_owned(), 0), ("b".to_owned(), 4)]);
}

#[test]
fn the_producer_for_output_belongs_to_the_incarnations_of_subscription_and_stream() {
    let state = world("stream", "").state;
    let again = State::new(Config::clone(&state.config), Millis(5), &[8; 32]);
    let producer = state.producer_of("a", &tail(1));
    assert_eq!(producer, state.producer_of("a", &tail(2)));
    assert_ne!(producer, state.producer_of("b", &tail(1)));
    assert_ne!(producer, state.producer_of("a", &Tail { id: StreamId(2), ..tail(1) }));
    assert_ne!(producer, again.producer_of("a", &tail(1)));
}

#[test]
fn reported_failures_are_retried_together() {
    let mut world = world("subscription", "");
    world.put("b", 1);
    let claimed = world.claim_short().expect("a lease");
    let failed = [failure("a", None).failed, failure("b", None).failed].concat();
    assert_eq!(world.renew(&claimed, Renewal { done: true, failed, ..Renewal::default() }), Ok(()));
    assert_eq!(paths(&world.claim_short().expect("a lease").streams), ["a", "b"]);
}

#[test]
fn at_its_limit_a_subscription_takes_no_new_stream_and_keeps_every_pause() {
    let sizes = Sizes { stalled: 2, ..Sizes::default() };
    let mut world = world("stream", "");
    world.tails = Tails::new(sizes, Arc::default());
    for name in ["a", "b", "c"] {
        world.put(name, 1);
    }
    for claimed in world.claim_many("w", 3).expect("leases") {
        assert_eq!(world.renew(&claimed, failure(&claimed.streams[0].path, Some(600_000))), Ok(()));
    }

    world.put("healthy", 1);
    world.check();
    assert_eq!((world.is_woken(), world.pause()), (false, 600_000));
    assert_eq!(world.claim_short(), Err(SubscriptionError::NoPendingWork));
    assert_eq!(
        world.state.overflow(sizes).as_deref(),
        Some("3 streams wait for a retry, so no other stream is handed out")
    );

    world.now += 600_000;
    for claimed in world.claim_many("w", 9).expect("leases") {
        assert_eq!(claimed.streams[0].attempt, Some(2));
        world.finish(&claimed).expect("an acknowledgement");
    }
    assert_eq!(paths(&world.claim_short().expect("a lease").streams), ["healthy"]);
    assert_eq!(world.state.overflow(sizes), None);
}
