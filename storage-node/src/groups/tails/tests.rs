//! Bookkeeping of waiting readers.

use super::*;

const STREAM: StreamId = StreamId(4);

fn key(name: &str) -> StreamKey {
    StreamKey::parse("default", name).expect("a name")
}

type Answer = oneshot::Receiver<Result<TailPage, Error>>;

fn waiter(stream: StreamId) -> (TailWaiter, Answer) {
    let (reply, answer) = oneshot::channel();
    (TailWaiter { stream, from: Offset(9), bytes_max: 1, tell_up_to_date: false, ends: Ends::Last, reply }, answer)
}

/// Adds a reader of `stream`, whose name is its number.
fn add(tails: &mut Tails, stream: StreamId, sliding: bool) -> Answer {
    let (waiter, answer) = waiter(stream);
    tails.add(stream, &key(&stream.to_string()), sliding, waiter);
    answer
}

fn sliding(tails: &Tails) -> Vec<StreamKey> {
    tails.sliding().cloned().collect()
}

#[test]
fn takes_all_waiters_of_a_stream_at_once() {
    let mut tails = Tails::default();
    let _answers =
        [add(&mut tails, STREAM, false), add(&mut tails, STREAM, false), add(&mut tails, StreamId(5), false)];
    assert_eq!(tails.len(), 3);
    let (name, waiters) = tails.take(STREAM).expect("readers");
    assert_eq!((name, waiters.len()), (key("4"), 2));
    assert!(tails.take(STREAM).is_none());
    assert_eq!(tails.len(), 1);
}

#[test]
fn waiters_receive_the_reason_why_their_stream_ended() {
    let mut tails = Tails::default();
    let (mut one, mut other) = (add(&mut tails, STREAM, true), add(&mut tails, StreamId(5), true));
    tails.end(STREAM, &Error::StreamGone);
    assert_eq!(one.try_recv(), Ok(Err(Error::StreamGone)));
    assert_eq!(other.try_recv(), Err(oneshot::error::TryRecvError::Empty));
    tails.end(STREAM, &Error::StreamGone);
    assert_eq!((tails.len(), sliding(&tails)), (1, vec![key("5")]));
}

#[test]
fn drops_abandoned_waiters_and_stops_renewal() {
    let mut tails = Tails::default();
    let stays = add(&mut tails, STREAM, true);
    let leaves = [add(&mut tails, STREAM, true), add(&mut tails, StreamId(5), true)];
    tails.forget_abandoned();
    assert_eq!((tails.len(), sliding(&tails).len()), (3, 2));
    drop(leaves);
    tails.forget_abandoned();
    assert_eq!((tails.len(), sliding(&tails)), (1, vec![key("4")]));
    drop(stays);
    tails.forget_abandoned();
    assert_eq!((tails.len(), sliding(&tails)), (0, vec![]));
    assert!(tails.streams.is_empty(), "an idle stream costs nothing here");
}

#[test]
fn only_streams_with_a_sliding_time_to_live_are_renewed() {
    let mut tails = Tails::default();
    let _answers = [add(&mut tails, STREAM, false), add(&mut tails, StreamId(5), true)];
    assert_eq!(sliding(&tails), [key("5")]);
    tails.take(StreamId(5));
    assert_eq!(sliding(&tails), []);
}
