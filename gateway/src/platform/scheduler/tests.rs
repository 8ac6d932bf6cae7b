//! Long computations of several buckets, counted in slices.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::sleep;
use ursula_common::work::{Meter, SLICE};

use super::*;

const TURN: Duration = Duration::from_millis(1);

fn scheduler() -> FilterScheduler {
    FilterScheduler::new(Executor::Inline(|| TURN), 1)
}

fn bucket(name: &str) -> BucketName {
    BucketName::parse(name).expect("a name")
}

/// Takes so many slices, and counts them.
async fn compute(slices: usize, done: Arc<AtomicUsize>) {
    let mut meter = Meter::default();
    for _ in 0..slices {
        done.fetch_add(1, Ordering::SeqCst);
        meter.spend(SLICE).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_bucket_gets_one_turn_at_a_time_however_many_filters_it_has() {
    let (scheduler, done, mut endless) = (scheduler(), Arc::new(AtomicUsize::new(0)), JoinSet::new());
    for _ in 0..100 {
        let (scheduler, computation) = (scheduler.clone(), compute(usize::MAX, done.clone()));
        endless.spawn(async move { scheduler.filter(&bucket("busy"), usize::MAX, computation).await });
    }
    let three_turns = compute(3 * QUANTUM_SLICES - 1, Arc::default());
    assert_eq!(scheduler.filter(&bucket("other"), usize::MAX, three_turns).await, Ok(()));
    assert!((1..=3 * QUANTUM_SLICES).contains(&done.load(Ordering::SeqCst)), "{done:?}");

    endless.shutdown().await;
    let before = done.load(Ordering::SeqCst);
    sleep(100 * TURN).await;
    assert!(done.load(Ordering::SeqCst) <= before + QUANTUM_SLICES, "filters stop when their clients leave");
}

#[tokio::test(start_paused = true)]
async fn the_thread_of_the_caller_does_one_slice_at_most() {
    for (bytes, expected) in [(INLINE_BYTES_MAX, 1), (INLINE_BYTES_MAX + 1, 0)] {
        let (scheduler, bucket, done) = (scheduler(), bucket("shop"), Arc::new(AtomicUsize::new(0)));
        tokio::select! {
            _ = scheduler.filter(&bucket, bytes, compute(100, done.clone())) => panic!("it needs scheduler"),
            () = yield_now() => assert_eq!(done.load(Ordering::SeqCst), expected),
        }
    }
}
