//! Reads, searches and cuts of streams in a slow object store, against a fake node.

use std::time::Duration;

use http::HeaderMap;
use http_body_util::BodyExt;
use serde_json::Value;
use tokio::time::Instant;
use ursula_common::clock::ManualClock;
use ursula_common::verb::BucketSettings;
use ursula_common::{BucketName, Offset};
use ursula_proto::v1;

use super::*;
use crate::config::PAGE_BUDGET_BYTES_MIN;
use crate::platform::{Executor, Platform};
use crate::tests::{FakeNode, Stored, within};

const JSON: &str = "application/json";
const ROUND_TRIP: Duration = Duration::from_millis(25);
const MINUTE: Duration = Duration::from_secs(60);

struct World {
    gateway: Gateway,
    node: FakeNode,
    runs: Vec<Arc<Stored>>,
}

impl World {
    /// Streams from `0000` on, each with so many messages of this size.
    fn new(config: GatewayConfig, runs: usize, messages: usize, bytes: usize) -> World {
        let node = FakeNode::new();
        node.set_bucket(&BucketName::parse("default").expect("a name"), Some(BucketSettings::default()));
        let runs: Vec<_> = (0..runs).map(|run| node.store(&format!("{run:04}"), JSON)).collect();
        let message = format!("\"{}\",", "x".repeat(bytes - 3));
        for run in &runs {
            run.slow_down(ROUND_TRIP);
            for _ in 0..messages {
                run.append(message.as_bytes());
            }
        }
        let platform = Platform {
            lane_threads: None,
            connect: Arc::new(ursula_proto::remote),
            clock: Arc::new(ManualClock::default()),
            network: Arc::new(ursula_webhooks::Internet),
            executor: Executor::Inline(|| Duration::ZERO),
            subscription_sizes: Default::default(),
        };
        let gateway = Gateway::start_on(config, vec![node.seed()], platform).expect("a gateway");
        World { gateway, node, runs }
    }

    /// The headers and the lines of a response.
    async fn get(&self, url: &str) -> (HeaderMap, Vec<Value>) {
        let request = Request::get(format!("{url}&format=records")).header("host", "here");
        let request = request.body(Body::empty()).expect("a request");
        let (head, body) = within(serve(self.gateway.app(), None, request)).await.into_parts();
        let body = within(body.collect()).await.expect("a complete body").to_bytes();
        assert!(head.status.is_success(), "{url}: {body:?}");
        let lines = serde_json::Deserializer::from_slice(&body).into_iter();
        (head.headers, lines.map(|line| line.expect("JSON")).collect())
    }

    /// The streams of all matches of a search, which must report each stream as searched once.
    async fn search(&self, query: &str) -> Vec<usize> {
        let mut found = Vec::new();
        let mut searched = 0;
        let mut after = String::new();
        loop {
            let (headers, lines) = self.get(&format!("/default?{query}{after}")).await;
            found.extend(lines.iter().map(|line| number(line["stream"].as_str())));
            searched += number(headers["stream-searched"].to_str().ok());
            let Some(next) = headers.get("stream-next-page") else { break };
            after = format!("&after={}", next.to_str().expect("ASCII"));
        }
        assert_eq!(searched, self.runs.len());
        found
    }

    fn reads(&self) -> usize {
        self.runs.iter().map(|run| run.reads.lock().len()).sum()
    }
}

fn number(text: Option<&str>) -> usize {
    text.and_then(|text| text.parse().ok()).expect("a number")
}

#[tokio::test(start_paused = true)]
async fn reads_that_take_minutes_are_complete() {
    let world = World::new(GatewayConfig::default(), 1, 20, 2000);
    world.runs[0].slow_down(MINUTE);
    for (query, messages) in [("offset=-1", 20), ("last=15", 15), ("at=1970-01-01T00:00:10Z", 15), ("contains=x", 20)] {
        assert_eq!(world.get(&format!("/default/0000?{query}")).await.1.len(), messages, "{query}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_chat_is_one_small_range_and_all_of_it_another() {
    let world = World::new(GatewayConfig::default(), 1, 280, 430);
    assert_eq!(world.get("/default/0000?last=50").await.1.len(), 50);
    assert_eq!(world.get("/default/0000?offset=-1").await.1.len(), 280);
    let first_messages: Vec<u64> = world.runs[0].reads.lock().iter().map(|from| from / 430).collect();
    assert_eq!(first_messages, [220, 0]);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_search_reads_many_runs_at_once_and_each_only_once() {
    let world = World::new(GatewayConfig::default(), 1500, 1, 48_000);
    let started = Instant::now();
    assert!(world.search("contains=needle").await.is_empty());
    assert!(started.elapsed() <= 20 * ROUND_TRIP, "{:?}", started.elapsed());
    assert!(world.reads() <= 1502, "{}", world.reads());
}

#[tokio::test(start_paused = true)]
async fn a_search_that_ends_early_reads_few_other_streams() {
    let world = World::new(GatewayConfig::default(), 300, 1, 100);
    assert_eq!(world.get("/default?contains=x&limit=50").await.1.len(), 50);
    assert!(world.reads() < 50 + 8, "{}", world.reads());
}

#[tokio::test(start_paused = true)]
async fn concurrent_searches_keep_their_order_with_little_memory() {
    let config = GatewayConfig { page_bytes_max: PAGE_BUDGET_BYTES_MIN, scan_bytes_max: 2 << 20, ..Default::default() };
    let world = World::new(config, 150, 1, 100);
    for (index, run) in (0..).zip(&world.runs) {
        run.slow_down(ROUND_TRIP * (index * 7 % 5));
        if index % 20 < 2 {
            run.append(format!("\"{}\",", "y".repeat(500_000)).as_bytes());
        }
        run.append(b"\"x\",");
    }
    let queries = ["contains=x", "contains=x&limit=31", "contains=x&last=2", "contains=x&until=1970-01-02T00:00:00Z"];
    for found in futures_util::future::join_all(queries.map(|query| world.search(query))).await {
        assert_eq!(found, (0..300).map(|line| line / 2).collect::<Vec<_>>());
    }
    assert_eq!(world.gateway.app().pages.bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_search_reports_its_progress_before_a_slow_stream_and_then_waits_for_it() {
    let world = World::new(GatewayConfig::default(), 10, 1, 100);
    world.runs[3].slow_down(MINUTE);
    let started = Instant::now();
    let (headers, _) = world.get("/default?contains=x").await;
    assert_eq!(started.elapsed().as_secs(), 5);
    assert_eq!(headers["stream-searched"], "3");
    assert_eq!(headers["stream-searched-to"], "1970-01-01T00:00:08.000Z");
    assert_eq!(world.search("contains=x").await, Vec::from_iter(0..10));
}

#[tokio::test(start_paused = true)]
async fn a_cut_enters_the_lane_only_when_the_leader_has_read_its_record() {
    let at = Offset(100).to_string();
    let fork =
        |source| Request::put("/default/new").header("stream-forked-from", source).header("stream-fork-offset", &at);
    for request in [fork("/default/0000"), fork("/default/heir"), Request::delete(format!("/default/0000?before={at}"))]
    {
        let mut world = World::new(GatewayConfig::default(), 1, 3, 100);
        world.runs[0].slow_down(MINUTE);
        let link =
            v1::Fork { bucket: "default".into(), name: "0000".into(), source_id: 1, at: 200, ..Default::default() };
        world.node.store_fork("heir", JSON, link);
        let mut lane = world.node.lane(10).await;
        let request = request.header("host", "here").body(Body::empty()).expect("a request");
        let started = Instant::now();
        tokio::select! {
            response = serve(world.gateway.app(), None, request) => panic!("{response:?}"),
            frame = lane.frame() => assert!(frame.is_some() && started.elapsed() >= MINUTE),
        }
    }
}
