//! The lengths of pauses, and when retries end.

use std::future::ready;

use super::*;

#[test]
fn pauses_double_up_to_the_maximum_and_begin_again_after_a_reset() {
    let mut backoff = Backoff::from_millis(100, 500);
    for _ in 0..2 {
        for limit in [100, 200, 400, 500, 500] {
            let pause = backoff.next_pause().as_millis();
            assert!((limit / 2..=limit).contains(&pause), "{pause} for {limit}");
        }
        backoff.reset();
    }
}

#[tokio::test(start_paused = true)]
async fn retries_only_temporary_errors_and_only_for_the_given_time() {
    let time = Duration::from_secs(10);
    let mut results = [Err(Error::Unavailable), Err(Error::Overloaded), Ok(7)].into_iter();
    assert_eq!(Backoff::NODES.retry(time, || ready(results.next().unwrap())).await, Ok(7));

    let mut results = [Err(Error::Unavailable), Err(Error::StreamNotFound), Ok(7)].into_iter();
    assert_eq!(Backoff::NODES.retry(time, || ready(results.next().unwrap())).await, Err(Error::StreamNotFound));

    let since = Instant::now();
    let failed = Backoff::NODES.retry(time, || ready(Err::<(), _>(Error::Unavailable))).await;
    assert_eq!((failed, since.elapsed().as_secs()), (Err(Error::Unavailable), 10));
}
