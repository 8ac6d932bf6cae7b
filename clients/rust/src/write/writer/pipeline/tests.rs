//! Order, batches and epochs, when appends arrive out of order or are refused.

use std::future::{pending, poll_fn, ready};
use std::sync::{Arc, Mutex};
use std::task::Poll;

use bytes::Bytes;
use futures_util::FutureExt;
use http::{HeaderMap, StatusCode};

use super::super::queue::{Form, Owner};
use super::super::task::sending_to;
use super::*;
use crate::transport::error::{Refusal, Retry};
use crate::write::message::Encoded;

/// A server that stores the appends of a producer, and refuses a number that is too high.
#[derive(Default)]
struct Server {
    stored: Vec<Bytes>,
    next: u64,
    epochs: u32,
    requests: u64,
    /// Every request with this number arrives late.
    slow: u64,
    /// Refuses this request once.
    refuses: Option<(u64, &'static str)>,
    continues: bool,
    window: usize,
    in_flight: usize,
    in_flight_max: usize,
    /// How many lines of a request it stores; without a number, it knows no lines.
    lines_max: Option<usize>,
    /// Every response to lines with this number is lost.
    loses: u64,
}

#[derive(Clone, Default)]
struct Shared(Arc<Mutex<Server>>);

fn refusal(code: &str) -> Error {
    let (message, retry, status) = (code.to_owned(), Retry::No, StatusCode::CONFLICT);
    let (retry_after, headers) = (std::time::Duration::ZERO, HeaderMap::new());
    Error::refused(Refusal {
        code: Some(code.to_owned()),
        message,
        retry,
        retry_after,
        status,
        headers,
        forks: Vec::new(),
    })
}

/// Continues after all requests that are ready now, in their order. `yield_now` reverses it.
async fn let_others_pass() {
    let mut has_waited = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

impl Target for Shared {
    fn append(&self, number: u64, batch: &Batch) -> BoxFuture<'static, Result<Offset, Error>> {
        let (server, body) = (self.0.clone(), batch.body.clone());
        async move {
            let is_late = {
                let mut server = server.lock().expect("a lock");
                server.requests += 1;
                server.in_flight += 1;
                server.in_flight_max = server.in_flight_max.max(server.in_flight);
                server.slow > 0 && server.requests.is_multiple_of(server.slow)
            };
            let_others_pass().await;
            if is_late {
                let_others_pass().await;
            }
            let mut server = server.lock().expect("a lock");
            server.in_flight -= 1;
            let next = server.next;
            if let Some((_, code)) = server.refuses.take_if(|(refused, _)| *refused == next && number == next) {
                return Err(refusal(code));
            }
            if number == server.next {
                server.stored.push(body);
                server.next += 1;
            }
            if number < server.next { Ok(Offset::from("7")) } else { Err(refusal(code::GAP)) }
        }
        .boxed()
    }

    fn append_lines<'a>(&'a self, number: u64, batches: &'a [Batch]) -> BoxFuture<'a, StoredLines> {
        let mut server = self.0.lock().expect("a lock");
        let Some(lines_max) = server.lines_max else { return unsupported() };
        server.requests += 1;

        let count = batches.len().min(lines_max);
        let known = (server.next - number) as usize;
        server.stored.extend(batches[..count].iter().skip(known).map(|batch| batch.body.clone()));
        server.next = server.next.max(number + count as u64);

        let is_lost = server.requests.is_multiple_of(server.loses);
        let offsets = vec![Offset::from("7"); if is_lost { 0 } else { count }];
        ready(StoredLines { offsets, is_uncertain: is_lost, is_unsupported: false }).boxed()
    }

    fn begin(&mut self, refusal: Option<Error>) -> BoxFuture<'_, Result<(), Error>> {
        let mut server = self.0.lock().expect("a lock");
        (server.epochs, server.next) = (server.epochs + 1, 0);
        let result = refusal.filter(|_| !server.continues).map_or(Ok(()), Err);
        async { result }.boxed()
    }

    fn window(&mut self) -> BoxFuture<'_, usize> {
        let window = self.0.lock().expect("a lock").window;
        async move { window }.boxed()
    }
}

fn unsupported() -> BoxFuture<'static, StoredLines> {
    ready(StoredLines { is_unsupported: true, ..StoredLines::default() }).boxed()
}

fn one(message: impl Into<Bytes>) -> Encoded {
    Encoded { bytes: message.into(), count: 1 }
}

/// Appends numbers, and returns what the server has then.
async fn append(form: Form, count: u32, server: Server) -> (Result<u64, Error>, Server) {
    let shared = Shared(Arc::new(Mutex::new(server)));
    let queue = Queue::new(form, 1 << 20, Owner::default(), sending_to(shared.clone()));
    for number in 0..count {
        if queue.push(one(number.to_string()), false).await.is_err() {
            break;
        }
    }
    let stored = queue.flush().await.map(|progress| progress.messages);
    let server = std::mem::take(&mut *shared.0.lock().expect("a lock"));
    (stored, server)
}

fn records(count: u32) -> Vec<Bytes> {
    (0..count).map(|number| number.to_string().into()).collect()
}

#[tokio::test]
async fn stores_appends_in_order_that_arrive_out_of_order() {
    for (slow, requests_max) in [(0, 2000), (100, 6000), (3, 12_000)] {
        let server = Server { slow, window: IN_FLIGHT_MAX, ..Server::default() };
        let (stored, server) = append(Form::Records, 2000, server).await;
        assert_eq!(stored.expect("all of them"), 2000);
        assert_eq!(server.stored, records(2000));
        assert!(server.requests <= requests_max, "{} requests with every {slow}th late", server.requests);
        assert!(server.in_flight_max > 1);
    }
}

#[tokio::test]
async fn few_large_appends_are_sent_again_if_they_often_arrive_out_of_order() {
    let shared = Shared(Arc::new(Mutex::new(Server { slow: 3, window: IN_FLIGHT_MAX, ..Server::default() })));
    let queue = Queue::new(Form::Records, 1 << 20, Owner::default(), sending_to(shared.clone()));

    for _ in 0..200 {
        queue.push(one(vec![b'x'; 100_000]), false).await.expect("it is queued");
    }
    queue.flush().await.expect("all of them");

    let requests = shared.0.lock().expect("a lock").requests;
    assert!(requests < 230, "{requests} requests");
}

#[tokio::test]
async fn records_share_requests_and_are_stored_once_if_responses_are_lost() {
    for (lines_max, loses, window) in [(1000, 0, 1), (1000, 0, IN_FLIGHT_MAX), (50, 3, 1), (50, 5, IN_FLIGHT_MAX)] {
        let server = Server { lines_max: Some(lines_max), loses, window, ..Server::default() };
        let (stored, server) = append(Form::Records, 2000, server).await;

        assert_eq!(stored.expect("all of them"), 2000);
        assert_eq!(server.stored, records(2000));
        assert!(server.requests < 200, "{} requests", server.requests);
    }
}

#[tokio::test]
async fn joins_messages_while_others_are_in_flight() {
    for (form, window) in [(Form::Messages, 1), (Form::Messages, IN_FLIGHT_MAX), (Form::Text, IN_FLIGHT_MAX)] {
        let (stored, server) = append(form, 10_000, Server { window, ..Server::default() }).await;
        assert_eq!(stored.expect("all of them"), 10_000);
        assert!(server.requests < 1000 && server.in_flight_max <= window, "{} requests", server.requests);
        let text = server.stored.concat();
        if form == Form::Text {
            assert_eq!(text, records(10_000).concat());
        } else {
            let arrays = serde_json::Deserializer::from_slice(&text).into_iter::<Vec<u32>>();
            let messages: Vec<u32> = arrays.flat_map(|array| array.expect("an array")).collect();
            assert_eq!(messages, (0..10_000).collect::<Vec<u32>>());
        }
    }
}

#[tokio::test]
async fn a_refused_append_stops_the_writer() {
    let server = Server { refuses: Some((7, "invalid_json")), window: IN_FLIGHT_MAX, ..Server::default() };
    let (stored, server) = append(Form::Records, 100, server).await;
    assert_eq!(stored.expect_err("a refusal").code(), Some("invalid_json"));
    assert_eq!(server.stored, records(7));
}

#[tokio::test]
async fn a_forgotten_producer_continues_in_a_new_epoch() {
    let refuses = Some((7, code::STALE_EPOCH));
    let server = Server { refuses, continues: true, window: IN_FLIGHT_MAX, ..Server::default() };
    let (stored, server) = append(Form::Records, 100, server).await;
    assert_eq!(stored.expect("all of them"), 100);
    assert_eq!((server.stored, server.epochs), (records(100), 2));
}

#[tokio::test]
async fn a_gap_that_remains_is_an_error() {
    let server = Server { refuses: Some((1, code::GAP)), window: 1, ..Server::default() };
    let (stored, _) = append(Form::Records, 100, server).await;
    assert_eq!(stored.expect_err("a gap that remains").code(), Some(code::GAP));
}

/// A server that gives these responses in turn, and lets two appends be in flight.
struct Scripted(Mutex<VecDeque<Result<Offset, Error>>>);

impl Target for Scripted {
    fn append(&self, _: u64, _: &Batch) -> BoxFuture<'static, Result<Offset, Error>> {
        ready(self.0.lock().expect("a lock").pop_front().expect("a response")).boxed()
    }

    fn append_lines<'a>(&'a self, _: u64, _: &'a [Batch]) -> BoxFuture<'a, StoredLines> {
        unsupported()
    }

    fn begin(&mut self, refusal: Option<Error>) -> BoxFuture<'_, Result<(), Error>> {
        ready(refusal.map_or(Ok(()), Err)).boxed()
    }

    fn window(&mut self) -> BoxFuture<'_, usize> {
        ready(2).boxed()
    }
}

#[tokio::test]
async fn a_batch_that_is_sent_again_stays_uncertain_until_it_is_stored() {
    let (ok, gap) = (|| Ok(Offset::from("7")), || Err(refusal(code::GAP)));
    let lost = || Err(refusal(code::GAP).uncertain());
    let cases = [
        (vec![ok(), gap(), gap()], false),
        (vec![ok(), lost(), gap()], true),
        (vec![ok(), gap(), lost(), ok()], true),
        (vec![ok(), lost(), lost(), ok(), ok()], false),
    ];
    for (case, (responses, may_be_applied)) in cases.into_iter().enumerate() {
        let script = responses.into_iter().chain([Err(refusal("forbidden"))]).collect();
        let queue = Queue::new(Form::Records, 1 << 20, Owner::default(), sending_to(Scripted(Mutex::new(script))));
        for record in records(4) {
            queue.push(one(record), false).await.expect("it is queued");
        }
        let error = queue.flush().await.expect_err("a refusal");
        assert_eq!((error.code(), error.may_be_applied()), (Some("forbidden"), may_be_applied), "case {case}");
    }
}

/// A server that never responds.
struct Silent;

impl Target for Silent {
    fn append_lines<'a>(&'a self, _: u64, _: &'a [Batch]) -> BoxFuture<'a, StoredLines> {
        unsupported()
    }

    fn append(&self, _: u64, _: &Batch) -> BoxFuture<'static, Result<Offset, Error>> {
        pending().boxed()
    }

    fn begin(&mut self, _: Option<Error>) -> BoxFuture<'_, Result<(), Error>> {
        ready(Ok(())).boxed()
    }

    fn window(&mut self) -> BoxFuture<'_, usize> {
        ready(1).boxed()
    }
}

#[tokio::test]
async fn a_full_writer_makes_its_caller_wait() {
    let message = Bytes::from(vec![b'x'; 10_000]);
    let queue = Queue::new(Form::Records, 100_000, Owner::default(), sending_to(Silent));
    let accepted = (0..20).take_while(|_| queue.push(one(message.clone()), false).now_or_never().is_some()).count();
    assert_eq!(accepted, 10);
    let queue = Queue::new(Form::Records, 5, Owner::default(), sending_to(Silent));
    assert!(queue.push(one(message.clone()), false).now_or_never().is_some(), "one large message is accepted");
    assert!(queue.push(one(message), false).now_or_never().is_none());
}
