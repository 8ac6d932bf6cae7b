//! When a read gives signs of progress.

use tokio::time::sleep;

use super::*;

/// GETs for a little more than a second, each of this size.
async fn gets(received: &AtomicU64, bytes: u64) {
    for _ in 0..42 {
        sleep(Duration::from_millis(25)).await;
        received.fetch_add(bytes, Ordering::Relaxed);
    }
}

async fn count_signs(read: impl Future<Output = ()>) -> usize {
    let (sender, signs) = mpsc::channel(100);
    with_signs(sender, read).await;
    signs.len()
}

#[tokio::test(start_paused = true)]
async fn only_a_read_that_waits_for_a_working_store_gives_signs() {
    let received = &AtomicU64::new(7);
    assert_eq!(count_signs(await_packs(received, gets(received, 1))).await, 10);
    assert_eq!(count_signs(await_packs(received, gets(received, 0))).await, 0, "the store is silent");
    assert_eq!(count_signs(gets(received, 1)).await, 0, "the read waits for the disk");
}
