//! Event streams over real HTTP/1.1 connections, to which a relay writes.

use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter, DuplexStream, duplex};
use ursula_common::BucketName;

use super::*;
use crate::http::server::serve_socket;
use crate::tests::Mode;

const PATH: &str = "/v1/stream/stream?live=sse&offset=-1";

impl World {
    /// A connection that holds this many bytes. The server's side has a buffer, as with TLS.
    fn socket(&self, bytes: usize) -> DuplexStream {
        let (client, server) = duplex(bytes);
        tokio::spawn(serve_socket(self.gateway.clone(), BufWriter::with_capacity(256, server)));
        client
    }

    async fn connect(&self, bytes: usize) -> SendRequest<Body> {
        let (sender, connection) = http1::handshake(TokioIo::new(self.socket(bytes))).await.expect("a connection");
        tokio::spawn(connection);
        sender
    }

    fn metric(&self, name: &str) -> usize {
        let (text, name) = (self.gateway.render_metrics(), format!("ursula_gateway_{name} "));
        text.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok()).expect("the metric")
    }
}

async fn follow(connection: &mut SendRequest<Body>) -> Client {
    let request = Request::get(PATH).header("host", "localhost").body(Body::empty()).expect("a request");
    connection.ready().await.expect("an open connection");
    let response = connection.send_request(request).await.expect("a response");
    Client { body: Body::new(response.into_body()), ended: false }
}

#[tokio::test(start_paused = true)]
async fn a_relay_serves_all_readers_that_keep_up() {
    let world = World::new(TEXT);
    let mut clients = Vec::new();
    for _ in 0..300 {
        clients.push(follow(&mut world.connect(4096).await).await);
    }
    for event in ["one", "two"] {
        quiet().await;
        world.stored.append(event.as_bytes());
        for client in &mut clients {
            assert_eq!(client.data().await, event);
        }
    }
    let counts = ["tail_relayed_total", "tail_deliveries_total", "delivered_bytes_total"];
    assert_eq!(counts.map(|name| world.metric(name)), [600, 600, 1800]);
    drop(clients);
    quiet().await;
    assert_eq!(world.metric("tail_readers"), 0);
    sleep(Duration::from_secs(5)).await;
    assert!(world.gateway.render_metrics().contains("ursula_gateway_tail_frame_bytes 0\n"), "the relay has ended");
}

/// The relay and the task of the connection take turns: with full sockets, large events, heartbeats and the end of the stream.
#[tokio::test(start_paused = true)]
async fn readers_of_any_speed_get_every_event_once_and_in_order() {
    for seed in 0..20 {
        let (world, mut random) = (World::new(TEXT), StdRng::seed_from_u64(seed));
        let mut clients = Vec::new();
        for bytes in [100, 1000, 100_000] {
            clients.push((follow(&mut world.connect(bytes).await).await, String::new()));
        }
        let mut expected = String::new();
        for number in 0..60 {
            let bytes = if random.random_ratio(1, 15) { 40_000 } else { random.random_range(0..400) };
            let event = format!("<{number}{}>", "x".repeat(bytes));
            world.stored.append(event.as_bytes());
            expected += &event;
            for (client, received) in &mut clients {
                *received += &client.take([0, 0, 1, 10_000][random.random_range(0..4)]).await.concat();
            }
            if number == 30 {
                sleep(Duration::from_secs(16)).await;
            }
        }
        world.stored.close();
        for (client, received) in &mut clients {
            *received += &client.take(usize::MAX).await.concat();
            assert!(client.ended && data_of(received) == expected, "seed {seed}");
        }
        assert!(
            (1..world.metric("tail_deliveries_total")).contains(&world.metric("tail_relayed_total")),
            "seed {seed}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_rest_of_an_event_arrives_without_another_event() {
    let world = World::new(TEXT);
    let mut client = follow(&mut world.connect(100).await).await;
    assert_eq!(client.data().await, "");
    world.stored.append(&[b'x'; 5000]);
    assert_eq!((client.data().await.len(), world.metric("tail_relayed_total")), (5000, 1));
}

#[tokio::test(start_paused = true)]
async fn relayed_events_delay_the_heartbeat_but_not_the_end() {
    let world = World::new(TEXT);
    let mut connection = world.connect(4096).await;
    let mut client = follow(&mut connection).await;
    sleep(Duration::from_secs(10)).await;
    world.stored.append(b"one");
    assert_eq!(client.data().await, "one");
    let since = Instant::now();
    assert_eq!(client.piece().await.map(Bytes::from), Some(sse::HEARTBEAT));
    assert_eq!(since.elapsed().as_secs_f64().round(), 15.0);
    while client.piece().await.is_some() {}
    // An event between two responses must not reach the connection.
    world.stored.append(b"two");
    quiet().await;
    assert_eq!(follow(&mut connection).await.data().await, "onetwo");
}

#[tokio::test(start_paused = true)]
async fn http_1_0_gets_no_chunks() {
    let world = World::new(TEXT);
    let mut socket = world.socket(4096);
    socket.write_all(format!("GET {PATH} HTTP/1.0\r\n\r\n").as_bytes()).await.expect("a request");
    quiet().await;
    world.stored.append(b"one");
    quiet().await;
    world.stored.close();
    let mut response = String::new();
    within(socket.read_to_string(&mut response)).await.expect("a response");
    let (_, body) = response.split_once("\r\n\r\n").expect("a body");
    assert!(data_of(body) == "one" && !body.contains('\r'), "{body}");
}

/// Reads until the slow interval is announced, and returns how long that took.
async fn frequent_heartbeats(client: &mut Client) -> u64 {
    let since = Instant::now();
    loop {
        let before = Instant::now();
        let piece = client.piece().await.expect("a heartbeat");
        assert!(before.elapsed() <= Duration::from_millis(502), "{:?}", before.elapsed());
        if piece.contains(":heartbeat=15000\n") {
            return since.elapsed().as_secs_f64().round() as u64;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn announced_heartbeats_are_frequent_only_while_events_flow() {
    let world = World::new(TEXT);
    for (mode, seconds) in [("active", 5), ("idle", 0)] {
        let path = format!("/v1/stream/stream?live=sse&offset=now&heartbeat={mode}");
        let request = Request::get(path).header("host", "localhost").body(Body::empty()).expect("a request");
        let response = world.connect(4096).await.send_request(request).await.expect("a response");
        let mut client = Client { body: Body::new(response.into_body()), ended: false };
        assert_eq!(frequent_heartbeats(&mut client).await, seconds);
        let since = Instant::now();
        assert_eq!(client.piece().await.map(Bytes::from), Some(sse::HEARTBEAT));
        assert_eq!(since.elapsed().as_secs_f64().round(), 15.0);

        world.stored.append(b"one");
        let first = client.piece().await.expect("an event");
        assert!(first.starts_with(":heartbeat=500\nevent: data"), "{first}");
        for _ in 0..20 {
            sleep(Duration::from_millis(400)).await;
            world.stored.append(b"more");
            assert!(client.piece().await.expect("an event").starts_with("event: data"));
        }
        assert_eq!(frequent_heartbeats(&mut client).await, 5);
    }
    assert!(world.metric("tail_relayed_total") >= 30);
    assert_eq!(world.get("live=sse&offset=-1&heartbeat=often").await.status(), 400);
}

#[tokio::test(start_paused = true)]
async fn a_gateway_without_nodes_ends_its_event_streams() {
    let world = World::new(TEXT);
    world.node.set_bucket(&BucketName::default_bucket(), Some(Default::default()));
    let mut client = follow(&mut world.connect(4096).await).await;
    quiet().await;
    world.node.turn(Mode::Frozen);
    let since = Instant::now();
    while client.piece().await.is_some() {}
    assert_eq!(world.get("live=sse&offset=-1&heartbeat=active").await.status(), 503);
    assert_eq!(world.resume(Offset::ZERO).await.status(), 200, "an EventSource does not wait here either");
    assert!((1500..2100).contains(&since.elapsed().as_millis()), "{:?}", since.elapsed());
    world.node.turn(Mode::Alive);
    quiet().await;
    assert_eq!(world.get("live=sse&offset=-1&heartbeat=active").await.status(), 200);
}
