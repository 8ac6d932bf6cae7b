//! The phases of a request add up to its time.

use tokio::time::sleep;

use super::*;

fn wait(phase: Phase, seconds: u64) -> impl Future<Output = ()> {
    waiting(phase, sleep(Duration::from_secs(seconds)))
}

/// The phases of a request that took any time, in seconds.
async fn phases(unnamed: Option<Phase>, request: impl Future<Output = ()>) -> Vec<(&'static str, u64)> {
    let mut stopwatch = Stopwatch::start();
    stopwatch.time(unnamed, pin!(request)).await;

    let whole = stopwatch.read();
    assert_eq!(stopwatch.times().named().map(|(_, time)| time).sum::<Duration>(), whole);
    stopwatch.times().named().map(|(name, time)| (name, time.as_secs())).filter(|(_, time)| *time > 0).collect()
}

#[tokio::test(start_paused = true)]
async fn charges_each_wait_to_one_phase() {
    let request = async {
        wait(Phase::Upload, 1).await;
        tokio::join!(wait(Phase::Memory, 2), wait(Phase::Nodes, 5), wait(Phase::Nodes, 4));
    };
    assert_eq!(phases(None, request).await, [("upload", 1), ("memory", 2), ("nodes", 3)]);
}

#[tokio::test(start_paused = true)]
async fn an_unnamed_wait_prolongs_the_last_phase_unless_the_request_is_live() {
    let request = async || {
        wait(Phase::Nodes, 1).await;
        sleep(Duration::from_secs(30)).await;
    };
    assert_eq!(phases(None, request()).await, [("nodes", 31)]);
    assert_eq!(phases(Some(Phase::Idle), request()).await, [("nodes", 1), ("idle", 30)]);
}

#[tokio::test(start_paused = true)]
async fn the_store_gets_at_most_the_time_of_the_nodes() {
    let request = async |in_store| {
        wait(Phase::Nodes, 3).await;
        explain(Phase::Store, Duration::from_secs(in_store));
    };
    assert_eq!(phases(None, request(2)).await, [("nodes", 1), ("store", 2)]);
    assert_eq!(phases(None, request(9)).await, [("store", 3)]);
}

#[tokio::test(start_paused = true)]
async fn counts_the_phases_of_its_own_task_and_of_no_other() {
    let other = tokio::spawn(async {
        wait(Phase::Token, 1).await;
        explain(Phase::Store, Duration::from_secs(1));
    });
    let work = async {
        wait(Phase::Nodes, 2).await;
        wait(Phase::Compute, 3).await;
    };

    assert_eq!(phases(None, async { in_task(work).await.unwrap() }).await, [("nodes", 2), ("compute", 3)]);
    other.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_time_after_an_upload_is_that_of_the_gateway() {
    let request = async {
        wait(Phase::Upload, 1).await;
        sleep(Duration::from_secs(2)).await;
    };
    assert_eq!(phases(None, request).await, [("gateway", 2), ("upload", 1)]);
}
