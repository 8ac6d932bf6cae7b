//! Event streams and long polls against a fake node.

mod relayed;

use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use http_body_util::BodyExt;
use tokio::time::{Instant, sleep};
use ursula_common::Error;
use ursula_common::clock::ManualClock;

use super::event_stream::RECONNECT;
use super::event_stream::timers::LEAVE_SPACING;
use super::*;
use crate::app::Gateway;
use crate::config::GatewayConfig;
use crate::http::handlers;
use crate::tests::{FakeNode, Stored, quiet, within};

const TEXT: &str = "text/plain";

struct World {
    gateway: Gateway,
    stored: Arc<Stored>,
    node: FakeNode,
}

impl World {
    fn new(content_type: &str) -> World {
        let node = FakeNode::new();
        let stored = node.store("stream", content_type);
        let config = GatewayConfig { sse_heartbeat_ms: 15_000, sse_lifetime_ms: 60_000, ..GatewayConfig::default() };
        let gateway = Gateway::start(config, vec![node.seed()], Arc::new(ManualClock::default())).expect("a gateway");
        World { gateway, stored, node }
    }

    async fn get(&self, query: &str) -> Response<Body> {
        get(self.gateway.clone(), query.to_owned()).await
    }

    /// The response to an `EventSource` that resumes after this event.
    async fn resume(&self, id: impl ToString) -> Response<Body> {
        let request = Request::get("/v1/stream/stream?live=sse&offset=-1").header("host", "here");
        let request = request.header("accept", "text/event-stream").header("last-event-id", id.to_string());
        handlers::serve(self.gateway.app(), None, request.body(Body::empty()).expect("a request")).await
    }

    async fn events(&self, from: &str) -> Client {
        Client { body: self.get(&format!("live=sse&offset={from}")).await.into_body(), ended: false }
    }

    fn reads(&self) -> usize {
        self.stored.reads.lock().len()
    }
}

async fn get(gateway: Gateway, query: String) -> Response<Body> {
    let request = Request::get(format!("/v1/stream/stream?{query}")).header("host", "here").body(Body::empty());
    handlers::serve(gateway.app(), None, request.expect("a request")).await
}

/// A client of an event stream.
struct Client {
    body: Body,
    ended: bool,
}

impl Client {
    /// The next piece of the response.
    async fn piece(&mut self) -> Option<String> {
        let Some(piece) = within(self.body.frame()).await else {
            self.ended = true;
            return None;
        };
        let bytes = piece.expect("no error").into_data().expect("data");
        Some(String::from_utf8(bytes.to_vec()).expect("text"))
    }

    /// The pieces that are available now, at most `most`.
    async fn take(&mut self, most: usize) -> Vec<String> {
        let mut taken = Vec::new();
        while taken.len() < most && !self.ended {
            tokio::select! {
                biased;
                piece = self.piece() => taken.extend(piece),
                () = quiet() => break,
            }
        }
        taken
    }

    /// Reads until `text` has arrived; returns what was read, and how long it took.
    async fn until(&mut self, text: &str) -> (String, Duration) {
        let (since, mut taken) = (Instant::now(), String::new());
        while !taken.contains(text) {
            taken += &self.piece().await.unwrap_or_else(|| panic!("no {text} in {taken}"));
        }
        (taken, since.elapsed())
    }

    /// The data of the events that are available now.
    async fn data(&mut self) -> String {
        data_of(&self.take(1000).await.concat())
    }
}

fn data_of(events: &str) -> String {
    events.lines().filter_map(|line| line.strip_prefix("data:")).filter(|line| !line.starts_with('{')).collect()
}

#[tokio::test(start_paused = true)]
async fn sends_stored_events_then_new_ones() {
    let world = World::new(TEXT);
    world.stored.append(b"one");
    let (mut early, mut late) = (world.events("-1").await, world.events("now").await);
    assert_eq!(early.data().await, "one");
    assert_eq!(late.take(10).await.len(), 1, "a control event with the offset");
    for record in ["two", "three"] {
        world.stored.append(record.as_bytes());
        assert_eq!((early.data().await, late.data().await), (record.to_owned(), record.to_owned()));
    }
    assert_eq!(world.stored.tails.lock().len(), 1);
    world.stored.close();
    for client in [&mut early, &mut late] {
        let last = client.take(10).await;
        assert!(last.len() == 1 && last[0].contains("streamClosed"), "{last:?}");
        assert!(client.ended, "the response ends with the stream");
    }
}

#[tokio::test(start_paused = true)]
async fn sends_heartbeats_until_the_lifetime_ends() {
    let world = World::new(TEXT);
    let started = Instant::now();
    let mut client = world.events("-1").await;
    client.take(10).await;
    let mut comments = 0;
    while let Some(piece) = client.piece().await {
        assert_eq!(piece.as_bytes(), sse::HEARTBEAT);
        comments += 1;
    }
    let lived = started.elapsed();
    assert!((54..=66).contains(&lived.as_secs()), "{lived:?}");
    assert_eq!(comments, lived.as_secs() / 15, "one per 15 s");
}

#[tokio::test(start_paused = true)]
async fn waits_silently_for_the_rest_of_a_character() {
    let world = World::new(TEXT);
    let character = "€".as_bytes();
    world.stored.append(&[b"a", &character[..1]].concat());
    // This reader already has the first byte, since long polls return bytes unchanged.
    let poll = tokio::spawn(get(world.gateway.clone(), format!("live=long-poll&offset={}", Offset(2))));
    quiet().await;
    let mut client = world.events("-1").await;
    let first = client.take(100).await;
    assert!(first.len() <= 2, "{} pieces for one page", first.len());
    let reads = world.reads();
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(client.take(100).await, [""; 0], "no event without new data");
    assert_eq!(world.reads(), reads, "no read without new data");

    world.stored.append(&[&character[1..], b"b"].concat());
    assert_eq!(client.data().await, "€b");
    let polled = poll.await.expect("no panic").into_body().collect().await.expect("a body").to_bytes();
    assert_eq!(polled, [&character[1..], b"b"].concat());
    world.stored.append(b"c");
    assert_eq!(client.data().await, "c");
    // From here on the reader gets shared frames.
    let reads = world.reads();
    world.stored.append(b"d");
    assert_eq!((client.data().await, world.reads()), ("d".to_owned(), reads));
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_begins_within_a_character_does_not_garble_the_text_of_others() {
    let utf_16: Vec<u8> = "ab가나다😀라c".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let euc_kr = b"ab\xB0\xA1\xB3\xAA\xB4\xD9\xB6\xF3c".to_vec();
    for (charset, bytes, text) in [("utf-16le", utf_16, "ab가나다😀라c"), ("euc-kr", euc_kr, "ab가나다라c")] {
        for size in 1..=3 {
            let world = World::new(&format!("text/plain; charset={charset}"));
            world.stored.append(&bytes[..3]);
            let mut first = world.events("now").await;
            first.take(10).await;
            let mut client = world.events("-1").await;
            let mut read = client.data().await;
            for piece in bytes[3..].chunks(size) {
                world.stored.append(piece);
                read += &client.data().await;
            }
            assert_eq!(read, text, "{charset} in pieces of {size}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn sends_an_incomplete_character_at_the_end_of_the_stream() {
    let world = World::new(TEXT);
    world.stored.append(b"a\xE2");
    let mut poll = Box::pin(world.get("live=long-poll&offset=now"));
    tokio::select! {
        biased;
        _ = &mut poll => panic!("answered without new data"),
        () = quiet() => {}
    }
    let mut client = world.events("-1").await;
    assert_eq!(client.data().await, "a");
    world.stored.close();
    let last = client.take(10).await.concat();
    assert!(last.contains("data:\u{FFFD}") && last.contains("streamClosed"), "{last}");
}

#[tokio::test(start_paused = true)]
async fn ends_when_another_stream_takes_the_name() {
    let world = World::new(TEXT);
    let mut client = world.events("-1").await;
    client.take(10).await;
    world.stored.replace();
    world.stored.append(b"other");
    assert!(client.take(10).await.concat().contains("stream_not_found"));
    assert!(client.ended);
    assert_eq!(world.events("-1").await.data().await, "other");
}

#[tokio::test(start_paused = true)]
async fn a_lagging_reader_does_not_continue_in_another_stream() {
    let world = World::new(TEXT);
    let mut client = world.events("-1").await;
    client.take(10).await;
    // More frames than the feed buffers, which this reader does not take.
    for _ in 0..20 {
        world.stored.append(&[b'x'; 100_000]);
        quiet().await;
    }
    world.stored.replace();
    world.stored.append(&[b'y'; 3_000_000]);
    assert_eq!(client.data().await, "");
    assert!(client.ended);
}

fn client(response: Response<Body>) -> Client {
    assert_eq!(response.status(), 200);
    Client { body: response.into_body(), ended: false }
}

#[tokio::test(start_paused = true)]
async fn announces_a_short_reconnect_delay() {
    let world = World::new(TEXT);
    world.stored.append(b"one");
    let first = world.events("-1").await.piece().await.expect("events");
    let (retry, event) = first.split_once('\n').expect("lines");
    let pause = retry.strip_prefix("retry:").and_then(|pause| pause.parse().ok()).expect("a pause");
    assert!(RECONNECT.contains(&Duration::from_millis(pause)), "{pause} ms");
    assert!(event.starts_with("event: data\ndata:one\n"), "one event: {event}");
}

#[tokio::test(start_paused = true)]
async fn waits_out_transient_errors() {
    let world = World::new(TEXT);
    world.stored.append(b"one");
    within(world.get("")).await;
    world.stored.fall_silent(true);
    let mut client = client(within(world.get("live=sse&offset=-1")).await);
    for _ in 0..3 {
        assert!(client.piece().await.expect("a comment").ends_with(":\n"));
    }
    world.stored.fall_silent(false);
    let (_, took) = client.until("data:one\n").await;
    assert!(took < Duration::from_millis(300), "{took:?}");
    world.stored.append(b"two");
    assert_eq!(client.data().await, "two");
}

#[tokio::test(start_paused = true)]
async fn waits_for_a_missing_stream_on_request() {
    let world = World::new(TEXT);
    let ask = async |name: &str, query: &str| {
        let request = Request::get(format!("/v1/stream/{name}?live=sse&offset=-1{query}")).header("host", "here");
        handlers::serve(world.gateway.app(), None, request.body(Body::empty()).expect("a request")).await
    };
    assert_eq!(ask("text", "").await.status(), 404);
    let (mut text, mut image) =
        (client(ask("text", "&missing=wait").await), client(ask("image", "&missing=wait").await));
    for reader in [&mut text, &mut image] {
        assert!(reader.piece().await.expect("a comment").starts_with("retry:"));
        assert_eq!(reader.piece().await.expect("a comment"), ":\n");
    }
    world.node.store("text", TEXT).append(b"first");
    let (_, took) = text.until("data:first\n").await;
    assert!(took < Duration::from_millis(300), "{took:?}");
    // Base64 has to be announced in the response head, so the client has to reconnect.
    world.node.store("image", "image/png").append(b"first");
    assert_eq!(image.piece().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_was_missing_is_read_from_its_start() {
    let world = World::new(TEXT);
    let ask = async |last_event: &str| {
        let request = Request::get("/v1/stream/new?live=sse&offset=now&missing=wait").header("host", "here");
        let request = request.header("accept", "text/event-stream").header("last-event-id", last_event);
        client(handlers::serve(world.gateway.app(), None, request.body(Body::empty()).expect("a request")).await)
    };
    let mut first = ask("").await;
    let opening = first.piece().await.expect("a position");
    let id = opening.lines().find_map(|line| line.strip_prefix("id:")).expect("an id");
    let mut waiting = ask(id).await;
    waiting.piece().await.expect("a comment");
    world.node.store("new", TEXT).append(b"one");
    for reader in [&mut first, &mut waiting, &mut ask(id).await] {
        reader.until("data:one\n").await;
    }
}

#[tokio::test(start_paused = true)]
async fn stops_an_event_source_that_has_all_of_a_closed_stream() {
    let world = World::new(TEXT);
    world.stored.append(b"all");
    assert_eq!(client(world.resume(Offset(1)).await).data().await, "ll");
    world.stored.close();
    assert_eq!(client(world.resume(Offset(1)).await).data().await, "ll");
    // The stream may have been closed while the client was disconnected.
    let last = client(world.resume(Offset(3)).await).take(10).await.concat();
    assert!(last.contains("streamClosed") && last.ends_with("\nid:end\n\n"), "{last}");
    assert_eq!(world.resume("end").await.status(), 204);
}

#[tokio::test(start_paused = true)]
async fn reports_why_a_stream_has_ended() {
    type End = fn(&Stored);
    let end: [(End, &str); 2] =
        [(Stored::delete, "stream_not_found"), (|stored| stored.damage(Error::StreamGone), "stream_gone")];
    for (end, code) in end {
        let world = World::new(TEXT);
        world.stored.append(b"seen");
        let mut reader = world.events("-1").await;
        assert_eq!(reader.data().await, "seen");
        end(&world.stored);
        // Both while following, and when an `EventSource` resumes.
        if code == "stream_not_found" {
            let last = reader.take(10).await.concat();
            assert!(last.starts_with("event: error\n") && last.contains(code) && reader.ended, "{last}");
        }
        let last = client(world.resume(Offset(4)).await).take(10).await.concat();
        assert!(last.contains("event: error\n") && last.contains(code) && last.ends_with("\nid:end\n\n"), "{last}");
        assert_eq!(world.resume("end").await.status(), 204);
    }
}

#[tokio::test(start_paused = true)]
async fn spreads_reconnects_when_the_gateway_stops() {
    const READERS: usize = 1000;
    let world = World::new(TEXT);
    let mut readers = Vec::new();
    for _ in 0..READERS {
        let mut reader = world.events("-1").await;
        reader.piece().await;
        readers.push(tokio::spawn(async move {
            while reader.piece().await.is_some() {}
            Instant::now()
        }));
    }
    quiet().await;
    let since = Instant::now();
    world.gateway.app().draining.send_replace(true);
    let mut half = 0;
    for reader in readers {
        let left = reader.await.expect("no panic") - since;
        assert!(left <= LEAVE_SPACING * READERS as u32 + Duration::from_millis(2), "{left:?}");
        half += usize::from(left > LEAVE_SPACING * READERS as u32 / 2);
    }
    assert!((READERS / 10..READERS).contains(&half), "{half} of them in the second half");
}
