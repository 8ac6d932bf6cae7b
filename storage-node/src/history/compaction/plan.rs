//! Chooses the objects to merge. A merge either makes an object several times as large as its largest part, or is
//! the last one of its bytes. So a byte is rewritten at most once for each factor of [`GROWTH_MIN`], and once more.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

use ursula_cold::pack::Pack;
use ursula_common::packs::PackRef;

/// The fewest objects of a merge that is not the last one of their bytes.
const RUN_MIN: usize = 8;
/// The most objects of one merge.
pub(crate) const RUN_MAX: usize = 256;
/// Neighbours are of a similar size if together they are this many times as large as the largest.
const GROWTH_MIN: u64 = 4;
/// Decoded metadata takes about ten times its size, and a merge may use twice the weight of its result.
const METADATA_FACTOR: u64 = 5;

/// What the plan needs from the trailer of an object.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Facts {
    /// What it counts for in a merge: its stored size, or the memory for its metadata if that is more. An object of small
    /// streams is mostly metadata.
    pub(crate) weight: u64,
    pub(crate) lacks_references: bool,
}

impl Facts {
    pub(crate) fn of(pack: &Pack) -> Facts {
        let weight = pack.bytes().max(METADATA_FACTOR * pack.metadata_bytes());
        Facts { weight, lacks_references: pack.lacks_references() }
    }
}

/// The plan for consecutive objects of a group.
pub(crate) struct Planner<'a> {
    /// In the order of their packs, with their weights as sizes. The last one is never merged.
    pub(crate) objects: &'a [PackRef],
    /// The most weight of a result.
    pub(crate) object_bytes: u64,
    /// The nonces of objects that cannot be merged.
    pub(crate) refused: &'a BTreeSet<u64>,
    /// The nonces of objects whose rows lack references. One that no neighbour can join is rewritten alone.
    pub(crate) lacking_references: &'a BTreeSet<u64>,
}

impl Planner<'_> {
    /// The objects of the next merge.
    pub(crate) fn run(&self) -> Option<Range<usize>> {
        match (self.similar_run(), self.closed_run()) {
            // Older objects come first, because a row takes its references from the row before it.
            (Some(similar), Some(closed)) if closed.end <= similar.start => Some(closed),
            (similar, closed) => similar.or(closed),
        }
    }

    /// Neighbours of a similar size: the smallest ones, and as many as possible.
    fn similar_run(&self) -> Option<Range<usize>> {
        let mut best: Option<(u64, Reverse<usize>, usize)> = None;
        for start in 0..self.objects.len().saturating_sub(RUN_MIN) {
            let (mut bytes, mut largest) = (0, 0);
            for (count, object) in (1..).zip(&self.objects[start..self.end_of_run(start)]) {
                (bytes, largest) = (bytes + object.bytes, object.bytes.max(largest));
                let rank = (largest, Reverse(count), start);
                if count >= RUN_MIN && bytes >= GROWTH_MIN * largest && best.is_none_or(|best| rank < best) {
                    best = Some(rank);
                }
            }
        }
        best.map(|(_, Reverse(count), start)| start..start + count)
    }

    /// Neighbours of any size that no further object can join. Their merge is large, or lies between large objects.
    fn closed_run(&self) -> Option<Range<usize>> {
        let mut start = 0;
        while start + 1 < self.objects.len() {
            let end = self.end_of_run(start);
            let bytes: u64 = self.objects[start..=end].iter().map(|object| object.bytes).sum();
            let is_closed = end - start == RUN_MAX || bytes > self.object_bytes || self.is_large(&self.objects[end]);
            if is_closed && end - start > 1 {
                return Some(start..end);
            }
            let nonce = &self.objects[start].nonce;
            if is_closed && self.lacking_references.contains(nonce) && !self.refused.contains(nonce) {
                return Some(start..start + 1);
            }
            start = end.max(start + 1);
        }
        None
    }

    /// The end of the longest run that begins at `start` and fits into a single merge.
    fn end_of_run(&self, start: usize) -> usize {
        let limit = (self.objects.len() - 1).min(start + RUN_MAX);
        let (mut end, mut bytes) = (start, 0);
        while end < limit {
            let object = &self.objects[end];
            bytes += object.bytes;
            if bytes > self.object_bytes || self.is_large(object) || self.refused.contains(&object.nonce) {
                break;
            }
            end += 1;
        }
        end
    }

    fn is_large(&self, object: &PackRef) -> bool {
        object.bytes > self.object_bytes / 2
    }
}

#[cfg(test)]
mod tests;
