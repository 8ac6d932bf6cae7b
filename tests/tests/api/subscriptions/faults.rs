//! Many workers share many streams while leaders and gateways are killed: every acknowledged append reaches a worker, and only
//! one worker has each lease. Workers claim only when they are woken, so a lost wake-up fails the test.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use ursula_tests::{Cluster, Http, Member, Options, Response, Stopwatch, eventually, raise_open_files};

const ROOT: &str = "/v1/stream";
/// Short, so that the work of a killed gateway is soon given to another worker.
const LEASE_MS: u32 = 2000;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Together they append up to 250 messages a second.
const WRITERS: usize = 10;
const APPEND_PAUSE: Duration = Duration::from_millis(40);

struct Plan {
    workers: usize,
    subscriptions: usize,
    /// Of each subscription.
    streams: usize,
    appends: usize,
    kills: usize,
}

/// What workers and writers know. Times count from the start of the test.
struct Shared {
    clock: Stopwatch,
    gateways: Mutex<Vec<String>>,
    next_message: AtomicUsize,
    /// When each message was acknowledged, and when a worker first read it.
    written: Mutex<BTreeMap<usize, Duration>>,
    read: Mutex<BTreeMap<usize, Duration>>,
    /// When a leader was killed, and when the cluster first acknowledged an append that was sent after that.
    outages: Mutex<Vec<(Duration, Option<Duration>)>>,
    /// Subscription and generation of each lease.
    leases: Mutex<BTreeSet<(usize, u64)>>,
    is_over: AtomicBool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Ends the clients, also when the test fails.
struct StopOnDrop<'a>(&'a Shared);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

/// Keeps a connection, and changes to the next gateway when that fails.
struct Client<'a> {
    shared: &'a Shared,
    gateway: usize,
    http: Option<Http>,
}

impl Client<'_> {
    fn attempt(&mut self, request: &str) -> Option<Response> {
        let mut http = self.http.take().or_else(|| {
            self.gateway += 1;
            let gateways = lock(&self.shared.gateways).clone();
            Http::try_connect(&format!("http://{}", gateways[self.gateway % gateways.len()])).ok()
        })?;
        http.try_send(request).ok()?;
        let response = http.try_response(false).ok()?;
        self.http = Some(http);
        Some(response)
    }

    /// Repeats a request until the cluster answers it. `None` when the test is over.
    fn ask(&mut self, method: &str, path: &str, token: &str, body: &str) -> Option<Response> {
        let head = format!("{method} {ROOT}/{path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n");
        let request = format!("{head}Authorization: Bearer {token}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        while !self.shared.is_over.load(Ordering::Relaxed) {
            match self.attempt(&request) {
                // 424 is an append with an unknown outcome, like one whose connection was lost.
                Some(response) if response.status < 500 && response.status != 424 => return Some(response),
                _ => thread::sleep(RETRY_PAUSE),
            }
        }
        None
    }

    /// The same for a request that must succeed.
    fn demand(&mut self, method: &str, path: &str, body: &str) -> Option<Response> {
        self.ask(method, path, "", body)
            .inspect(|response| assert!(response.status < 300, "{path}: {}", response.text()))
    }

    /// Tries to work after each wake-up of a subscription, like all its other workers.
    fn follow(&mut self, subscription: usize) -> Option<()> {
        let mut offset = "-1".to_owned();
        loop {
            let wakes = self.demand("GET", &format!("wakes/{subscription}?offset={offset}&live=long-poll"), "")?;
            offset = wakes.header("stream-next-offset").expect("an offset").to_owned();
            if wakes.status == 200 {
                self.work(subscription)?;
            }
        }
    }

    fn work(&mut self, subscription: usize) -> Option<()> {
        let path = format!("__ds/subscriptions/s{subscription}");
        let answer = self.ask("POST", &format!("{path}/claim"), "", r#"{"worker":"w"}"#)?;
        let claimed: Value = serde_json::from_slice(&answer.body).expect("JSON");
        if answer.status != 200 {
            let code = claimed["error"]["code"].as_str().unwrap_or_default();
            assert!(matches!(code, "ALREADY_CLAIMED" | "NO_PENDING_WORK"), "{}", answer.text());
            return Some(());
        }
        let generation = claimed["generation"].as_u64().expect("a number");
        assert!(
            lock(&self.shared.leases).insert((subscription, generation)),
            "two workers have lease {generation} of {path}"
        );
        let text = |value: &Value| value.as_str().expect("text").to_owned();
        let mut acks = Vec::new();
        for link in claimed["streams"].as_array().expect("links").iter().filter(|link| link["has_pending"] == true) {
            let (stream, from) = (text(&link["path"]), text(&link["acked_offset"]));
            let page = self.demand("GET", &format!("{stream}?offset={from}"), "")?;
            for message in serde_json::from_slice::<Vec<usize>>(&page.body).expect("numbers") {
                lock(&self.shared.read).entry(message).or_insert(self.shared.clock.elapsed());
            }
            acks.push(json!({ "stream": stream, "offset": page.header("stream-next-offset") }));
        }
        let wake_id = &claimed["wake_id"];
        let ack = json!({ "wake_id": wake_id, "generation": generation, "acks": acks, "done": true }).to_string();
        let mut send = || self.ask("POST", &format!("{path}/ack"), &text(&claimed["token"]), &ack);
        if send()?.status == 200 {
            assert_eq!(send()?.status, 409, "a worker without the lease must not acknowledge");
        }
        Some(())
    }

    /// Appends to all streams in turn, and creates each before its first message.
    fn write(&mut self, plan: &Plan) -> Option<()> {
        let messages = std::iter::repeat_with(|| self.shared.next_message.fetch_add(1, Ordering::Relaxed));
        for message in messages.take_while(|message| *message < plan.appends) {
            let number = message % (plan.subscriptions * plan.streams);
            let path = format!("run-{}/{}", number / plan.streams, number % plan.streams);
            // The writer of the first message may still be on its way.
            if !lock(&self.shared.written).contains_key(&number) {
                self.demand("PUT", &path, "")?;
            }
            let sent = self.shared.clock.elapsed();
            self.demand("POST", &path, &message.to_string())?;
            let acknowledged = self.shared.clock.elapsed();
            lock(&self.shared.written).insert(message, acknowledged);
            if let Some((_, end)) = lock(&self.shared.outages).last_mut().filter(|(killed, _)| *killed < sent) {
                end.get_or_insert(acknowledged);
            }
            thread::sleep(APPEND_PAUSE);
        }
        Some(())
    }
}

/// Kills gateways and leaders in turn, evenly spread over the appends.
fn disturb(cluster: &mut Cluster, shared: &Shared, plan: &Plan) {
    let await_appends = |count| {
        for reached in 0..count {
            eventually("an append", || (lock(&shared.written).len() > reached).then_some(()));
        }
    };
    for turn in 0..plan.kills {
        await_appends(plan.appends * (turn + 1) / (plan.kills + 1));
        let victim = match turn % 2 {
            0 => Member::Gateway(1 + turn as u32 / 2 % 2),
            _ => Member::Node(cluster.leader().unwrap_or(1)),
        };
        cluster.kill(victim);
        if matches!(victim, Member::Node(_)) {
            lock(&shared.outages).push((shared.clock.elapsed(), None));
        }
        cluster.start_member(victim);
        *lock(&shared.gateways) = cluster.gateways().into_iter().flatten().collect();
        cluster.wait_until_ready();
    }
    await_appends(plan.appends);
}

fn run(plan: &Plan) {
    raise_open_files();
    let gateway_flags = ["--long-poll-timeout-ms", "20000"].map(str::to_owned).into();
    let cluster = Cluster::start(Options { gateway_flags, ..Options::default() });
    let shared = &Shared {
        clock: Stopwatch::start(),
        gateways: Mutex::new(cluster.gateways().into_iter().flatten().collect()),
        next_message: AtomicUsize::new(0),
        written: Mutex::default(),
        read: Mutex::default(),
        outages: Mutex::default(),
        leases: Mutex::default(),
        is_over: AtomicBool::new(false),
    };
    let client = |gateway| Client { shared, gateway, http: None };
    let mut setup = client(0);
    for number in 0..plan.subscriptions {
        let (pattern, wakes) = (format!("run-{number}/*"), format!("wakes/{number}"));
        let body = json!({ "type": "pull-wake", "wake_stream": wakes, "pattern": pattern, "lease_ttl_ms": LEASE_MS });
        setup.demand("PUT", &wakes, "");
        setup.demand("PUT", &format!("__ds/subscriptions/s{number}"), &body.to_string());
    }
    thread::scope(|scope| {
        // The end of the cluster also ends the long polls.
        let (mut cluster, _stop) = (cluster, StopOnDrop(shared));
        for worker in 0..plan.workers {
            scope.spawn(move || client(worker / plan.subscriptions).follow(worker % plan.subscriptions));
        }
        for writer in 0..WRITERS {
            scope.spawn(move || client(writer).write(plan));
        }
        // In this thread, because processes end with the thread that started them.
        disturb(&mut cluster, shared, plan);
        eventually("workers to read every message", || (lock(&shared.read).len() == plan.appends).then_some(()));
    });
    report(shared);
}

/// Prints how long messages waited for a worker. The death of a gateway is no outage, because the other one serves.
fn report(shared: &Shared) {
    let (written, read) = (lock(&shared.written), lock(&shared.read));
    let resumed: Vec<Duration> = lock(&shared.outages).iter().filter_map(|(_, end)| *end).collect();
    println!("{} leases, {} outages", lock(&shared.leases).len(), resumed.len());
    for (since, resumed) in [("the append", &[][..]), ("the append or the end of an outage", &resumed)] {
        let delay = |(message, written): (&usize, &Duration)| {
            let served = resumed.iter().rfind(|end| **end <= read[message]).unwrap_or(written);
            read[message].saturating_sub(*written.max(served))
        };
        let mut delays: Vec<Duration> = written.iter().map(delay).collect();
        delays.sort();
        let [median, p99, longest] = [50, 99, 100].map(|percent| delays[(delays.len() - 1) * percent / 100]);
        println!("from {since} to a worker: median {median:.2?}, p99 {p99:.2?}, longest {longest:.2?}");
    }
}

#[test]
#[ignore = "slow"]
fn nightly_workers_share_streams_while_processes_are_killed() {
    run(&Plan { workers: 12, subscriptions: 6, streams: 5, appends: 600, kills: 2 });
}

#[test]
#[ignore = "nightly"]
fn nightly_a_thousand_workers_share_ten_thousand_streams_while_processes_are_killed() {
    run(&Plan { workers: 1000, subscriptions: 500, streams: 20, appends: 30_000, kills: 10 });
}
