//! Responses to clients that follow many streams, against a fake node with one group.

use http::{Request, Response};
use http_body_util::BodyExt;
use ursula_common::clock::ManualClock;

use super::*;
use crate::app::Gateway;
use crate::config::GatewayConfig;
use crate::http::handlers;
use crate::tests::{FakeNode, quiet, within};

struct World {
    gateway: Gateway,
    node: FakeNode,
}

impl World {
    fn new() -> World {
        let node = FakeNode::new();
        node.set_bucket(&ursula_common::BucketName::default_bucket(), Some(Default::default()));
        let config = GatewayConfig { sse_heartbeat_ms: 15_000, sse_lifetime_ms: 60_000, ..GatewayConfig::default() };
        let gateway = Gateway::start(config, vec![node.seed()], Arc::new(ManualClock::default())).expect("a gateway");
        World { gateway, node }
    }

    async fn get(&self, query: &str, last_event: Option<&str>) -> Response<Body> {
        let request = Request::get(format!("/default?live=sse{query}")).header("host", "here");
        let request = match last_event {
            Some(id) => request.header("accept", "text/event-stream").header("last-event-id", id),
            None => request,
        };
        within(handlers::serve(self.gateway.app(), None, request.body(Body::empty()).expect("a request"))).await
    }

    async fn follow(&self, query: &str, last_event: Option<&str>) -> Client {
        let response = self.get(query, last_event).await;
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        Client(response.into_body())
    }
}

struct Client(Body);

impl Client {
    /// The next piece of the response; `None` at its end.
    async fn piece(&mut self) -> Option<String> {
        let piece = within(self.0.frame()).await?.expect("no error").into_data().expect("data");
        Some(String::from_utf8(piece.to_vec()).expect("text"))
    }

    /// The pieces that are available now.
    async fn take(&mut self) -> String {
        let mut taken = String::new();
        loop {
            tokio::select! {
                biased;
                piece = self.piece() => match piece {
                    Some(piece) => taken += &piece,
                    None => return taken,
                },
                () = quiet() => return taken,
            }
        }
    }
}

/// The last id in some events.
fn id(events: &str) -> Option<&str> {
    events.lines().rev().find_map(|line| line.strip_prefix("id:"))
}

#[tokio::test(start_paused = true)]
async fn a_new_client_learns_its_position_at_once() {
    let world = World::new();
    let mut client = world.follow("&prefix=a/", None).await;
    let first = client.take().await;
    assert!(first.starts_with("retry:") && first.contains("event: control\ndata:{\"upToDate\":true}\nid:"), "{first}");
    world.node.changes().append("default", "a/1", 0, "one");
    world.node.changes().append("default", "b/1", 0, "hidden");
    let next = client.take().await;
    assert!(next.starts_with("event: data\ndata:{\"stream\":\"a/1\"") && !next.contains("hidden"), "{next}");
    // Heartbeats tell the position, because changes of other streams moved it.
    let heartbeat = client.piece().await.expect("a heartbeat");
    assert!(heartbeat.starts_with("event: control\n"), "{heartbeat}");
    assert_ne!(id(&heartbeat), id(&next));
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_response_has_the_last_position() {
    let world = World::new();
    let mut client = world.follow("", None).await;
    let (mut last, mut pieces) = (String::new(), 0);
    while let Some(piece) = client.piece().await {
        (last, pieces) = (piece, pieces + 1);
    }
    assert!((5..=6).contains(&pieces), "the first event, heartbeats, and the end: {pieces}");
    let last = id(&last).expect("a position").to_owned();
    world.node.changes().append("default", "a", 0, "while away");
    let text = world.follow("", Some(&last)).await.take().await;
    assert_eq!(text.matches("while away").count(), 1, "{text}");
}

#[tokio::test(start_paused = true)]
async fn every_event_after_a_stop_of_the_gateway_arrives_at_another() {
    let world = World::new();
    let mut client = world.follow("", None).await;
    client.take().await;
    world.gateway.app().draining.send_replace(true);
    let last = client.take().await;
    assert!(id(&last).is_some() && client.piece().await.is_none(), "{last}");
}

#[tokio::test(start_paused = true)]
async fn unknown_positions_are_errors_or_events() {
    let world = World::new();
    assert_eq!(world.get("&after=unknown", None).await.status(), 400);
    let mut browser = world.follow("", Some("unknown")).await;
    let first = browser.take().await;
    assert!(first.contains("event: skipped\ndata:{\"code\":\"unknown_position\""), "{first}");
    world.node.changes().append("default", "a", 0, "new");
    assert!(browser.take().await.contains("\"data\":\"new\""));
    let stopped = world.get("", Some("end")).await;
    assert_eq!(stopped.status(), 204);
}

#[tokio::test(start_paused = true)]
async fn a_missing_bucket_ends_the_attempts_of_a_browser() {
    let world = World::new();
    let request = |last: &str| {
        let request = Request::get("/missing?live=sse").header("host", "here").header("accept", "text/event-stream");
        request.header("last-event-id", last).body(Body::empty()).expect("a request")
    };
    let response = within(handlers::serve(world.gateway.app(), None, request("x"))).await;
    let text = Client(response.into_body()).take().await;
    assert!(
        text.contains("event: error\n") && text.contains("bucket_not_found") && text.ends_with("id:end\n\n"),
        "{text}"
    );
    assert_eq!(world.get("", None).await.status(), 200);
    assert_eq!(within(handlers::serve(world.gateway.app(), None, request("end"))).await.status(), 204);
}

#[tokio::test(start_paused = true)]
async fn only_a_time_after_that_of_the_groups_is_in_the_future() {
    let world = World::new();
    // The clock of the gateway stays at 0, and these have the times 10 and 20.
    world.node.changes().append("default", "a", 0, "first");
    world.node.changes().append("default", "b", 0, "second");
    let text = world.follow("&at=20", None).await.take().await;
    assert!(text.contains("second") && !text.contains("first"), "{text}");
    let mut client = world.follow("&at=9000", None).await;
    world.node.changes().append("default", "c", 0, "third");
    let text = client.take().await;
    assert!(text.contains("third") && !text.contains("second"), "{text}");
}
