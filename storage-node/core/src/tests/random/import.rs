//! At the end of the walk, when everything is offloaded, its streams are imported into the groups of another
//! cluster: by attempts that are given up, and in pieces that arrive repeatedly, too late and too early. In the
//! end all streams must be there unchanged, and refused ops must have changed nothing.

use ursula_common::packs::PackRef;
use ursula_common::placement::SlotTable;
use ursula_common::verb::{Ack, BucketStep, EndImport, Import, ImportRun};

use super::packs::plain;
use super::*;
use crate::offload::StreamOffload;
use crate::retained::Retained;
use crate::stream::{ForkStart, Stream};
use crate::{StreamMetadata, encode_stream_metadata};

/// Higher than any id of the walk.
const FIRST: u64 = 1 << 30;
const DONE: Answer = Answer::Done(Ok(Reply::Done));
const MALFORMED: Answer = Answer::Done(Err(Error::Malformed));

/// The new id of each stream of the walk.
type Ids = BTreeMap<(StreamKey, StreamId), StreamId>;

/// A group of the new cluster, and what it must have by now.
struct Target {
    state: State,
    run: ImportRun,
    /// Number of packs from before the import, and of packs from this attempt.
    had: u64,
    packs: u64,
    known: BTreeSet<StreamId>,
    /// Ids from here on are free.
    next: u64,
}

/// A step of an import.
#[derive(Clone)]
struct Piece {
    packs: Vec<PackRef>,
    images: Vec<StreamMetadata>,
}

impl Walk {
    pub(super) fn import(&mut self) {
        let mut old = Vec::new();
        for group in [1, 2].map(GroupId) {
            self.apply(group, Op::EnableOffload, None);
            self.settle(group);
            old.extend(self.store.images(group));
        }
        let groups = 1 + self.dice.below(3) as u32;
        let slots = SlotTable::spread(groups);
        let (ids, mut new) = renamed(&old, &slots);
        let next_stream = StreamId(FIRST + old.len() as u64 + self.dice.below(10));
        for group in (1..=groups).map(GroupId) {
            let had = self.dice.below(2);
            let images = new.remove(&group).unwrap_or_default();
            let mut target = Target::new(group, groups, had, self.world.now);
            for number in 0..self.dice.below(3) {
                self.try_import(&mut target, &images, number);
            }
            let pieces = self.begin(&mut target, &images, 10);
            self.finish_import(&mut target, &pieces, next_stream);
            let end = EndImport { run: target.run, streams: images.len() as u64, next_stream };
            assert_eq!(target.apply(Op::EndImport(end)), DONE);
            self.after_the_end(&mut target, &pieces, end);
            assert!(target.state.next_stream >= next_stream.0 && target.state.stream_count == images.len());
            assert_eq!(target.state.offload_lag().map(|packing| packing.next), Some(had + target.packs + 1));
            for image in pieces.iter().flat_map(|piece| &piece.images) {
                let found = target.state.stream(image.key()).expect("it was taken in");
                let is_new = found.touched == self.world.now;
                assert!(is_new || image.key().name.is_companion(), "its time to live begins anew");
                let expected = self.expected(image, &ids);
                assert_eq!(plain(&found), plain(&expected), "{}", image.key());
            }
        }
    }

    /// Begins an attempt, and prepares its pieces.
    fn begin(&mut self, target: &mut Target, images: &[StreamMetadata], attempt: u64) -> Vec<Piece> {
        target.begin(attempt);
        for (number, bucket) in self.meta.keys().enumerate() {
            let step = BucketStep {
                bucket: super::bucket(bucket),
                order: number as u64 + 1,
                ack: Ack::Quorum,
                keep_deleted: None,
                default_ttl: None,
            };
            assert_eq!(target.apply(Op::InstallBucket(step)), DONE);
        }
        let packs = 1 + self.dice.below(4);
        let pack =
            |number| PackRef { first: number, last: number, nonce: 100 * attempt + number, bytes: 1, hash: [7; 32] };
        let packs: Vec<PackRef> = (target.had + 1..=target.had + packs).map(pack).collect();
        let place = |mut image: StreamMetadata| {
            let newest = packs[self.dice.below(packs.len() as u64) as usize].last;
            image.relocate(image.id(), if image.start() < image.tail() { newest } else { 0 });
            image
        };
        let mut images: Vec<StreamMetadata> = images.iter().cloned().map(place).collect();
        let mut pieces: Vec<Piece> =
            packs.chunks(2).map(|packs| Piece { packs: packs.to_vec(), images: Vec::new() }).collect();
        while !images.is_empty() {
            let some = (1 + self.dice.below(4) as usize).min(images.len());
            pieces.push(Piece { packs: Vec::new(), images: images.drain(..some).collect() });
        }
        pieces
    }

    /// An attempt whose pieces arrive at random.
    fn try_import(&mut self, target: &mut Target, images: &[StreamMetadata], attempt: u64) {
        let pieces = self.begin(target, images, attempt);
        for _ in 0..self.dice.below(2 * pieces.len() as u64) {
            let run = ImportRun { attempt: attempt.saturating_sub(self.dice.below(2)), ..target.run };
            target.take(run, &self.dice.pick(&pieces));
        }
    }

    /// An attempt whose pieces all arrive in the end, some of them repeatedly.
    fn finish_import(&mut self, target: &mut Target, pieces: &[Piece], next_stream: StreamId) {
        for (number, piece) in pieces.iter().enumerate() {
            if number > 0 && self.dice.chance(40) {
                target.take(target.run, &self.dice.pick(&pieces[..number]));
            }
            if self.dice.chance(20) {
                target.take(ImportRun { attempt: 0, ..target.run }, &self.dice.pick(pieces));
            }
            if self.dice.chance(20) {
                let streams = target.known.len() as u64 + 1;
                let end = EndImport { run: target.run, streams, next_stream };
                assert_eq!(target.unchanged(Op::EndImport(end)), MALFORMED, "not everything is there");
            }
            target.take(target.run, piece);
        }
    }

    /// A repeated op changes nothing.
    fn after_the_end(&mut self, target: &mut Target, pieces: &[Piece], end: EndImport) {
        let again = ImportRun { attempt: self.dice.below(20), ..target.run };
        assert_eq!(target.unchanged(Op::BeginImport(again)), DONE);
        assert_eq!(target.unchanged(Op::EndImport(end)), DONE);
        assert!(is_refused(&target.unchanged(target.op(target.run, &self.dice.pick(pieces)))));
        let other = ImportRun { import: 6, attempt: 30 };
        assert!(is_refused(&target.unchanged(Op::BeginImport(other))), "it has, or had, streams");
    }

    /// The expected state of a stream of the walk under its new id.
    fn expected(&self, image: &StreamMetadata, ids: &Ids) -> Stream {
        let key = image.key();
        let mut stream = self.world.state(home(key)).stream(key).expect("it is still there").into_owned();
        stream.id = image.id();
        let found = image.offload_watermark().map_or(0, |offloaded| offloaded.pack);
        stream.offload = Some(Box::new(StreamOffload {
            end: stream.tail,
            pack: found,
            ticket: 0,
            changed: 0,
            footprint: Some(Default::default()),
        }));
        let Some(rare) = &mut stream.rare else { return stream };
        if let Some(link) = &mut rare.fork {
            link.source_id = ids[&(link.source.clone(), link.source_id)];
        }
        let start = |((fork, id), start): (&(StreamKey, StreamId), &ForkStart)| {
            let known = self.world.state(home(fork)).stream(fork).expect("a fork of it");
            // The forks of a fork may need more than its readers.
            let needed = known.retained().map_or(known.tail.first(), Retained::floor);
            let from = needed.min(start.anchor);
            ((fork.clone(), ids[&(fork.clone(), *id)]), ForkStart { from, ..*start })
        };
        rare.forks = rare.forks.iter().map(start).collect();
        if let Some(retained) = &mut rare.retained {
            retained.set_needs(rare.forks.values().filter_map(ForkStart::needs));
        }
        stream
    }
}

impl Target {
    fn new(group: GroupId, groups: u32, had: u64, now: ursula_common::Millis) -> Target {
        let mut state = State::new(group, groups);
        state.now = now;
        if had > 0 {
            let mut apply = |op| state.apply(Command { at: now, origin: None, op }, &mut Vec::new()).expect("applied");
            assert_eq!(apply(Op::EnableOffload), DONE);
            let plan = state.view().plan_pack(1, 1).expect("the group itself");
            let own = PackRef { first: 1, last: 1, nonce: 1, bytes: 1, hash: [7; 32] };
            let op = Op::CommitPack(Box::new(plan.commit(own, &[])));
            assert_eq!(state.apply(Command { at: now, origin: None, op }, &mut Vec::new()).expect("applied"), DONE);
        }
        let run = ImportRun { import: 5, attempt: u64::MAX };
        Target { state, run, had, packs: 0, known: BTreeSet::new(), next: 1 }
    }

    fn apply(&mut self, op: Op) -> Answer {
        let command = Command { at: self.state.now, origin: None, op };
        let answer = self.state.apply(command, &mut Vec::new()).expect("applied");
        self.state.view().check();
        let bytes = self.state.view().encode();
        self.state = State::decode(bytes.clone().into()).expect("a snapshot is read");
        assert!(self.state.view().encode() == bytes, "a snapshot holds everything");
        answer
    }

    fn unchanged(&mut self, op: Op) -> Answer {
        let before = self.state.view().encode();
        let answer = self.apply(op);
        assert!(self.state.view().encode() == before, "{answer:?} changes nothing");
        answer
    }

    fn begin(&mut self, attempt: u64) {
        self.run.attempt = attempt;
        (self.packs, self.next) = (0, 1);
        self.known.clear();
        let answer = self.apply(Op::BeginImport(self.run));
        assert!(
            matches!(answer, Answer::Done(Ok(Reply::ImportBegun { newest, .. })) if newest.is_some() == (self.had > 0))
        );
        assert_eq!(self.state.stream_count, 0, "what an attempt before brought is forgotten");
    }

    fn op(&self, run: ImportRun, piece: &Piece) -> Op {
        let Piece { packs, images } = piece;
        let records = match images.last() {
            None => Vec::new(),
            Some(last) => encode_stream_metadata(
                self.state.group,
                self.state.data_groups,
                StreamId(last.id().0 + 1),
                images,
                None,
            ),
        };
        Op::Import(Box::new(Import { run, packs: packs.clone(), records: records.into() }))
    }

    /// Imports a piece. The group accepts it if it belongs to this attempt, its packs are the next ones, and
    /// its streams exist already or come after all that do.
    fn take(&mut self, run: ImportRun, piece: &Piece) {
        let op = self.op(run, piece);
        let newest = self.had + self.packs;
        let new: Vec<u64> = piece.packs.iter().map(|pack| pack.last).filter(|pack| *pack > newest).collect();
        let follow = new.first().is_none_or(|first| *first == newest + 1);
        let last = new.last().copied().unwrap_or(newest);
        let fits = |image: &StreamMetadata| {
            let is_free = self.known.contains(&image.id()) || image.id().0 >= self.next;
            is_free && image.offload_watermark().is_none_or(|offloaded| offloaded.pack <= last)
        };
        if run != self.run {
            assert!(is_refused(&self.unchanged(op)), "another attempt has begun since");
        } else if !follow || !piece.images.iter().all(fits) {
            assert_eq!(self.unchanged(op), MALFORMED);
        } else if new.is_empty() && piece.images.iter().all(|image| self.known.contains(&image.id())) {
            assert_eq!(self.unchanged(op), DONE);
        } else {
            assert_eq!(self.apply(op), DONE);
            self.packs += new.len() as u64;
            self.known.extend(piece.images.iter().map(StreamMetadata::id));
            self.next = self.known.last().map_or(1, |last| last.0 + 1);
        }
    }
}

fn is_refused(answer: &Answer) -> bool {
    matches!(answer, Answer::Done(Err(Error::ClusterRefused { .. })))
}

/// The streams under new ids, in their order, by new group.
fn renamed(old: &[StreamMetadata], slots: &SlotTable) -> (Ids, BTreeMap<GroupId, Vec<StreamMetadata>>) {
    let new_id = |(number, image): (usize, &StreamMetadata)| {
        ((image.key().clone(), image.id()), StreamId(FIRST + number as u64))
    };
    let ids: Ids = old.iter().enumerate().map(new_id).collect();
    let id = |image: &StreamMetadata| ids[&(image.key().clone(), image.id())];
    let mut groups: BTreeMap<GroupId, Vec<StreamMetadata>> = BTreeMap::new();
    for image in old {
        let mut new = image.clone();
        if let Some(link) = image.fork() {
            new.set_source(ids[&(link.source.clone(), link.source_id)]);
        }
        let is_fork = |fork: &&StreamMetadata| {
            fork.fork().is_some_and(|link| (&link.source, link.source_id) == (image.key(), image.id()))
        };
        new.set_forks(old.iter().filter(is_fork).map(|fork| (id(fork), fork.clone())));
        new.relocate(id(image), 0);
        groups.entry(slots.group_of(image.key())).or_default().push(new);
    }
    (ids, groups)
}
