//! Which disks count as slow.

use super::*;

/// Whether a log with these syncs, and then none, is slow at some time beside others with these usual times.
fn becomes_slow(syncs_ms: &[u64], others_ms: &[u64]) -> bool {
    let others: Vec<Duration> = others_ms.iter().copied().map(Duration::from_millis).collect();
    let mut recent = RecentSyncs::default();
    let mut slowness = Slowness::default();
    let mut now = Instant::now();
    (0..1000).any(|step| {
        let began = now;
        now += Duration::from_millis(*syncs_ms.get(step).unwrap_or(&100));
        if step < syncs_ms.len() {
            recent.record(began, now);
        }
        slowness.compare(recent.usual(now), others.clone(), now)
    })
}

#[test]
fn a_disk_is_slow_only_beside_a_much_faster_quorum() {
    assert!(becomes_slow(&[450; 10], &[2, 5]));
    assert!(!becomes_slow(&[450; 100], &[2, 400]));
    assert!(!becomes_slow(&[450; 100], &[]));
    assert!(!becomes_slow(&[20; 500], &[0, 1]), "clients do not notice");
}

#[test]
fn a_few_slow_syncs_do_not_count() {
    assert!(!becomes_slow(&[2, 2, 2, 2, 2500].repeat(20), &[2, 2]));
    assert!(!becomes_slow(&[2, 2, 450, 450, 450], &[2, 2]), "the log is idle after them");
}
