//! Streams whose messages have one byte and a commit time, and gateways that learn of them only as real ones do.

use std::collections::{BTreeMap, BTreeSet};

use super::super::*;

/// Ten streams exceed each of these that has a fallback, and no state fits into a record.
pub(super) const SIZES: Sizes = Sizes {
    batch: 2,
    open: 3,
    window: 2,
    ahead: 4,
    pending: 64,
    stalled: 6,
    kept: 64,
    record_bytes: 0,
    counts_missed: true,
};

pub(super) struct Stream {
    pub(super) tail: Tail,
    /// The commit time of each message, also of inherited ones.
    pub(super) times: Vec<Millis>,
    /// Whether it is deleted, and can be undeleted.
    pub(super) is_soft_deleted: bool,
}

pub(super) struct Cluster {
    /// It has the tails of the gateway that decides.
    pub(super) world: World,
    pub(super) streams: BTreeMap<Arc<str>, Stream>,
    other_tails: Tails,
    /// The changes that this gateway and the other one have not asked for yet.
    recent: [BTreeSet<Arc<str>>; 2],
}

impl Cluster {
    pub(super) fn new(config: Config, sizes: Sizes) -> Cluster {
        let tails = Tails::new(sizes, Arc::default());
        let world = World { tails: tails.clone(), ..World::new(config, &[]) };
        Cluster { world, streams: BTreeMap::new(), other_tails: tails, recent: Default::default() }
    }

    pub(super) fn live(&self, name: &str) -> Option<&Stream> {
        self.streams.get(name).filter(|stream| !stream.is_soft_deleted)
    }

    pub(super) fn note_change(&mut self, name: &Arc<str>) {
        for recent in &mut self.recent {
            recent.insert(name.clone());
        }
    }

    pub(super) fn switch_gateway(&mut self) {
        std::mem::swap(&mut self.world.tails, &mut self.other_tails);
        self.recent.swap(0, 1);
    }

    pub(super) fn restart_gateway(&mut self) {
        self.world.tails = Tails::new(self.world.tails.sizes(), Arc::default());
        self.recent[0].clear();
    }

    /// What a gateway does before each decision.
    pub(super) fn prepare(&mut self, mut may_tidy: bool) {
        for _ in 0..100 {
            self.refresh();
            let World { tails, state, .. } = &mut self.world;
            if tails.is_overfull(state) {
                self.world.decide(|transition| transition.omit_idle());
            } else if tails.must_advance() || std::mem::take(&mut may_tidy) && tails.should_tidy() {
                let deleted = tails.begin_soft_deleted(state, Millis(u64::MAX));
                let since = state.low_watermark_from(&tails.window().from);
                for (name, stream) in self.streams.iter().filter(|(_, stream)| stream.is_soft_deleted) {
                    if deleted.contains(name) || tails.window().contains(name) && stream.tail.appended >= since {
                        assert!(tails.keep(state, name.clone(), stream.tail.clone(), Millis(0)));
                    }
                }
                self.world.decide(|transition| transition.tidy(&deleted));
            } else {
                return;
            }
        }
        panic!("the low watermark moves for ever");
    }

    /// Searches positions as a storage node does, which hides trims and returns inherited records.
    pub(super) fn locate(&mut self) {
        let World { tails, state, .. } = &mut self.world;
        for (name, time) in Vec::from_iter(tails.unlocated(state).map(|(name, _, time)| (name.clone(), time))) {
            let Stream { tail, times, .. } = &self.streams[&name];
            let first = Offset(tail.tail.first().0 + times.partition_point(|at| *at < time) as u64);
            let found = if first <= tail.start.max(tail.earliest) { tail.earliest } else { first };
            tails.locate(&name, &tail.clone().with_found(time, found));
        }
    }

    fn refresh(&mut self) {
        let mut names = std::mem::take(&mut self.recent[0]);
        loop {
            for name in names {
                match self.live(&name).map(|stream| stream.tail.clone()) {
                    Some(tail) => self.world.tails.insert(name, tail),
                    None => self.world.tails.remove(&name),
                }
            }
            let World { tails, state, now, .. } = &mut self.world;
            tails.settle(state);
            names = tails.unknown().cloned().collect();
            if tails.take_search() {
                let (of_open, of_closed) = state.search_times_from(&tails.window().from);
                for (name, Stream { tail, .. }) in self.streams.iter().filter(|(_, stream)| !stream.is_soft_deleted) {
                    let since = if tail.is_closed { of_closed } else { of_open };
                    if tails.window().contains(name) && tail.appended >= since {
                        names.insert(name.clone());
                    }
                }
            }
            if names.is_empty() {
                return tails.complete(Some(Millis(*now)));
            }
        }
    }
}
