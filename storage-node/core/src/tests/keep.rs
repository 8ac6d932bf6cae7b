//! Soft-deleted streams, undeletes and erasures: a random walk beside a model that has a list of streams, and knows no
//! stored names.

use std::collections::BTreeMap;

use bytes::Bytes;
use ursula_common::packs::PackRef;
use ursula_common::selection::Part;
use ursula_common::verb::{Append, BucketChange, ConfigureBucket, Create, Incarnation, Lifetime, Op, PurgeStep, Reply};
use ursula_common::{Error, GroupId, Millis, StreamId, StreamKey};

use super::dice::{Dice, run_walks};
use super::world::*;
use crate::{State, merge_metadata};

const NAMES: [&str; 5] = ["a-name", "a-name/1", "a-name-2", "b-name", "b-name-2"];
const GROUPS: [GroupId; 2] = [GroupId(1), GroupId(2)];

#[derive(Debug, Clone, Copy, PartialEq)]
enum Life {
    Live,
    /// Since this time.
    Kept(Millis),
    /// It ended while it had forks, and perhaps its name.
    Held {
        has_name: bool,
    },
    /// Its source, if it has one, does not know that yet.
    Releasing,
    Gone,
}

struct Stream {
    name: &'static str,
    id: StreamId,
    life: Life,
    text: String,
    source: Option<usize>,
    snapshot: Option<u64>,
}

struct Walk {
    world: World,
    dice: Dice,
    keep: Option<u32>,
    streams: Vec<Stream>,
    /// The metadata of the objects of each group, oldest first.
    objects: BTreeMap<GroupId, Vec<Bytes>>,
    uploads: u64,
}

fn configure(keep: Option<u32>) -> Op {
    let change = BucketChange { keep_deleted: Some(keep), ..BucketChange::default() };
    Op::ConfigureBucket(ConfigureBucket { bucket: bucket("default"), create: None, change })
}

fn keeping(seconds: u32) -> World {
    keeping_in(World::new(), seconds)
}

fn keeping_in(mut world: World, seconds: u32) -> World {
    world.apply(GroupId::META, Op::EnableBucketSettings, None);
    world.run(configure(Some(seconds))).expect("changed");
    world
}

impl Walk {
    fn new(seed: u64) -> Walk {
        let mut world = keeping_in(World::with_tables(seed), 5);
        GROUPS.into_iter().for_each(|group| drop(world.apply(group, Op::EnableOffload, None)));
        Walk { world, dice: Dice(seed), keep: Some(5), streams: Vec::new(), objects: BTreeMap::new(), uploads: 0 }
    }

    fn live(&self, name: &str) -> Option<usize> {
        self.streams.iter().position(|stream| stream.name == name && stream.life == Life::Live)
    }

    fn is_taken(&self, name: &str) -> bool {
        let has_name = |stream: &Stream| matches!(stream.life, Life::Live | Life::Held { has_name: true });
        self.streams.iter().any(|stream| stream.name == name && has_name(stream))
    }

    fn has_forks(&self, source: usize) -> bool {
        self.streams.iter().any(|stream| stream.source == Some(source) && stream.life != Life::Gone)
    }

    fn end(&mut self, index: usize) {
        let has_name = self.streams[index].life == Life::Live;
        self.streams[index].life = if self.has_forks(index) { Life::Held { has_name } } else { Life::Releasing };
    }

    /// Delivers the releases of forks, which are in flight until then.
    fn settle(&mut self) {
        self.world.settle();
        for index in (0..self.streams.len()).rev() {
            let life = self.streams[index].life;
            if life == Life::Releasing || matches!(life, Life::Held { .. }) && !self.has_forks(index) {
                self.streams[index].life = Life::Gone;
            }
        }
    }

    fn expire(&mut self) {
        for group in GROUPS {
            while !self.world.state(group).maintenance.reschedules.is_empty() {
                self.world.apply(group, Op::Maintenance(2), None);
            }
            self.world.apply(group, Op::Expire, None);
            while self.world.state(group).next_expiry().is_some_and(|at| at <= self.world.now) {
                self.world.apply(group, Op::Expire, None);
            }
        }
        let end = u64::from(self.keep.unwrap_or(0)) * 1000;
        for index in 0..self.streams.len() {
            if matches!(self.streams[index].life, Life::Kept(at) if at.0 + end <= self.world.now.0) {
                self.end(index);
            }
        }
    }

    fn create(&mut self, name: &'static str, source: Option<usize>) {
        if source.is_some() {
            self.settle();
        }
        let op = match source.map(|source| &self.streams[source]) {
            Some(Stream { name: source, life: Life::Live, .. }) => fork(name, source),
            // What an undelete under another name does.
            Some(Stream { name: source, id, life: Life::Kept(_), .. }) => {
                let mut op = fork(name, source);
                op.fork.iter_mut().for_each(|fork| fork.source = key(source).soft_deleted(*id));
                op
            }
            Some(_) => return,
            None => create(name),
        };
        let outcome = self.world.run(Create { numbered: true, ..op });
        let is_new = matches!(&outcome, Ok(Reply::Created(it)) if it.new);
        assert_eq!(is_new, !self.is_taken(name), "{name}: {outcome:?}");
        if is_new {
            let (id, text) =
                (self.world.info(name).expect("it is new").id, source.map(|it| self.streams[it].text.clone()));
            self.streams.push(Stream {
                name,
                id,
                life: Life::Live,
                text: text.unwrap_or_default(),
                source,
                snapshot: None,
            });
        }
    }

    fn incarnation(&self, index: usize) -> Incarnation {
        Incarnation { key: key(self.streams[index].name), id: self.streams[index].id }
    }

    fn undelete(&mut self, index: usize) {
        let expected = match self.streams[index].life {
            Life::Live => Ok(false),
            Life::Kept(_) if self.is_taken(self.streams[index].name) => Err(Error::NameInUse),
            Life::Kept(_) => Ok(true),
            _ => Err(Error::NotKept),
        };
        let outcome = self.world.run(Op::Undelete(self.incarnation(index)));
        assert_eq!(outcome.map(|reply| matches!(reply, Reply::Created(it) if it.new)), expected);
        if expected.is_ok() {
            self.streams[index].life = Life::Live;
        }
    }

    fn erase(&mut self, index: usize) {
        let expected = match self.streams[index].life {
            Life::Releasing | Life::Gone => Err(Error::StreamNotFound),
            _ if self.has_forks(index) => Err(Error::HasForks),
            _ => Ok(Reply::Done),
        };
        assert_eq!(self.world.run(Op::Erase(self.incarnation(index))), expected);
        if expected.is_ok() {
            self.streams[index].life = Life::Releasing;
        }
    }

    fn publish(&mut self, index: usize) {
        let name = self.streams[index].name;
        self.world.run(append(name, "s")).expect("appended");
        self.streams[index].text.push('s');
        self.uploads += 1;
        self.world.run(upload(name, self.uploads, "state")).expect("uploaded");
        // Other uploads are never published.
        if self.dice.chance(70) {
            let tail = self.world.info(name).expect("it is live").tail;
            self.world.run(publish(name, tail.0, self.uploads, 5)).expect("published");
            self.streams[index].snapshot = Some(self.uploads);
        }
    }

    /// Commits a pack with some streams. Returns whether anything was waiting.
    fn pack(&mut self, group: GroupId) -> bool {
        let streams_max = 1 + self.dice.below(4) as usize;
        let Some(plan) = self.world.state(group).view().plan_pack(1 << 20, streams_max) else { return false };
        // Streams are renamed while the pack is stored.
        if self.dice.chance(30) && !self.streams.is_empty() {
            self.rename();
        }
        let ends: Vec<_> = plan.streams.iter().map(|planned| planned.end).collect();
        let pack = PackRef { first: plan.pack, last: plan.pack, nonce: 1, bytes: 1, hash: [7; 32] };
        self.world.apply(group, Op::CommitPack(Box::new(plan.commit(pack, &ends))), None);
        self.objects.entry(group).or_default().push(plan.metadata.into());
        true
    }

    fn merge(&mut self, group: GroupId) {
        let objects = self.objects.entry(group).or_default();
        let first = self.dice.below(objects.len() as u64 + 1) as usize;
        let run = first..objects.len().min(first + 1 + self.dice.below(4) as usize);
        if !run.is_empty() {
            let merged = merge_metadata(objects[run.clone()].to_vec(), |_| true, |_| first > 0).expect("metadata");
            drop(objects.splice(run, [merged.into()]));
        }
    }

    /// Once nothing waits, the objects have each stream under its stored name.
    fn compare_objects(&mut self, group: GroupId) {
        while self.pack(group) {}
        let stored = merge_metadata(self.objects[&group].clone(), |_| true, |_| false).expect("metadata");
        let names = |state: &State| -> Vec<(StreamKey, StreamId)> {
            state.all_streams().map(|(key, stream)| (key, stream.id)).collect()
        };
        assert_eq!(names(&State::decode(stored.into()).expect("a state")), names(self.world.state(group)));
    }

    /// One of the later streams, which are less often gone.
    fn pick(&mut self) -> usize {
        self.streams.len() - 1 - self.dice.below(self.streams.len().min(12) as u64) as usize
    }

    fn rename(&mut self) {
        let index = self.pick();
        if self.streams[index].life != Life::Live {
            return self.undelete(index);
        }
        assert_eq!(self.world.run(delete(self.streams[index].name)), Ok(Reply::Done));
        match self.keep {
            Some(_) => self.streams[index].life = Life::Kept(self.world.now),
            None => self.end(index),
        }
    }

    fn step(&mut self) {
        let (name, group) = (self.dice.pick(&NAMES), self.dice.pick(&GROUPS));
        let index = (!self.streams.is_empty()).then(|| self.pick());
        match (self.dice.below(100), index, self.live(name)) {
            (0..15, ..) | (_, None, _) => self.create(name, None),
            (15..23, source, _) => self.create(name, source),
            (23..30, _, Some(index)) => {
                self.world.run(append(name, "x")).expect("appended");
                self.streams[index].text.push('x');
            }
            (30..38, _, Some(index)) => self.publish(index),
            (23..62, ..) => self.rename(),
            (62..70, Some(index), _) => self.erase(index),
            (70, ..) if self.streams.len() > 20 => drop(self.world.apply(group, Op::Maintenance(2), None)),
            (70..75, ..) => self.settle(),
            (75..80, ..) => {
                self.world.pass(self.dice.below(3000) as f64 / 1000.0);
                self.expire();
            }
            (80..82, ..) => {
                self.keep = self.dice.pick(&[None, Some(2), Some(5), Some(60)]);
                self.world.run(configure(self.keep)).expect("changed");
                self.expire();
                self.settle();
            }
            (82..85, ..) => {
                let state = &mut self.world.groups[group.0 as usize];
                *state = State::decode(state.view().encode().into()).expect("a snapshot is read");
            }
            (85..93, ..) => drop(self.pack(group)),
            (93..98, ..) => self.merge(group),
            _ => self.compare_objects(group),
        }
        self.compare();
    }

    fn compare(&self) {
        let now = self.world.now;
        for name in NAMES {
            let (state, live) = (self.world.state(home(&key(name))), self.live(name).map(|index| &self.streams[index]));
            let missing = if self.is_taken(name) { Error::StreamGone } else { Error::StreamNotFound };
            assert_eq!(self.world.read(name), live.map(|stream| stream.text.clone()).ok_or(missing), "{name}");
            let newest = state.view().snapshots(&key(name), now).unwrap_or_default().pop().map(|(info, _)| info.upload);
            assert_eq!(newest, live.and_then(|stream| stream.snapshot), "{name}");
            assert!(newest.is_none_or(|upload| state.stream(&key(name).companion(upload)).is_some()));

            let query = stored_query(Part::name(name), true);
            let listed = state.view().list_stored(&query, now).expect("a list").streams.into_iter();
            let listed: Vec<_> = listed.filter_map(|it| Some((it.info.id, Life::Kept(it.deletion?.at)))).collect();
            let kept = self.streams.iter().filter(|it| it.name == name && matches!(it.life, Life::Kept(_)));
            assert_eq!(listed, kept.map(|stream| (stream.id, stream.life)).collect::<Vec<_>>(), "{name}");
        }
    }

    /// After everything is erased, a mark leaves no name in any state, and a merge none in the objects.
    fn finish(mut self) {
        for index in (0..self.streams.len()).rev() {
            self.erase(index);
            self.settle();
        }
        assert!(self.world.buffers.is_empty(), "the bytes of a stream or a snapshot stay");
        for group in GROUPS {
            self.world.apply(group, Op::Purge(PurgeStep::Mark(START)), None);
            self.compare_objects(group);
            let merged = merge_metadata(self.objects[&group].clone(), |_| true, |_| false).expect("metadata");
            for bytes in [self.world.state(group).view().encode(), merged] {
                assert!(!String::from_utf8_lossy(&bytes).contains("-name"));
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn kept_streams_match_the_model() {
    const COMMANDS_EACH: u64 = 2000;
    run_walks(COMMANDS_EACH, |seed| {
        let mut walk = Walk::new(seed);
        // Each step has several commands, and reads everything.
        (0..COMMANDS_EACH / 4).for_each(|_| walk.step());
        walk.finish();
    });
}

#[test]
fn a_sliding_lifetime_pauses_and_a_fixed_one_does_not() {
    let mut world = keeping(100);
    let until = Lifetime::ExpiresAt { text: "soon".into(), at: Millis(START.0 + 10_000) };
    let [sliding, fixed] = [("a", Lifetime::Ttl(10)), ("a2", until)].map(|(name, lifetime)| {
        world.run(Create { lifetime, ..create(name) }).expect("created");
        let id = world.info(name).expect("it exists").id;
        world.run(delete(name)).expect("deleted");
        Op::Undelete(Incarnation { key: key(name), id })
    });
    world.pass(50.0);
    assert_eq!((world.run(sliding.clone()), world.run(fixed)), (created(true, 0), Err(Error::NotKept)));
    world.pass(9.0);
    assert!(world.info("a").is_ok());
    world.pass(1.0);
    assert_eq!(world.run(sliding), Err(Error::NotKept), "a stream that expires is not kept");
}

#[test]
fn a_producer_continues_after_an_undelete() {
    let mut world = keeping(100);
    world.run(create("a")).expect("created");
    let first = || Append { producer: by("p", 0, 0), ..append("a", "x") };
    assert_eq!(world.run(first()), produced(1, 0, 0));
    let id = world.info("a").expect("it exists").id;
    world.run(delete("a")).expect("deleted");
    assert_eq!(world.run(first()), Err(Error::StreamNotFound));
    world.run(Op::Undelete(Incarnation { key: key("a"), id })).expect("undeleted");
    assert_eq!(world.run(first()), repeated(1, 0, 0));
}
