//! A node with a wrong clock gives its groups the time of the others.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ursula_common::clock::ManualClock;
use ursula_common::metrics::Registry;
use ursula_common::{Clock, NodeId};

use super::*;
use crate::replication::fitness::{Fitness, PeerReport};

const DAY: u64 = 86_400_000;
const NOW: u64 = 20_000 * DAY;
/// The last entry of a group, before an outage of ten minutes.
const LAST: Millis = Millis(NOW - 600_000);

fn started_at(time: u64) -> (Fitness, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::at(Millis(time)));
    let registry = Registry::new().expect("a registry");
    (Fitness::new(clock.clone(), &registry), clock)
}

fn report(fitness: &Fitness, node: u64, time: u64) {
    let clock = Some(Reading { time: Millis(time), at: Instant::now() });
    fitness.record_report(NodeId(node), PeerReport { clock, ..PeerReport::new(true) });
}

#[tokio::test(start_paused = true)]
async fn only_the_last_entry_confirms_a_clock_before_any_report() {
    assert_eq!(started_at(NOW + DAY).0.agreed_time(LAST), None);
    assert_eq!(started_at(NOW - DAY).0.agreed_time(LAST), None);
    assert_eq!(started_at(NOW).0.agreed_time(LAST), None);
    assert_eq!(started_at(NOW).0.agreed_time(Millis(NOW - 3000)), Some(Millis(NOW)));
}

#[tokio::test(start_paused = true)]
async fn one_wrong_clock_of_three_gives_no_node_a_wrong_time() {
    for wrong in [NOW + DAY, NOW - DAY] {
        for [own, first, second] in [[wrong, NOW, NOW], [NOW, wrong, NOW], [NOW, NOW, wrong]] {
            let (fitness, _) = started_at(own);
            report(&fitness, 2, first);
            assert_eq!(fitness.agreed_time(LAST), Some(Millis(NOW)), "{own} after {first}");
            report(&fitness, 3, second);
            assert_eq!(fitness.agreed_time(LAST), Some(Millis(NOW)), "{own} after {first} and {second}");
            assert_eq!(fitness.is_fit(), own == NOW);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_time_of_the_majority_runs_on_without_reports() {
    let (fitness, _) = started_at(NOW + DAY);
    report(&fitness, 2, NOW);
    report(&fitness, 3, NOW);
    tokio::time::advance(Duration::from_secs(60)).await;
    assert_eq!(fitness.agreed_time(LAST), Some(Millis(NOW + 60_000)));
}

#[tokio::test(start_paused = true)]
async fn a_single_node_cannot_overrule_a_confirmed_clock() {
    let (fitness, clock) = started_at(NOW);
    report(&fitness, 2, NOW);
    tokio::time::advance(Duration::from_secs(60)).await;
    clock.advance(Duration::from_secs(60));
    report(&fitness, 3, NOW - DAY);
    assert_eq!(fitness.agreed_time(Millis(0)), Some(Millis(NOW + 60_000)));
}

#[tokio::test(start_paused = true)]
async fn a_clock_that_is_set_is_not_corrected_twice() {
    let (fitness, clock) = started_at(0);
    (2..=5).for_each(|node| report(&fitness, node, NOW));
    clock.advance(Duration::from_millis(NOW));
    assert_eq!(fitness.agreed_time(LAST), Some(Millis(NOW)));
    report(&fitness, 2, NOW);
    assert_eq!(fitness.agreed_time(LAST), Some(Millis(NOW)));
    assert!(fitness.is_fit());
}

#[tokio::test(start_paused = true)]
async fn a_node_beside_earlier_versions_uses_its_own_clock() {
    let (fitness, _) = started_at(NOW);
    fitness.record_report(NodeId(2), PeerReport::new(true));
    assert_eq!(fitness.agreed_time(LAST), Some(Millis(NOW)));
}

/// A clock whose machine can jump, and that follows only on request.
#[derive(Debug, Default)]
struct JumpingClock {
    /// The times of the process and of the machine.
    times: Mutex<(u64, u64)>,
}

impl Clock for JumpingClock {
    fn now(&self) -> Millis {
        Millis(self.times.lock().0)
    }

    fn system_time(&self) -> Millis {
        Millis(self.times.lock().1)
    }

    fn clock_jump_ms(&self) -> i64 {
        difference(self.system_time(), self.now())
    }
}

/// A node of five whose clocks have all shown this time.
fn confirmed_at(time: u64) -> (Fitness, Arc<JumpingClock>) {
    let clock = Arc::new(JumpingClock { times: Mutex::new((time, time)) });
    let fitness = Fitness::new(clock.clone(), &Registry::new().expect("a registry"));
    (2..=5).for_each(|node| report(&fitness, node, time));
    (fitness, clock)
}

#[tokio::test(start_paused = true)]
async fn a_jump_of_the_own_clock_needs_other_nodes_also_after_it_has_lasted() {
    let (fitness, clock) = confirmed_at(NOW);
    *clock.times.lock() = (NOW, NOW + DAY);
    fitness.watch_clock();
    report(&fitness, 2, NOW);

    *clock.times.lock() = (NOW + DAY, NOW + DAY);
    assert_eq!(fitness.agreed_time(LAST), Some(Millis(NOW)));
    (2..=3).for_each(|node| report(&fitness, node, NOW + DAY));
    assert_eq!(fitness.agreed_time(LAST), Some(Millis(NOW + DAY)));
}

#[tokio::test(start_paused = true)]
async fn only_later_reports_overrule_a_jump_of_the_machine() {
    let (fitness, clock) = confirmed_at(NOW + DAY);
    tokio::time::advance(Duration::from_millis(1)).await;
    *clock.times.lock() = (NOW + DAY, NOW);
    assert_eq!(fitness.agreed_system_time(LAST), Some(Millis(NOW)));
    report(&fitness, 2, NOW + DAY);
    assert_eq!(fitness.agreed_system_time(LAST), Some(Millis(NOW)));
    report(&fitness, 3, NOW + DAY);
    assert_eq!(fitness.agreed_system_time(LAST), Some(Millis(NOW + DAY)));

    let clock = Some(Reading { time: Millis(NOW + DAY), at: Instant::now() });
    fitness.record_report(NodeId(2), PeerReport { clock, clock_jump_ms: -(DAY as i64), ..PeerReport::new(true) });
    assert_eq!(fitness.agreed_system_time(LAST), Some(Millis(NOW)));
}
