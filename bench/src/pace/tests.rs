//! Every request is due once, at its own time, sent or not.

use super::*;

#[tokio::test]
async fn each_request_is_due_once() {
    let begin = Instant::now();
    let end = begin + Duration::from_millis(100);
    let pace = Pace::start(begin, end, 2000.0);
    let mut times = Vec::new();
    while let Some(due) = pace.next().await {
        times.push(due);
        if times.len() == 50 {
            break;
        }
    }
    while !pace.due.is_closed() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(pace.next().await, None);
    times.extend(pace.left_over());
    let wanted: Vec<_> = (0..200).map(|n| begin + Duration::from_secs_f64(f64::from(n) / 2000.0)).collect();
    assert_eq!(times, wanted);
}

#[test]
fn a_request_is_released_when_it_is_due() {
    let begin = Instant::now();
    let end = begin + Duration::from_secs(1);
    let pace = Pace { begin, end, rate: 4.0, due: Semaphore::new(0), taken: AtomicU64::new(0) };
    let released = [0, 249, 250, 750, 1000, 2000].map(|ms| pace.due_at(begin + Duration::from_millis(ms)));
    assert_eq!(released, [1, 1, 2, 4, 4, 4]);
}
