//! Gateways that compete for a lease in a log in memory.

use std::cell::Cell;
use std::future::{pending, ready};

use futures_util::future::join_all;
use tokio::time::timeout;

use super::*;
use crate::services::register::tests::MemoryLog;

const PERIOD: Duration = Duration::from_secs(2);

fn lease(log: &MemoryLog) -> Lease<MemoryLog> {
    Lease::new(log.clone(), Some(4096), PERIOD)
}

/// Tries to hold the lease until the work is done.
async fn insist<T, F: Future<Output = T>>(log: &MemoryLog, work: impl Fn() -> F) -> T {
    let mut lease = lease(log);
    loop {
        if let Ok(Held::Done(result)) = lease.hold(work()).await {
            return result;
        }
        sleep(PERIOD / 8).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_released_lease_is_free_at_once_and_writes_nothing() {
    let log = MemoryLog::new(1);
    assert_eq!(lease(&log).hold(ready(1)).await, Ok(Held::Missing));
    assert_eq!((lease(&log).create().await, lease(&log).create().await), (Ok(true), Ok(false)));
    assert_eq!(lease(&log).hold(sleep(3 * PERIOD)).await, Ok(Held::Done(())));
    let written = log.written();
    sleep(10 * PERIOD).await;
    assert_eq!(log.written(), written);
    assert_eq!(lease(&log).hold(ready(2)).await, Ok(Held::Done(2)));
}

#[tokio::test(start_paused = true)]
async fn one_gateway_works_at_a_time_and_each_gets_its_turn() {
    for seed in 0..50 {
        let log = MemoryLog::new(seed);
        lease(&log).create().await.unwrap();
        // Single lost renewals and replies must not end a lease.
        log.fail(if seed % 2 == 0 { 0.0 } else { 0.02 });
        let working = Cell::new(false);
        let work = || async {
            assert!(!working.replace(true), "two holders with seed {seed}");
            sleep(3 * PERIOD).await;
            working.set(false);
        };
        timeout(30 * PERIOD, join_all((0..4).map(|_| insist(&log, work)))).await.expect("all turns");
    }
}

#[tokio::test(start_paused = true)]
async fn another_gateway_takes_over_one_period_after_the_last_renewal() {
    let log = MemoryLog::new(1);
    lease(&log).create().await.unwrap();
    let (mut first, since) = (lease(&log), Instant::now());
    let frozen = first.hold(pending::<()>());
    tokio::pin!(frozen);
    assert!(timeout(PERIOD / 8, &mut frozen).await.is_err());
    let taken = insist(&log, || async { since.elapsed() }).await;
    assert!((PERIOD..2 * PERIOD).contains(&taken), "{taken:?}");
    assert_eq!(frozen.await, Ok(Held::Elsewhere), "the first gateway drops its work when it continues");
}

#[tokio::test(start_paused = true)]
async fn a_lost_lease_starts_again() {
    let log = MemoryLog::new(1);
    lease(&log).create().await.unwrap();
    log.lose(log.written());

    let turns = join_all((0..3).map(|_| insist(&log, || ready(()))));
    timeout(PERIOD, turns).await.expect("all turns, without waiting for an expiry");
}
