//! Random workers, streams and delays against a model that knows how far each incarnation was processed. The subscription must
//! hand out exactly the rest, whether its tails are kept between decisions or found again, and no stream to two workers at once.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use ursula_common::selection::Part;
use ursula_common::{BucketName, Selection};

use super::*;

const ATTEMPTS: u32 = 2;

#[derive(Debug, Clone)]
enum Step {
    Append(u8, u64),
    Close(u8),
    /// A stream, and whether the bucket keeps it.
    Delete(u8, bool),
    Undelete(u8),
    /// Only streams whose names are not those of workers.
    Erase(u8),
    /// A new stream with the offsets of every other one, perhaps a fork.
    Recreate(u8, bool),
    Wait(u64),
    Check,
    Retire,
    /// Another gateway, which knows no streams, goes on.
    Takeover,
    DeadLetter,
    /// A worker, and whether it wants the short list, or else two leases of single streams.
    Claim(u8, bool),
    /// The worker reports so many streams of its list, and perhaps that it is finished.
    Ack(u8, usize, bool),
    Release(u8),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..4u8, 1..9u64).prop_map(|(stream, bytes)| Step::Append(stream, bytes)),
        2 => (0..4u8).prop_map(Step::Close),
        2 => (0..4u8, any::<bool>()).prop_map(|(stream, is_kept)| Step::Delete(stream, is_kept)),
        1 => (0..4u8).prop_map(Step::Undelete),
        1 => (2..4u8).prop_map(Step::Erase),
        2 => (0..4u8, any::<bool>()).prop_map(|(stream, is_fork)| Step::Recreate(stream, is_fork)),
        1 => (0..2 * LEASE_MS).prop_map(Step::Wait),
        1 => Just(Step::Check),
        2 => Just(Step::Retire),
        1 => Just(Step::Takeover),
        1 => Just(Step::DeadLetter),
        4 => (0..2u8, any::<bool>()).prop_map(|(worker, is_short)| Step::Claim(worker, is_short)),
        4 => (0..3u8, 0..5usize, any::<bool>()).prop_map(|(worker, streams, done)| Step::Ack(worker, streams, done)),
        1 => (0..3u8).prop_map(Step::Release),
    ]
}

struct Stream {
    tail: Tail,
    /// What a worker has read from this incarnation and acknowledged, or what is in the dead-letter stream.
    processed: u64,
}

struct Model {
    world: World,
    streams: BTreeMap<String, Stream>,
    /// Deleted streams that can be undeleted, until their name is used again.
    kept: BTreeMap<String, Stream>,
    /// Each claim, with the incarnations that its worker read.
    claims: BTreeMap<u8, (Claimed, BTreeMap<String, StreamId>)>,
    /// The leases that no worker has ended, by generation: the time of the last renewal, and the streams with work.
    leases: BTreeMap<u64, (u64, Vec<String>)>,
    ids: u64,
    /// Names that were erased, and not used again.
    erased: BTreeSet<String>,
}

impl Model {
    fn create(&mut self, name: &str, is_fork: bool) {
        self.ids += 1;
        self.erased.remove(name);
        self.kept.remove(name);
        let now = Millis(self.world.now);
        let tail = Tail { id: StreamId(self.ids), is_fork, created: now, appended: now, ..tail(0) };
        self.streams.insert(name.to_owned(), Stream { tail: tail.clone(), processed: 0 });
        self.world.tails.insert(name.into(), tail);
    }

    fn change(&mut self, name: &str, change: impl FnOnce(&mut Stream)) {
        if !self.streams.contains_key(name) {
            self.create(name, false);
        }
        if let Some(stream) = self.streams.get_mut(name).filter(|stream| !stream.tail.is_closed) {
            change(stream);
            self.world.tails.insert(name.into(), stream.tail.clone());
        }
    }

    fn has_lease(&self, generation: u64) -> bool {
        self.leases.get(&generation).is_some_and(|(renewed, _)| self.world.now < renewed + LEASE_MS)
    }

    /// Whether a lease that lasts is for this stream; with `None`, whether there is one for the whole subscription.
    fn is_held(&self, name: Option<&str>) -> bool {
        let is_whole = !self.world.state.has_stream_leases();
        let covers = |names: &[String]| name.map_or(is_whole, |name| names.iter().any(|held| held == name));
        self.leases.iter().any(|(generation, (_, names))| covers(names) && self.has_lease(*generation))
    }

    fn claim(&mut self, worker: u8, pending_only: bool) {
        let (had_holder, max_streams) = (self.is_held(None), (!pending_only).then(|| 2.try_into().expect("not 0")));
        let body = ClaimBody { worker: worker.to_string().into(), pending_only, max_streams };
        match self.world.decide(|transition| transition.claim(body)) {
            Ok(mut claimed) => {
                assert!(!had_holder, "two workers have the lease");
                // The third worker handles further streams.
                claimed.further.pop().into_iter().for_each(|further| self.take_lease(2, further, true));
                self.take_lease(worker, claimed, pending_only);
            }
            Err(SubscriptionError::NoPendingWork) => {
                let is_given_up = |name: &str| self.world.state.stalls.attempts(name) >= Some(ATTEMPTS);
                // The last attempts after a crash take turns.
                let is_last = |name: &str| self.world.state.stalls.attempts(name) == Some(ATTEMPTS - 1);
                let has_turn = |name: &String| is_last(name) && self.is_held(Some(name));
                let is_turn_taken = self.leases.values().flat_map(|(_, names)| names).any(has_turn);
                let waits =
                    |name: &str| is_given_up(name) || self.is_held(Some(name)) || is_last(name) && is_turn_taken;
                assert!(self.unprocessed().iter().all(|(name, _)| waits(name)));
            }
            Err(error) => assert!(had_holder, "{error}"),
        }
    }

    fn take_lease(&mut self, worker: u8, claimed: Claimed, pending_only: bool) {
        let pending: Vec<_> = claimed.streams.iter().filter(|link| link.has_pending).collect();
        assert!(!pending.is_empty() && (!pending_only || pending.len() == claimed.streams.len()));
        assert!(pending.is_sorted_by_key(|link| self.world.state.stalls.attempts(&link.path)));
        for link in &pending {
            assert_eq!(offset(&link.acked_offset), self.streams[&*link.path].processed, "{link:?}");
            assert!(self.world.state.stalls.attempts(&link.path) < Some(ATTEMPTS));
            assert!(!self.is_held(Some(&link.path)), "two workers have {link:?}");
        }
        assert!(!self.world.state.has_stream_leases() || claimed.streams.len() == 1);
        let names = pending.iter().map(|link| link.path.to_string()).collect();
        self.leases.insert(claimed.generation, (self.world.now, names));
        let read = self.streams.iter().map(|(name, stream)| (name.clone(), stream.tail.id)).collect();
        self.claims.insert(worker, (claimed, read));
    }

    fn ack(&mut self, worker: u8, count: usize, done: bool) {
        let Some((claimed, read)) = self.claims.get(&worker).cloned() else { return };
        let (before, is_holder) = (self.world.state.clone(), self.has_lease(claimed.generation));
        let handled = claimed.streams.iter().filter(|link| link.has_pending).take(count);
        let acks: Vec<(&str, u64)> = handled.map(|link| (&*link.path, offset(&link.tail_offset))).collect();
        if self.world.ack(&claimed, &acks, done).is_err() {
            return assert_eq!(self.world.state, before, "a refused report changes nothing");
        }
        assert!(is_holder);
        let (_, names) = self.leases.remove(&claimed.generation).expect("it has the lease");
        self.leases.extend((!done).then_some((claimed.generation, (self.world.now, names))));
        for (name, at) in acks {
            if let Some(stream) = self.streams.get_mut(name).filter(|stream| stream.tail.id == read[name]) {
                stream.processed = at;
            }
        }
    }

    fn move_dead_letter(&mut self) {
        self.world.check();
        let Some(letter) = self.world.state.dead_letters(Millis(self.world.now)).next() else { return };
        let stream = self.streams.get_mut(&*letter.stream).expect("the stream exists");
        assert!(letter.cursor.is_of(&stream.tail));
        assert_eq!((letter.cursor.offset().0, letter.attempts), (stream.processed, ATTEMPTS));
        stream.processed += 1;
        let next = Offset(stream.processed);
        self.world.decide(|transition| transition.report_dead_letter(&letter, Ok(next)));
    }

    fn take(&mut self, step: Step) {
        self.world.now += 1;
        let now = self.world.now;
        match step {
            Step::Append(stream, bytes) => self.change(&stream.to_string(), |stream| {
                stream.tail.tail.0 += bytes;
                stream.tail.appended = Millis(now);
            }),
            Step::Close(stream) => self.change(&stream.to_string(), |stream| stream.tail.is_closed = true),
            Step::Delete(stream, is_kept) => {
                self.kept.extend(self.streams.remove_entry(&stream.to_string()).filter(|_| is_kept));
                self.world.tails.remove(&stream.to_string());
            }
            Step::Undelete(stream) => {
                if let Some((name, stream)) = self.kept.remove_entry(&stream.to_string()) {
                    self.world.tails.insert(name.as_str().into(), stream.tail.clone());
                    self.streams.insert(name, stream);
                }
            }
            Step::Erase(stream) => {
                self.take(Step::Delete(stream, false));
                self.kept.remove(&stream.to_string());
                let names = Selection::new(BucketName::default_bucket(), vec![Part::name(stream.to_string())]);
                let deleted = self.world.tails.deleted(&self.world.state).cloned();
                let unkept = deleted.filter(|name| !self.kept.contains_key(&**name)).collect();
                self.world.decide(|transition| transition.erase(&names, &unkept, &BTreeMap::new()));
                assert!(unkept.iter().all(|name| !self.world.state.has_cursor(name)));
                self.erased.insert(stream.to_string());
                // A lease ends with its last stream.
                let is_gone = |name: &String| *name == stream.to_string() || unkept.contains(&**name);
                for (_, names) in self.leases.values_mut() {
                    names.retain(|name| !is_gone(name));
                }
                self.leases.retain(|_, (_, names)| !names.is_empty());
            }
            Step::Recreate(stream, is_fork) => self.create(&stream.to_string(), is_fork),
            Step::Wait(time) => self.world.now += time,
            Step::Check => self.world.check(),
            Step::Retire => {
                let deleted = self.world.tails.begin_soft_deleted(&self.world.state, Millis(u64::MAX));
                for (name, stream) in &self.kept {
                    self.world.tails.keep(&self.world.state, name.as_str().into(), stream.tail.clone(), Millis(now));
                }
                self.world.decide(|transition| transition.tidy(&deleted));
            }
            Step::Takeover => {
                self.world.tails = Tails::new(Sizes { batch: 1, ..Sizes::default() }, Arc::default());
                self.streams
                    .iter()
                    .for_each(|(name, stream)| self.world.tails.insert(name.as_str().into(), stream.tail.clone()));
            }
            Step::DeadLetter => self.move_dead_letter(),
            Step::Claim(worker, is_short) => self.claim(worker, is_short),
            Step::Ack(worker, count, done) => self.ack(worker, count, done),
            Step::Release(worker) => {
                if let Some((claimed, _)) = self.claims.get(&worker).cloned() {
                    assert_eq!(self.has_lease(claimed.generation), self.world.release(&claimed).is_ok());
                    self.leases.remove(&claimed.generation);
                }
            }
        }
        self.world.tails.settle(&self.world.state);
        for name in Vec::from_iter(self.world.tails.unknown().cloned()) {
            assert!(!self.streams.contains_key(&*name));
            self.world.tails.remove(&name);
        }
        let stored = String::from_utf8_lossy(&encode(&[Event::whole(&self.world.state)])).into_owned();
        // The generations of leases look like names.
        let stored = stored.replace(r#"":{"wake":"#, "");
        assert!(self.erased.iter().all(|name| !stored.contains(&format!("\"{name}\""))), "{stored}");
    }

    fn unprocessed(&self) -> Vec<(String, u64)> {
        let streams = self.streams.iter().filter(|(_, stream)| stream.processed < stream.tail.tail.0);
        streams.map(|(name, stream)| (name.clone(), stream.processed)).collect()
    }
}

proptest! {
    #[test]
    #[ignore = "slow"]
    fn exactly_the_unprocessed_messages_are_handed_out_to_one_worker(steps in prop::collection::vec(step(), 1..120)) {
        run("subscription", steps);
    }

    #[test]
    #[ignore = "slow"]
    fn each_stream_with_a_lease_of_its_own_has_one_worker(steps in prop::collection::vec(step(), 1..120)) {
        run("stream", steps);
    }
}

fn run(kind: &str, steps: Vec<Step>) {
    let dead_letter = format!(r#""dead_letter":{{"stream":"d","max_attempts":{ATTEMPTS}}}"#);
    let config = pull(&format!(r#""pattern":"*","leases":"{kind}",{dead_letter}"#));
    let (streams, kept, claims, leases, erased) = Default::default();
    let mut model = Model { world: World::new(config, &[]), streams, kept, claims, leases, ids: 0, erased };
    model.take(Step::Takeover);
    for step in steps {
        model.take(step);
        assert_eq!(model.world.pending(), model.unprocessed());
    }
    // After all leases and pauses have ended, whatever is left wakes a worker or is given up.
    for _ in 0..2 {
        model.take(Step::Wait(100_000));
        model.take(Step::Check);
    }
    let has_dead_letter = model.world.state.dead_letters(Millis(model.world.now)).next().is_some();
    assert!(model.world.is_woken() || has_dead_letter || model.unprocessed().is_empty());
}
