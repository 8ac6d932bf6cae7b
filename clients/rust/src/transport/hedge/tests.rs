//! Races and their policy, in simulated time and without sockets: few copies without a fault, and progress with one.

use std::cell::{Cell, RefCell};

use futures_util::future::join_all;
use http::HeaderMap;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng};
use tokio::time::{advance, sleep};

use super::*;
use crate::transport::error::Refusal;
use crate::transport::pools::Protocol;
use crate::transport::request::Repeat;
use crate::transport::tls::TlsFiles;

const SEEDS: u64 = 8;
/// The latency of a silent connection.
const NEVER: u64 = 1_000_000;

/// The latency of an attempt in milliseconds, and its status.
type Reply = (u64, u16);

struct World {
    hedger: Hedger,
    requests: Cell<usize>,
    attempts: Cell<usize>,
}

impl World {
    /// A client that has seen a quick server.
    fn new() -> World {
        let tls = TlsFiles::default().config(false).expect("no certificates");
        let hedger = Hedger::new(Pools::new(&tls, false));
        hedger.policy().sample(Duration::from_millis(5), Instant::now());
        World { hedger, requests: Cell::new(0), attempts: Cell::new(0) }
    }

    /// What the caller sees if `server` replies to each attempt.
    async fn send(&self, method: Method, mut server: impl FnMut(&Route) -> Reply) -> Reply {
        let in_flight = Arc::new(());
        let send = |route: Arc<Route>| {
            self.attempts.update(|count| count + 1);
            let reply = server(&route);
            let guard = in_flight.clone();
            async move {
                assert!(Arc::strong_count(&guard) - 1 <= 2, "more than two attempts are in flight");
                respond(reply).await
            }
        };
        self.requests.update(|count| count + 1);
        self.hedger.count_request();
        let request = Request::new(method, String::new(), Repeat::Idempotent);
        let begin = Instant::now();
        let status = match self.hedger.race(&request, self.hedger.pools.shared(Protocol::Http2), send).await {
            Ok(response) => response.status(),
            Err(AttemptError::Refused(refusal)) => refusal.status,
            Err(error) => panic!("{error:?}"),
        };
        (milliseconds_since(begin), status.as_u16())
    }

    async fn scripted(&self, method: Method, replies: &[Reply]) -> Reply {
        let mut replies = replies.iter();
        self.send(method, |_| *replies.next().expect("no further copy")).await
    }

    /// Runs writers at the same time. Returns the longest wait.
    async fn write(&self, writers: usize, appends: usize, latency: impl FnMut(&Route) -> u64) -> u64 {
        let latency = RefCell::new(latency);
        let writer = async |_| {
            let mut longest = 0;
            for _ in 0..appends {
                let (wait, _) = self.send(Method::POST, |route| (latency.borrow_mut()(route), 200)).await;
                longest = longest.max(wait);
            }
            longest
        };
        join_all((0..writers).map(writer)).await.into_iter().max().expect("a writer")
    }

    fn copies(&self) -> usize {
        self.attempts.get() - self.requests.get()
    }
}

async fn respond((latency, status): Reply) -> Outcome<()> {
    sleep(Duration::from_millis(latency)).await;
    let status = StatusCode::from_u16(status).expect("a status");
    if !status.is_success() {
        return Err(AttemptError::Refused(Box::new(Refusal::parse(status, HeaderMap::new(), b""))));
    }
    Ok(http::Response::builder().status(status).body(()).expect("a response"))
}

fn milliseconds_since(begin: Instant) -> u64 {
    begin.elapsed().as_millis() as u64
}

#[tokio::test(start_paused = true)]
async fn an_answer_ends_the_race_and_a_temporary_failure_does_not() {
    let cases: [(&[Reply], Reply); 9] = [
        (&[(700, 200)], (700, 200)),
        (&[(NEVER, 200), (10, 204)], (860, 204)),
        (&[(900, 200), (NEVER, 204)], (900, 200)),
        (&[(NEVER, 200), (10, 409)], (860, 409)),
        (&[(800, 200), (10, 409)], (800, 200)),
        (&[(1500, 200), (10, 502)], (1500, 200)),
        (&[(800, 503), (500, 200)], (1250, 200)),
        (&[(800, 503), (500, 502)], (1250, 502)),
        (&[(NEVER, 200), (NEVER, 200), (10, 204)], (1985, 204)),
    ];
    for (replies, expected) in cases {
        assert_eq!(World::new().scripted(Method::POST, replies).await, expected, "{replies:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_new_if_either_attempt_has_created_it() {
    for replies in [[(1200, 201), (10, 200)], [(800, 200), (400, 201)], [(NEVER, 200), (10, 201)]] {
        let (wait, status) = World::new().scripted(Method::PUT, &replies).await;
        assert!(status == 201 && wait < 2000, "{replies:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_delay_follows_the_latency_but_not_that_of_a_beaten_original() {
    assert_eq!(Policy::new(Instant::now()).delay(), Duration::from_secs(2));
    let world = World::new();
    world.scripted(Method::POST, &[(NEVER, 200), (10, 200)]).await;
    assert_eq!(world.hedger.delay(), Duration::from_millis(750));
    world.write(1, 1, |_| 700).await;
    assert!(world.hedger.delay() > Duration::from_millis(1400));
    world.write(1, 20, |_| 5).await;
    assert_eq!(world.hedger.delay(), Duration::from_millis(750));
}

#[tokio::test(start_paused = true)]
async fn a_blocked_runtime_causes_no_copy() {
    let world = World::new();
    let block = async {
        sleep(Duration::from_millis(600)).await;
        advance(Duration::from_secs(5)).await;
    };
    tokio::join!(world.write(1, 1, |_| 5650), block);
    assert_eq!(world.copies(), 0);
    assert_eq!(world.hedger.delay(), Duration::from_millis(750));
}

#[tokio::test(start_paused = true)]
async fn a_slow_server_gets_at_most_a_tenth_more_requests() {
    for seed in 0..SEEDS {
        for cause in ["distance", "queue", "jitter", "pauses"] {
            let mut random = StdRng::seed_from_u64(seed);
            let writers = random.random_range(1..60);
            let slow = random.random_range(800..8000);
            let begin = Instant::now();
            let mut queue_end = 0;
            let latency = |_: &Route| {
                let now = milliseconds_since(begin);
                match cause {
                    "distance" => random.random_range(300..1000),
                    "queue" => {
                        queue_end = queue_end.max(now) + slow / writers as u64;
                        queue_end - now
                    }
                    "jitter" => random.random_range(5..slow),
                    _ => slow.saturating_sub(now % (slow + 500)) + random.random_range(5..80),
                }
            };
            let world = World::new();
            world.write(writers, 5 + 300 / writers, latency).await;
            assert!(world.copies() * 10 <= world.requests.get(), "{cause}, seed {seed}: {}", world.copies());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn all_writers_leave_a_silent_connection_within_two_seconds() {
    for seed in 0..SEEDS {
        let mut random = StdRng::seed_from_u64(seed);
        let world = World::new();
        // Earlier false alarms may have emptied the bucket.
        for _ in 0..random.random_range(0..8) {
            world.hedger.policy().permit(Instant::now(), Instant::now());
        }
        let writers = 1 << random.random_range(0..12);
        let dead = world.hedger.pools.shared(Protocol::Http2);
        let latency = |route: &Route| if route.has_pool_of(&dead) { NEVER } else { random.random_range(1..300) };
        let longest = world.write(writers, 2, latency).await;
        assert!(longest <= 2000, "seed {seed}: {longest} ms");
        assert_eq!(world.copies(), writers, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn writers_move_although_the_whole_budget_went_to_the_dead_gateway() {
    let begin = Instant::now();
    let latency = |_: &Route| if milliseconds_since(begin) < 1000 { NEVER } else { 5 };
    assert!(World::new().write(100, 1, latency).await <= 2000);
}
