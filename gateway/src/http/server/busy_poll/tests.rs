//! When a connection is busy-polled, and when its thread sleeps.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use tokio::time::timeout;

use super::*;

/// The number of polls until the thread sleeps. Paused time does not advance before that.
async fn polls(busy_poll: &mut BusyPoll) -> u32 {
    let mut polls = 0;
    let silence = poll_fn(|cx| {
        polls += 1;
        busy_poll.wait_for_request(cx);
        Poll::<()>::Pending
    });
    assert!(timeout(Duration::from_secs(1), silence).await.is_err());
    // The last poll is that of the timeout.
    polls - 1
}

fn ask(busy_poll: &mut BusyPoll, requests: u32) {
    (0..requests).for_each(|_| busy_poll.request_began());
}

#[tokio::test(start_paused = true)]
async fn busy_polls_a_lone_closed_loop_client() {
    let mut client = BusyPoll::new();
    ask(&mut client, REQUESTS_MIN - 1);
    assert_eq!(polls(&mut client).await, 1, "too few requests");
    ask(&mut client, 1);
    assert_eq!(polls(&mut client).await, POLLS_MAX + 1);
    ask(&mut client, REQUESTS_MIN - 1);
    assert_eq!(polls(&mut client).await, 1, "the count starts again after a failed busy-poll");
    ask(&mut client, 1);
    assert_eq!(polls(&mut client).await, POLLS_MAX + 1);
}

#[tokio::test(start_paused = true)]
async fn does_not_busy_poll_with_several_clients() {
    let (mut one, mut other) = (BusyPoll::new(), BusyPoll::new());
    ask(&mut one, 2 * REQUESTS_MIN);
    ask(&mut other, 1);
    assert_eq!((polls(&mut one).await, polls(&mut other).await), (1, 1));
    ask(&mut one, REQUESTS_MIN);
    assert_eq!((polls(&mut other).await, polls(&mut one).await), (1, POLLS_MAX + 1));
}
