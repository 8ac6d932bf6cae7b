//! The segments of a log, the groups in them, and which segments may be removed. Does no I/O.

use std::collections::BTreeMap;

use ursula_common::GroupId;

use crate::segment::{Header, SegmentId};

/// What one segment says about one group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Note {
    /// The highest entry.
    pub(crate) last: Option<u64>,
    /// Entries of older batches from here on are void.
    void_from: Option<u64>,
    pub(crate) purged: Option<u64>,
    /// Everything in older segments is void.
    pub(crate) reset: bool,
    /// The group was forgotten, and has no later record.
    pub(crate) forgotten: bool,
}

impl Note {
    pub(crate) fn forgotten() -> Note {
        Note { reset: true, forgotten: true, ..Note::default() }
    }

    /// Discards the entries from `next` on.
    pub(crate) fn truncate(&mut self, next: u64) {
        self.void_from = Some(self.void_from.map_or(next, |void| void.min(next)));
        self.last = before(self.last, next);
    }
}

/// The highest entry after those from `next` on were discarded.
fn before(last: Option<u64>, next: u64) -> Option<u64> {
    last.zip(next.checked_sub(1)).map(|(last, before)| last.min(before))
}

/// A segment that is on disk.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) header: Header,
    /// Size of its file.
    pub(crate) len: u64,
    /// Its writer may still append to it.
    pub(crate) active: bool,
    /// It has a summary, or cannot get one.
    pub(crate) summarized: bool,
    /// If this process has redacted it: how many bytes of streams it kept.
    pub(crate) redacted: Option<u64>,
    /// The highest entry of each group in the segment.
    groups: BTreeMap<GroupId, Option<u64>>,
}

#[derive(Debug)]
struct Group {
    /// The newest segment that mentions the group: it holds the metadata of the group, or that the group was
    /// forgotten.
    anchor: SegmentId,
    purged: Option<u64>,
    forgotten: bool,
}

impl Group {
    /// Whether the entries up to `last` include one that is not purged.
    fn needs(&self, last: Option<u64>) -> bool {
        last.is_some_and(|last| self.purged.is_none_or(|purged| purged < last))
    }
}

/// All segments, and what decides whether a group needs them.
#[derive(Debug, Default)]
pub(crate) struct Table {
    pub(crate) segments: BTreeMap<SegmentId, Segment>,
    groups: BTreeMap<GroupId, Group>,
}

impl Table {
    /// Adds a segment. The previous segment of the same writer is complete now.
    pub(crate) fn add(&mut self, header: Header, len: u64, active: bool, summarized: bool) {
        if let Some(previous) = self.segments.get_mut(&header.previous) {
            previous.active = false;
        }
        self.segments
            .insert(header.id, Segment { header, len, active, summarized, redacted: None, groups: BTreeMap::new() });
    }

    /// Notes what a segment says about a group: at recovery, or when a batch is durable. Must be called in the
    /// order of segments.
    pub(crate) fn note(&mut self, id: SegmentId, group: GroupId, note: &Note) {
        let known = self.groups.entry(group).or_insert(Group { anchor: id, purged: None, forgotten: false });
        known.anchor = known.anchor.max(id);
        known.forgotten = note.forgotten;
        if note.reset {
            known.purged = None;
        }
        let void_from = if note.reset { Some(0) } else { note.void_from };
        if let Some(next) = void_from {
            let lasts = self.segments.values_mut().filter_map(|segment| segment.groups.get_mut(&group));
            lasts.for_each(|last| *last = before(*last, next));
        }
        known.purged = known.purged.max(note.purged);
        if let Some(segment) = self.segments.get_mut(&id) {
            let last = segment.groups.entry(group).or_default();
            *last = (*last).max(note.last);
        }
    }

    /// Whether no group needs this segment.
    pub(crate) fn is_removable(&self, id: SegmentId) -> bool {
        let Some(segment) = self.segments.get(&id).filter(|segment| !segment.active) else { return false };
        segment.groups.iter().all(|(group, last)| {
            let Some(known) = self.groups.get(group) else { return false };
            let anchors = known.anchor == id && (!known.forgotten || self.others_mention(*group, id));
            !known.needs(*last) && !anchors
        })
    }

    /// A group that has live entries in a segment, or that is neither forgotten nor `is_known`.
    pub(crate) fn user_of(&self, id: SegmentId, is_known: impl Fn(GroupId) -> bool) -> Option<GroupId> {
        let uses = |group: GroupId, last: Option<u64>| {
            self.groups.get(&group).is_none_or(|known| known.needs(last) || !known.forgotten && !is_known(group))
        };
        self.segments.get(&id)?.groups.iter().find(|(group, last)| uses(**group, **last)).map(|(group, _)| *group)
    }

    /// The groups that may have data in a segment.
    pub(crate) fn groups_in(&self, id: SegmentId) -> Vec<GroupId> {
        self.segments.get(&id).map(|segment| segment.groups.keys().copied().collect()).unwrap_or_default()
    }

    fn others_mention(&self, group: GroupId, than: SegmentId) -> bool {
        self.segments.iter().any(|(id, segment)| *id != than && segment.groups.contains_key(&group))
    }

    /// Removes a segment from the table.
    pub(crate) fn remove(&mut self, id: SegmentId) {
        self.segments.remove(&id);
        let Table { segments, groups } = self;
        groups.retain(|group, known| {
            !known.forgotten || segments.values().any(|segment| segment.groups.contains_key(group))
        });
    }
}

#[cfg(test)]
mod tests;
