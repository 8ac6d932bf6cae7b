//! Grace periods that are measured without the wall clock.

use std::collections::VecDeque;

use proptest::prelude::*;

use super::*;

const GRACE_SECONDS: u64 = 10;

proptest! {
    /// In each second a pack is stored, and perhaps an object is replaced.
    #[test]
    fn an_object_waits_between_one_and_two_periods(replaces in prop::collection::vec(any::<bool>(), 100)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let (mut sighting, mut replaced) = (Sighting::default(), VecDeque::new());
            for (second, replaces) in (1..).zip(replaces) {
                replaced.extend(replaces.then_some(second));
                let aged_before = sighting.aged_before(replaced.front().copied(), second, Duration::from_secs(GRACE_SECONDS));
                assert!(replaced.iter().all(|at| *at >= aged_before || second - at >= GRACE_SECONDS));
                replaced.retain(|at| *at >= aged_before);
                assert!(replaced.iter().all(|at| second - at <= 2 * GRACE_SECONDS));
                tokio::time::advance(Duration::from_secs(1)).await;
            }
        });
    }
}
