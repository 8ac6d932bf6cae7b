//! What a stream retains: where it begins for its readers, from where on its forks need it, and what its
//! retention trims. Only streams that were trimmed or have a retention have this state. Knows nothing about
//! commands.
//!
//! The state machine knows neither records nor their times. So a stream with a retention keeps boundaries: offsets
//! where an append ended, with the time. Appends in quick succession share a boundary. Boundaries are therefore few,
//! and a stream retains more than its limit by no more than one boundary covers.

use std::collections::{BTreeMap, VecDeque};

use ursula_common::limits::RETENTION_PARTS as PARTS;
use ursula_common::verb::Retention;
use ursula_common::{Millis, Offset};

use crate::garbage::TrimBound;

/// Largest number of boundaries: for both limits one for each part, and those that have just begun or just expired.
pub(crate) const BOUNDARIES_MAX: usize = 2 * (PARTS as usize + 2);

/// What a stream retains; see the module.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Retained {
    /// The first offset that readers can read.
    pub(crate) earliest: Offset,
    pub(crate) retention: Retention,
    /// Oldest first, all after `earliest`.
    pub(crate) boundaries: VecDeque<Boundary>,
    /// Where the first append that shares the last boundary began, and when.
    pub(crate) run: Boundary,
    /// The floor that the newest metadata of the stream in packs has.
    pub(crate) packed_floor: Offset,
    pub(crate) trim_bound: TrimBound,
    /// Number of forks that need the stream from each offset on. Derived from the forks.
    needed: BTreeMap<Offset, usize>,
}

/// An offset, and when it was the tail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Boundary {
    pub(crate) at: Offset,
    pub(crate) time: Millis,
}

impl Retained {
    /// The state of a stream that begins at `earliest`, and that forks need from these offsets on.
    pub(crate) fn new(earliest: Offset, retention: Retention, needed: impl Iterator<Item = Offset>) -> Retained {
        let mut retained = Retained {
            earliest,
            retention,
            boundaries: VecDeque::new(),
            run: Boundary::default(),
            packed_floor: Offset::ZERO,
            trim_bound: TrimBound::default(),
            needed: BTreeMap::new(),
        };
        retained.set_needs(needed);
        retained
    }

    /// Replaces the offsets from which on forks need the stream.
    pub(crate) fn set_needs(&mut self, needed: impl Iterator<Item = Offset>) {
        self.needed.clear();
        needed.for_each(|from| self.add_need(from));
    }

    /// The first offset that readers or forks need.
    pub(crate) fn floor(&self) -> Offset {
        self.needed.first_key_value().map_or(self.earliest, |(from, _)| self.earliest.min(*from))
    }

    /// Adds a fork that needs the stream from this offset on.
    pub(crate) fn add_need(&mut self, from: Offset) {
        *self.needed.entry(from).or_default() += 1;
    }

    /// Removes a fork that needed the stream from this offset on.
    pub(crate) fn remove_need(&mut self, from: Offset) {
        let Some(forks) = self.needed.get_mut(&from) else { return };
        *forks -= 1;
        if *forks == 0 {
            self.needed.remove(&from);
        }
    }

    /// Whether the retention has a limit by age or size.
    pub(crate) fn has_limits(&self) -> bool {
        self.retention.max_age.is_some() || self.retention.max_bytes.is_some()
    }

    /// Notes an append of the bytes from `at` to `tail`.
    pub(crate) fn appended(&mut self, at: Offset, tail: Offset, now: Millis) {
        if !self.has_limits() {
            return;
        }
        // The boundaries of a restored stream have the times of another cluster, whose clock may have been ahead.
        let now = self.boundaries.back().map_or(now, |last| now.max(last.time));
        let Retention { max_age, max_bytes, .. } = self.retention;
        let Boundary { at: began, time } = self.run;
        let is_over = max_age.is_some_and(|seconds| now.0.saturating_sub(time.0) >= (seconds * 1000).div_ceil(PARTS))
            || max_bytes.is_some_and(|bytes| at.0 - began.0 >= bytes.div_ceil(PARTS));
        let boundary = Boundary { at: tail, time: now };
        match self.boundaries.back_mut().filter(|_| !is_over) {
            Some(last) => *last = boundary,
            None => {
                self.run = Boundary { at, time: now };
                self.boundaries.push_back(boundary);
            }
        }
    }

    /// Takes other limits, and trims what they do not keep. `found` are further boundaries, in any order.
    pub(crate) fn change(
        &mut self,
        retention: Retention,
        found: impl Iterator<Item = Boundary>,
        tail: Offset,
        now: Millis,
    ) {
        let known = std::mem::take(&mut self.boundaries).into_iter();
        let all = known.chain(found).chain([Boundary { at: tail, time: now }]);
        let mut all = Vec::from_iter(all.filter(|boundary| self.earliest < boundary.at && boundary.at <= tail));
        all.sort_by_key(|boundary| (boundary.at, boundary.time));
        all.dedup_by_key(|boundary| boundary.at);

        // No record is younger than those after it.
        let mut latest = Millis(u64::MAX);
        for boundary in all.iter_mut().rev() {
            latest = latest.min(boundary.time);
            boundary.time = latest;
        }

        self.retention = retention;
        self.boundaries = all.into();
        self.trim(self.earliest_at(tail, now));

        // As appends, they share boundaries as far as the new limits allow. That keeps their number within its limit.
        let mut start = self.earliest;
        self.run = Boundary { at: start, time: Millis(0) };
        for Boundary { at, time } in std::mem::take(&mut self.boundaries) {
            self.appended(start, at, time);
            start = at;
        }
    }

    /// The first readable offset at this time. Records may have expired that were not trimmed yet.
    pub(crate) fn earliest_at(&self, tail: Offset, now: Millis) -> Offset {
        let is_over = |boundary: &Boundary| {
            self.over_at(boundary).is_some_and(|at| at <= now)
                || self.retention.max_bytes.is_some_and(|bytes| tail.0 - boundary.at.0 >= bytes)
        };
        let over = self.boundaries.partition_point(is_over);
        over.checked_sub(1).and_then(|last| self.boundaries.get(last)).map_or(self.earliest, |boundary| boundary.at)
    }

    /// When the next records expire.
    pub(crate) fn due_at(&self) -> Option<Millis> {
        self.over_at(self.boundaries.front()?)
    }

    fn over_at(&self, boundary: &Boundary) -> Option<Millis> {
        self.retention.max_age.map(|seconds| Millis(boundary.time.0.saturating_add(seconds * 1000)))
    }

    /// Gives all offsets the number of `like`.
    pub(crate) fn renumber(&mut self, like: Offset) {
        let boundaries = self.boundaries.iter_mut().map(|boundary| &mut boundary.at);
        for offset in boundaries.chain([&mut self.earliest, &mut self.run.at, &mut self.packed_floor]) {
            *offset = offset.renumbered(like);
        }
        self.needed = self.needed.iter().map(|(from, forks)| (from.renumbered(like), *forks)).collect();
    }

    /// Moves the first readable offset to `to`, unless it is already later.
    pub(crate) fn trim(&mut self, to: Offset) {
        self.earliest = self.earliest.max(to);
        let gone = self.boundaries.partition_point(|boundary| boundary.at <= self.earliest);
        self.boundaries.drain(..gone);
    }
}

#[cfg(test)]
mod tests;
