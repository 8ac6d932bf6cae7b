//! Finds the next merge. Must not walk all objects at once, because it runs on the core: it plans the newest ones after
//! each pack, and sweeps over the others a window at a time.

use std::collections::{BTreeMap, BTreeSet};

use ursula_cold::pack::{Pack, PackId};
use ursula_common::packs::PackRef;

use super::{Compactor, Failed};
use crate::history::compaction::{Facts, Planner, RUN_MAX};

/// The objects of one plan.
const WINDOW: usize = 4 * RUN_MAX;
/// With facts about more objects, those outside the window are forgotten.
const FACTS_MAX: usize = 4 * WINDOW;

/// How far the plans of this leader have come.
pub(super) struct Planning {
    /// The newest pack when the newest objects last needed no merge.
    settled_at: u64,
    /// The pack at which the sweep continues.
    sweep_from: Option<u64>,
    /// Of objects that were about to be merged, by nonce.
    facts: BTreeMap<u64, Facts>,
}

impl Planning {
    pub(in crate::groups) fn new() -> Planning {
        Planning { settled_at: 0, sweep_from: Some(1), facts: BTreeMap::new() }
    }

    /// Plans the objects from a pack on again.
    pub(super) fn revisit(&mut self, pack: u64) {
        self.settled_at = 0;
        self.sweep_from = Some(self.sweep_from.map_or(pack, |from| from.min(pack)));
    }
}

impl Compactor {
    /// The objects of the next merge. Looks at two windows at most.
    pub(super) async fn next_run(&mut self, newest: u64) -> Result<Option<Vec<PackRef>>, Failed> {
        if self.planning.settled_at != newest {
            let mut window: Vec<PackRef> = self.catalogue().iter().rev().take(WINDOW).copied().collect();
            window.reverse();
            if let Some(run) = self.plan(&window).await? {
                if window.len() == WINDOW && run[0].first <= window[RUN_MAX].first {
                    // Compaction lags, so objects may have left the window before their merge.
                    self.planning.revisit(self.planning.settled_at);
                }
                return Ok(Some(run));
            }
            self.planning.settled_at = newest;
        }
        let Some(from) = self.planning.sweep_from else { return Ok(None) };
        let window: Vec<PackRef> = self.catalogue().iter_from(from).take(WINDOW).copied().collect();
        let run = self.plan(&window).await?;
        if run.is_none() {
            // Windows overlap, so that each possible merge lies within one.
            self.planning.sweep_from = (window.len() == WINDOW).then(|| window[WINDOW - RUN_MAX - 1].first);
        }
        Ok(run)
    }

    /// Plans with what is known, reads the facts about the chosen objects, and repeats until these change nothing.
    async fn plan(&mut self, window: &[PackRef]) -> Result<Option<Vec<PackRef>>, Failed> {
        if self.planning.facts.len() > FACTS_MAX {
            let nonces: BTreeSet<u64> = window.iter().map(|object| object.nonce).collect();
            self.planning.facts.retain(|nonce, _| nonces.contains(nonce));
        }
        while let Some(run) = self.choose(window) {
            let unknown: Vec<&PackRef> =
                run.iter().filter(|object| !self.planning.facts.contains_key(&object.nonce)).collect();
            if unknown.is_empty() {
                return Ok(Some(run.to_vec()));
            }
            for object in unknown {
                let facts = self.read_facts(*object).await?;
                self.planning.facts.insert(object.nonce, facts);
            }
        }
        Ok(None)
    }

    fn choose<'a>(&self, window: &'a [PackRef]) -> Option<&'a [PackRef]> {
        let mut objects = Vec::with_capacity(window.len());
        let mut lacking_references = BTreeSet::new();
        for object in window {
            let assumed = Facts { weight: object.bytes, lacks_references: object.first == object.last };
            let facts = self.planning.facts.get(&object.nonce).unwrap_or(&assumed);
            objects.push(PackRef { bytes: facts.weight, ..*object });
            if facts.lacks_references {
                lacking_references.insert(object.nonce);
            }
        }
        let planner = Planner {
            objects: &objects,
            object_bytes: self.object_store.compaction().object_bytes,
            refused: &self.refused,
            lacking_references: &lacking_references,
        };
        Some(&window[planner.run()?])
    }

    async fn read_facts(&self, object: PackRef) -> Result<Facts, Failed> {
        let id = PackId::of(self.group.id, &object);
        match self.object_store.ask(|store| async move { Pack::open_sized(&*store, id, object.bytes).await }).await {
            Ok(pack) => Ok(Facts::of(&pack)),
            // A merge or the next round reports the damage.
            Err(error) if error.defective().is_some() => Ok(Facts { weight: object.bytes, lacks_references: false }),
            Err(error) => Err(self.failed(error)),
        }
    }
}
