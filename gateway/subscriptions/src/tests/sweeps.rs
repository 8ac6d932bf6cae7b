//! Random workers, operators and gateways of a subscription with more streams than its state and its windows hold.
//!
//! Safety: a worker gets only messages that are owed, from the first one on, and no other worker has their stream. Only a
//! message that has failed as often as allowed becomes a dead letter, and none comes before its pause has ended. The log
//! always adds up to the state. Progress: a claim finds nothing only if no stream is free, folders take turns, all work
//! ends, and idle streams then cost nothing.

mod cluster;
mod missed;
mod stored_log;
mod turns;

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use ursula_common::selection::Part;
use ursula_common::{BucketName, Former, Selection};

use super::*;
use cluster::{Cluster, SIZES, Stream};
use missed::Removed;
use stored_log::StoredLog;
use turns::{FOLDERS, Turns};

const ATTEMPTS: u32 = 2;
const STREAMS: u8 = 10;
const PAUSE_MS: u64 = 12;

#[derive(Debug, Clone)]
enum Step {
    /// To a stream that is created if it does not exist, perhaps as a fork.
    Append(u8, bool),
    Close(u8),
    /// Perhaps with a review right after it.
    Trim(u8, bool),
    /// Perhaps while the gateway restarts.
    Expire(u8, bool),
    Review,
    ClearMissed,
    DeleteOrUndelete(u8),
    Erase(u8),
    Restore,
    /// Time passes only now, so many records have the time of a low watermark.
    Tick,
    SwitchGateway,
    RestartGateway,
    Check,
    Claim(usize),
    /// One of the leases handles up to so many messages of each stream, and then fails or is stopped.
    End(usize, u64, bool),
    Replay,
    ChangeLeases,
    /// So many records of a snapshot.
    Compact(usize),
    AbandonSnapshot,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        14 => (0..STREAMS, any::<bool>()).prop_map(|(stream, is_fork)| Step::Append(stream, is_fork)),
        1 => (0..STREAMS).prop_map(Step::Close),
        3 => (0..STREAMS, any::<bool>()).prop_map(|(stream, reviews)| Step::Trim(stream, reviews)),
        3 => (5..STREAMS, any::<bool>()).prop_map(|(stream, restarts)| Step::Expire(stream, restarts)),
        2 => Just(Step::Review),
        2 => Just(Step::ClearMissed),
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
        6 => (1..4usize).prop_map(Step::Compact),
        1 => Just(Step::AbandonSnapshot),
    ]
}

/// A stream, and an index in it.
type Message = (Arc<str>, u64);

struct Model {
    cluster: Cluster,
    /// The messages that workers must get, with their failures.
    owed: BTreeMap<Message, u32>,
    /// The failed ones that the subscription must remember: until when each waits, and its attempts.
    pauses: BTreeMap<Message, (u64, u32)>,
    /// Those of them that were dead letters, and are out of order.
    replayed: BTreeSet<Message>,
    /// Streams that have lost an owed message in a trim, and whose workers must notice that.
    gaps: BTreeSet<Arc<str>>,
    dead_letters: Vec<Message>,
    producers: BTreeSet<String>,
    leases: Vec<Claimed>,
    numbers: u64,
    log: StoredLog,
    turns: Turns,
    removed: Removed,
}

fn index(at: Offset) -> u64 {
    at.0 - at.first().0
}

fn name_of(stream: u8) -> Arc<str> {
    format!("folder{}/stream{stream}", stream % FOLDERS).into()
}

impl Model {
    fn new(leases: &str, sizes: Sizes) -> Model {
        let settings =
            format!(r#""pattern":"*/*","leases":"{leases}","dead_letter":{{"stream":"d","max_attempts":{ATTEMPTS}}}"#);
        let (owed, replayed, gaps, dead_letters, producers, leases) = Default::default();
        let cluster = Cluster::new(pull(&settings), sizes);

        Model {
            log: StoredLog::new(&cluster.world.state),
            turns: Turns::default(),
            removed: Removed::default(),
            pauses: BTreeMap::new(),
            cluster,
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
            Step::Close(stream) => self.change(stream, |stream| stream.tail.is_closed |= !stream.is_soft_deleted),
            Step::DeleteOrUndelete(stream) => self.delete_or_undelete(stream),
            Step::Trim(stream, reviews) => self.trim(stream, reviews),
            Step::Expire(stream, restarts) => self.expire(name_of(stream), restarts),
            Step::Review => self.review(),
            Step::ClearMissed => self.clear_missed(),
            Step::Erase(stream) => self.erase(name_of(stream)),
            Step::Restore => self.restore(),
            Step::Tick => self.cluster.world.now += 1,
            Step::SwitchGateway => self.cluster.switch_gateway(),
            Step::RestartGateway => {
                self.cluster.restart_gateway();
                self.turns = Turns::default();
            }
            Step::Compact(records) => self.compact(records),
            Step::AbandonSnapshot => self.log.abandon_snapshot(),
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

    fn store_records(&mut self) {
        self.log.append(&std::mem::take(&mut self.cluster.world.stored));
    }

    fn compact(&mut self, records: usize) {
        self.store_records();
        self.log.compact(&self.cluster.world.state, records);
        self.log.check(&self.cluster.world.state);
    }

    fn append(&mut self, name: Arc<str>, is_fork: bool) {
        let now = Millis(self.cluster.world.now);
        let stream = self.cluster.streams.entry(name.clone()).or_insert_with(|| {
            self.numbers += 1;
            let earliest = Offset::first_of(self.numbers);
            let times = vec![Millis(0); usize::from(is_fork)];
            let start = Offset(earliest.0 + times.len() as u64);
            let tail = Tail { id: StreamId(self.numbers), is_fork, start, earliest, created: now, ..tail(start.0) };
            Stream { tail, times, is_soft_deleted: false }
        });
        if !stream.tail.is_closed && !stream.is_soft_deleted {
            self.owed.insert((name.clone(), index(stream.tail.tail)), 0);
            stream.tail.tail.0 += 1;
            stream.tail.appended = now;
            missed::configure(&name, &mut stream.tail);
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
        self.change(stream, |stream| stream.is_soft_deleted ^= true);
        let name = name_of(stream);
        self.pauses.retain(|(stream, _), _| *stream != name);
        if self.cluster.world.state.replays.contains(&name) {
            while self.is_held(&name) {
                self.end(0, 0, false);
            }
            self.owed.retain(|message, _| message.0 != name || !self.replayed.contains(message));
            self.check();
        }
    }

    fn trim(&mut self, stream: u8, reviews: bool) {
        let name = name_of(stream);
        let Some(Stream { tail, .. }) = self.cluster.live(&name).filter(|it| it.tail.earliest < it.tail.tail) else {
            return;
        };
        let message = (name.clone(), index(tail.earliest));
        let was_owed = self.owed.remove(&message).is_some();
        if was_owed && !self.replayed.contains(&message) && !self.is_held(&name) {
            self.gaps.insert(name);
        }
        self.change(stream, |stream| stream.tail.earliest.0 += 1);

        if was_owed {
            self.note_trim(message, reviews);
        }
    }

    fn erase(&mut self, name: Arc<str>) {
        self.note_erasure(&name);
        self.cluster.streams.remove(&name);
        self.cluster.note_change(&name);
        self.cluster.prepare(false);
        let next = self.cluster.streams.keys().find(|next| **next > name).cloned();
        let erased = Selection::new(BucketName::default_bucket(), vec![Part::name(&*name)]);
        let world = &mut self.cluster.world;
        world.decide(|transition| transition.erase(&erased, &BTreeSet::new(), &[(name.clone(), next)].into()));
        self.log.abandon_snapshot();
        self.compact(usize::MAX);
        assert!(!self.log.contains(&name));
        self.forget(&name);
        for lease in &mut self.leases {
            lease.streams.retain(|link| link.path != name);
        }
        self.leases.retain(|lease| !lease.streams.is_empty());
    }

    /// Forgets the messages of a stream that is gone for good.
    fn forget(&mut self, name: &Arc<str>) {
        self.pauses.retain(|(stream, _), _| stream != name);
        self.owed.retain(|(stream, _), _| stream != name);
        self.replayed.retain(|(stream, _)| stream != name);
        self.dead_letters.retain(|(stream, _)| stream != name);
        self.gaps.remove(name);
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
        self.pauses.clear();
        for _ in 0..2 {
            self.take(Step::RestartGateway);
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
            let must_wait = match state.stalls.streams.get(name) {
                Some(stalled) => stalled.retry_at > self.cluster.world.now,
                None => state.stalls.streams.len() >= self.cluster.world.tails.sizes().stalled,
            };
            self.cluster.live(name).is_some()
                && !self.is_held(name)
                && !is_given_up
                && !must_wait
                && self.leases.iter().all(is_shared)
        };
        self.owed.keys().map(|(name, _)| &**name).filter(is_free).collect()
    }

    fn check(&mut self) {
        self.cluster.prepare(true);
        self.cluster.world.check();
        assert!(self.cluster.world.is_woken() || self.free().is_empty(), "no worker is woken for {:?}", self.free());
        let world = &mut self.cluster.world;
        let Some(letter) = world.state.dead_letters(Millis(world.now)).next() else { return };
        let message = (letter.stream.clone(), index(letter.cursor.offset()));
        assert!(self.owed.remove(&message) >= Some(ATTEMPTS), "{letter:?} is healthy");
        assert!(self.producers.insert(letter.producer.clone()), "the dead-letter stream would drop {letter:?}");
        world.decide(|transition| transition.report_dead_letter(&letter, Ok(Offset(letter.cursor.offset().0 + 1))));
        self.pauses.remove(&message);
        self.dead_letters.push(message);
    }

    fn claim(&mut self, streams: usize) {
        self.cluster.prepare(false);
        self.cluster.locate();
        let Ok(claims) = self.cluster.world.claim_many("w", streams) else {
            return assert_eq!(self.free(), BTreeSet::new(), "work waits beside a free slot");
        };
        self.count_turns(&claims);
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
            if let Some((until, attempts)) = self.pauses.get(&first) {
                assert!(*until <= self.cluster.world.now, "{link:?} comes before the end of its pause");
                assert_eq!(link.attempt, Some(attempts + 1), "{link:?} has lost its attempts");
            }
        }
        self.leases.extend(claims);
    }

    /// Beyond the window, folders have turns only as far as gateways have seen their events.
    fn count_turns(&mut self, claims: &[Claimed]) {
        let mut turns = std::mem::take(&mut self.turns);
        let state = &self.cluster.world.state;
        if state.omits_idle {
            return;
        }

        let is_fresh = |name: &&str| !state.stalls.streams.contains(name);
        let claimed = claims.iter().flat_map(|claimed| &claimed.streams).map(|link| &*link.path);
        turns.note(self.free().into_iter().filter(is_fresh), claimed.filter(is_fresh));
        self.turns = turns;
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
                self.pauses.remove(&(link.path.clone(), index(Offset(at))));
            }
            report.acks.push(Ack { stream: link.path.to_string(), offset: text(until) });
            if fails && until < end {
                let message = (link.path.clone(), index(Offset(until)));
                *self.owed.get_mut(&message).expect("it is owed") += 1;

                let pause = if lease.is_multiple_of(2) { PAUSE_MS } else { 0 };
                report.failed.extend(failure(&link.path, Some(pause)).failed);

                // A replay takes the place of the attempts on its stream.
                if !self.cluster.world.state.replays.contains(&link.path) {
                    self.pauses.insert(message, (self.cluster.world.now + pause, 1));
                }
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
            self.pauses.retain(|(stream, _), _| *stream != name);
            self.replayed.insert((name, at));
        }
        self.cluster.prepare(false);
        let state = self.cluster.world.state.clone();
        assert!(self.cluster.world.decide(|transition| transition.replay(&state, &messages, letter)));
    }

    /// Healthy workers do the rest. Returns the most cursors and streams in memory meanwhile.
    fn drain(&mut self) -> usize {
        let mut most = 0;
        self.cluster.world.now += PAUSE_MS;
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
    fn each_message_is_handled_once_and_none_waits(steps in prop::collection::vec(step(), 1..250), is_small: bool) {
        let sizes = if is_small { Sizes { batch: SIZES.batch, ..Sizes::default() } } else { SIZES };
        let mut model = Model::new("stream", sizes);
        for step in steps {
            model.take(step);
            model.write_missed_letters();
        }
        for stream in 0..STREAMS {
            model.change(stream, |stream| stream.is_soft_deleted = false);
        }
        model.drain();
        model.compact(1);
        let state = &model.cluster.world.state;
        let expired = model.cluster.world.tails.deleted(state).count();
        assert!(!state.omits_idle || (state.cursor_count() - expired).max(expired) < SIZES.batch, "{state:?}");
    }
}

#[test]
fn a_backlog_drains_with_a_small_state_and_idle_streams_go_on() {
    for (leases, ahead) in [("stream", 0), ("subscription", 0), ("stream", 4), ("subscription", 4)] {
        let mut model = Model::new(leases, Sizes { ahead, ..SIZES });
        for _ in 0..2 {
            for stream in 0..100 {
                model.take(Step::Append(stream, stream % 2 == 0));
            }
            let most = model.drain();
            assert!(most <= 4 * SIZES.window + SIZES.batch + 2 * ahead, "{most} streams");
        }
    }
}
