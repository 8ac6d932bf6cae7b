//! The part of the record index that is in memory.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use ursula_common::{GroupId, Millis, Offset, StreamId};
use ursula_wal::{Extent, LogDir, NewRow, RowRef, SegmentId};

use super::find::Plan;
use super::find_time::{TimeHit, TimePlan, is_earlier};

/// A stream incarnation.
type Key = (GroupId, StreamId);

#[derive(Debug, Default)]
pub(super) struct Table {
    /// Records in segments without an index file.
    unindexed: BTreeMap<SegmentId, BTreeMap<Key, Vec<Extent>>>,
    groups: BTreeMap<GroupId, IndexedStreams>,
    /// How often the index of a group was replaced.
    restored: BTreeMap<GroupId, u64>,
}

/// Streams of a group that have bytes in the log.
#[derive(Debug, Default)]
struct IndexedStreams {
    streams: HashMap<StreamId, IndexedStream>,
    /// Number of streams whose oldest bytes are in a segment. Segments before the first are not needed.
    begins: BTreeMap<SegmentId, usize>,
}

/// First and last position of a stream's bytes in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IndexedStream {
    /// The newest row in an index file.
    pub(crate) newest: Option<RowRef>,
    /// The segment with the oldest bytes.
    pub(crate) oldest: SegmentId,
}

/// The record index of a group.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct GroupIndex {
    pub(crate) streams: HashMap<StreamId, IndexedStream>,
    /// By segment, then by stream.
    pub(crate) unindexed: Vec<(SegmentId, Vec<Extents>)>,
}

/// The records of a stream in a segment.
pub(crate) type Extents = (StreamId, Vec<Extent>);

impl IndexedStreams {
    fn new(streams: HashMap<StreamId, IndexedStream>) -> IndexedStreams {
        let mut begins = BTreeMap::new();
        for ends in streams.values() {
            *begins.entry(ends.oldest).or_default() += 1;
        }
        IndexedStreams { streams, begins }
    }

    fn insert(&mut self, stream: StreamId, ends: IndexedStream) {
        *self.begins.entry(ends.oldest).or_default() += 1;
        self.streams.insert(stream, ends);
    }

    fn remove(&mut self, stream: StreamId) -> bool {
        let Some(ends) = self.streams.remove(&stream) else { return false };
        if let Some(count) = self.begins.get_mut(&ends.oldest) {
            *count -= 1;
            if *count == 0 {
                self.begins.remove(&ends.oldest);
            }
        }
        true
    }
}

impl Table {
    pub(super) fn add(&mut self, group: GroupId, stream: StreamId, segment: SegmentId, extent: Extent) {
        let indexed = self.groups.entry(group).or_default();
        if !indexed.streams.contains_key(&stream) {
            indexed.insert(stream, IndexedStream { newest: None, oldest: segment });
        }
        self.unindexed.entry(segment).or_default().entry((group, stream)).or_default().push(extent);
    }

    /// Whether a stream has records in a later segment than this one.
    pub(super) fn has_records_after(&self, group: GroupId, stream: StreamId, segment: SegmentId) -> bool {
        let key = (group, stream);
        self.unindexed.range(SegmentId(segment.0 + 1)..).any(|(_, streams)| streams.contains_key(&key))
            || self.indexed_stream(&key).and_then(|ends| ends.newest).is_some_and(|newest| newest.segment > segment)
    }

    pub(super) fn remove(&mut self, group: GroupId, stream: StreamId) {
        if self.groups.get_mut(&group).is_some_and(|indexed| indexed.remove(stream)) {
            self.forget_unindexed(|streams| drop(streams.remove(&(group, stream))));
        }
    }

    /// A segment without needed records needs no index file and can be removed at once.
    fn forget_unindexed(&mut self, forget: impl Fn(&mut BTreeMap<Key, Vec<Extent>>)) {
        self.unindexed.retain(|_, streams| {
            forget(streams);
            !streams.is_empty()
        });
    }

    /// The oldest segment that each group needs.
    pub(super) fn oldest(&self) -> impl Iterator<Item = (GroupId, SegmentId)> {
        let oldest =
            |(group, indexed): (&GroupId, &IndexedStreams)| Some((*group, *indexed.begins.first_key_value()?.0));
        self.groups.iter().filter_map(oldest)
    }

    pub(super) fn restored(&self, group: GroupId) -> u64 {
        self.restored.get(&group).copied().unwrap_or_default()
    }

    /// Removes the bytes of a group up to a segment. Records there without an index file are never looked up again.
    pub(super) fn release(&mut self, group: GroupId, upto: SegmentId) {
        let Some(indexed) = self.groups.get_mut(&group) else { return };
        let later: BTreeSet<StreamId> = self
            .unindexed
            .range(SegmentId(upto.0 + 1)..)
            .flat_map(|(_, streams)| streams.range((group, StreamId(0))..=(group, StreamId(u64::MAX))))
            .map(|((_, stream), _)| *stream)
            .collect();
        let mut streams = std::mem::take(&mut indexed.streams);
        streams.retain(|stream, ends| {
            let goes_on = ends.newest.is_some_and(|newest| newest.segment > upto) || later.contains(stream);
            goes_on || ends.oldest > upto
        });
        for ends in streams.values_mut() {
            ends.oldest = ends.oldest.max(SegmentId(upto.0 + 1));
        }
        *indexed = IndexedStreams::new(streams);
    }

    pub(super) fn first_unindexed(&self) -> Option<SegmentId> {
        self.unindexed.first_key_value().map(|(segment, _)| *segment)
    }

    pub(super) fn unindexed_groups(&self, segment: SegmentId) -> BTreeSet<GroupId> {
        self.unindexed.get(&segment).into_iter().flat_map(BTreeMap::keys).map(|(group, _)| *group).collect()
    }

    fn indexed_stream(&self, (group, stream): &Key) -> Option<&IndexedStream> {
        self.groups.get(group)?.streams.get(stream)
    }

    pub(super) fn unindexed_records(&self) -> usize {
        self.unindexed.values().flat_map(BTreeMap::values).map(Vec::len).sum()
    }

    pub(super) fn plan(&self, dir: LogDir, group: GroupId, stream: StreamId, from: Offset) -> Plan {
        let key = (group, stream);
        let unindexed = self.unindexed.iter().filter_map(|(segment, streams)| Some((*segment, streams.get(&key)?)));
        let newest = self.indexed_stream(&key).and_then(|ends| ends.newest);
        Plan::new(dir, key, newest, unindexed, from)
    }

    pub(super) fn plan_time(
        &self,
        dir: LogDir,
        group: GroupId,
        stream: StreamId,
        from: Offset,
        time: Millis,
    ) -> TimePlan {
        let key = (group, stream);
        let mut unindexed: Option<TimeHit> = None;
        for extents in self.unindexed.values().filter_map(|streams| streams.get(&key)) {
            let extents = &extents[extents.partition_point(|extent| extent.end() <= from.0)..];
            let Some(first) = extents.first() else { continue };
            let hit = unindexed.get_or_insert(TimeHit { start: Offset(first.offset), at: None });
            let later = extents.get(extents.partition_point(|extent| is_earlier(extent, time)));
            // A displaced record is in a later segment than the records after it: see `docs/formats/index.md`.
            hit.start = hit.start.min(Offset(first.offset));
            hit.at = hit.at.into_iter().chain(later.map(|extent| Offset(extent.offset))).min();
        }
        let newest = self.indexed_stream(&key).and_then(|ends| ends.newest);
        TimePlan { dir, group, stream, from, time, newest, unindexed }
    }

    pub(super) fn of_group(&self, group: GroupId) -> GroupIndex {
        let streams = self.groups.get(&group).map(|indexed| indexed.streams.clone()).unwrap_or_default();
        let range = (group, StreamId(0))..=(group, StreamId(u64::MAX));
        let of_segment = |(segment, streams): (&SegmentId, &BTreeMap<Key, Vec<Extent>>)| {
            let streams = streams.range(range.clone()).map(|(key, extents)| (key.1, extents.clone()));
            (*segment, streams.collect())
        };
        GroupIndex { streams, unindexed: self.unindexed.iter().map(of_segment).collect() }
    }

    /// Replaces the index of a group. Entries for removed segments belong to streams that have ended.
    pub(super) fn restore(&mut self, group: GroupId, places: GroupIndex, is_there: impl Fn(SegmentId) -> bool) {
        *self.restored.entry(group).or_default() += 1;
        self.groups.remove(&group);
        self.forget_unindexed(|streams| streams.retain(|key, _| key.0 != group));
        if !places.streams.is_empty() {
            self.groups.insert(group, IndexedStreams::new(places.streams));
        }
        let there = places.unindexed.into_iter().filter(|(segment, streams)| is_there(*segment) && !streams.is_empty());
        for (segment, streams) in there {
            let of_segment = self.unindexed.entry(segment).or_default();
            of_segment.extend(streams.into_iter().map(|(stream, extents)| ((group, stream), extents)));
        }
    }

    /// The oldest segment without an index file, with the rows for it, if `is_settled`.
    pub(super) fn unindexed(&self, is_settled: impl Fn(SegmentId) -> bool) -> Option<(SegmentId, Vec<NewRow>)> {
        let (segment, streams) = self.unindexed.first_key_value().filter(|(segment, _)| is_settled(**segment))?;
        let row = |(key, extents): (&Key, &Vec<Extent>)| NewRow {
            group: key.0,
            stream: key.1,
            prev: self.indexed_stream(key).and_then(|ends| ends.newest),
            extents: extents.clone(),
        };
        Some((*segment, streams.iter().map(row).collect()))
    }

    /// Replaces records by the rows that were written for their segment. Keeps what changed during the write: streams
    /// that ended or were replaced by a snapshot, and records that were added.
    pub(super) fn indexed(&mut self, segment: SegmentId, rows: impl Iterator<Item = (NewRow, RowRef)>) {
        let Some(streams) = self.unindexed.get_mut(&segment) else { return };
        for (row, at) in rows {
            let key = (row.group, row.stream);
            let ends = self.groups.get_mut(&key.0).and_then(|indexed| indexed.streams.get_mut(&key.1));
            let (Some(ends), Some(extents)) = (ends, streams.get_mut(&key)) else { continue };
            if ends.newest != row.prev || !extents.starts_with(&row.extents) {
                continue;
            }
            ends.newest = Some(at);
            extents.drain(..row.extents.len());
            if extents.is_empty() {
                streams.remove(&key);
            }
        }
        if streams.is_empty() {
            self.unindexed.remove(&segment);
        }
    }
}
