//! Events of a stream, also after lost connections, trims and expired tokens.

use std::convert::Infallible;
use std::sync::atomic::{AtomicU32, Ordering};

use super::*;
use crate::Client;
use crate::scripted::{Scripted, error, events, record, records, response};
use crate::transport::time;

const FROM_START: &str =
    "GET a?offset=0000000000000000_0000000000000000&live=sse&format=records&missing=wait&heartbeat=active";

/// The data and the positions of all events.
async fn read(events: Events) -> Result<Vec<String>, Error> {
    let text = |event: &Event| match &event.data {
        EventData::Json(json) => format!("{}..{} {}", event.offset, event.next, String::from_utf8_lossy(json)),
        EventData::Snapshot(snapshot) => format!("snapshot {} {:?}", event.next, snapshot.data),
        other => format!("{other:?}"),
    };
    Ok(events.into_vec().await?.iter().map(text).collect())
}

fn control(next: u32, closed: bool) -> (&'static str, String) {
    ("control", format!(r#"{{"streamNextOffset":"{next}","upToDate":true,"streamClosed":{closed}}}"#))
}

#[tokio::test]
async fn reads_records_up_to_the_tail() {
    let server = Scripted::start([records(1, &["1", "[2]", "null"])]).await;
    let read = read(server.client.stream("a").read(Position::Start)).await;
    assert_eq!(read.expect("events"), ["1..2 1", "2..3 [2]", "3..4 null"]);
    assert_eq!(server.requests(), ["GET a?offset=-1&format=records"]);
}

#[tokio::test]
async fn ends_at_an_offset_from_before_a_restore() {
    let server = Scripted::start([records(1, &["1", "2", "3"]), records(3, &["3"])]).await;
    let events = server.client.stream("a").read(Position::Start).to(Offset::from("0_3"));
    assert_eq!(read(events).await.expect("events"), ["1..2 1", "2..3 2"]);
    assert_eq!(server.requests()[1], "GET a?offset=0_3&format=records&limit=1");
}

#[tokio::test]
async fn limits_and_ends_are_exact() {
    let stream = async || Scripted::start([records(1, &["1", "2", "3", "4"])]).await.client.stream("a");
    let from = Offset::from("1");
    assert_eq!(read(stream().await.read(&from).limit(2)).await.expect("events"), ["1..2 1", "2..3 2"]);
    assert_eq!(read(stream().await.read(&from).to(Offset::from("3"))).await.expect("events"), ["1..2 1", "2..3 2"]);
    let time = time::parse("1970-01-01T00:00:02Z").expect("a time");
    assert_eq!(read(stream().await.read(&from).to(time)).await.expect("events"), ["1..2 1", "2..3 2"]);
}

#[tokio::test]
async fn continues_after_the_last_complete_record() {
    let whole = records(1, &["1", "2", "3"]);
    let server = Scripted::start([whole[..whole.len() - 10].to_owned(), records(3, &["3"])]).await;
    let read = read(server.client.stream("a").read(Position::Start)).await;
    assert_eq!(read.expect("events"), ["1..2 1", "2..3 2", "3..4 3"]);
    assert_eq!(server.requests(), ["GET a?offset=-1&format=records", "GET a?offset=3&format=records"]);
}

#[tokio::test]
async fn follows_until_the_stream_is_closed() {
    let first = events(3, &[("data", record(2, "2")), control(3, false)]);
    let second = events(3, &[control(3, false), ("data", record(3, "3")), control(4, true)]);
    let server = Scripted::start([records(1, &["1"]), first, second]).await;
    let read = read(server.client.stream("a").follow(Position::Start)).await;
    assert_eq!(read.expect("events"), ["1..2 1", "2..3 2", "3..4 3"]);
    let live = |at| format!("GET a?offset={at}&live=sse&format=records&heartbeat=active");
    assert_eq!(server.requests()[1..], [live(2), live(3)]);
}

#[tokio::test]
async fn waits_for_a_missing_stream() {
    let live = events(2, &[("data", record(1, "1")), control(2, true)]);
    let server = Scripted::start([error(404, "stream_not_found"), live]).await;
    assert_eq!(read(server.client.stream("a").follow(Position::Start)).await.expect("events"), ["1..2 1"]);
    assert_eq!(server.requests()[1], FROM_START);
    let server = Scripted::start([error(404, "stream_not_found")]).await;
    let failed = read(server.client.stream("a").follow(Offset::from("1"))).await.expect_err("it existed");
    assert_eq!(failed.code(), Some("stream_not_found"));
}

/// The last page of a closed stream, as it is stored.
fn page(content_type: &str, next: u32, body: &str) -> String {
    let (kind, next) = (format!("content-type: {content_type}"), format!("stream-next-offset: {next}"));
    response(200, &[&kind, &next, "stream-up-to-date: true", "stream-closed: true"], body)
}

#[tokio::test]
async fn a_page_without_records_is_an_error() {
    let server = Scripted::start([page("application/json", 9, "[1]")]).await;
    let failed = read(server.client.stream("a").read(Offset::from("4"))).await.expect_err("no records");
    assert_eq!(failed.code(), Some("malformed_response"));
}

#[tokio::test]
async fn a_snapshot_replaces_trimmed_messages() {
    let snapshot = response(200, &["content-type: application/json", "stream-snapshot-offset: 7"], "{}");
    let server = Scripted::start([error(410, "offset_gone"), snapshot, records(7, &["7"])]).await;
    let events = read(server.client.stream("a").read(Offset::from("4")).snapshots(true)).await.expect("events");
    assert_eq!(events, ["snapshot 7 b\"{}\"", "7..8 7"]);
    assert_eq!(server.requests()[1..], ["GET a/snapshot", "GET a?offset=7&format=records"]);

    let server = Scripted::start([error(410, "offset_gone"), error(404, "snapshot_not_found")]).await;
    let failed =
        read(server.client.stream("a").read(Offset::from("4")).snapshots(true)).await.expect_err("no snapshot");
    assert_eq!((failed.code(), failed.kind()), (Some("offset_gone"), ErrorKind::Refused));
}

#[tokio::test]
async fn renews_an_expired_token() {
    let live = events(2, &[("data", record(1, "1")), ("error", "{}".to_owned())]);
    let closed = events(3, &[control(2, true)]);
    let server = Scripted::start([live, error(401, "token_expired"), closed]).await;
    let count = AtomicU32::new(0);
    let token = move || {
        let number = count.fetch_add(1, Ordering::Relaxed);
        async move { Ok::<_, Infallible>(format!("token-{number}")) }
    };
    let client = Client::builder(server.client.url()).token_from(token).build().expect("a client");
    assert_eq!(read(client.stream("a").follow(Position::Now)).await.expect("events"), ["1..2 1"]);
    assert_eq!(server.tokens(), ["token-0", "token-0", "token-1"]);
}

#[tokio::test]
async fn follows_a_stream_that_is_missing_now_from_its_start() {
    let live = events(2, &[("data", record(1, "1")), control(2, true)]);
    let server = Scripted::start([error(404, "stream_not_found"), live]).await;
    assert_eq!(read(server.client.stream("a").follow(Position::Now)).await.expect("events"), ["1..2 1"]);
    let expected = ["GET a?offset=now&live=sse&format=records&heartbeat=active", FROM_START];
    assert_eq!(server.requests(), expected);
}

#[tokio::test]
async fn a_server_that_repeats_itself_is_an_error() {
    let again = records(1, &["1"]).replace("stream-up-to-date: true\r\n", "");
    let server = Scripted::start(vec![again; 3]).await;
    let mut events = server.client.stream("a").read(Position::Start);
    assert_eq!(format!("{events:?}"), "Events { .. }");
    assert_eq!(events.next().await.expect("an event").expect("no error").json::<u32>().expect("a number"), 1);
    assert_eq!(events.next().await.expect("an end").expect_err("a repetition").code(), Some("malformed_response"));

    let server = Scripted::start([page("text/plain", 9, "a")]).await;
    let repeated = server.client.stream("a").contents(Offset::from("9")).next().await;
    assert_eq!(repeated.expect_err("a repetition").code(), Some("malformed_response"));
}

#[tokio::test]
async fn tells_of_a_trim_of_the_stream_that_it_waited_for() {
    let trimmed = records(5, &["5"]).replacen("connection", "stream-earliest-offset: 5\r\nconnection", 1);
    let script = [error(404, "stream_not_found"), error(410, "offset_gone"), trimmed];
    let server = Scripted::start(script).await;
    let first = server.client.stream("a").follow(Position::Start).next().await.expect("an event").expect("no error");
    assert!(first.after_trim);
}

#[tokio::test]
async fn a_snapshot_that_ends_before_the_beginning_replaces_nothing() {
    let gone = error(410, "offset_gone").replacen("connection", "stream-earliest-offset: 8\r\nconnection", 1);
    let server = Scripted::start([gone, response(200, &["stream-snapshot-offset: 7"], "{}")]).await;
    let first = server.client.stream("a").read(Offset::from("4")).snapshots(true).next().await.expect("an end");
    assert_eq!(first.expect_err("a gap").code(), Some("offset_gone"));
}
