//! Silence limits.

use super::*;

#[test]
fn the_limit_follows_the_interval_and_the_hedge_delay() {
    let cases = [
        (None, 750, 45_000),
        (Some(500), 750, 1500),
        (Some(500), 4000, 4000),
        (Some(0), 750, 750),
        (Some(15_000), 750, 20_000),
        (Some(60_000), 750, 65_000),
    ];
    for (interval, hedge_delay, expected) in cases {
        let interval = interval.map(Duration::from_millis);
        let limit = Heartbeats::default().limit(interval, Duration::from_millis(hedge_delay), Instant::now());
        assert_eq!(limit, Duration::from_millis(expected));
    }
}

#[test]
fn further_alarms_double_the_limit_for_a_minute() {
    let mut heartbeats = Heartbeats::default();
    let interval = Some(Duration::from_millis(500));
    let now = Instant::now();
    for expected in [1500, 3000, 6000, 12_000, 24_000, 45_000, 45_000] {
        heartbeats.count_alarm(now);
        assert_eq!(heartbeats.limit(interval, Duration::ZERO, now).as_millis(), expected);
    }
    assert_eq!(heartbeats.limit(interval, Duration::ZERO, now + ALARM_MEMORY).as_millis(), 1500);
}
