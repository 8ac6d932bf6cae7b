//! Clients that sleep for ten minutes, while their connections die without a word.

use std::future::pending;

use tokio::time::{advance, pause, resume, timeout};

use super::*;
use crate::request::{Repeat, Request};
use crate::scripted::{Scripted, events, record, response, soon, then_silent};
use crate::{Client, Position};

const TEN_MINUTES: Duration = Duration::from_secs(600);
const STORED: [&str; 1] = ["stream-next-offset: 2"];

/// Runs `work`, and lets the process sleep as soon as the server has had this many requests.
async fn with_sleep<T>(server: &Scripted, requests: usize, work: impl Future<Output = T>) -> T {
    let freeze = async {
        while server.requests().len() < requests {
            sleep(Duration::from_millis(1)).await;
        }
        // The client takes the response.
        sleep(Duration::from_millis(20)).await;

        pause();
        advance(TEN_MINUTES).await;
        resume();

        // Less than the timeouts and the pauses that the sleep must end.
        sleep(Duration::from_secs(15)).await;
    };

    tokio::select! {
        done = work => done,
        () = freeze => panic!("the client has not woken"),
    }
}

#[tokio::test]
async fn a_sleep_ends_the_backoff_and_uses_no_patience() {
    let busy = response(503, &["retry-after: 200"], r#"{"error":{"code":"overloaded","message":"m","retry":"later"}}"#);
    let server = Scripted::start([busy, String::new(), response(200, &STORED, "")]).await;

    with_sleep(&server, 1, server.client.stream("a").append(&1)).await.expect("it is stored");
}

#[tokio::test]
async fn a_request_without_a_copy_is_repeated_after_a_sleep() {
    let server = Scripted::start([then_silent(""), response(204, &[], "")]).await;

    assert!(with_sleep(&server, 1, server.client.stream("a").delete()).await.expect("it is deleted"));
}

#[tokio::test]
async fn a_request_that_is_not_safe_to_repeat_is_sent_once() {
    let server = Scripted::start([then_silent(""), response(204, &[], "")]).await;
    let request = Request::new(http::Method::POST, "/v1/stream/a".to_owned(), Repeat::Never);

    let lost = with_sleep(&server, 1, server.client.send(&request)).await.expect_err("no response");

    assert!(lost.may_be_applied());
    assert_eq!(server.requests().len(), 1);
}

#[tokio::test]
async fn a_reader_of_an_idle_stream_reconnects_after_a_sleep() {
    let control = "event: control\ndata: {\"streamNextOffset\":\"1\"}\n\n";
    let idle = format!("HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n:heartbeat=30000\n{control}");
    let server = Scripted::start([then_silent(&idle), events(2, &[("data", record(1, "7"))])]).await;

    let event = with_sleep(&server, 1, server.client.stream("a").follow(Position::Now).next()).await;

    assert_eq!(event.expect("an event").expect("no error").offset.as_str(), "1");
}

#[tokio::test]
async fn no_request_takes_a_connection_from_before_a_sleep() {
    let kept_open = then_silent("HTTP/1.1 204 No Content\r\n\r\n");
    let server = Scripted::start([kept_open, response(204, &[], "")]).await;
    let stream = server.client.stream("a");
    stream.delete().await.expect("it is deleted");

    // As in a suspended machine, only the wall clock moves.
    server.client.transport().hedger().pools.sleeps.state().looked_at.1 -= TEN_MINUTES;

    soon(stream.delete()).await.expect("it is deleted");
}

#[tokio::test(start_paused = true)]
async fn neither_a_long_wait_nor_idle_time_is_a_sleep() {
    let sleeps = Arc::new(Sleeps::new());
    let begin = Instant::now();

    assert!(timeout(TEN_MINUTES, sleeps.watch().woke()).await.is_err());
    _ = timeout(TEN_MINUTES, pending::<()>()).await;

    assert!(!sleeps.state().is_ticking);
    assert_eq!(sleeps.watch().awake_since(begin), begin.elapsed());
}

#[tokio::test(start_paused = true)]
async fn only_a_live_reader_waits_for_a_server_that_has_never_responded() {
    let stream = Client::new("http://127.0.0.1:1").expect("a client").stream("a");
    let begin = Instant::now();

    stream.read(Position::Start).next().await.expect("a result").expect_err("no server");
    assert!(begin.elapsed() < Duration::from_secs(15));

    stream.follow(Position::Start).next().await.expect("a result").expect_err("no server");
    assert!(begin.elapsed() > Duration::from_secs(290));
}
