//! Chooses the objects to merge. A merge either makes an object several times as large as its largest part, or is
//! the last one of its bytes. So a byte is rewritten at most once for each factor of [`GROWTH_MIN`], and once more.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ursula_common::packs::{Catalogue, PackRef};

/// The fewest objects of a merge that is not the last one of their bytes.
const RUN_MIN: usize = 8;
/// The most objects of one merge.
const RUN_MAX: usize = 256;
/// Neighbours are of a similar size if together they are this many times as large as the largest.
const GROWTH_MIN: u64 = 4;
/// Decoded metadata takes about ten times its size, and a merge may use twice the weight of its result.
const METADATA_FACTOR: u64 = 5;

/// What an object counts for in a merge: its size, or the memory for its metadata if that is more. An object of small streams is mostly
/// metadata.
pub(crate) fn weight(object_bytes: u64, metadata_bytes: u64) -> u64 {
    object_bytes.max(METADATA_FACTOR * metadata_bytes)
}

/// Returns neighbours to merge into an object that weighs at most `object_bytes`. Never the newest object, and none with a
/// nonce in `refused`. `weights` has the known [`weight`] by nonce; others count with their size.
pub(crate) fn small_run(
    catalogue: &Catalogue,
    object_bytes: u64,
    refused: &BTreeSet<u64>,
    weights: &BTreeMap<u64, u64>,
) -> Option<Vec<PackRef>> {
    let weighed =
        |object: &PackRef| PackRef { bytes: weights.get(&object.nonce).copied().unwrap_or(object.bytes), ..*object };
    let objects: Vec<PackRef> = catalogue.iter().map(weighed).collect();
    let run = Planner { objects: &objects, object_bytes, refused }.run()?;
    Some(catalogue.iter().take(run.end).skip(run.start).copied().collect())
}

struct Planner<'a> {
    /// In the order of their packs.
    objects: &'a [PackRef],
    object_bytes: u64,
    refused: &'a BTreeSet<u64>,
}

impl Planner<'_> {
    fn run(&self) -> Option<Range<usize>> {
        self.similar_run().or_else(|| self.closed_run())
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
        while start < self.objects.len() {
            let end = self.end_of_run(start);
            let bytes: u64 = self.objects[start..=end].iter().map(|object| object.bytes).sum();
            let is_closed = end - start == RUN_MAX || bytes > self.object_bytes || self.is_large(&self.objects[end]);
            if is_closed && end - start > 1 {
                return Some(start..end);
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
