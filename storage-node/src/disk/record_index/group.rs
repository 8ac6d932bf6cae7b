//! The record index of one group, and the form in which a checkpoint has it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use ursula_common::{GroupId, Millis, Offset, StreamId};
use ursula_stream_core::SharedMap;
use ursula_wal::{Extent, LogDir, RowRef, SegmentId};

use super::chains::{Chain, Chains, Spans};
use super::find::Plan;
use super::find_time::{TimeHit, TimePlan, is_earlier};
use crate::disk::tables::{TableRef, Tables};

/// Streams whose chains are written at a time when a checkpoint without tables is read.
const CONVERTED_STREAMS: usize = 64 << 10;

/// The record index of a group. Cheap to clone.
#[derive(Debug, Default, Clone)]
pub(crate) struct GroupIndex {
    pub(crate) chains: Chains,
    /// Records in segments without an index file.
    pub(super) unindexed: BTreeMap<SegmentId, Unindexed>,
    /// Streams that have ended, but may still have a chain.
    pub(super) removed: SharedMap<StreamId, ()>,
}

/// The records of a group in one segment; at least one.
#[derive(Debug, Default, Clone)]
pub(super) struct Unindexed {
    pub(super) streams: SharedMap<StreamId, Vec<Extent>>,
    pub(super) records: usize,
    /// How many were ever added.
    pub(super) added: u64,
}

/// The record index of a group as a checkpoint has it.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct StoredIndex {
    /// Without `tables`: all streams with bytes in the log, by id.
    pub(crate) streams: Vec<(StreamId, IndexedStream)>,
    pub(crate) tables: Option<ChainTables>,
    /// By segment, then by stream.
    pub(crate) unindexed: Vec<(SegmentId, Vec<Extents>)>,
}

/// The chains of a group in files.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct ChainTables {
    pub(crate) files: Vec<TableRef>,
    pub(crate) spans: Spans,
    /// See [`GroupIndex::removed`].
    pub(crate) removed: Vec<StreamId>,
}

/// First and last position of a stream's bytes in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IndexedStream {
    /// The newest row in an index file.
    pub(crate) newest: Option<RowRef>,
    /// The segment with the oldest bytes.
    pub(crate) oldest: SegmentId,
}

/// The records of a stream in a segment.
pub(crate) type Extents = (StreamId, Vec<Extent>);

impl GroupIndex {
    /// An empty index. `tables` are empty, too.
    pub(crate) fn new(tables: Tables) -> GroupIndex {
        GroupIndex {
            chains: Chains { tables, spans: Arc::default() },
            unindexed: BTreeMap::new(),
            removed: SharedMap::default(),
        }
    }

    /// Takes the index of a checkpoint. `tables` are empty. Blocks.
    ///
    /// # Errors
    /// If a table cannot be read or written.
    pub(crate) fn open(stored: StoredIndex, tables: Tables) -> io::Result<GroupIndex> {
        let mut index = GroupIndex::new(tables);
        if let Some(ChainTables { files, spans, removed }) = stored.tables {
            index.chains = Chains { tables: index.chains.tables.open(&files)?, spans: Arc::new(spans) };
            index.removed = removed.into_iter().map(|stream| (stream, ())).collect();
        }
        for streams in stored.streams.chunks(CONVERTED_STREAMS) {
            let mut edit = index.chains.edit();
            for &(stream, IndexedStream { newest, oldest }) in streams {
                edit.replace(
                    stream,
                    None,
                    newest.filter(|newest| newest.segment >= oldest).map(|newest| Chain { newest, oldest }),
                );
            }
            index.chains.apply(edit.finish()?);
        }
        for (segment, streams) in stored.unindexed.into_iter().filter(|(_, streams)| !streams.is_empty()) {
            let records = streams.iter().map(|(_, extents)| extents.len()).sum();
            index.unindexed.insert(segment, Unindexed { streams: streams.into_iter().collect(), records, added: 0 });
        }
        Ok(index)
    }

    /// The index for a checkpoint, with or without files of tables. Blocks.
    ///
    /// # Errors
    /// If a table cannot be read or written.
    pub(crate) fn stored(&self, with_tables: bool) -> io::Result<StoredIndex> {
        let extents =
            |records: &Unindexed| records.streams.iter().map(|(stream, extents)| (*stream, extents.clone())).collect();
        let unindexed = self.unindexed.iter().map(|(segment, records)| (*segment, extents(records))).collect();
        if with_tables {
            let (files, spans) = (self.chains.tables.save()?, Spans::clone(&self.chains.spans));
            let removed = self.removed.iter().map(|(stream, ())| *stream).collect();
            return Ok(StoredIndex {
                streams: Vec::new(),
                tables: Some(ChainTables { files, spans, removed }),
                unindexed,
            });
        }
        let mut streams = BTreeMap::new();
        for chain in self.chains.newest_first() {
            let (stream, Chain { newest, oldest }) = chain?;
            streams.extend(self.exists(stream).then_some((stream, IndexedStream { newest: Some(newest), oldest })));
        }
        for (oldest, records) in &self.unindexed {
            for (stream, _) in records.streams.iter() {
                streams.entry(*stream).or_insert(IndexedStream { newest: None, oldest: *oldest });
            }
        }
        Ok(StoredIndex { streams: streams.into_iter().collect(), tables: None, unindexed })
    }

    pub(super) fn add(&mut self, stream: StreamId, segment: SegmentId, extent: Extent) {
        let records = self.unindexed.entry(segment).or_default();
        (records.records, records.added) = (records.records + 1, records.added + 1);
        match records.streams.get_mut(&stream) {
            Some(extents) => extents.push(extent),
            None => drop(records.streams.insert(stream, vec![extent])),
        }
    }

    /// Whether a stream may have records in a later segment than this one.
    pub(super) fn may_have_records_after(&self, stream: StreamId, segment: SegmentId) -> bool {
        let mut later = self.unindexed.iter().rev().take_while(|(other, _)| **other > segment);

        later.any(|(_, records)| records.streams.get(&stream).is_some())
            || self.chains.segments().is_some_and(|(_, last)| last > segment)
    }

    /// A segment without needed records needs no index file and can be removed at once.
    pub(super) fn remove(&mut self, stream: StreamId) {
        self.removed.insert(stream, ());
        self.unindexed.retain(|_, records| {
            records.records -= records.streams.remove(&stream).map_or(0, |extents| extents.len());
            records.records > 0
        });
    }

    /// Drops the records that an index file has now. `indexed` is a copy from before it was written. Returns what should be freed
    /// outside of the core.
    pub(super) fn forget_indexed(&mut self, segment: SegmentId, indexed: &Unindexed) -> Option<Unindexed> {
        let records = self.unindexed.get_mut(&segment)?;
        if records.added > indexed.added {
            for (stream, rows) in indexed.streams.iter() {
                let Some(mut extents) = records.streams.remove(stream) else { continue };
                records.records -= extents.drain(..rows.len()).len();
                records.streams.extend(Some((*stream, extents)).filter(|(_, extents)| !extents.is_empty()));
            }
        }
        (records.added <= indexed.added || records.records == 0).then(|| self.unindexed.remove(&segment))?
    }

    /// The oldest segment that the group needs.
    pub(super) fn oldest(&self) -> Option<SegmentId> {
        self.chains.segments().map(|(first, _)| first).into_iter().chain(self.unindexed.keys().next().copied()).min()
    }

    pub(super) fn keep_segments(&mut self, there: &BTreeSet<SegmentId>) {
        self.unindexed.retain(|segment, _| there.contains(segment));
    }

    pub(super) fn plan(&self, dir: LogDir, group: GroupId, stream: StreamId, from: Offset) -> Plan {
        let unindexed =
            self.unindexed.iter().filter_map(|(segment, records)| Some((*segment, records.streams.get(&stream)?)));
        Plan::new(dir, (group, stream), self.may_have_chain(stream), unindexed, from)
    }

    pub(super) fn plan_time(
        &self,
        dir: LogDir,
        group: GroupId,
        stream: StreamId,
        from: Offset,
        time: Millis,
    ) -> TimePlan {
        let mut unindexed: Option<TimeHit> = None;
        for extents in self.unindexed.values().filter_map(|records| records.streams.get(&stream)) {
            let extents = &extents[extents.partition_point(|extent| extent.end() <= from.0)..];
            let Some(first) = extents.first() else { continue };
            let hit = unindexed.get_or_insert(TimeHit { start: Offset(first.offset), at: None });
            let later = extents.get(extents.partition_point(|extent| is_earlier(extent, time)));
            // A displaced record is in a later segment than the records after it: see `docs/formats/index.md`.
            hit.start = hit.start.min(Offset(first.offset));
            hit.at = hit.at.into_iter().chain(later.map(|extent| Offset(extent.offset))).min();
        }
        TimePlan { dir, group, stream, from, time, may_have_chain: self.may_have_chain(stream), unindexed }
    }

    fn may_have_chain(&self, stream: StreamId) -> bool {
        self.exists(stream) && self.chains.segments().is_some()
    }

    fn exists(&self, stream: StreamId) -> bool {
        self.removed.get(&stream).is_none()
    }
}
