//! The index of garbage on the walk. A model has what each pack contains, and rounds and erasures remove some of that. The index
//! must name every pack with garbage, and forget those without any.

use ursula_common::verb::{GarbageStep, MarkErasure, PurgeStep};
use ursula_common::{Fingerprint, Fingerprints, Millis, PackSet};

use super::*;
use crate::{GarbageIndex, PackPlan};

/// The content of the packs of each group.
#[derive(Default)]
pub(super) struct Contents {
    items: BTreeMap<GroupId, Vec<Item>>,
    /// The names that an erasure of each stream, or of what it was forked from, can have.
    names: BTreeMap<(GroupId, StreamId), Vec<StreamKey>>,
    /// The number of the running round, and the garbage at its beginning.
    rounds: BTreeMap<GroupId, (u64, Vec<Item>)>,
}

/// The row or the metadata of a stream in a pack.
#[derive(Debug, Clone, PartialEq)]
struct Item {
    pack: u64,
    stream: StreamId,
    key: StreamKey,
    row_start: Option<Offset>,
}

impl Contents {
    /// Notes the names in a pack while its streams exist.
    pub(super) fn planned(&mut self, state: &State, plan: &PackPlan) {
        for planned in &plan.streams {
            let source = state.stream(&planned.key).and_then(|stream| Some(stream.fork()?.source.clone()));
            self.names.insert((state.group, planned.id), source.into_iter().chain([planned.key.clone()]).collect());
        }
    }

    pub(super) fn committed(&mut self, group: GroupId, plan: &PackPlan, ends: &[Offset]) {
        for (planned, end) in plan.streams.iter().zip(ends) {
            let row_start = (planned.start < *end).then_some(planned.start);
            let item = Item { pack: plan.pack, stream: planned.id, key: planned.key.clone(), row_start };
            self.items.entry(group).or_default().push(item);
        }
    }

    fn garbage(&self, state: &State) -> Vec<Item> {
        let floors: BTreeMap<_, _> = state.all_streams().map(|(_, it)| (it.id, it.bounds().packed_floor)).collect();
        let is_garbage = |item: &&Item| match floors.get(&item.stream) {
            Some(floor) => item.row_start.is_some_and(|start| start < *floor),
            None => true,
        };
        self.items.get(&state.group).into_iter().flatten().filter(is_garbage).cloned().collect()
    }

    fn remove(&mut self, group: GroupId, garbage: &[Item], packs: &PackSet) {
        let is_collected = |item: &Item| has(packs, item) && garbage.contains(item);
        self.items.entry(group).or_default().retain(|item| !is_collected(item));
    }
}

impl Walk {
    pub(super) fn garbage(&mut self, group: GroupId) {
        if self.world.state(group).garbage_index().is_none() {
            return self.garbage_step(group, GarbageStep::Suspect(PackSet::default()));
        }

        self.check_index(group);
        match self.dice.below(3) {
            0 if group != GroupId::META => self.erase_some(group),
            _ => self.step_round(group),
        }
        self.check_index(group);
    }

    fn index(&self, group: GroupId) -> &GarbageIndex {
        self.world.state(group).garbage_index().expect("it has begun")
    }

    fn garbage_step(&mut self, group: GroupId, step: GarbageStep) {
        assert_eq!(self.apply(group, Op::Garbage(step), None), Answer::Done(Ok(Reply::Done)));
    }

    fn check_index(&self, group: GroupId) {
        let (state, index) = (self.world.state(group), self.index(group));
        assert!(index.entries() <= 18, "the index is bounded");

        for item in self.contents.garbage(state) {
            assert!(has(&index.packs(), &item), "a round reads {item:?}: {index:?}");
            if state.all_streams().any(|(_, stream)| stream.id == item.stream) {
                continue;
            }

            // A stream that still exists has its earlier snapshots in its footprint.
            let mut owners = state.all_streams().filter(|(key, _)| key.owner() == item.key.owner());
            if item.key.name.is_companion() && owners.any(|(_, owner)| has(&index.footprint(&owner), &item)) {
                continue;
            }
            for name in &self.contents.names[&(group, item.stream)] {
                let mut index = index.clone();
                index.erased = Fingerprints::from_iter([Fingerprint::of(name)]);
                index.select();
                assert!(has(&index.packs_of(index.erased()), &item), "an erasure of {name} reads {item:?}: {index:?}");
            }
        }
    }

    /// Begins a round, or ends one that has rewritten some packs or all.
    fn step_round(&mut self, group: GroupId) {
        let Some((round, garbage)) = self.contents.rounds.remove(&group) else {
            let begun = (self.index(group).rounds(), self.contents.garbage(self.world.state(group)));
            self.contents.rounds.insert(group, begun);
            return;
        };

        // A pack that was not committed when the round began counts as left.
        let newest = garbage.iter().map(|item| item.pack).max().unwrap_or(0);
        let (left, rewritten): (Vec<u64>, Vec<u64>) = (1..=newest).partition(|_| self.dice.chance(30));
        let set = |packs: Vec<u64>| PackSet::from_iter(packs.into_iter().map(|pack| pack..=pack));
        let left = set(left).union(&PackSet::of(newest + 1..=PackSet::END));

        self.contents.remove(group, &garbage, &set(rewritten));
        self.garbage_step(group, GarbageStep::EndRound { round, left });
    }

    /// A purge for the name of some garbage removes only that of the same fingerprint.
    fn erase_some(&mut self, group: GroupId) {
        let garbage = self.contents.garbage(self.world.state(group));
        let Some(chosen) = garbage.get(self.dice.below(1 + garbage.len() as u64) as usize) else { return };
        let name = Fingerprint::of(&chosen.key).shortened(1 + self.dice.below(3) as usize);
        let purge = Millis(self.world.state(group).purge().number.0 + 1);

        let erased = Fingerprints::from_iter([name]);
        self.apply(group, Op::MarkErasure(MarkErasure { purge, erased: erased.clone() }), None);
        self.garbage_step(group, GarbageStep::Select);

        let (names, doubtful) = (&self.contents.names, self.index(group).doubtful());
        let is_erased = |item: &Item| {
            has(&doubtful, item)
                || item.key.name.is_companion()
                || names[&(group, item.stream)].iter().any(|key| erased.overlaps(Fingerprint::of(key)))
        };
        let garbage: Vec<Item> = garbage.into_iter().filter(is_erased).collect();
        let index = self.index(group);
        let packs = index.packs_of(&erased).union(index.postponed());

        // One object may be damaged. The index must still name its garbage afterwards.
        let damaged = garbage.iter().find(|item| has(&packs, item)).filter(|_| self.dice.chance(30)).cloned();
        let is_own = damaged.as_ref().is_some_and(|item| has(&self.index(group).packs_of(&erased), item));
        let postponed: PackSet = damaged.iter().map(|item| item.pack..=item.pack).collect();

        let rewritten: Vec<Item> = garbage.into_iter().filter(|item| !has(&postponed, item)).collect();
        self.contents.remove(group, &rewritten, &packs);
        self.garbage_step(group, GarbageStep::Postpone(postponed));
        assert_eq!(self.index(group).postponed_by() == purge, is_own);

        self.apply(group, Op::Purge(PurgeStep::Rewritten(purge)), None);
        assert_eq!(self.index(group).erased(), &Fingerprints::default(), "nothing of the name stays");
    }

    /// Two rounds that leave nothing empty the index.
    pub(super) fn drain_garbage(&mut self, group: GroupId) {
        let Some(rounds) = self.world.state(group).garbage_index().map(GarbageIndex::rounds) else { return };

        for round in rounds..rounds + 2 {
            self.garbage_step(group, GarbageStep::EndRound { round, left: PackSet::default() });
        }
        assert_eq!(self.index(group).entries(), 0);
    }
}

fn has(packs: &PackSet, item: &Item) -> bool {
    packs.overlaps(item.pack..=item.pack)
}
