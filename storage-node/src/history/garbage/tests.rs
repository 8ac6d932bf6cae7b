//! The deadline and the cost of purges.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use ursula_common::Millis;

use super::{PurgePlan, Usage};

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;
const CLEAN: Usage = Usage { bytes: 1 << 26, garbage_bytes: 0, has_deleted_names: false, written: Millis(0) };

fn plan(deadline: u64, grace: u64, interval: u64) -> PurgePlan {
    let [deadline, grace, interval] = [deadline, grace, interval].map(Duration::from_millis);
    PurgePlan::new(deadline, grace, interval)
}

#[test]
fn rewrites_only_objects_with_garbage() {
    let plan = plan(30 * DAY, HOUR, DAY);
    assert!(!plan.is_due(&CLEAN, Millis(1000 * DAY)));
    assert!(plan.is_due(&Usage { garbage_bytes: CLEAN.bytes / 2 + 1, ..CLEAN }, Millis(0)));
    for usage in [Usage { garbage_bytes: 1, ..CLEAN }, Usage { has_deleted_names: true, ..CLEAN }] {
        assert!(!plan.is_due(&usage, Millis(27 * DAY)) && plan.is_due(&usage, Millis(28 * DAY)));
    }
}

/// One object over a year, with small deletions at random times. Some rounds are missed, but never two in a row.
#[test]
fn meets_the_deadline_with_few_rewrites() {
    for seed in 0..200 {
        let mut random = StdRng::seed_from_u64(seed);
        let deadline = random.random_range(DAY..60 * DAY);
        let grace = random.random_range(0..deadline / 2);
        let plan = plan(deadline, grace, random.random_range(6 * HOUR..40 * DAY));
        let (interval, deletions) = (plan.interval.as_millis() as u64, random.random_range(0.01..1.0));
        let (mut usage, mut oldest, mut rewrites, mut missed) = (CLEAN, None, 0, false);
        for now in (interval..365 * DAY).step_by(interval as usize) {
            if random.random_bool(deletions) {
                usage.garbage_bytes += 1;
                oldest.get_or_insert(now - random.random_range(0..interval));
            }
            // A rewrite now removes the garbage after the grace period.
            assert!(oldest.is_none_or(|oldest| now + grace <= oldest + deadline), "seed {seed}");
            missed = !missed && random.random_bool(0.2);
            if !missed && plan.is_due(&usage, Millis(now)) {
                (usage, oldest, rewrites) = (Usage { written: Millis(now), ..CLEAN }, None, rewrites + 1);
            }
        }
        assert!(rewrites <= 2 * 365 * DAY / (deadline - grace), "seed {seed}: {rewrites}");
    }
}
