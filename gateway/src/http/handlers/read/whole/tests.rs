//! Reads of streams longer than a page, against a fake node.

use futures_util::FutureExt as _;
use http::{Request, Response};
use http_body_util::BodyExt;
use tokio::time::sleep;
use ursula_common::clock::ManualClock;
use ursula_common::limits::PAGE_BYTES_MAX;

use super::*;
use crate::app::Gateway;
use crate::config::GatewayConfig;
use crate::http::handlers;
use crate::tests::{FakeNode, Stored, within};

const RECORD: usize = 1 << 20;

struct World {
    gateway: Gateway,
    stored: Arc<Stored>,
    _node: FakeNode,
}

impl World {
    /// A stream of `records`, each of [`RECORD`] bytes.
    fn new(content_type: &str, records: u8) -> World {
        let node = FakeNode::new();
        let stored = node.store("stream", content_type);
        (0..records).for_each(|number| stored.append(&record(number)));
        let gateway = Gateway::start(GatewayConfig::default(), vec![node.seed()], Arc::new(ManualClock::default()));
        World { gateway: gateway.expect("a gateway"), stored, _node: node }
    }

    async fn get(&self, query: &str, headers: &[(&str, &str)]) -> Response<Body> {
        let request = Request::get(format!("/v1/stream/stream{query}")).header("host", "here");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        handlers::serve(self.gateway.app(), None, request.body(Body::empty()).expect("a request")).await
    }

    fn held(&self) -> usize {
        let text = self.gateway.render_metrics();
        let line = text.lines().find_map(|line| line.strip_prefix("ursula_gateway_page_bytes "));
        line.and_then(|value| value.parse().ok()).expect("a metric")
    }
}

/// A JSON message as it is stored.
fn record(number: u8) -> Vec<u8> {
    let mut record = vec![b'a' + number; RECORD];
    (record[0], record[RECORD - 2], record[RECORD - 1]) = (b'"', b'"', b',');
    record
}

fn header<'a>(response: &'a Response<Body>, name: &str) -> Option<&'a str> {
    response.headers().get(name).map(|value| value.to_str().expect("ASCII"))
}

/// The bytes of a body, and whether it ended properly.
async fn taken(mut body: Body) -> (Vec<u8>, bool) {
    let mut bytes = Vec::new();
    while let Some(frame) = within(body.frame()).await {
        let Ok(frame) = frame else { return (bytes, false) };
        bytes.extend_from_slice(&frame.into_data().expect("data"));
    }
    (bytes, true)
}

#[tokio::test(start_paused = true)]
async fn a_read_returns_everything_up_to_the_tail() {
    for content_type in ["text/plain", "application/json"] {
        let world = World::new(content_type, 10);
        let tail = Offset(10 * RECORD as u64).to_string();
        let content = world.stored.content();
        let response = world.get("?offset=-1", &[]).await;
        let head = ["stream-next-offset", "stream-up-to-date"].map(|name| header(&response, name));
        assert_eq!(head, [Some(tail.as_str()), Some("true")]);
        world.stored.append(b"\"not a part of it\",");
        let mut body = response.into_body();
        let known = HttpBody::size_hint(&body).exact().expect("a length");
        let (mut bytes, mut most) = (Vec::new(), 0);
        while let Some(frame) = body.frame().await {
            bytes.extend_from_slice(&frame.expect("no error").into_data().expect("data"));
            most = most.max(world.held());
        }
        let expected = match content_type {
            "text/plain" => content,
            _ => [b"[", &content[..content.len() - 1], b"]"].concat(),
        };
        assert!(bytes == expected, "{content_type}");
        assert_eq!((known as usize, most), (expected.len(), PAGE_BYTES_MAX), "one page is held at a time");
        drop(body);
        assert_eq!(world.held(), 0);
    }
}

/// The connection gathers pieces until the body is pending, and holds them until they are sent.
#[tokio::test(start_paused = true)]
async fn a_page_stays_reserved_while_its_last_piece_is_gathered() {
    let world = World::new("text/plain", 2);
    let mut body = world.get("?format=records", &[]).await.into_body();
    let mut lines = 0;
    while lines < 2 {
        let piece = body.frame().await.expect("a frame").expect("no error").into_data().expect("data");
        lines += piece.iter().filter(|byte| **byte == b'\n').count();
    }
    assert!(body.frame().now_or_never().is_none() && world.held() >= RECORD);
    assert!(body.frame().await.is_none() && world.held() == 0);
}

#[tokio::test(start_paused = true)]
async fn a_limit_returns_one_page() {
    let bytes = [(1, 1), (RECORD, 1), (2 * RECORD - 1, 1), (2 * RECORD, 2), (PAGE_BYTES_MAX, 4), (usize::MAX, 4)];
    let messages = [(1, 1), (3, 3), (4, 4), (usize::MAX, 4)];
    for (content_type, limits) in [("text/plain", &bytes[..]), ("application/json", &messages)] {
        let world = World::new(content_type, 10);
        for (limit, records) in limits {
            let response = world.get(&format!("?limit={limit}"), &[]).await;
            let next = Offset((records * RECORD) as u64).to_string();
            assert_eq!(header(&response, "stream-next-offset"), Some(next.as_str()), "{content_type}, limit {limit}");
            assert_eq!(header(&response, "stream-up-to-date"), None);
            let length = respond::response_bytes(&ContentType::parse(content_type), (records * RECORD) as u64);
            assert_eq!(taken(response.into_body()).await.0.len(), length as usize);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn reads_one_page_if_the_client_has_the_rest() {
    let world = World::new("text/plain", 10);
    let tag = header(&world.get("", &[]).await, "etag").expect("a tag").to_owned();
    let reads = || world.stored.reads.lock().len();
    let before = reads();
    let known = world.get("", &[("if-none-match", &tag)]).await;
    assert_eq!(known.status(), 304);
    assert_eq!(taken(known.into_body()).await, (vec![], true));
    assert_eq!(reads(), before + 1);
}

#[tokio::test(start_paused = true)]
async fn breaks_off_when_the_rest_is_gone() {
    let lose: [fn(&Stored); 3] = [Stored::delete, Stored::replace, |stored| stored.damage(Error::StreamGone)];
    for lose in lose {
        for headers in [&[][..], &[("accept-encoding", "gzip")]] {
            let world = World::new("text/plain", 10);
            let response = world.get("", headers).await;
            assert_eq!(response.status(), 200);
            assert_eq!(header(&response, "content-encoding").is_some(), !headers.is_empty());
            lose(&world.stored);
            let (bytes, is_whole) = taken(response.into_body()).await;
            assert!(!is_whole && bytes.len() < 10 * RECORD, "{headers:?}: {} bytes", bytes.len());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn waits_for_a_silent_node() {
    let world = World::new("text/plain", 10);
    let response = world.get("", &[]).await;
    world.stored.fall_silent(true);
    let body = tokio::spawn(taken(response.into_body()));
    sleep(RETRY_TIME / 2).await;
    assert!(!body.is_finished());
    world.stored.fall_silent(false);
    let (bytes, is_whole) = body.await.expect("no panic");
    assert!(is_whole && bytes == world.stored.content());
}
