//! Appends, writers and readers in a random order behind faults, while their stream is trimmed, deleted and expires, and
//! their process sleeps.
//! `URSULA_SEEDS` is the number of seeds, and `URSULA_SEED` picks one. A seed decides the steps and the faults, not their timing.

mod finding;
mod ledger;

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use time::format_description::well_known::Rfc3339;
use tokio::runtime::Builder;
use tokio::time::{advance, pause, resume, sleep, timeout};
use ursula_client::{Events, Writer};
use ursula_tests::PATIENCE;

use self::ledger::{Fate, Ledger, Source};
use super::*;

const SEEDS: u64 = 24;
const STEPS: u32 = 40;
/// Seeds that run at the same time. They mostly wait for backoffs.
const LANES: u64 = 8;

fn seeds() -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    number("URSULA_SEED").map_or(0..number("URSULA_SEEDS").unwrap_or(SEEDS), |seed| seed..seed + 1)
}

/// The next random number.
fn below(random: &mut u64, end: usize) -> usize {
    *random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    (*random >> 33) as usize % end
}

#[test]
#[ignore = "needs Python"]
fn nothing_is_lost_repeated_or_reordered_silently() {
    let server = Server::dev();
    thread::scope(|lanes| {
        for lane in 0..LANES {
            let (url, proxy) = (&server.base_url, Arc::new(FaultyProxy::start(&server)));
            let seeds = seeds().filter(move |seed| seed % LANES == lane);
            lanes.spawn(move || seeds.for_each(|seed| run_seed(seed, World::new(seed, url, proxy.clone()))));
        }
    });
}

/// Each seed has a runtime of its own, whose clock it can advance.
fn run_seed(seed: u64, world: World) {
    let (done, result) = mpsc::channel();
    #[expect(clippy::disallowed_methods, reason = "a seed that hangs must not hold up the test")]
    thread::spawn(move || {
        Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(world.run());
        done.send(())
    });

    assert!(result.recv_timeout(PATIENCE * 2).is_ok(), "URSULA_SEED={seed} fails or hangs");
}

struct World {
    random: u64,
    proxy: Arc<FaultyProxy>,
    /// The stream behind the proxy, and the same one without faults.
    stream: Stream,
    direct: Stream,
    ledger: Ledger,
    /// The writer, and all messages that it has accepted.
    writer: Option<(Writer, Vec<usize>)>,
    follower: Option<Events>,
    /// The end of the last event of a reader. `read` and `follow` take turns to continue there.
    position: Option<Offset>,
    /// Whether anything was trimmed or deleted.
    has_gaps: bool,
    /// Whether the proxy may have doubled a request of the writer. The client cannot know of a first copy that was stored.
    has_duplicates: bool,
}

impl World {
    fn new(seed: u64, url: &str, proxy: Arc<FaultyProxy>) -> World {
        let calls = AtomicU32::new(0);
        let token = move || {
            ready(match calls.fetch_add(1, Ordering::Relaxed) % 5 {
                1 => Err("the backend is away"),
                3 => Ok("<h1>Bad\nGateway</h1>".to_owned()),
                call => Ok(format!("token-{call}")),
            })
        };
        let name = format!("model/{seed}");
        let stream = Client::builder(&proxy.url).token_from(token).build().expect("a client").stream(&name);
        let (direct, mut ledger) = (client(url).stream(&name), Ledger::default());
        ledger.lives.push(Vec::new());
        World {
            random: seed,
            proxy,
            stream,
            direct,
            ledger,
            writer: None,
            follower: None,
            position: None,
            has_gaps: false,
            has_duplicates: false,
        }
    }

    fn below(&mut self, end: usize) -> usize {
        below(&mut self.random, end)
    }

    async fn run(mut self) {
        for _ in 0..STEPS {
            if self.below(3) == 0 {
                self.script_faults();
            }
            match self.below(42) {
                0..6 => self.append().await,
                6..11 => self.append_if_match().await,
                11..13 => self.cancel_append().await,
                13..20 => self.write().await,
                20..23 => self.flush().await,
                23 => self.drop_writer(),
                24..27 => self.read().await,
                27..31 => self.follow().await,
                31 => (self.position, self.follower) = (None, None),
                32..37 => self.trim_or_publish().await,
                37..39 => self.delete().await,
                39 => self.expire().await,
                _ => self.freeze().await,
            }
        }
        self.proxy.set(&json!([]));
        self.flush().await;
        self.follow_to_the_end().await;
        self.observe().await;
        self.ledger.check();
    }

    fn script_faults(&mut self) {
        let error = |status: u16, code: &str, retry: &str, times: usize| {
            let body = json!({ "error": { "code": code, "message": "a fault", "retry": retry } });
            json!({ "fault": "status", "status": status, "body": body, "times": times })
        };
        let fault = |_| match self.below(10) {
            0 => json!({ "fault": "delay", "delay_ms": self.below(40) }),
            1 => json!({ "fault": "drop-before" }),
            2..5 => json!({ "fault": "drop-after", "method": "POST" }),
            5 => json!({ "fault": "duplicate", "method": "POST" }),
            6 => json!({ "fault": "cut", "method": "GET", "bytes": self.below(400) }),
            7 => error(503, "unavailable", "later", 1),
            _ => error(401, "token_expired", "no", 1 + self.below(2)),
        };
        let mut faults: Value = (0..2).map(fault).collect();
        // A silent connection is rare, because it costs a hedge delay.
        if self.below(8) == 0 {
            let silence = ["hang", "hang-before"][self.below(2)];
            faults[0] = json!({ "fault": silence, "method": "POST" });
        }
        self.has_duplicates |= faults.to_string().contains("duplicate");
        self.proxy.set(&faults);
    }

    fn messages(&mut self, source: Source) -> std::ops::Range<usize> {
        let count = 1 + self.below(3);
        self.ledger.send(source, count)
    }

    async fn append(&mut self) {
        let call = self.messages(Source::Appends);
        let fate = match self.stream.append_many(call.clone()).await {
            Ok(_) => Fate::Stored,
            Err(error) => {
                assert_eq!(error.code(), Some("token_expired"), "{error}");
                Fate::of(&error)
            }
        };
        self.ledger.report(call, fate);
    }

    async fn append_if_match(&mut self) {
        self.observe().await;
        let (call, behind) = (self.messages(Source::Appends), self.below(4) / 3);
        let condition = self.life().iter().rev().nth(behind).map_or_else(Offset::start, |event| event.next.clone());
        match self.stream.append_many_if_match(call.clone(), &condition).await {
            Ok(end) => {
                self.ledger.report(call.clone(), Fate::Stored);
                self.ledger.conditions.push((call, condition, end));
            }
            Err(error) => {
                let is_conflict = error.conflict().is_some_and(|conflict| conflict.tail != condition);
                assert!(is_conflict || error.code() == Some("token_expired"), "{error}");
                self.ledger.report(call, Fate::of(&error));
            }
        }
    }

    async fn cancel_append(&mut self) {
        self.proxy.set(&json!([{ "fault": "delay", "method": "POST", "delay_ms": 30 }]));
        let (call, patience) = (self.messages(Source::Appends), Duration::from_millis(self.below(20) as u64));
        if let Ok(Ok(_)) = timeout(patience, self.stream.append_many(call.clone())).await {
            self.ledger.report(call, Fate::Stored);
        }
    }

    async fn write(&mut self) {
        let call = self.messages(Source::Writer);
        let options = WriterOptions::default().name("model").warns(false).joins(self.below(2) == 0);
        let (writer, accepted) = self.writer.get_or_insert_with(|| (self.stream.writer_with(options), Vec::new()));
        match writer.append_many(call.clone()).await {
            Ok(()) => accepted.extend(call),
            Err(_) => {
                self.ledger.report(call, Fate::Refused);
                self.flush().await;
            }
        }
    }

    /// The process sleeps for ten minutes while the writer waits for an answer or a retry, and all connections die.
    async fn freeze(&mut self) {
        let fault = ["hang", "hang-before", "drop-before"][self.below(3)];
        let (before, after) = (1 + self.below(5), 1 + self.below(2));
        self.proxy.set(&json!([{ "fault": fault, "method": "POST", "times": before }]));
        self.write().await;
        self.follow().await;

        Http::connect(&self.proxy.url).request("PUT", "/_silence", &[], "");
        self.proxy.set(&json!([{ "fault": "drop-before", "times": after }]));
        pause();
        advance(Duration::from_secs(600)).await;
        resume();
    }

    async fn flush(&mut self) {
        let Some((writer, accepted)) = &self.writer else { return };
        match writer.flush().await {
            Ok(_) => self.ledger.report(accepted.clone(), Fate::Stored),
            Err(error) => {
                assert!(self.has_gaps || error.code() == Some("token_expired"), "{error}");
                let is_overtaken = self.has_duplicates && error.code() != Some("token_expired");
                self.ledger.report(accepted.clone(), if is_overtaken { Fate::Unknown } else { Fate::of(&error) });
                self.drop_writer();
            }
        }
    }

    fn drop_writer(&mut self) {
        if let Some((writer, accepted)) = self.writer.take() {
            self.ledger.report(accepted.into_iter().take(writer.progress().messages as usize), Fate::Stored);
            self.has_duplicates = self.proxy.state()["left"].to_string().contains("duplicate");
        }
    }

    fn continuation(&self) -> Position {
        self.position.clone().map_or(Position::Start, Position::from)
    }

    /// Notes what a reader has returned. False if it has ended.
    fn receive(&mut self, next: Option<Result<Event, Error>>) -> bool {
        match next {
            Some(Ok(event)) => {
                self.ledger.received.push((self.position.replace(event.next.clone()), event));
                return true;
            }
            Some(Err(error)) => match error.code() {
                Some("token_expired") => {}
                Some("stream_not_found") if self.position.is_none() => {}
                Some("offset_gone" | "stream_not_found") if self.has_gaps => self.position = None,
                _ => panic!("{error}"),
            },
            None => {}
        }
        self.follower = None;
        false
    }

    async fn read(&mut self) {
        self.follower = None;
        let takes_snapshots = self.below(2) == 0;
        let mut events =
            self.stream.read(self.continuation()).snapshots(takes_snapshots).limit(1 + self.below(12) as u64);
        while self.receive(events.next().await) {}
    }

    /// Takes events until the wait for one is cancelled.
    async fn follow(&mut self) {
        loop {
            let from = self.continuation();
            let follower = self.follower.get_or_insert_with(|| self.stream.follow(from).snapshots(true));
            let Ok(next) = timeout(Duration::from_millis(30), follower.next()).await else { return };
            if !self.receive(next) {
                return;
            }
        }
    }

    /// The reader must arrive at a last message.
    async fn follow_to_the_end(&mut self) {
        let call = self.ledger.send(Source::Appends, 1);
        self.stream.append(&call.start).await.expect("there are no faults");
        self.ledger.report(call.clone(), Fate::Stored);
        // Messages of a dropped writer can follow it.
        while !self.ledger.received.iter().any(|(_, event)| event.json().ok() == Some(call.start)) {
            self.follow().await;
        }
    }

    fn life(&mut self) -> &mut Vec<Event> {
        self.ledger.lives.last_mut().expect("a life")
    }

    /// Reads what the server has stored since the last time.
    async fn observe(&mut self) {
        let from = self.life().last().map_or_else(Offset::start, |last| last.next.clone());
        match self.direct.read(from).into_vec().await {
            Ok(events) => self.life().extend(events),
            Err(error) => assert!(error.code() == Some("stream_not_found") && self.life().is_empty(), "{error}"),
        }
    }

    async fn trim_or_publish(&mut self) {
        self.observe().await;
        let (behind, what) = (self.below(4), self.below(3));
        let Some(at) = self.life().iter().rev().nth(behind).map(|event| event.next.clone()) else { return };
        // A refusal changes nothing that the model knows.
        if what > 0 {
            let _ = self.stream.publish(&at, "application/json", json!(at).to_string()).await;
        }
        if what < 2 {
            self.has_gaps = true;
            let _ = self.stream.trim(&at).await;
        }
    }

    async fn delete(&mut self) {
        // No message that will be reported as stored may arrive between the last look and the deletion.
        let is_writing =
            self.writer.as_ref().is_some_and(|(writer, accepted)| writer.progress().messages < accepted.len() as u64);
        self.has_gaps = true;
        if is_writing && self.direct.close().await.is_err() {
            return;
        }
        self.observe().await;
        self.direct.delete().await.expect("an answer");
        self.ledger.lives.push(Vec::new());
        if self.below(2) == 0 {
            self.direct.create(&json_settings()).await.expect("a stream");
        }
    }

    /// Replaces the stream with one that expires at once, after an append if that is quick.
    async fn expire(&mut self) {
        self.flush().await;
        self.delete().await;
        let soon = (time::OffsetDateTime::now_utc() + time::Duration::milliseconds(200)).format(&Rfc3339);
        let settings = Settings { expires_at: Some(soon.expect("a time")), ..json_settings() };
        if self.direct.create(&settings).await.is_ok() {
            let _ = self.stream.append_many(self.ledger.send(Source::Appends, 1)).await;
            self.follow().await;
        }
        while self.direct.info().await.is_ok_and(|info| info.settings.expires_at.is_some()) {
            sleep(Duration::from_millis(20)).await;
        }
    }
}
