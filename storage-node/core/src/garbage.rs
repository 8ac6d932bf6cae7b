//! The index of garbage: which packs may still have removed streams and trimmed bytes, by the fingerprints of their names.
//! Erasures and garbage collection read only those packs. Must never lack a pack, and must stay small: when it is full,
//! streams share the entry of their folder or bucket.
//!
//! Reading the pack indexes of all objects would take hours in a store of terabytes, and a Bloom filter in each object would cost
//! a request for each. A fingerprint can confirm the guess of a name, so it is in no pack, and leaves the state when its purge
//! ends.

use std::ops::Bound;
use std::sync::Arc;

use ursula_common::verb::{GarbageStep, Reply};
use ursula_common::{
    BucketName, Error, Fingerprint, Fingerprints, InternalKind, Millis, Offset, PackSet, SharedMap, StreamKey,
};

use crate::stream::Stream;
use crate::{State, StorePurge};

/// The most ranges of a footprint. A chat gets one for each visit.
pub const FOOTPRINT_RANGES_MAX: usize = if cfg!(test) { 2 } else { 16 };
/// The most ranges of an entry.
const ENTRY_RANGES_MAX: usize = if cfg!(test) { 3 } else { 64 };
/// The most ranges of a set that concerns the whole group.
pub const GROUP_RANGES_MAX: usize = 4096;

/// The limits of the index are multiples of this number of entries.
const ENTRIES: usize = if cfg!(test) { 2 } else { 16 << 10 };
/// Streams expire in bulk, and with their neighbours in packs. So they leave most entries to deleted streams.
const EXPIRED_ENTRIES_MAX: usize = ENTRIES;
const NAME_ENTRIES_MAX: usize = 4 * ENTRIES;
const FOLDER_ENTRIES_MAX: usize = 5 * ENTRIES;
/// Beyond this, there is only the entry for everything.
const BUCKET_ENTRIES_MAX: usize = 6 * ENTRIES;

/// Garbage under this fingerprint may belong to any erasure, although its own names do not show that. So the next one removes it.
/// No name has it.
pub(crate) fn doubtful() -> Fingerprint {
    Fingerprint::from_hashes(&[Fingerprint::NAMELESS.hashes()[0] + 1]).expect("invariant: it is one hash")
}

type Entries = SharedMap<Fingerprint, PackSet>;

/// The index of one group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GarbageIndex {
    /// A stream in packs that has no footprint may be in all packs up to this one.
    pub(crate) untracked: u64,
    /// The number of rounds of garbage collection that have ended.
    pub(crate) rounds: u64,
    /// What was noted before the last round ended. Only this is known to the next round from its beginning.
    pub(crate) old: Entries,
    pub(crate) new: Entries,
    /// What the running purge erases.
    pub(crate) erased: Fingerprints,
    /// The entries that it covers, and the packs in doubt. They have left the index.
    pub(crate) selected: Entries,
    /// The packs that earlier purges could not rewrite. Each purge tries to remove all their garbage.
    pub(crate) postponed: PackSet,
    /// The last purge that has postponed a pack for its own names.
    pub(crate) postponed_by: Millis,
}

/// Where the bytes of a stream are that its next trim can remove.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TrimBound {
    /// No earlier pack has needed bytes.
    pub(crate) pack: u64,
    /// The next bound: the bytes from this offset on are in this pack or in later ones.
    pub(crate) next: (Offset, u64),
}

impl GarbageIndex {
    /// The number of its entries.
    pub fn entries(&self) -> usize {
        self.old.len() + self.new.len()
    }

    /// The number of rounds of garbage collection that have ended.
    pub fn rounds(&self) -> u64 {
        self.rounds
    }

    /// What the running purge erases.
    pub fn erased(&self) -> &Fingerprints {
        &self.erased
    }

    /// The packs from which the running purge must remove all garbage.
    pub fn doubtful(&self) -> PackSet {
        self.selected.get(&doubtful()).map_or_else(|| self.postponed.clone(), |packs| packs.union(&self.postponed))
    }

    /// The packs that earlier purges could not rewrite.
    pub fn postponed(&self) -> &PackSet {
        &self.postponed
    }

    /// The last purge whose own requests wait for one of them; 0 if there are none.
    pub fn postponed_by(&self) -> Millis {
        self.postponed_by
    }

    /// The packs that may have any garbage.
    pub fn packs(&self) -> PackSet {
        self.packs_of(&Fingerprints::everything())
    }

    /// The packs that may have garbage of these names, and those that the running purge has selected.
    pub fn packs_of(&self, names: &Fingerprints) -> PackSet {
        let mut ranges = Vec::from_iter(self.selected.values().flat_map(PackSet::ranges));

        for entries in [&self.old, &self.new] {
            for name in names.iter() {
                let shared = name.ancestors().filter_map(|ancestor| entries.get(&ancestor));
                let own = covered(entries, name).map(|(_, packs)| packs);
                ranges.extend(shared.chain(own).flat_map(PackSet::ranges));
            }
        }
        ranges.into_iter().collect()
    }

    /// The packs that have or had a stream, as far as they are committed.
    pub(crate) fn footprint(&self, stream: &Stream) -> PackSet {
        match stream.offload.as_ref().and_then(|offload| offload.footprint.as_deref()) {
            Some(known) if known.is_empty() => PackSet::of(1..=self.untracked),
            known => known.cloned().unwrap_or_default(),
        }
    }

    /// The same with the next pack, if that is being made and may have the stream.
    fn footprint_so_far(&self, stream: &Stream, next: u64) -> PackSet {
        let is_queued = stream.offload.as_ref().is_some_and(|offload| offload.ticket > 0);
        self.footprint(stream).ranges().chain(is_queued.then_some(next..=next)).collect()
    }

    /// The footprint of a stream after more packs.
    pub(crate) fn footprint_with(&self, stream: &Stream, more: &PackSet) -> Arc<PackSet> {
        Arc::new(self.footprint(stream).union(more).limited(FOOTPRINT_RANGES_MAX))
    }

    /// Notes garbage that no erasure needs to find: its stream still exists, or it has no text.
    pub(crate) fn note_nameless(&mut self, packs: &PackSet) {
        add(&mut self.new, Fingerprint::NAMELESS, packs);
    }

    /// Notes that `pack` records a higher floor of a stream. Earlier packs have its bytes up to `end`.
    pub(crate) fn note_trim(
        &mut self,
        key: &StreamKey,
        stream: &mut Stream,
        floor: Offset,
        (end, pack): (Offset, u64),
    ) {
        let (footprint, tail) = (self.footprint(stream), stream.tail);
        let Some(retained) = stream.rare.as_mut().and_then(|rare| rare.retained.as_mut()) else { return };
        let bound = &mut retained.trim_bound;
        let packs = footprint.intersection(&PackSet::of(bound.pack..=pack));

        if floor >= end {
            *bound = TrimBound { pack, next: (tail, pack + 1) };
        } else if floor >= bound.next.0 {
            *bound = TrimBound { pack: bound.next.1, next: (tail, pack + 1) };
        }

        // The log of a subscription has the names of other streams.
        match InternalKind::of(&key.name) {
            Some(InternalKind::Subscription) => self.note(Fingerprint::of(key), &packs, NAME_ENTRIES_MAX),
            Some(_) | None => self.note_nameless(&packs),
        }
    }

    /// Keeps the garbage of a deleted bucket for the next erasure in any bucket.
    pub(crate) fn note_deleted_bucket(&mut self, bucket: &BucketName) {
        let own = all_packs(&self.take([Fingerprint::of_bucket(bucket)]));
        let shared = [&self.old, &self.new].into_iter().filter_map(|entries| entries.get(&Fingerprint::EVERYTHING));

        let packs = shared.fold(own, |packs, more| packs.union(more));
        add(&mut self.new, doubtful(), &packs);
    }

    /// Forgets the purge, whose objects are rewritten.
    pub(crate) fn end_purge(&mut self) {
        (self.erased, self.selected) = Default::default();
    }

    /// Adds packs to the entry of a name if the index has fewer than `entries_max`, and else to a shared one.
    fn note(&mut self, name: Fingerprint, packs: &PackSet, entries_max: usize) {
        let choices =
            [(name, entries_max), (name.shortened(2), FOLDER_ENTRIES_MAX), (name.shortened(1), BUCKET_ENTRIES_MAX)];
        let fits = |(choice, limit): &(Fingerprint, usize)| self.entries() < *limit || self.new.contains_key(choice);

        let choice = choices.into_iter().find(fits).map_or(Fingerprint::EVERYTHING, |(choice, _)| choice);
        add(&mut self.new, choice, packs);
    }

    /// Removes the entries that these names cover, and returns them.
    fn take(&mut self, names: impl IntoIterator<Item = Fingerprint>) -> Vec<(Fingerprint, PackSet)> {
        let mut taken = Vec::new();

        for name in names {
            for entries in [&mut self.old, &mut self.new] {
                let keys: Vec<Fingerprint> = covered(entries, name).map(|(key, _)| *key).collect();
                taken.extend(keys.into_iter().filter_map(|key| Some((key, entries.remove(&key)?))));
            }
        }
        taken
    }

    pub(crate) fn select(&mut self) {
        let names = Vec::from_iter(self.erased.iter().chain([doubtful()]));
        let taken = self.take(names);

        for (name, packs) in &taken {
            add(&mut self.selected, *name, packs);
        }

        // They may have records of removals, which only a round drops.
        self.note_nameless(&all_packs(&taken).limited(GROUP_RANGES_MAX));
    }

    /// Leaves packs to later purges. Their entries return, so that a later erasure of the same names waits for them, too.
    fn postpone(&mut self, purge: Millis, packs: PackSet) {
        if packs.is_empty() {
            self.postponed_by = Millis(0);
        } else if self.postponed.is_empty() || !self.packs_of(&self.erased).intersection(&packs).is_empty() {
            self.postponed_by = purge;
        }

        for (name, selected) in self.selected.clone().iter() {
            let left = selected.intersection(&packs);
            match *name == doubtful() {
                true => add(&mut self.new, *name, &left),
                false => self.note(*name, &left, NAME_ENTRIES_MAX),
            }
        }
        self.postponed = packs;
    }

    fn end_round(&mut self, left: &PackSet) {
        let narrowed = self.old.iter().map(|(name, packs)| (*name, packs.intersection(left).limited(ENTRY_RANGES_MAX)));
        self.old = narrowed.filter(|(_, packs)| !packs.is_empty()).collect();

        for (name, packs) in std::mem::take(&mut self.new).iter() {
            add(&mut self.old, *name, packs);
        }
        self.rounds += 1;
    }
}

impl State {
    /// The index of garbage; `None` until a leader has begun it.
    pub fn garbage_index(&self) -> Option<&GarbageIndex> {
        self.packs.as_ref()?.garbage.as_ref()
    }

    pub(crate) fn garbage_index_mut(&mut self) -> Option<&mut GarbageIndex> {
        self.packs.as_mut()?.garbage.as_mut()
    }

    /// The index, which begins now if there is none. All packs so far may then have any garbage.
    pub(crate) fn begun_garbage_index(&mut self) -> Option<&mut GarbageIndex> {
        let is_purging = self.purge.store == StorePurge::Rewrite;
        let had_streams = !self.is_new() && !self.is_importing();
        let packs = self.packs.as_mut()?;
        let next = packs.catalogue.next();

        Some(packs.garbage.get_or_insert_with(|| {
            let mut index = GarbageIndex { untracked: next, ..GarbageIndex::default() };
            add(&mut index.old, doubtful(), &PackSet::of(1..=next - 1));

            // A pack that is being made may have streams that were removed meanwhile.
            if had_streams {
                add(&mut index.old, Fingerprint::EVERYTHING, &PackSet::of(next..=next));
            }

            index.erased.extend(is_purging.then_some(Fingerprint::EVERYTHING));
            index
        }))
    }

    /// Notes where a removed stream has been. `heir` is the stream of a removed snapshot, whose erasure then finds it.
    pub(crate) fn note_removal(&mut self, key: &StreamKey, stream: &Stream, heir: Option<&StreamKey>) {
        let Some((index, catalogue)) = self.garbage_index().zip(self.catalogue()) else { return };
        let packs = index.footprint_so_far(stream, catalogue.next());

        let is_inherited = heir.is_some_and(|heir| self.add_to_footprint(heir, &packs));
        let has_expired = !key.name.is_soft_deleted() && stream.due(self.now, self.skew);
        let entries_max = if has_expired { EXPIRED_ENTRIES_MAX } else { NAME_ENTRIES_MAX };
        let Some(index) = self.garbage_index_mut() else { return };
        if is_inherited {
            return index.note_nameless(&packs);
        }

        let own = Fingerprint::of(key);
        index.note(own, &packs, entries_max);

        if let Some(source) = source_fingerprint(stream) {
            // Its abandoned uploads may have content of the source, too.
            let uploads = [&index.old, &index.new].into_iter().filter_map(|entries| entries.get(&own));
            let packs = uploads.fold(packs, |packs, more| packs.union(more));
            index.note(source, &packs, entries_max);
        }
    }

    /// Notes that a source has given up bytes that only a removed fork had kept. An erasure of that fork means them, too.
    pub(crate) fn note_release(&mut self, source: &StreamKey) {
        let Some((index, catalogue)) = self.garbage_index().zip(self.catalogue()) else { return };
        let Some(packs) = self.stream(source).map(|stream| index.footprint_so_far(&stream, catalogue.next())) else {
            return;
        };

        if let Some(index) = self.garbage_index_mut() {
            add(&mut index.new, doubtful(), &packs);
        }
    }

    /// Returns `false` if the stream has no footprint yet.
    fn add_to_footprint(&mut self, key: &StreamKey, more: &PackSet) -> bool {
        let stream = self.stream(key).filter(|stream| stream.is_recorded());
        let grown = self.garbage_index().zip(stream).map(|(index, stream)| index.footprint_with(&stream, more));
        let Some(grown) = grown else { return false };

        let Some(offload) = self.stream_mut(key).and_then(|stream| stream.offload.as_mut()) else { return false };
        offload.footprint = Some(grown);
        true
    }
}

/// What a fork stands for beside its own name. It has the name of its source, and may have a part of a record. With a source
/// that is a fork itself, that record can be of any stream.
pub(crate) fn source_fingerprint(stream: &Stream) -> Option<Fingerprint> {
    let link = stream.fork()?;
    Some(if link.depth > 1 { Fingerprint::EVERYTHING } else { Fingerprint::of(&link.source) })
}

/// Applies a step.
pub(crate) fn step(state: &mut State, step: GarbageStep) -> Result<Reply, Error> {
    let purge = state.purge.number;
    let index = state.begun_garbage_index().ok_or(Error::StoreUnavailable)?;

    match step {
        GarbageStep::Suspect(packs) => add(&mut index.new, doubtful(), &packs),
        GarbageStep::Select => index.select(),
        GarbageStep::Postpone(packs) => index.postpone(purge, packs),
        GarbageStep::EndRound { round, left } if round == index.rounds => index.end_round(&left),
        GarbageStep::EndRound { .. } => {}
    }
    Ok(Reply::Done)
}

fn add(entries: &mut Entries, name: Fingerprint, packs: &PackSet) {
    if !packs.is_empty() {
        let entry = entries.get_or_insert_with(&name, PackSet::default);
        *entry = entry.union(packs).limited(ENTRY_RANGES_MAX);
    }
}

fn all_packs(entries: &[(Fingerprint, PackSet)]) -> PackSet {
    entries.iter().flat_map(|(_, packs)| packs.ranges()).collect()
}

fn covered(entries: &Entries, name: Fingerprint) -> impl Iterator<Item = (&Fingerprint, &PackSet)> {
    entries.iter_from(Bound::Included(&name)).take_while(move |(key, _)| name.covers(key))
}
