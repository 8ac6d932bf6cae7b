//! Random workers, operators and gateways of a subscription with more streams than its state and its windows hold.
//!
//! Safety: a worker gets only messages that are owed, from the first one on, and no other worker has their stream. Only a
//! message that has failed as often as allowed becomes a dead letter. Progress: a claim finds nothing only if no stream
//! is free, all work ends, and idle streams then cost nothing.

mod cluster;

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use ursula_common::selection::Part;
use ursula_common::{BucketName, Former, Selection};

use super::*;
use cluster::{Cluster, SIZES, Stream};

const ATTEMPTS: u32 = 2;
const STREAMS: u8 = 10;

#[derive(Debug, Clone)]
enum Step {
    /// To a stream that is created if it does not exist, perhaps as a fork.
    Append(u8, bool),
    Close(u8),
    Trim(u8),
    DeleteOrUndelete(u8),
    Erase(u8),
    Restore,
    /// Time passes only now, so many records have the time of a horizon.
    Tick,
    SwitchGateway,
    RestartGateway,
    Check,
    Claim(usize),
    /// One of the leases handles up to so many messages of each stream, and then fails or is stopped.
    End(usize, u64, bool),
    Replay,
    ChangeLeases,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        14 => (0..STREAMS, any::<bool>()).prop_map(|(stream, is_fork)| Step::Append(stream, is_fork)),
        1 => (0..STREAMS).prop_map(Step::Close),
        1 => (0..STREAMS).prop_map(Step::Trim),
        3 => (0..3u8).prop_map(Step::DeleteOrUndelete),
        1 => (0..STREAMS).prop_map(Step::Erase),
        1 => Just(Step::Restore),
        10 => Just(Step::Tick),
        4 => Just(Step::SwitchGateway),
        1 => Just(Step::RestartGateway),
        6 => Just(Step::Check),
        10 => (1..4usize).prop_map(Step::Claim),
        14 => (0..8usize, 0..4u64, any::<bool>()).prop_map(|(lease, messages, fails)| Step::End(lease, messages, fails)),
        1 => Just(Step::Replay),
        1 => Just(Step::ChangeLeases),
    ]
}

/// A stream, and an index in it.
type Message = (Arc<str>, u64);

struct Model {
    cluster: Cluster,
    /// The messages that workers must get, with their failures.
    owed: BTreeMap<Message, u32>,
    /// Those of them that were dead letters, and are out of order.
    replayed: BTreeSet<Message>,
    /// Streams that have lost an owed message in a trim, and whose workers must notice that.
    gaps: BTreeSet<Arc<str>>,
    dead_letters: Vec<Message>,
    producers: BTreeSet<String>,
    leases: Vec<Claimed>,
    numbers: u64,
}

fn index(at: Offset) -> u64 {
    at.0 - at.first().0
}

fn name_of(stream: u8) -> Arc<str> {
    format!("stream{stream}").into()
}

impl Model {
    fn new(leases: &str) -> Model {
        let settings =
            format!(r#""pattern":"*","leases":"{leases}","dead_letter":{{"stream":"d","max_attempts":{ATTEMPTS}}}"#);
        let (owed, replayed, gaps, dead_letters, producers, leases) = Default::default();
        Model {
            cluster: Cluster::new(pull(&settings)),
            owed,
            replayed,
            gaps,
            dead_letters,
            producers,
            leases,
            numbers: 0,
        }
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Append(stream, is_fork) => self.append(name_of(stream), is_fork),
            Step::Close(stream) => self.change(stream, |stream| stream.tail.is_closed |= !stream.is_kept),
            Step::DeleteOrUndelete(stream) => self.delete_or_undelete(stream),
            Step::Trim(stream) => self.trim(stream),
            Step::Erase(stream) => self.erase(name_of(stream)),
            Step::Restore => self.restore(),
            Step::Tick => self.cluster.world.now += 1,
            Step::SwitchGateway => self.cluster.switch_gateway(),
            Step::RestartGateway => self.cluster.restart_gateway(),
            Step::Check => self.check(),
            Step::Claim(streams) => self.claim(streams),
            Step::End(lease, messages, fails) => self.end(lease, messages, fails),
            Step::Replay => self.replay(),
            Step::ChangeLeases => {
                self.cluster.prepare(false);
                let leases = if self.cluster.world.state.has_stream_leases() { "subscription" } else { "stream" };
                assert_eq!(self.cluster.world.update(&format!(r#"{{"leases":"{leases}"}}"#)), Ok(()));
            }
        }
    }

    fn append(&mut self, name: Arc<str>, is_fork: bool) {
        let now = Millis(self.cluster.world.now);
        let stream = self.cluster.streams.entry(name.clone()).or_insert_with(|| {
            self.numbers += 1;
            let earliest = Offset::first_of(self.numbers);
            let times = vec![Millis(0); usize::from(is_fork)];
            let start = Offset(earliest.0 + times.len() as u64);
            let tail = Tail { id: StreamId(self.numbers), is_fork, start, earliest, created: now, ..tail(start.0) };
            Stream { tail, times, is_kept: false }
        });
        if !stream.tail.is_closed && !stream.is_kept {
            self.owed.insert((name.clone(), index(stream.tail.tail)), 0);
            stream.tail.tail.0 += 1;
            stream.tail.appended = now;
            stream.times.push(now);
            self.cluster.note_change(&name);
        }
    }

    fn change(&mut self, stream: u8, change: impl FnOnce(&mut Stream)) {
        if let Some(found) = self.cluster.streams.get_mut(&name_of(stream)) {
            change(found);
            self.cluster.note_change(&name_of(stream));
        }
    }

    /// A deletion ends the replay of its stream, once no worker holds that.
    fn delete_or_undelete(&mut self, stream: u8) {
        self.change(stream, |stream| stream.is_kept ^= true);
        let name = name_of(stream);
        if self.cluster.world.state.replays.contains(&name) {
            while self.is_held(&name) {
                self.end(0, 0, false);
            }
            self.owed.retain(|message, _| message.0 != name || !self.replayed.contains(message));
            self.check();
        }
    }

    fn trim(&mut self, stream: u8) {
        let name = name_of(stream);
        let Some(Stream { tail, .. }) = self.cluster.live(&name).filter(|it| it.tail.earliest < it.tail.tail) else {
            return;
        };
        let message = (name.clone(), index(tail.earliest));
        if self.owed.remove(&message).is_some() && !self.replayed.contains(&message) && !self.is_held(&name) {
            self.gaps.insert(name);
        }
        self.change(stream, |stream| stream.tail.earliest.0 += 1);
    }

    fn erase(&mut self, name: Arc<str>) {
        self.cluster.streams.remove(&name);
        self.cluster.note_change(&name);
        self.cluster.prepare(false);
        let next = self.cluster.streams.keys().find(|next| **next > name).cloned();
        let erased = Selection::new(BucketName::default_bucket(), vec![Part::name(&*name)]);
        let world = &mut self.cluster.world;
        world.decide(|transition| transition.erase(&erased, &BTreeSet::new(), &[(name.clone(), next)].into()));
        assert!(!String::from_utf8_lossy(&encode(&[Event::whole(&world.state)])).contains(&*name));
        self.owed.retain(|(stream, _), _| *stream != name);
        self.replayed.retain(|(stream, _)| *stream != name);
        self.dead_letters.retain(|(stream, _)| *stream != name);
        self.gaps.remove(&name);
        for lease in &mut self.leases {
            lease.streams.retain(|link| link.path != name);
        }
        self.leases.retain(|lease| !lease.streams.is_empty());
    }

    fn restore(&mut self) {
        while !self.leases.is_empty() {
            self.end(0, 0, false);
        }
        for Stream { tail, .. } in self.cluster.streams.values_mut() {
            self.numbers += 1;
            tail.former = tail.former.iter().copied().chain([Former { id: tail.id, tail: tail.tail }]).collect();
            tail.id = StreamId(self.numbers);
            for at in [&mut tail.start, &mut tail.earliest, &mut tail.tail] {
                *at = at.renumbered(Offset::first_of(self.numbers));
            }
        }
        for _ in 0..2 {
            self.cluster.restart_gateway();
            self.cluster.switch_gateway();
        }
    }

    fn is_held(&self, name: &str) -> bool {
        self.leases.iter().flat_map(|lease| &lease.streams).any(|link| *link.path == *name)
    }

    /// The streams that a claim could get.
    fn free(&self) -> BTreeSet<&str> {
        let state = &self.cluster.world.state;
        let is_shared = |lease: &Claimed| lease.leases == Leases::Stream && state.has_stream_leases();
        let is_free = |name: &&str| {
            let is_given_up = state.stalls.attempts(name) >= Some(ATTEMPTS);
            self.cluster.live(name).is_some()
                && !self.is_held(name)
                && !is_given_up
                && self.leases.iter().all(is_shared)
        };
        self.owed.keys().map(|(name, _)| &**name).filter(is_free).collect()
    }

    fn check(&mut self) {
        self.cluster.prepare(true);
        self.cluster.world.check();
        assert!(self.cluster.world.is_woken() || self.free().is_empty(), "no worker is woken for {:?}", self.free());
        let world = &mut self.cluster.world;
        let Some(letter) = world.state.dead_letter(Millis(world.now)) else { return };
        let message = (letter.stream.clone(), index(letter.cursor.offset()));
        assert!(self.owed.remove(&message) >= Some(ATTEMPTS), "{letter:?} is healthy");
        assert!(self.producers.insert(letter.producer.clone()), "the dead-letter stream would drop {letter:?}");
        world.decide(|transition| transition.report_dead_letter(&letter, Ok(Offset(letter.cursor.offset().0 + 1))));
        self.dead_letters.push(message);
    }

    fn claim(&mut self, streams: usize) {
        self.cluster.prepare(false);
        self.cluster.locate();
        let Ok(claims) = self.cluster.world.claim_many("w", streams) else {
            return assert_eq!(self.free(), BTreeSet::new(), "work waits beside a free slot");
        };
        for link in claims.iter().flat_map(|claimed| &claimed.streams) {
            assert!(!self.is_held(&link.path), "two workers have {link:?}");
            let earliest = index(self.cluster.streams[&link.path].tail.earliest);
            let from = index(Offset(offset(&link.acked_offset)));
            let first = (link.path.clone(), from.max(earliest));
            for at in first.1..index(Offset(offset(&link.tail_offset))) {
                assert!(self.owed.contains_key(&(link.path.clone(), at)), "{link:?} repeats message {at}");
            }
            let mut before = self.owed.range((link.path.clone(), 0)..first.clone());
            assert!(before.all(|(message, _)| self.replayed.contains(message)), "{link:?} skips a message");
            assert!(!self.gaps.remove(&link.path) || from < earliest, "{link:?} hides a trim");
            assert!(link.attempt <= Some(self.owed[&first] + 1), "{link:?} counts an attempt that has not failed");
        }
        self.leases.extend(claims);
    }

    fn end(&mut self, lease: usize, messages: u64, fails: bool) {
        let Some(lease) = lease.checked_rem(self.leases.len()) else { return };
        let claimed = self.leases.remove(lease);
        let mut report = Renewal { done: true, stopped: true, ..Renewal::default() };
        for link in &claimed.streams {
            let Some(stream) = self.cluster.live(&link.path) else { continue };
            let end = offset(&link.tail_offset);
            let from = offset(&link.acked_offset).max(stream.tail.earliest.0);
            let until = end.min(from + messages);
            for at in from..until {
                self.owed.remove(&(link.path.clone(), index(Offset(at))));
            }
            report.acks.push(Ack { stream: link.path.to_string(), offset: text(until) });
            if fails && until < end {
                *self.owed.get_mut(&(link.path.clone(), index(Offset(until)))).expect("it is owed") += 1;
                report.failed.push(Failure { stream: link.path.to_string(), retry_after_ms: None });
            }
        }
        self.cluster.prepare(false);
        assert_eq!(self.cluster.world.renew(&claimed, report), Ok(()));
    }

    fn replay(&mut self) {
        let letter = tail(0).cursor(Offset(self.producers.len() as u64));
        let mut messages = Vec::new();
        for (name, at) in std::mem::take(&mut self.dead_letters) {
            let Some(Stream { tail, .. }) = self.cluster.live(&name).filter(|it| index(it.tail.earliest) <= at) else {
                continue;
            };
            let cursor = |at: u64| tail.cursor(Offset(tail.tail.first().0 + at));
            messages.push((name.clone(), ReplayedMessage { from: cursor(at), until: cursor(at + 1), letter }));
            self.owed.insert((name.clone(), at), 0);
            self.replayed.insert((name, at));
        }
        self.cluster.prepare(false);
        let state = self.cluster.world.state.clone();
        assert!(self.cluster.world.decide(|transition| transition.replay(&state, &messages, letter)));
    }

    /// Healthy workers do the rest. Returns the most cursors and streams in memory meanwhile.
    fn drain(&mut self) -> usize {
        let mut most = 0;
        for _ in 0..self.owed.len() + 3 {
            self.claim(2);
            while !self.leases.is_empty() {
                self.end(0, 1000, false);
            }
            self.take(Step::Tick);
            self.check();
            most = most.max(self.cluster.world.state.cursor_count()).max(self.cluster.world.tails.iter().count());
        }
        assert_eq!(self.owed, BTreeMap::new());
        most
    }
}

proptest! {
    #[test]
    #[ignore = "slow"]
    fn each_message_is_handled_once_and_none_waits(steps in prop::collection::vec(step(), 1..250)) {
        let mut model = Model::new("stream");
        for step in steps {
            model.take(step);
        }
        for stream in 0..STREAMS {
            model.change(stream, |stream| stream.is_kept = false);
        }
        model.drain();
        let state = &model.cluster.world.state;
        assert!(state.sweep.is_none() || state.cursor_count() < SIZES.batch, "{state:?}");
    }
}

#[test]
fn a_backlog_drains_with_a_small_state_and_idle_streams_go_on() {
    for leases in ["stream", "subscription"] {
        let mut model = Model::new(leases);
        for _ in 0..2 {
            for stream in 0..100 {
                model.take(Step::Append(stream, stream % 2 == 0));
            }
            let most = model.drain();
            assert!(most <= 4 * SIZES.window + SIZES.batch, "{most} streams");
        }
    }
}
