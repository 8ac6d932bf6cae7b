//! The newest index row of each stream of a group, in tables. From there a chain of rows leads to all its bytes in the log.
//! Persisted: `docs/formats/tables.md` describes the entries.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use prost::Message;
use ursula_common::{Millis, StreamId};
use ursula_stream_core::{Change, Changes, Cursor};
use ursula_wal::{RowRef, SegmentId};

use crate::disk::tables::{LiveCursor, Merge, Table, Tables};

/// The first byte of the keys by stream, and of those by descending segment of the newest row.
const BY_STREAM: u8 = b'c';
const BY_SEGMENT: u8 = b'e';
/// On a tight disk all tables are merged when obsolete entries add this part to the others.
const TIGHT_GARBAGE_PART: u64 = 16;

/// The chains of a group. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Chains {
    pub(crate) tables: Tables,
    pub(crate) spans: Arc<Spans>,
}

/// Which segments the chains need.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Spans {
    /// Earlier segments were released. A chain that ends there does not count, although a table may still have it.
    pub(crate) first: u64,
    /// The number of chains that begin in each segment, and of those that end there.
    pub(crate) begins: BTreeMap<u64, u64>,
    pub(crate) ends: BTreeMap<u64, u64>,
}

/// The ends of a chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Chain {
    pub(crate) newest: RowRef,
    /// The segment with the oldest bytes.
    pub(crate) oldest: SegmentId,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct ChainRecord {
    #[prost(uint64, tag = "1")]
    segment: u64,
    #[prost(uint32, tag = "2")]
    part: u32,
    #[prost(uint32, tag = "3")]
    row: u32,
    #[prost(uint64, tag = "4")]
    oldest: u64,
}

/// Finds chains. Blocks, and is fastest with ascending ids.
pub(super) struct ChainReader {
    cursor: LiveCursor,
    first: u64,
}

/// Collects changes of chains.
pub(super) struct Edit {
    chains: Chains,
    changes: Vec<Change>,
}

/// A finished [`Edit`].
pub(super) struct Edited {
    table: Option<Arc<Table>>,
    spans: Arc<Spans>,
}

impl Chains {
    pub(super) fn reader(&self) -> ChainReader {
        ChainReader { cursor: self.tables.cursor(&[BY_STREAM], Millis(0)), first: self.spans.first }
    }

    pub(super) fn edit(&self) -> Edit {
        Edit { chains: self.clone(), changes: Vec::new() }
    }

    /// Takes an edit. Since it began, only merges may have changed the chains.
    pub(super) fn apply(&mut self, Edited { table, spans }: Edited) {
        (self.tables, self.spans) = (self.tables.pushed(table), spans);
    }

    /// The first and the last segment with a row.
    pub(super) fn segments(&self) -> Option<(SegmentId, SegmentId)> {
        Some((SegmentId(*self.spans.begins.keys().next()?), SegmentId(*self.spans.ends.keys().next_back()?)))
    }

    /// Forgets the rows up to a segment.
    pub(super) fn release(&mut self, upto: SegmentId) {
        let spans = Arc::make_mut(&mut self.spans);
        spans.first = spans.first.max(upto.0 + 1);
        let [begun, ended] = [&mut spans.begins, &mut spans.ends].map(|counts| {
            let later = counts.split_off(&spans.first);
            std::mem::replace(counts, later).into_values().sum::<u64>()
        });
        if begun > ended {
            *spans.begins.entry(spans.first).or_default() += begun - ended;
        }
    }

    /// The next merge of its tables, which drops released chains. See [`Tables::next_merge`].
    pub(crate) fn next_merge(&self, deferred: usize, is_tight: bool) -> Option<Merge> {
        let first = self.spans.first;
        let is_released =
            move |_: &[u8], value: &[u8]| ChainRecord::decode(value).is_ok_and(|chain| chain.segment < first);
        // A release writes no tombstones, but each chain that counts has exactly two entries.
        let live = 2 * self.spans.ends.values().sum::<u64>();
        let has_garbage = self.tables.entries() > live + live / TIGHT_GARBAGE_PART;
        let full = if is_tight && has_garbage && deferred == 0 { self.tables.full_merge() } else { None };
        full.or_else(|| self.tables.next_merge(deferred, is_tight)).map(|merge| merge.without(is_released))
    }

    /// All chains, by descending segment of their newest rows and then by stream. Blocks, and ends after an error.
    pub(crate) fn newest_first(&self) -> impl Iterator<Item = io::Result<(StreamId, Chain)>> + Send + use<> {
        let (mut cursor, first) = (self.tables.cursor(&[BY_SEGMENT], Millis(0)), self.spans.first);
        let (mut has_begun, mut has_failed) = (false, false);
        std::iter::from_fn(move || {
            let moved = match (has_failed, std::mem::replace(&mut has_begun, true)) {
                (true, _) => return None,
                (false, true) => cursor.advance(),
                (false, false) => cursor.seek(&[]),
            };
            let next = moved.and_then(|()| cursor.entry().map_or(Ok(None), |entry| decode(entry, first)));
            has_failed = next.is_err();
            next.transpose()
        })
    }
}

impl ChainReader {
    pub(super) fn get(&mut self, stream: StreamId) -> io::Result<Option<Chain>> {
        let key = stream_key(stream);
        self.cursor.seek(&key)?;
        let entry = self.cursor.entry().filter(|(found, _)| *found == key);
        Ok(entry.map_or(Ok(None), |entry| decode(entry, self.first))?.map(|(_, chain)| chain))
    }
}

impl Edit {
    /// Replaces the chain of a stream, once for each edit.
    pub(super) fn replace(&mut self, stream: StreamId, old: Option<Chain>, new: Option<Chain>) {
        let spans = Arc::make_mut(&mut self.chains.spans);
        let new = new.filter(|new| new.newest.segment.0 >= spans.first);
        if let Some(Chain { newest, oldest }) = old {
            for (counts, segment) in [(&mut spans.begins, oldest.0), (&mut spans.ends, newest.segment.0)] {
                match counts.get_mut(&segment) {
                    Some(count @ 2..) => *count -= 1,
                    Some(_) | None => drop(counts.remove(&segment)),
                }
            }
        }
        let value = new.map(|Chain { newest: RowRef { segment, part, row }, oldest }| {
            *spans.begins.entry(oldest.0.max(spans.first)).or_default() += 1;
            *spans.ends.entry(segment.0).or_default() += 1;
            ChainRecord { segment: segment.0, part, row, oldest: oldest.0 }.encode_to_vec()
        });
        let [old, new] = [old, new].map(|chain| chain.map(|chain| segment_key(chain.newest.segment, stream)));
        let is_moved = old != new;
        if is_moved || new.is_some() {
            // A released chain may hide in an older table.
            self.changes.push(Change { key: stream_key(stream), value: value.clone(), is_new: false });
        }
        self.changes.extend(old.filter(|_| is_moved).map(|key| Change { key, value: None, is_new: false }));
        self.changes.extend(new.map(|key| Change { key, value, is_new: is_moved }));
    }

    /// Writes the changes. Blocks.
    pub(super) fn finish(mut self) -> io::Result<Edited> {
        self.changes.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        let table = self.chains.tables.write(Changes { entries: self.changes, time: Millis(0) })?;
        Ok(Edited { table, spans: self.chains.spans })
    }
}

fn stream_key(stream: StreamId) -> Vec<u8> {
    [&[BY_STREAM][..], &stream.0.to_be_bytes()].concat()
}

fn segment_key(segment: SegmentId, stream: StreamId) -> Vec<u8> {
    [&[BY_SEGMENT][..], &(!segment.0).to_be_bytes(), &stream.0.to_be_bytes()].concat()
}

/// `None` if the chain ends before the segment `first`.
fn decode((key, value): (&[u8], &[u8]), first: u64) -> io::Result<Option<(StreamId, Chain)>> {
    let damaged =
        || io::Error::new(io::ErrorKind::InvalidData, "a table has a position in the log that cannot be understood");
    let stream = StreamId(u64::from_be_bytes(*key.last_chunk().ok_or_else(damaged)?));
    let ChainRecord { segment, part, row, oldest } = ChainRecord::decode(value).map_err(|_| damaged())?;
    let chain =
        Chain { newest: RowRef { segment: SegmentId(segment), part, row }, oldest: SegmentId(oldest.max(first)) };
    Ok((segment >= first).then_some((stream, chain)))
}
