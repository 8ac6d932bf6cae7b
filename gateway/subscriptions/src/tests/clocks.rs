//! Gateways whose clocks differ.

use super::*;

const HOUR_MS: i64 = 3_600_000;

fn world(config: Config) -> World {
    let mut world = World::new(config, &[("events/a", 10)]);
    world.now = 100 * HOUR_MS as u64;
    world.put("events/a", 20);
    world
}

#[test]
fn a_lease_lasts_its_time_whatever_the_clocks_show() {
    for (of_holder, of_other) in [(0, HOUR_MS), (0, -HOUR_MS), (HOUR_MS, 0), (-HOUR_MS, 0)] {
        let mut world = world(pull(r#""pattern":"events/*""#));
        world.clock_error_ms = of_holder;
        let claimed = world.claim("a").expect("a lease");
        world.clock_error_ms = of_other;
        for _ in 0..3 {
            world.now += LEASE_MS - 1;
            assert!(matches!(world.claim("b"), Err(SubscriptionError::AlreadyClaimed { .. })));
            assert_eq!(world.ack(&claimed, &[], false), Ok(false));
        }
        world.now += LEASE_MS;
        assert_eq!(world.ack(&claimed, &[], false), Err(SubscriptionError::Fenced));
        assert!(world.claim("b").is_ok());
    }
}

#[test]
fn a_pause_of_a_clock_that_is_far_ahead_ends() {
    let mut world = world(webhook(r#""pattern":"events/*""#));
    world.check();
    let id = world.state.wake.as_ref().expect("a wake").id.clone();
    for (clock_error_ms, asked_s, is_kept) in
        [(HOUR_MS, 0, false), (5000, 0, true), (0, 3600, true), (HOUR_MS, 3600, false)]
    {
        world.clock_error_ms = clock_error_ms;
        let report = Report::Failed { reason: "503".to_owned(), retry_after: Some(Duration::from_secs(asked_s)) };
        world.decide(|transition| transition.report(&id, report));
        world.clock_error_ms = 0;
        world.check();
        assert_eq!(world.due() != Some(Millis(0)), is_kept, "{clock_error_ms} ms, {asked_s} s");
    }
}
