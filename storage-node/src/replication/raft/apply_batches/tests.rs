//! When a follower learns of commits.

use super::*;

/// The numbers of the requests whose commit index is passed on, if one arrives in each millisecond.
fn due(sizes: &[usize]) -> Vec<u32> {
    let (mut batch, start) = (ApplyBatch::default(), Instant::now());
    let requests = (0..).zip(sizes);

    requests
        .filter(|(ms, bytes)| batch.add(**bytes, start + Duration::from_millis(1) * *ms))
        .map(|(ms, _)| ms)
        .collect()
}

#[test]
fn small_entries_are_applied_every_20_ms() {
    assert_eq!(due(&[100; 50]), [0, 20, 40]);
}

#[test]
fn large_entries_are_applied_sooner() {
    assert_eq!(due(&[12 << 10; 7]), [0, 3, 6]);
}

#[test]
fn a_request_without_commands_always_passes_its_commit_index_on() {
    assert_eq!(due(&[100, 100, 0, 0, 100]), [0, 2, 3]);
}
