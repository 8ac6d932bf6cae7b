//! Finds the first record of a stream at or after a commit time. Must terminate for any content of packs.
//!
//! The table of blocks has the time of the last record of each block. So the search needs the index of a few packs, and
//! one block at the end. It follows the references of rows. Without them it looks into several packs at the same time,
//! because each costs a round trip to the store.

use std::collections::BTreeSet;

use futures_util::future::{join, join_all};
use ursula_common::packs::PackRef;
use ursula_common::{Millis, Offset};

use super::trail::Step;
use super::{Inner, ReadError, Reader, Wanted};
use crate::store::StoreError;

/// The packs that are looked into at the same time, beside the one before the nearest known pack.
const PROBES: u64 = 5;
/// After this many probes without the stream, the search only follows its chain.
const MISSES_MAX: usize = 256;

/// An object with bytes of the stream, and the commit time of its last record.
#[derive(Debug, Clone)]
struct Timed {
    step: Step,
    last: Millis,
}

impl Reader {
    /// The start of the first record at or after `time`, between `wanted.from` and the newest pack. `None` if all records in
    /// packs are earlier.
    ///
    /// # Errors
    /// If parts of packs cannot be fetched or are damaged, or packs are inconsistent.
    pub async fn find(&self, wanted: &Wanted, time: Millis) -> Result<Option<Offset>, ReadError> {
        let Some(step) = self.0.first_step(wanted, time).await? else { return Ok(None) };
        let found = self.0.first_record(wanted, &step, time).await?.max(wanted.from);
        self.0.remember(wanted, step);
        Ok(Some(found))
    }
}

impl Inner {
    /// The first object whose last record is not earlier than `time`.
    async fn first_step(&self, wanted: &Wanted, time: Millis) -> Result<Option<Step>, StoreError> {
        let newest = self.newest(wanted, wanted.from).await?;
        let newest = self.timed(wanted, newest).await?;
        if newest.last < time {
            return Ok(None);
        }
        // Packs up to `floor` have only earlier records. `above` is not earlier, and no known object before it is.
        let mut floor = 0;
        let mut above = newest.step;
        // Objects without the stream, by their last packs. They may be older than the stream, so probes go after them.
        let mut missed = BTreeSet::new();
        while above.row.start > wanted.from
            && let Some(top) = above.row.prev.filter(|prev| *prev > floor)
        {
            if let Some(referenced) = self.referenced(wanted, &above, time).await? {
                above = referenced;
                continue;
            }
            let before = above.previous(wanted, wanted.from)?;
            let last_missed = missed.range(..before.first).next_back().copied().unwrap_or_default();
            let is_worthwhile = above.row.references.is_empty() && missed.len() < MISSES_MAX;
            let probes = if is_worthwhile { probes(wanted, floor.max(last_missed), before) } else { Vec::new() };
            let looks = probes.iter().map(|object| self.look_for_time(wanted, object));
            let (before, between) = join(self.look_for_time(wanted, before), join_all(looks)).await;
            let Some(before) = before?.filter(|before| before.step.row.end == above.row.start) else {
                return Err(
                    above.damaged(wanted, &format!("pack {top} should have the bytes before {}", above.row.start))
                );
            };
            let misses = probes.iter().zip(&between).filter(|(_, found)| matches!(found, Ok(None)));
            missed.extend(misses.map(|(object, _)| object.last));
            // From the newest to the oldest. The search ends, because `above` or `floor` passes the object before `above`.
            for found in std::iter::once(Ok(Some(before))).chain(between) {
                let Some(Timed { step, last }) = found? else { continue };
                if last < time {
                    floor = floor.max(step.object.last);
                } else if step.object.last < above.object.first {
                    above = step;
                }
            }
        }
        Ok(Some(above))
    }

    /// The oldest object that a row names for `time` or later, if that object confirms it.
    async fn referenced(&self, wanted: &Wanted, above: &Step, time: Millis) -> Result<Option<Step>, StoreError> {
        let reference = above.row.references.iter().find(|earlier| earlier.time >= time && earlier.end > wanted.from);
        let object = reference.and_then(|reference| wanted.packs.find(reference.pack));
        let Some(object) = object.filter(|object| object.last < above.object.first) else { return Ok(None) };
        match self.look_for_time(wanted, object).await {
            Err(error) if error.defective().is_some() => Ok(None),
            found => Ok(found?.filter(|found| found.last >= time).map(|found| found.step)),
        }
    }

    async fn look_for_time(&self, wanted: &Wanted, object: &PackRef) -> Result<Option<Timed>, StoreError> {
        match self.look(wanted, object).await? {
            Some(step) => self.timed(wanted, step).await.map(Some),
            None => Ok(None),
        }
    }

    async fn timed(&self, wanted: &Wanted, step: Step) -> Result<Timed, StoreError> {
        if let Some(block) = step.row.last_block() {
            return Ok(Timed { step, last: block.time });
        }
        let pack = self.pack(wanted, &step.object).await?;
        let page = *step.row.pages().end();
        let places = self.places(wanted, &pack, &step.row, page).await?;
        let block = places.last().ok_or_else(|| step.damaged(wanted, "it has no blocks"))?;
        Ok(Timed { step, last: block.time })
    }

    /// The start of the first record of an object at or after `time`.
    async fn first_record(&self, wanted: &Wanted, step: &Step, time: Millis) -> Result<Offset, StoreError> {
        let pack = self.pack(wanted, &step.object).await?;
        let (mut low, mut high) = step.row.pages().into_inner();
        // The first page whose last block is not earlier.
        while low < high {
            let middle = usize::midpoint(low, high);
            let places = self.places(wanted, &pack, &step.row, middle).await?;
            match places.last().is_some_and(|block| block.time < time) {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        let own = self.places(wanted, &pack, &step.row, low).await?;
        let Some(block) = own.get(own.partition_point(|block| block.time < time)) else { return Ok(step.row.end) };
        if !block.has_times() || block.is_gap() {
            return Ok(block.start);
        }
        let fetched = self.blocks(wanted, step, block.start..Offset(block.start.0 + 1)).await?;
        let records = fetched.first().and_then(|fetched| fetched.block.decode(&fetched.bytes));
        let records =
            records.ok_or_else(|| step.damaged(wanted, &format!("its block at {} is invalid", block.start)))?;
        let earlier = records.iter().take_while(|record| record.time < time);
        Ok(Offset(block.start.0 + earlier.map(|record| record.data.len() as u64).sum::<u64>()))
    }
}

/// Objects between the packs up to `floor` and the object `before`, from the newest to the oldest.
fn probes(wanted: &Wanted, floor: u64, before: &PackRef) -> Vec<PackRef> {
    let packs = before.first.saturating_sub(floor + 1);
    let at = (1..=PROBES).rev().map(|part| floor + 1 + packs * part / (PROBES + 1));
    let mut objects: Vec<PackRef> = at
        .filter_map(|pack| wanted.packs.find(pack))
        .filter(|object| object.first > floor && object.last < before.first)
        .copied()
        .collect();
    objects.dedup();
    objects
}
