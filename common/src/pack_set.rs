//! A set of pack numbers, as ranges. A set that must stay small joins its nearest ranges, so it can only gain packs.

use std::ops::RangeInclusive;

/// Pack numbers of one group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PackSet {
    /// The first and the last pack of each range. They ascend, and have gaps between them.
    ranges: Box<[(u64, u64)]>,
}

impl PackSet {
    /// Above the number of any pack.
    pub const END: u64 = 1 << 62;

    /// The packs of one range.
    pub fn of(range: RangeInclusive<u64>) -> PackSet {
        PackSet::from_iter([range])
    }

    /// Whether it has no pack.
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Its ranges, in ascending order.
    pub fn ranges(&self) -> impl ExactSizeIterator<Item = RangeInclusive<u64>> {
        self.ranges.iter().map(|(first, last)| *first..=*last)
    }

    /// Its lowest pack from this one on.
    pub fn first_from(&self, pack: u64) -> Option<u64> {
        self.ranges_from(pack).first().map(|(first, _)| pack.max(*first))
    }

    /// Whether it has a pack of this range.
    pub fn overlaps(&self, range: RangeInclusive<u64>) -> bool {
        self.first_from(*range.start()).is_some_and(|pack| range.contains(&pack))
    }

    /// The packs of both sets.
    #[must_use]
    pub fn union(&self, other: &PackSet) -> PackSet {
        self.ranges().chain(other.ranges()).collect()
    }

    /// The packs that are in both sets. The time grows with `self` and with the result, so `other` can be large.
    #[must_use]
    pub fn intersection(&self, other: &PackSet) -> PackSet {
        let common = |&(first, last): &(u64, u64)| {
            let overlapping = other.ranges_from(first).iter().take_while(move |(start, _)| *start <= last);
            overlapping.map(move |(start, end)| first.max(*start)..=last.min(*end))
        };
        self.ranges.iter().flat_map(common).collect()
    }

    /// The smallest set of at most `ranges_max` ranges that has these packs.
    #[must_use]
    pub fn limited(self, ranges_max: usize) -> PackSet {
        if self.ranges.len() <= ranges_max.max(1) {
            return self;
        }

        let mut gaps: Vec<(u64, u64)> = self.ranges.windows(2).map(|pair| (pair[0].1, pair[1].0)).collect();
        gaps.sort_by_key(|(last, next)| next - last);
        gaps.truncate(self.ranges.len() - ranges_max.max(1));

        self.ranges().chain(gaps.into_iter().map(|(last, next)| last..=next)).collect()
    }

    /// The stored form: for each range, its distance from the one before or from 0, and its last pack less its first.
    pub fn encode(&self) -> Vec<u64> {
        let mut numbers = Vec::with_capacity(2 * self.ranges.len());
        let mut before = 0;

        for &(first, last) in &self.ranges {
            numbers.extend([first - before, last - first]);
            before = last;
        }
        numbers
    }

    /// Decodes what [`PackSet::encode`] wrote.
    pub fn decode(numbers: &[u64]) -> Option<PackSet> {
        let (pairs, []) = numbers.as_chunks() else { return None };
        let mut before: u64 = 0;

        let range = |&[distance, length]: &[u64; 2]| {
            let first = before.checked_add(distance)?;
            before = first.checked_add(length).filter(|last| *last <= PackSet::END)?;
            Some(first..=before)
        };
        pairs.iter().map(range).collect()
    }

    fn ranges_from(&self, pack: u64) -> &[(u64, u64)] {
        &self.ranges[self.ranges.partition_point(|(_, last)| *last < pack)..]
    }
}

impl FromIterator<RangeInclusive<u64>> for PackSet {
    fn from_iter<I: IntoIterator<Item = RangeInclusive<u64>>>(ranges: I) -> PackSet {
        let ranges = ranges.into_iter().filter(|range| !range.is_empty());
        let mut ranges: Vec<(u64, u64)> = ranges.map(RangeInclusive::into_inner).collect();
        ranges.sort_unstable();

        ranges.dedup_by(|next, kept| {
            let touches = next.0 <= kept.1.saturating_add(1);
            if touches {
                kept.1 = kept.1.max(next.1);
            }
            touches
        });
        PackSet { ranges: ranges.into() }
    }
}

#[cfg(test)]
mod tests;
