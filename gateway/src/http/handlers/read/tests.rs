//! Records with metadata, limits, and reads that begin between the messages of a record, against a fake node.

use std::time::Duration;

use http::{HeaderMap, Request};
use http_body_util::BodyExt;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use ursula_common::Offset;
use ursula_common::clock::ManualClock;

use super::*;
use crate::app::Gateway;
use crate::config::GatewayConfig;
use crate::http::handlers;
use crate::tests::{FakeNode, Stored, quiet, within};

const JSON: &str = "application/json";
const TEXT: &str = "text/plain";

struct World {
    gateway: Gateway,
    stored: Arc<Stored>,
    _node: FakeNode,
}

/// A complete response.
#[derive(Debug)]
struct Reply {
    status: u16,
    headers: HeaderMap,
    body: Vec<u8>,
}

impl World {
    fn new(content_type: &str, records: &[&str]) -> World {
        let node = FakeNode::new();
        let stored = node.store("stream", content_type);
        records.iter().for_each(|record| stored.append(record.as_bytes()));
        let config = GatewayConfig { sse_lifetime_ms: 60_000, ..GatewayConfig::default() };
        let gateway = Gateway::start(config, vec![node.seed()], Arc::new(ManualClock::default())).expect("a gateway");
        World { gateway, stored, _node: node }
    }

    async fn open(&self, query: &str, headers: &[(&str, &str)]) -> Response<Body> {
        let request = Request::get(format!("/v1/stream/stream?{query}")).header("host", "here");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let request = request.body(Body::empty()).expect("a request");
        within(handlers::serve(self.gateway.app(), None, request)).await
    }

    async fn get_with(&self, query: &str, headers: &[(&str, &str)]) -> Reply {
        let (head, body) = self.open(query, headers).await.into_parts();
        let body = within(body.collect()).await.expect("a complete body").to_bytes().to_vec();
        Reply { status: ursula_protocol::status_number(head.status), headers: head.headers, body }
    }

    async fn get(&self, query: &str) -> Reply {
        self.get_with(query, &[]).await
    }

    async fn head(&self, query: &str, known: &str) -> Response<Body> {
        let request = Request::head(format!("/v1/stream/stream?{query}")).header("host", "here");
        let request = request.header("if-none-match", known).body(Body::empty()).expect("a request");
        within(handlers::serve(self.gateway.app(), None, request)).await
    }
}

impl Reply {
    fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().expect("ASCII"))
    }

    fn next(&self) -> &str {
        self.header("stream-next-offset").expect("an offset")
    }

    fn is_up_to_date(&self) -> bool {
        self.header("stream-up-to-date").is_some()
    }

    fn text(&self) -> &str {
        std::str::from_utf8(&self.body).expect("text")
    }

    fn objects(&self) -> Vec<Value> {
        self.text().lines().map(|line| serde_json::from_str(line).expect(line)).collect()
    }

    fn data(&self) -> Vec<Value> {
        self.objects().into_iter().map(|object| object["data"].clone()).collect()
    }
}

/// The data events of an event stream that ends.
fn events(reply: &Reply) -> Vec<(Value, &str)> {
    let events = reply.text().split("\n\n").filter(|event| event.contains("event: data\n"));
    let events = events.map(|event| {
        let field = |name| event.lines().filter_map(move |line| line.strip_prefix(name));
        let data = field("data:").collect::<Vec<_>>().join("\n");
        let id = field("id:").next().expect("an id");
        (serde_json::from_str(&data).unwrap_or_else(|_| data.into()), id)
    });
    events.collect()
}

#[tokio::test(start_paused = true)]
async fn each_position_of_a_record_continues_a_read() {
    let world = World::new(JSON, &["1,[2,3],", "{\"a\":\"x,y\"},", "4,5,"]);
    let all = world.get("format=records").await;
    assert_eq!((all.status, all.header("content-type")), (200, Some("application/x-ndjson")));
    assert!(all.is_up_to_date());
    let objects = all.objects();
    assert_eq!(all.data(), [json!(1), json!([2, 3]), json!({ "a": "x,y" }), json!(4), json!(5)]);
    let times = objects.iter().map(|object| object["time"].as_str().expect("a time")[17..19].to_owned());
    assert_eq!(times.collect::<Vec<_>>(), ["01", "01", "02", "03", "03"]);
    for (number, object) in objects.iter().enumerate() {
        let (from, next) = (object["offset"].as_str().expect("text"), object["next"].as_str().expect("text"));
        assert_eq!(world.get(&format!("format=records&offset={from}")).await.objects(), objects[number..]);
        let rest: Vec<Value> = objects[number + 1..].iter().map(|object| object["data"].clone()).collect();
        let plain = world.get(&format!("offset={next}")).await;
        assert_eq!(serde_json::from_slice::<Vec<Value>>(&plain.body).expect("an array"), rest, "from {next}");
        let mut body = world.open(&format!("live=sse&offset={next}"), &[]).await.into_body();
        let events = within(body.frame()).await.expect("events").expect("no error").into_data().expect("data");
        let events = String::from_utf8(events.to_vec()).expect("text");
        let array = events.lines().find_map(|line| line.strip_prefix("data:[")).map(|rest| format!("[{rest}"));
        let array = array.map_or(Vec::new(), |array| serde_json::from_str::<Vec<Value>>(&array).expect("JSON"));
        assert_eq!(array, rest, "events from {next}");
    }
    // An offset that the server never returned means the message around it.
    assert_eq!(world.get(&format!("offset={}", Offset(4))).await.text(), "[[2,3],{\"a\":\"x,y\"},4,5]");
}

#[tokio::test(start_paused = true)]
async fn a_limit_counts_messages_records_or_bytes() {
    let table: [(&str, &str, &[&str]); 5] = [
        (JSON, "limit=2", &["[1,2]", "[3,4]", "[5]"]),
        (JSON, "limit=5", &["[1,2,3,4,5]"]),
        (JSON, "limit=9", &["[1,2,3,4,5]"]),
        (TEXT, "limit=4", &["1,2,", "3,4,", "5,"]),
        // One record at least.
        (TEXT, "limit=3", &["1,2,", "3,", "4,", "5,"]),
    ];
    for (content_type, limit, expected) in table {
        let records: &[&str] = if content_type == JSON { &["1,", "2,3,4,", "5,"] } else { &["1,2,", "3,", "4,", "5,"] };
        let world = World::new(content_type, records);
        let (mut from, mut pages) = ("-1".to_owned(), Vec::new());
        loop {
            let page = world.get(&format!("offset={from}&{limit}")).await;
            from = page.next().to_owned();
            pages.push(page.text().to_owned());
            let cached = page.header("cache-control").expect("a value").starts_with("public");
            assert_eq!(cached, !page.is_up_to_date() && pages.len() > 1, "only what never changes is cached");
            if page.is_up_to_date() {
                break;
            }
        }
        assert_eq!(pages, expected, "{content_type} {limit}");
    }
    let world = World::new(TEXT, &["one", "two", "three"]);
    let page = world.get("format=records&limit=2").await;
    assert_eq!((page.data(), page.is_up_to_date()), (vec![json!("one"), json!("two")], false));
    let rest = world.get(&format!("format=records&limit=2&offset={}", page.next())).await;
    assert_eq!((rest.data(), rest.is_up_to_date()), (vec![json!("three")], true));
}

#[tokio::test(start_paused = true)]
async fn a_limit_is_reached_over_many_ranges() {
    const MESSAGES: usize = 5000;
    // Messages are larger than the gateway expects, so it needs several ranges.
    let message = format!("\"{}\",", "x".repeat(700));
    let world = World::new(JSON, &[]);
    (0..MESSAGES / 10).for_each(|_| world.stored.append(message.repeat(10).as_bytes()));
    for format in ["", "&format=records"] {
        for limit in [1, 47, 1234, MESSAGES] {
            let page = world.get(&format!("limit={limit}{format}")).await;
            assert_eq!(page.next(), Offset((limit * message.len()) as u64).to_string());
            assert_eq!(page.is_up_to_date(), limit == MESSAGES);
        }
    }
    let reads = world.stored.reads.lock().len();
    assert!(reads < 60, "{reads} reads");
}

#[tokio::test(start_paused = true)]
async fn records_are_read_page_by_page() {
    let world = World::new(TEXT, &[]);
    let records: Vec<String> = (0..120_000).map(|number| format!("{number}")).collect();
    records.iter().for_each(|record| world.stored.append(record.as_bytes()));
    let response = world.open("format=records", &[]).await;
    assert_eq!(response.headers()["stream-up-to-date"], "true");
    let (mut body, mut lines, mut largest) = (response.into_body(), Vec::new(), 0);
    while let Some(frame) = within(body.frame()).await {
        let chunk = frame.expect("no error").into_data().expect("data");
        largest = largest.max(chunk.len());
        lines.extend_from_slice(&chunk);
    }
    assert!(largest < 70_000, "a chunk of {largest}");
    let lines = String::from_utf8(lines).expect("text");
    assert_eq!(lines.lines().count(), records.len());
    let data = lines.lines().map(|line| line.split("\"data\":\"").nth(1).expect("data").trim_end_matches("\"}"));
    assert!(data.eq(records.iter().map(String::as_str)));
    // The list of a limited page is limited, too.
    let page = world.get("format=records&limit=110000").await;
    assert_eq!((page.text().lines().count(), page.is_up_to_date()), (100_000, false));
}

#[tokio::test(start_paused = true)]
async fn records_are_compressed_and_cached_like_content() {
    let world = World::new(JSON, &["\"a\",".repeat(1000).as_str()]);
    let plain = world.get("format=records").await;
    let tag = plain.header("etag").expect("a tag").to_owned();
    assert!(tag.starts_with("W/\"") && tag.ends_with(":r\""), "{tag}");
    let packed = world.get_with("format=records", &[("accept-encoding", "gzip")]).await;
    assert_eq!((packed.header("content-encoding"), packed.header("etag")), (Some("gzip"), Some(tag.as_str())));
    assert!(packed.body.len() < plain.body.len() / 4);
    let known = world.get_with("format=records", &[("if-none-match", &tag)]).await;
    assert_eq!((known.status, known.body.len()), (304, 0));
    assert_eq!(world.get_with("", &[("if-none-match", &tag)]).await.status, 200);
}

#[tokio::test(start_paused = true)]
async fn raw_bytes_follow_the_lines_of_binary_records_and_are_compressed_if_that_pays() {
    let world = World::new("application/octet-stream", &["a\nb", "c".repeat(100_000).as_str(), "d"]);
    let raw = world.get("format=records&bytes=raw").await;
    assert_eq!(raw.header("content-type"), Some("application/vnd.ursula.records"));

    let mut rest = raw.text();
    for (object, record) in world.get("format=records").await.objects().iter().zip([3, 100_000, 1]) {
        let (line, after) = rest.split_once('\n').expect("a line");
        let line: Value = serde_json::from_str(line).expect("JSON");
        assert_eq!((&line["next"], &line["time"], &line["bytes"]), (&object["next"], &object["time"], &record.into()));
        rest = &after[record..];
    }
    assert_eq!(rest, "");

    let gzip = [("accept-encoding", "gzip")];
    assert_eq!(world.get_with("format=records&bytes=raw", &gzip).await.header("content-encoding"), Some("gzip"));

    let noise = World::new("application/octet-stream", &[]);
    let mut random = StdRng::seed_from_u64(1);
    noise.stored.append(&(0..20_000).map(|_| random.random()).collect::<Vec<u8>>());
    assert_eq!(noise.get_with("", &gzip).await.header("content-encoding"), None);

    let json = World::new(JSON, &["1,"]).get("format=records&bytes=raw").await;
    assert_eq!(json.data(), [1]);
}

#[tokio::test(start_paused = true)]
async fn head_has_the_tag_of_a_read() {
    for (content_type, record) in [(TEXT, "text"), (JSON, "1,2,")] {
        let world = World::new(content_type, &[record, record]);
        let second = format!("offset={}", Offset(record.len() as u64));
        for query in ["", "offset=-1", second.as_str()] {
            let tag = world.get(query).await.header("etag").expect("a tag").to_owned();
            let described = world.head(query, "\"another\"").await;
            assert_eq!(described.status(), 200, "{query}");
            assert_eq!(described.headers()[ETAG], tag, "{query}");
            assert_eq!(world.head(query, &tag).await.status(), 304, "{query}");
        }
        let tag = world.get("").await.header("etag").expect("a tag").to_owned();
        world.stored.append(record.as_bytes());
        assert_eq!(world.head("", &tag).await.status(), 200, "there is more");
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_returns_records_within_the_limit() {
    for (query, expected) in [("", vec![json!("new"), json!("er")]), ("&limit=1", vec![json!("new")])] {
        let world = World::new(TEXT, &["old"]);
        let query = format!("live=long-poll&format=records&offset=now{query}");
        let mut poll = Box::pin(world.get(&query));
        tokio::select! {
            biased;
            _ = &mut poll => panic!("answered without new data"),
            () = quiet() => {}
        }
        // Both arrive in one event.
        world.stored.append(b"new");
        world.stored.append(b"er");
        let reply = poll.await;
        assert_eq!((reply.data(), reply.is_up_to_date()), (expected.clone(), expected.len() == 2));
        assert_eq!(reply.objects()[0]["offset"], Offset(3).to_string());
        let stored = world.get("live=long-poll&format=records&offset=-1&limit=1").await;
        assert_eq!((stored.data(), stored.is_up_to_date()), (vec![json!("old")], false));
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_stream_has_one_object_for_each_event() {
    let world = World::new("image/png", &["old", "er"]);
    let response = world.open("live=sse&offset=-1&format=records", &[]).await;
    assert!(!response.headers().contains_key("stream-sse-data-encoding"));
    let reading = tokio::spawn(response.into_body().collect());
    quiet().await;
    world.stored.append(b"new");
    quiet().await;
    world.stored.append(b"est");
    world.stored.close();
    let body = within(reading).await.expect("no panic").expect("a complete body").to_bytes().to_vec();
    let reply = Reply { status: 200, headers: HeaderMap::new(), body };
    let events = events(&reply);
    let data: Vec<_> = events.iter().map(|(object, _)| object["base64"].as_str().expect("base64")).collect();
    assert_eq!(data, ["b2xk", "ZXI=", "bmV3", "ZXN0"]);
    assert!(events.iter().all(|(object, id)| object["next"] == *id));
    assert!(reply.text().contains("streamClosed"));
}

#[tokio::test(start_paused = true)]
async fn a_limit_ends_an_event_stream() {
    let table = [
        (JSON, "&limit=3", vec![json!([1]), json!([2, 3])]),
        (JSON, "&limit=3&format=records", vec![json!(1), json!(2), json!(3)]),
        (TEXT, "&limit=4&format=records", vec![json!("1,"), json!("2,3,"), json!("4,"), json!("5,")]),
        (TEXT, "&limit=6", vec![json!("1,"), json!("2,3,")]),
        // The next record does not fit.
        (TEXT, "&limit=4", vec![json!("1,")]),
        (TEXT, "&limit=1", vec![json!("1,")]),
    ];
    for (content_type, query, expected) in table {
        let world = World::new(content_type, &["1,"]);
        let response = world.open(&format!("live=sse&offset=-1{query}"), &[]).await;
        let reading = tokio::spawn(response.into_body().collect());
        for record in ["2,3,", "4,", "5,"] {
            quiet().await;
            world.stored.append(record.as_bytes());
        }
        let body = within(reading).await.expect("no panic").expect("a complete body").to_bytes().to_vec();
        let reply = Reply { status: 200, headers: HeaderMap::new(), body };
        let events = events(&reply);
        let data: Vec<Value> = events.iter().map(|(data, _)| data.get("data").unwrap_or(data).clone()).collect();
        assert_eq!(data, expected, "{content_type} {query}");
        // The next request continues after the last event.
        let (_, last) = events.last().expect("events");
        let rest = world.get(&format!("offset={last}")).await;
        assert_eq!(rest.body.is_empty(), expected.len() == 4, "{}", rest.text());
    }
}

#[tokio::test(start_paused = true)]
async fn a_limit_does_not_divide_a_character() {
    let world = World::new(TEXT, &[]);
    "€uro".as_bytes().iter().for_each(|byte| world.stored.append(&[*byte]));
    let started = tokio::time::Instant::now();
    let reply = world.get("live=sse&offset=-1&limit=1").await;
    assert!(started.elapsed() < Duration::from_secs(1), "the response ends at once");
    let events = events(&reply);
    assert_eq!(events, [(json!("€u"), Offset(4).to_string().as_str())]);
    assert_eq!(world.get("limit=1").await.body, [0xE2], "other reads return bytes unchanged");
}

#[tokio::test(start_paused = true)]
async fn small_parts_of_large_records_hold_little_memory() {
    let world = World::new(JSON, &["12345678,".repeat(400_000).as_str()]);
    let response = world.open("limit=3", &[]).await;
    let held = world.gateway.render_metrics();
    let line = held.lines().find_map(|line| line.strip_prefix("ursula_gateway_page_bytes ")).expect("a metric");
    assert!(line.parse::<usize>().expect("a number") < 100, "{line}");
    drop(response);
}
