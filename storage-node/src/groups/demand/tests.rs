//! How long background work gives way.

use super::*;

const PAUSE: Duration = Duration::from_millis(90);

/// The pause after a piece of work, with requests at these times after its end. At 0 the request came during the work.
async fn pause_with_requests(times_ms: &[u64]) -> Duration {
    let demand = Demand::default();
    let mark = demand.mark();
    let began = Instant::now();

    let requests = async {
        for time_ms in times_ms {
            sleep(Duration::from_millis(*time_ms).saturating_sub(began.elapsed())).await;
            demand.note();
        }
    };
    let pause = async {
        tokio::task::yield_now().await;
        demand.give_way(mark, PAUSE).await;
        began.elapsed()
    };

    tokio::join!(requests, pause).1
}

#[tokio::test(start_paused = true)]
async fn an_idle_core_does_not_pause() {
    assert_eq!(pause_with_requests(&[]).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_pause_ends_when_the_requests_do() {
    assert_eq!(pause_with_requests(&[0]).await, IDLE_AFTER);
    assert_eq!(pause_with_requests(&[0, 15]).await, 2 * IDLE_AFTER);
}

#[tokio::test(start_paused = true)]
async fn a_busy_core_pauses_for_the_whole_time_and_no_longer() {
    assert_eq!(pause_with_requests(&[0, 15, 30, 45, 55, 70, 85, 95, 110]).await, PAUSE);
}
