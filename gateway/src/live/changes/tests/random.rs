//! Readers with overlapping selections at two gateways, which begin anywhere, stall and reconnect at random, against a model of
//! what each must receive. Meanwhile streams are trimmed, deleted and created again, feeds break, and groups forget changes.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt as _, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::sleep;
use ursula_common::placement::SlotTable;
use ursula_common::{ClientOffset, Millis};

use super::*;
use crate::tests::{FakeGroups, Incarnation, RECORD_BYTES};

const GROUPS: usize = 3;
const NAMES: [&str; 9] = ["a/1", "a/2", "a/3", "a/4", "b/1", "b/2", "b/3", "b/4", "c"];
const CLIENTS: u64 = 6;
const STEPS: usize = 150;

#[test]
#[ignore = "slow"]
fn every_reader_gets_every_event_once_and_in_order() {
    (0..40).for_each(run);
}

#[test]
#[ignore = "nightly"]
fn nightly_every_reader_gets_every_event_once_and_in_order() {
    (40..1000).for_each(run);
}

fn run(seed: u64) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(async {
        let mut random = StdRng::seed_from_u64(seed);
        let groups = FakeGroups::new(GROUPS, seed);
        let (nodes, connect) = nodes(1);
        let mut topology = topology_of(1, &[1], Some(1), 1);
        let more = (2..=GROUPS as u32).map(|id| v1::Group { id, ..topology.groups[1].clone() }).collect::<Vec<_>>();
        topology.groups.extend(more);
        topology.slots = SlotTable::spread(GROUPS as u32).groups().iter().map(|group| group.0).collect();
        nodes[0].announce(topology);
        nodes[0].host(&groups);
        // One gateway buffers so little that its readers often fall behind.
        let hubs = [usize::MAX, 2000].map(|bytes_max| hub(&nodes, connect.clone(), bytes_max));
        for _ in 0..30 {
            groups.append(NAMES.choose(&mut random).expect("a name"));
        }
        // In half of the runs the history is found only by a search. In a third, groups also forget later.
        (0..GROUPS).for_each(|group| groups.break_feeds(group, seed.is_multiple_of(2)));
        let (is_quiet, mut clients) = (watch::channel(false).0, JoinSet::new());
        for number in 0..CLIENTS {
            let client = CheckedClient::new(groups.clone(), seed, number);
            clients.spawn(client.run(hubs.clone(), is_quiet.subscribe()));
        }
        for _ in 0..STEPS {
            let name = NAMES.choose(&mut random).expect("a name");
            match random.random_range(0..100) {
                0..6 => groups.delete(name),
                6..10 => groups.trim(name),
                10..13 => groups.break_feeds(random.random_range(0..GROUPS), seed.is_multiple_of(3)),
                _ => groups.append(name),
            }
            sleep(Duration::from_millis(random.random_range(0..12))).await;
        }
        is_quiet.send_replace(true);
        within(clients.join_all()).await;
    });
}

/// Returns when the streams have been quiet for a long time.
async fn long_after(is_quiet: &mut watch::Receiver<bool>) {
    drop(is_quiet.wait_for(|is_quiet| *is_quiet).await);
    sleep(Duration::from_secs(5)).await;
}

/// A client that checks each event as it arrives.
struct CheckedClient {
    groups: Arc<FakeGroups>,
    random: StdRng,
    /// The seed and the number of the client, and its events so far, for the message of a failure.
    history: String,
    selection: Selection,
    /// The client must get the records from this time on.
    since: u64,
    /// Whether it may get earlier ones.
    began_now: bool,
    token: Option<String>,
    /// For each stream incarnation, the record after the last one that arrived.
    received: BTreeMap<usize, u64>,
    /// For each name, the incarnation of the last record, until the client hears of a deletion.
    current: BTreeMap<String, usize>,
    /// For each name, the first record that is not known to be trimmed.
    trimmed: BTreeMap<String, u64>,
    /// From `skipped` until the client is up to date.
    may_repeat: bool,
}

impl CheckedClient {
    fn new(groups: Arc<FakeGroups>, seed: u64, number: u64) -> CheckedClient {
        let mut random = StdRng::seed_from_u64(seed * CLIENTS + number);
        let mut parts = vec![Part::prefix(*["", "a/", "b/", "a/1"].choose(&mut random).expect("a prefix"))];
        parts.extend(NAMES.iter().filter(|_| random.random_bool(0.2)).map(|name| Part::name(*name)));
        CheckedClient {
            groups,
            random,
            history: format!("seed {seed}, client {number}, {parts:?}\n"),
            selection: selection(&parts),
            since: 0,
            began_now: false,
            token: None,
            received: BTreeMap::new(),
            current: BTreeMap::new(),
            trimmed: BTreeMap::new(),
            may_repeat: false,
        }
    }

    /// Follows its streams until they are quiet and it has everything.
    async fn run(mut self, hubs: [ChangeHub; 2], mut is_quiet: watch::Receiver<bool>) {
        self.pause(500).await;
        loop {
            let start = self.start();
            let (before, is_last) = (self.groups.streams(), *is_quiet.borrow());
            let hub = hubs.choose(&mut self.random).expect("a gateway");
            let mut reader = hub.follow(self.selection.clone(), Default::default(), start).await.expect("a cluster");
            reader.wait_for_groups().await.expect("feeds");
            let is_new = self.began_now && self.token.is_none();
            if is_new {
                self.since = self.groups.now() + 1;
            }
            let mut pieces = *[1, 2, 4, 30, 1000].choose(&mut self.random).expect("a number");
            while pieces > 0 || self.token.is_none() {
                let events = tokio::select! {
                    biased;
                    events = reader.next() => events.expect("changes"),
                    // The feeds have delivered everything by then, on the same connection.
                    () = long_after(&mut is_quiet) => {
                        self.check_complete(&self.groups.streams(), true);
                        return;
                    }
                };
                if self.take(&events) {
                    self.check_complete(&before, is_last);
                }
                pieces -= 1;
                if self.random.random_bool(0.1) {
                    self.pause(150).await;
                }
            }
            drop(reader);
            self.pause(40).await;
        }
    }

    fn start(&mut self) -> Start {
        self.history += "connects\n";
        if let Some(token) = &self.token {
            let origin = Origin { cluster: None, bucket: self.selection.bucket() };
            return Start::After(FollowPosition::parse(token, &origin, GROUPS).expect("a token"));
        }
        match self.random.random_range(0..4) {
            0 => self.began_now = true,
            1 => self.since = self.random.random_range(1..=self.groups.now()),
            _ => {}
        }
        self.history += &format!("since {}, now: {}\n", self.since, self.began_now);
        if self.began_now { Start::Now } else { Start::After(FollowPosition::at(Millis(self.since), GROUPS)) }
    }

    async fn pause(&mut self, most_ms: u64) {
        sleep(Duration::from_millis(self.random.random_range(0..most_ms))).await;
    }

    /// Checks some events. Returns whether the client is told that it is up to date.
    fn take(&mut self, events: &[u8]) -> bool {
        let (mut is_up_to_date, text) = (false, std::str::from_utf8(events).expect("text"));
        assert!(text.lines().any(|line| line.starts_with("id:")), "every piece has an id: {}{text}", self.history);
        for event in text.split_terminator("\n\n") {
            let field = |name: &str| event.lines().find_map(|line| line.strip_prefix(name));
            self.token = field("id:").map(str::to_owned).or(self.token.take());
            let Some(data) = field("data:") else { continue };
            let data: serde_json::Value = serde_json::from_str(data).expect("JSON");
            let (kind, name) = (field("event: ").expect("a type"), data["stream"].as_str().unwrap_or_default());
            self.history += &format!("{kind} {name} {} {}\n", data["data"], data["offset"]);
            assert!(name.is_empty() || self.selection.contains(name), "not selected: {}", self.history);
            match kind {
                "data" => self.take_record(name, data["data"].as_str().expect("text")),
                "trimmed" => {
                    let earliest =
                        data["offset"].as_str().expect("text").parse::<ClientOffset>().expect("an offset").at;
                    let known = self.trimmed.entry(name.to_owned()).or_default();
                    *known = (earliest.0 / RECORD_BYTES).max(*known);
                }
                "deleted" => {
                    self.current.remove(name);
                    self.trimmed.remove(name);
                }
                "skipped" => (self.may_repeat, self.current) = (true, BTreeMap::new()),
                "control" => (is_up_to_date, self.may_repeat) = (true, false),
                _ => assert_eq!(kind, "created"),
            }
        }
        is_up_to_date
    }

    fn take_record(&mut self, name: &str, text: &str) {
        let (number, record) = text.split_once(' ').expect("two numbers");
        let (number, record): (usize, u64) = (number.parse().expect("a number"), record.parse().expect("a number"));
        let (first, history) = (self.groups.streams()[number].first_since(self.since), &self.history);
        let before = self.current.insert(name.to_owned(), number);
        assert!(before.is_none_or(|before| before == number), "another stream without a deletion: {history}");
        let expected = self.received.get(&number).copied();
        let is_repeated = expected.map_or(record < first && !self.began_now, |expected| record < expected);
        assert!(!is_repeated || self.may_repeat, "repeated: {history}");
        let trimmed = self.trimmed.get(name).copied().unwrap_or_default();
        assert!(record <= expected.unwrap_or(first).max(first).max(trimmed), "after a gap: {history}");
        self.received.insert(number, expected.unwrap_or_default().max(record + 1));
    }

    /// The client has all that is left of these streams. If nothing changes any more, it also knows which ones were deleted.
    fn check_complete(&self, streams: &[Incarnation], is_final: bool) {
        for (number, (then, now)) in streams.iter().zip(self.groups.streams()).enumerate() {
            let first = now.first_since(self.since).max(now.earliest);
            if self.selection.contains(&now.name) && !now.is_deleted && first < then.records() {
                let received = self.received.get(&number).copied().unwrap_or_default();
                assert!(received >= then.records(), "lacks records of {number}, {then:?}: {}", self.history);
            }
            let is_current = self.current.get(&now.name) == Some(&number);
            assert!(!(is_final && now.is_deleted && is_current), "missed the deletion of {number}: {}", self.history);
        }
    }
}
