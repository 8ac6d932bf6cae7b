//! Bursts, refills and debts of a rate.

use super::*;

fn at(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// How many single units can be taken at once.
fn burst(rate: &Rate, now: Duration) -> u64 {
    std::iter::repeat_with(|| rate.take(now, 1)).take_while(|taken| *taken).count() as u64
}

#[test]
fn allows_the_quota_of_a_second_at_once() {
    for per_second in [1, 3, 7, 10, 999, 1_000_000] {
        let rate = Rate::new(per_second);
        assert_eq!(rate.state(at(5000)), (per_second, per_second, Duration::ZERO));
        assert_eq!(burst(&rate, at(5000)), per_second);
        let (_, left, wait) = rate.state(at(5000));
        assert!(left == 0 && wait > Duration::ZERO, "{per_second}: {left} {wait:?}");
        assert_eq!(burst(&rate, at(60_000)), per_second, "it does not grow beyond that");
    }
}

#[test]
fn allows_the_rate_afterwards() {
    let rate = Rate::new(10);
    assert_eq!(burst(&rate, at(0)), 10);
    let taken: u64 = (1..=10_000).map(|millis| burst(&rate, at(millis))).sum();
    assert_eq!(taken, 100);
    assert_eq!((burst(&rate, at(10_250)), rate.state(at(10_250)).2), (2, at(50)));
}

#[test]
fn a_large_request_leaves_a_debt() {
    let rate = Rate::new(1000);
    assert!(rate.take(at(0), 1) && rate.take(at(0), 5000), "something was left");
    assert_eq!(rate.state(at(0)), (1000, 0, at(4002)));
    assert!(!rate.take(at(4001), 1));
    assert!(rate.take(at(4002), 1));
}

#[test]
fn counts_what_has_arrived_in_any_case() {
    let rate = Rate::new(10);
    rate.add(at(0), 30);
    rate.add(at(0), 10);
    assert_eq!(rate.state(at(0)).2, at(3100));
}

#[test]
fn extreme_quotas_work() {
    let zero = Rate::new(0);
    assert!(!zero.take(at(0), 1) && !zero.take(at(0), 0));
    assert_eq!(zero.state(at(0)), (0, 0, ZERO_WAIT));
    let all = Rate::new(u64::MAX);
    assert!(all.take(at(0), u64::MAX / 2) && all.take(at(0), 1));
    let slow = Rate::new(1);
    assert!(slow.take(at(0), u64::MAX) && !slow.take(at(1_000_000), 1));
}
