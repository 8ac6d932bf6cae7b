//! The entries that a log keeps in memory.

use openraft::EntryPayload;
use openraft::testing::log_id;

use super::*;

#[test]
fn few_small_entries_stay_in_memory_once_they_are_synced() {
    let mut inner = Inner::default();
    for index in 0..2000 {
        let entry = EntryOf::<TypeConfig> { log_id: log_id::<TypeConfig>(1, 1, index), payload: EntryPayload::Blank };
        inner.push(entry, Location { segment: SegmentId(1), at: 0, len: 100 });
    }
    inner.synced = 1000;
    inner.shrink(1 << 20);
    assert!(inner.recent.keys().copied().eq(1000..2000));
    inner.synced = 2000;
    inner.shrink(1 << 20);
    assert!(inner.recent.keys().copied().eq(1488..2000));
    assert_eq!(inner.recent_bytes, 51_200);
}
