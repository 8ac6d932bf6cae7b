//! The bookkeeping of unanswered ops.

use std::time::Duration;

use metrics::Gauge;
use ursula_common::budget::Budget;
use ursula_common::verb::Reply;

use super::*;
use crate::cluster::lanes::batch::{Batch, Results};

fn pending(deadline: Instant, unknown_attempts: u32) -> (Pending, Results) {
    let batch = Batch::new(1, Budget::new(usize::MAX).open(), None, Gauge::noop());
    let (op, reply) = (Bytes::from_static(b"op"), ReplyTo::new(batch.clone(), 0));
    (Pending { op, bytes: 0, since: deadline, deadline, reply, unknown_attempts, attempt: None }, Results(batch))
}

#[tokio::test]
async fn moves_the_window_past_answered_ops_only() {
    let mut window = Window::default();
    let now = Instant::now();
    let mut answers = Vec::new();
    for expected in 0..3 {
        let (op, answer) = pending(now, 1);
        window.push(op);
        assert_eq!(window.len() as u64, expected + 1);
        answers.push(answer);
    }
    window.finish(1, Ok(Reply::Done));
    assert_eq!((window.first(), window.len()), (0, 3));
    window.finish(0, Ok(Reply::Done));
    assert_eq!((window.first(), window.len()), (2, 1));
    assert!(window.get_mut(1).is_none() && window.get_mut(2).is_some());
    for unknown in [0, 1, 77] {
        window.finish(unknown, Ok(Reply::Done));
    }
    assert_eq!(window.first(), 2);
    assert_eq!(answers[1].next().await, Some((0, Ok(Reply::Done))));
}

#[tokio::test]
async fn an_expired_op_is_unknown_only_if_it_was_sent() {
    let mut window = Window::default();
    let now = Instant::now();
    let late = now - Duration::from_millis(1);
    let in_time = now + Duration::from_secs(1);
    let (mut sent, mut unsent, young) = (pending(late, 2), pending(late, 0), pending(in_time, 1));
    for op in [sent.0, unsent.0, young.0] {
        window.push(op);
    }
    window.expire(now);
    assert_eq!(sent.1.next().await, Some((0, Err(Error::OutcomeUnknown))));
    assert_eq!(unsent.1.next().await, Some((0, Err(Error::Unavailable))));
    assert_eq!((window.first(), window.len()), (2, 1));
}
