//! All kinds of live readers at a server that goes silent.

use futures_util::future::join_all;

use super::*;
use crate::scripted::{Scripted, events, record, response, soon, then_silent};
use crate::{Follow, Position};

const CONTROL: &str = "event: control\ndata: {\"streamNextOffset\":\"1\"}\nid: 1\n\n";

fn beginning(interval_ms: u32) -> String {
    format!("HTTP/1.1 200 OK\r\ncontent-type: {EVENT_STREAM}\r\n\r\n:heartbeat={interval_ms}\n{CONTROL}")
}

fn message() -> String {
    events(2, &[("data", record(1, "7").replacen('{', r#"{"stream":"a","#, 1))])
}

async fn follow(server: &Scripted) {
    let event = soon(server.client.stream("a").follow(Position::Now).next()).await;
    assert_eq!(event.expect("an event").expect("no error").json::<u32>().expect("a number"), 7);
}

#[tokio::test]
async fn more_readers_than_the_budget_holds_continue_after_silence() {
    const READERS: usize = 50;
    let script = [vec![then_silent(&beginning(500)); READERS], vec![message(); READERS]];
    let server = Scripted::start(script.concat()).await;
    join_all((0..READERS).map(|_| follow(&server))).await;
    assert_eq!(server.requests()[READERS..], ["GET a?offset=1&live=sse&format=records&heartbeat=active"; READERS]);
}

#[tokio::test]
async fn a_reader_of_many_streams_continues_after_silence_and_a_silent_reconnect() {
    let server = Scripted::start([then_silent(&beginning(10)), then_silent(""), message()]).await;
    soon(server.client.follow(Follow::prefix("a")).next()).await.expect("an event").expect("no error");
    assert_eq!(server.requests()[1..], ["GET /default?live=sse&prefix=a&after=1&heartbeat=active"; 2]);
}

#[tokio::test]
async fn content_without_its_offset_is_requested_again_after_silence() {
    let headers = ["content-type: application/json", "stream-next-offset: 1", "stream-up-to-date: true"];
    let cut = beginning(10) + "event: data\ndata: [7]\n\n";
    let end = r#"{"streamNextOffset":"2","streamClosed":true}"#;
    let rest = events(1, &[("data", "[7]".to_owned()), ("control", end.to_owned())]);
    let server = Scripted::start([response(200, &headers, ""), then_silent(&cut), rest]).await;
    let mut contents = server.client.stream("a").contents(Position::Now);
    let mut received = Vec::new();
    while let Some(content) = soon(contents.next()).await.expect("no error") {
        received.extend(content.bytes);
    }
    assert_eq!(received, b"[7]");
    assert_eq!(server.requests()[1..], ["GET a?offset=1&live=sse&heartbeat=active"; 2]);
}

#[tokio::test]
async fn asks_for_the_heartbeats_that_were_announced_last() {
    let slowed = beginning(500) + ":heartbeat=15000\n:\n:heartbeat=soon\n";
    let server = Scripted::start([slowed, beginning(1000), message()]).await;
    follow(&server).await;
    let requests = server.requests();
    let modes: Vec<&str> = requests.iter().filter_map(|request| request.rsplit('=').next()).collect();
    assert_eq!(modes, ["active", "idle", "active"]);
}

#[tokio::test]
async fn only_the_first_retries_after_unavailable_ignore_retry_after() {
    // The pause exceeds the patience, so a reader that honours it fails.
    let refusal = |code: &str| {
        let body = format!(r#"{{"error":{{"code":"{code}","message":"m","retry":"later"}}}}"#);
        response(503, &["retry-after: 1000"], &body)
    };
    follow(&Scripted::start([refusal("unavailable"), message()]).await).await;
    for (code, requests) in [("unavailable", 7), ("overloaded", 1)] {
        let server = Scripted::start(vec![refusal(code); 8]).await;
        server.client.stream("a").follow(Position::Now).next().await.expect("a result").expect_err("a refusal");
        assert_eq!(server.requests().len(), requests);
    }
}
