//! Finds the objects with a range of a stream. Must terminate for any content of packs.
//!
//! A search has the rows that it knows, and works in rounds: it looks into objects for all gaps between these rows at
//! the same time (`trail/gap.rs` chooses them), and into none twice. Known rows are cached, so the next page of a
//! reader, or its next attempt, continues the search.

mod gap;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use futures_util::stream::{self, StreamExt as _};
use ursula_common::Offset;
use ursula_common::packs::PackRef;

use super::cache::Cache;
use super::{Inner, PACKS_MAX, ReadError, Wanted};
use crate::pack::{PackId, Row};
use crate::store::StoreError;
use gap::Gap;

/// The rounds before a search begins to bisect.
const WALK: usize = 4;
/// Bisection ends when this many objects have lacked the stream, and one more for each [`ROWS_PER_MISS`] known rows.
const MISSES_MAX: usize = 24;
const ROWS_PER_MISS: usize = 4;
/// Of a long trail, the cache has the rows of the next page, this many before them, and a sample of the others.
const KNOWN_BEFORE: usize = 16;
const KNOWN_SAMPLE: usize = 256;

/// An object with bytes of the stream.
#[derive(Debug, Clone)]
pub(super) struct Step {
    pub(super) object: PackRef,
    pub(super) row: Row,
}

/// A search for a range. Leaves what it has found in the cache, also if it is cancelled.
struct RangeSearch<'a> {
    cache: &'a Cache,
    wanted: &'a Wanted,
    range: Range<Offset>,
    /// In the order of their packs and of their offsets.
    steps: VecDeque<Step>,
    has_news: bool,
    /// Objects without a row that fits, by their last packs.
    missed: BTreeSet<u64>,
    /// Those among them that are missing or damaged.
    defects: BTreeMap<u64, StoreError>,
}

impl Inner {
    /// Finds consecutive objects with a range, or with its beginning: at least one. Reads `at_once` concurrently.
    pub(super) async fn find(
        &self,
        wanted: &Wanted,
        range: Range<Offset>,
        at_once: usize,
    ) -> Result<Vec<Step>, ReadError> {
        let mut search = RangeSearch::new(&self.cache, wanted, range);
        let explored = self.explore(&mut search, at_once).await;
        let steps: Vec<Step> = search.found().cloned().collect();
        if !steps.is_empty() {
            // The next read reports an error.
            return Ok(steps);
        }
        explored?;
        Err(search.explain())
    }

    async fn explore(&self, search: &mut RangeSearch<'_>, at_once: usize) -> Result<(), StoreError> {
        let wanted = search.wanted;
        for round in 0.. {
            let objects = search.next_objects(round);
            if objects.is_empty() {
                break;
            }
            let look = |object: PackRef| async move { (object, self.look(wanted, &object).await) };
            let mut looks = stream::iter(objects).map(look).buffer_unordered(at_once);
            while let Some((object, result)) = looks.next().await {
                search.record(&object, result)?;
            }
        }
        Ok(())
    }

    /// Remembers an object for a read that follows.
    pub(super) fn remember(&self, wanted: &Wanted, step: Step) {
        RangeSearch::new(&self.cache, wanted, step.row.start..step.row.end).insert(step);
    }

    /// The newest object of the stream, which must have bytes after `at`.
    pub(super) async fn newest(&self, wanted: &Wanted, at: Offset) -> Result<Step, StoreError> {
        let object = wanted.newest_object()?;
        let step = self.look(wanted, object).await?;
        step.filter(|step| at < step.row.end).ok_or_else(|| lacks_newest(wanted, object, at))
    }

    /// The row of the stream in an object.
    pub(super) async fn look(&self, wanted: &Wanted, object: &PackRef) -> Result<Option<Step>, StoreError> {
        let pack = self.pack(wanted, object).await?;
        let row = self.row(wanted, &pack).await?;
        Ok(row.map(|row| Step { object: *object, row }))
    }
}

impl<'a> RangeSearch<'a> {
    fn new(cache: &'a Cache, wanted: &'a Wanted, range: Range<Offset>) -> RangeSearch<'a> {
        let known = cache.trail(wanted.group, wanted.stream).unwrap_or_default();
        let counts = |step: &&Step| wanted.packs.find(step.object.last) == Some(&step.object);
        let steps = known.iter().filter(counts).cloned().collect();
        RangeSearch { cache, wanted, range, steps, has_news: false, missed: BTreeSet::new(), defects: BTreeMap::new() }
    }

    /// The index of the first step that does not end before the range.
    fn first(&self) -> usize {
        self.steps.partition_point(|step| step.row.end <= self.range.start)
    }

    /// The steps from the start of the range to the first gap.
    fn found(&self) -> impl Iterator<Item = &Step> {
        let mut at = self.range.start;
        self.steps.range(self.first()..).take(PACKS_MAX).take_while(move |step| {
            let follows = step.row.start <= at && at < self.range.end;
            at = step.row.end;
            follows
        })
    }

    /// The objects for the next round; none if the search is over.
    fn next_objects(&self, round: usize) -> Vec<PackRef> {
        let bisects = round >= WALK && self.missed.len() < MISSES_MAX + self.steps.len() / ROWS_PER_MISS;
        let mut objects = Vec::new();
        let mut room = PACKS_MAX;
        let mut at = self.range.start;
        let mut index = self.first();
        while at < self.range.end && room > 0 {
            let above = self.steps.get(index);
            let missing = at..above.map_or(self.range.end, |above| above.row.start.min(self.range.end));
            if !missing.is_empty() {
                let gap = Gap { wanted: self.wanted, below: self.before(index), above, missing, missed: &self.missed };
                let chosen = gap.choose(&mut room, bisects);
                if chosen.is_empty() {
                    break;
                }
                objects.extend(chosen);
            }
            let Some(above) = above else { break };
            at = above.row.end;
            index += 1;
            room = room.saturating_sub(1);
        }
        objects.sort_unstable_by_key(|object| object.last);
        objects.dedup();
        objects
    }

    fn before(&self, index: usize) -> Option<&Step> {
        self.steps.get(index.checked_sub(1)?)
    }

    /// Takes the result of a look. A defect matters only if the range begins in that object.
    fn record(&mut self, object: &PackRef, result: Result<Option<Step>, StoreError>) -> Result<(), StoreError> {
        let fits = match result {
            Ok(Some(step)) => self.insert(step),
            Ok(None) => false,
            Err(error) if error.defective().is_some() => {
                self.defects.insert(object.last, error);
                false
            }
            Err(error) => return Err(error),
        };
        if !fits {
            self.missed.insert(object.last);
        }
        Ok(())
    }

    /// Adds a step, unless its row overlaps a known one. Returns whether it does.
    fn insert(&mut self, step: Step) -> bool {
        let index = self.steps.partition_point(|known| known.object.last < step.object.last);
        let fits = self.before(index).is_none_or(|below| below.row.end <= step.row.start)
            && self.steps.get(index).is_none_or(|above| step.row.end <= above.row.start);
        if fits {
            self.steps.insert(index, step);
            self.has_news = true;
        }
        fits
    }

    /// Why no object has the start of the range, according to the chain of `prev`.
    fn explain(&mut self) -> ReadError {
        let wanted = self.wanted;
        let at = self.range.start;
        let above = self.steps.get(self.first());
        let named = match above {
            Some(above) => above.previous(wanted, at),
            None => wanted.newest_object(),
        };
        let error = match named {
            Ok(object) => self.defects.remove(&object.last).unwrap_or_else(|| match above {
                Some(above) => damaged(wanted, object, &format!("it should have bytes up to {}", above.row.start)),
                None => lacks_newest(wanted, object, at),
            }),
            Err(error) => error,
        };
        ReadError::resuming_at(error, above.map(|above| above.row.start))
    }
}

impl Drop for RangeSearch<'_> {
    fn drop(&mut self) {
        // The state of the group names the newest object.
        let is_trivial = self.steps.front().is_none_or(|oldest| oldest.object.last >= self.wanted.newest);
        if !self.has_news || is_trivial {
            return;
        }
        let next = self.first() + self.found().count();
        let near = next.saturating_sub(KNOWN_BEFORE)..next + PACKS_MAX;
        let newest = self.steps.len() - 1;
        let stride = self.steps.len().div_ceil(KNOWN_SAMPLE);
        let is_kept = |index: &usize| near.contains(index) || (newest - index).is_multiple_of(stride);
        let kept = (0..=newest).filter(is_kept).map(|index| self.steps[index].clone());
        self.cache.put_trail(self.wanted.group, self.wanted.stream, kept.collect());
    }
}

impl Step {
    /// The object with the previous bytes of the stream, which a reader of `at` needs.
    pub(super) fn previous<'a>(&self, wanted: &'a Wanted, at: Offset) -> Result<&'a PackRef, StoreError> {
        let Some(prev) = self.row.prev else {
            return Err(self.damaged(wanted, &format!("nothing comes before {}, and {at} is missing", self.row.start)));
        };
        // Only backwards, so that a search ends.
        let object = wanted.packs.find(prev).filter(|object| object.last < self.object.first);
        object.ok_or_else(|| {
            self.damaged(wanted, &format!("it names pack {prev} before it, which does not come before it"))
        })
    }

    /// An error with the reason why the object is damaged for this stream.
    pub(super) fn damaged(&self, wanted: &Wanted, reason: &str) -> StoreError {
        damaged(wanted, &self.object, reason)
    }
}

impl Wanted {
    fn newest_object(&self) -> Result<&PackRef, StoreError> {
        self.packs.find(self.newest).ok_or_else(|| StoreError::Damaged {
            name: PackId::folder(self.group),
            reason: format!("no object contains pack {}, which has stream {}", self.newest, self.stream),
        })
    }
}

fn lacks_newest(wanted: &Wanted, object: &PackRef, at: Offset) -> StoreError {
    damaged(wanted, object, &format!("it should have the newest bytes, to beyond {at}"))
}

fn damaged(wanted: &Wanted, object: &PackRef, reason: &str) -> StoreError {
    let id = PackId::of(wanted.group, object);
    StoreError::Damaged { name: id.name(), reason: format!("of stream {}: {reason}", wanted.stream) }
}
