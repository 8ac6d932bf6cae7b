//! Chooses the objects that may have the bytes between two known rows of a stream. Does no I/O.

use std::collections::BTreeSet;
use std::ops::Range;

use ursula_common::Offset;
use ursula_common::packs::PackRef;

use super::{Step, Wanted};

/// The most objects that are chosen only because they follow a known one.
const FOLLOWING_MAX: u64 = 16;

/// Wanted bytes between two known rows.
pub(super) struct Gap<'a> {
    pub(super) wanted: &'a Wanted,
    pub(super) below: Option<&'a Step>,
    pub(super) above: Option<&'a Step>,
    pub(super) missing: Range<Offset>,
    /// Objects that were tried in vain, by their last packs.
    pub(super) missed: &'a BTreeSet<u64>,
}

impl Gap<'_> {
    /// The objects to look into; none if nothing can close the gap. Reduces `room`, the objects that a page can take.
    pub(super) fn choose(&self, room: &mut usize, bisects: bool) -> Vec<PackRef> {
        let referenced = self.referenced(room);
        if !referenced.is_empty() {
            return referenced;
        }
        let mut objects = self.following();
        if objects.is_empty()
            && let Some(last) = self.last()
        {
            objects.push(last);
            objects.extend(self.middle(&last).filter(|_| bisects));
        }
        *room = room.saturating_sub(objects.len());
        objects
    }

    /// The objects that the row above names for the missing bytes.
    fn referenced(&self, room: &mut usize) -> Vec<PackRef> {
        let mut objects = Vec::new();
        let Some(above) = self.above else { return objects };
        for reference in above.row.references.iter().filter(|reference| reference.end > self.missing.start) {
            let Some(object) = self.untried(reference.pack) else { continue };
            objects.push(object);
            *room = room.saturating_sub(reference.objects());
            if reference.end >= self.missing.end || *room == 0 {
                break;
            }
        }
        objects
    }

    /// The objects after the row below, where a busy stream continues.
    fn following(&self) -> Vec<PackRef> {
        let Some(Step { object, row }) = self.below.filter(|below| below.row.end == self.missing.start) else {
            return Vec::new();
        };
        let is_busy = row.prev.is_some_and(|prev| prev == object.first - 1);
        let needed = (self.missing.end.0 - self.missing.start.0).div_ceil(row.end.0 - row.start.0);
        let count = if is_busy { needed.min(FOLLOWING_MAX) } else { 1 };
        let later = self.wanted.packs.iter_from(object.last + 1).take(count as usize);
        later.map_while(|object| self.untried(object.last)).collect()
    }

    /// The object with the last bytes of the gap.
    fn last(&self) -> Option<PackRef> {
        match self.above {
            Some(above) => self.untried(above.row.prev?),
            None => self.untried(self.wanted.newest),
        }
    }

    /// The object in the middle of the packs before `last`. An object without the stream may be older than the stream,
    /// so bisection goes on after it.
    fn middle(&self, last: &PackRef) -> Option<PackRef> {
        let missed = self.missed.range(..last.first).next_back().copied().unwrap_or_default();
        self.untried(missed.max(self.floor()).midpoint(last.first))
    }

    /// The object with a pack, if it lies in the gap and was not tried.
    fn untried(&self, pack: u64) -> Option<PackRef> {
        let object = self.wanted.packs.find(pack)?;
        let is_inside = object.first > self.floor() && self.above.is_none_or(|above| object.last < above.object.first);
        (is_inside && !self.missed.contains(&object.last)).then_some(*object)
    }

    /// The last pack before the gap.
    fn floor(&self) -> u64 {
        self.below.map_or(0, |below| below.object.last)
    }
}
