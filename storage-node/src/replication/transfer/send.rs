//! Reads a snapshot section by section: the state and its tables from the checkpoint, the stream bytes from the log.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use ursula_common::record::end_of;
use ursula_common::{GroupId, Offset, Record, StreamId};
use ursula_stream_core::StreamRange;

use super::kind;
use crate::disk::journal::Journal;
use crate::disk::record_index::{Hold, READ_STREAMS_MAX, RecordIndex};
use crate::disk::sections;
use crate::disk::tables::{Table, Tables};

/// Ranges of streams. The iterator blocks.
pub(crate) type Ranges = Box<dyn Iterator<Item = io::Result<StreamRange>> + Send>;

/// What a checkpoint has for a snapshot.
pub(crate) struct Source {
    pub(crate) state: Bytes,
    /// Its tables, unless `state` has all streams.
    pub(crate) tables: Option<Tables>,
    /// The bytes that are not offloaded.
    pub(crate) ranges: Ranges,
}

/// A snapshot that is being sent.
pub(crate) struct Outgoing {
    group: GroupId,
    record_index: RecordIndex,
    /// Takes the reports of damage.
    journal: Journal,
    _hold: Hold,
    section_bytes: usize,
    /// Reads the checkpoint, and blocks; `None` once it is read.
    open: Option<Box<dyn FnOnce() -> io::Result<Source> + Send>>,
    /// The rest of the state, and the kind of its sections.
    state: (Bytes, u8),
    /// The remaining tables, and the position in the first.
    tables: (VecDeque<Arc<Table>>, u64),
    /// The next streams, and those after them.
    streams: Vec<StreamRange>,
    ranges: Option<Ranges>,
    ended: bool,
}

impl Outgoing {
    /// The snapshot of a group, in sections of about `section_bytes`. `open` reads the checkpoint when the first section is
    /// requested. `hold` keeps the stream bytes in the log, and the files of tables, until the snapshot is sent.
    pub(crate) fn new(
        group: GroupId,
        open: impl FnOnce() -> io::Result<Source> + Send + 'static,
        record_index: RecordIndex,
        hold: Hold,
        section_bytes: usize,
    ) -> Outgoing {
        Outgoing {
            group,
            journal: record_index.journal().pinned(),
            record_index,
            _hold: hold,
            section_bytes,
            open: Some(Box::new(open)),
            state: Default::default(),
            tables: Default::default(),
            streams: Vec::new(),
            ranges: None,
            ended: false,
        }
    }

    /// The next sections, or `None` at the end.
    ///
    /// # Errors
    /// If the checkpoint, a table or the log cannot be read.
    pub(crate) async fn next(&mut self) -> io::Result<Option<Bytes>> {
        if let Some(open) = self.open.take() {
            let Source { state, tables, ranges } = self.read(open).await?;
            self.state = (state, if tables.is_some() { kind::HEAD } else { kind::STATE });
            (self.tables.0, self.ranges) = (tables.iter().flat_map(Tables::iter).cloned().collect(), Some(ranges));
        }
        let (mut out, (state, state_kind)) = (Vec::new(), &mut self.state);
        if !state.is_empty() {
            sections::put(&mut out, *state_kind, &state.split_to(state.len().min(self.section_bytes)));
        } else if let Some(table) = self.tables.0.front().cloned() {
            self.put_table(&mut out, table).await?;
        }
        while out.is_empty() && (self.ranges.is_some() || !self.streams.is_empty()) {
            self.put_records(&mut out).await?;
        }
        if out.is_empty() && !std::mem::replace(&mut self.ended, true) {
            sections::put(&mut out, kind::END, &[]);
        }
        Ok((!out.is_empty()).then(|| out.into()))
    }

    async fn put_table(&mut self, out: &mut Vec<u8>, table: Arc<Table>) -> io::Result<()> {
        let (at, root_at, bytes_max) = (self.tables.1, table.root_at(), self.section_bytes);
        let piece = self.read(move || table.verified(at, bytes_max)).await?;
        if piece.is_empty() {
            sections::put(out, kind::TABLE_END, &root_at.to_le_bytes());
            self.tables.0.pop_front();
            self.tables.1 = 0;
        } else {
            sections::put(out, kind::TABLE, &piece);
            self.tables.1 += piece.len() as u64;
        }
        Ok(())
    }

    async fn put_records(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        if let Some(mut ranges) = self.ranges.take_if(|_| self.streams.is_empty()) {
            let list = move || Ok((ranges.by_ref().take(READ_STREAMS_MAX).collect::<io::Result<Vec<_>>>()?, ranges));
            let (streams, ranges) = self.read(list).await?;
            (self.ranges, self.streams) = ((streams.len() == READ_STREAMS_MAX).then_some(ranges), streams);
        }
        let found = self.record_index.read_many(self.group, &self.streams, self.section_bytes).await?;
        for (range, found) in self.streams.iter_mut().zip(found) {
            range.start = range.end;
            // A stream that was deleted after the checkpoint has no bytes, and no reader.
            if !found.records.is_empty() {
                sections::put(out, kind::TIMED_RECORDS, &encode(range.stream, found.start, &found.records));
                range.start = end_of(found.start, &found.records);
            }
        }
        self.streams.retain(|range| range.start < range.end);
        Ok(())
    }

    async fn read<T: Send + 'static>(&self, read: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
        self.journal.blocking_read(self.group, read).await
    }
}

/// `stream (8), offset of the first record (8), { commit time (8), length (4), record }`, little endian.
fn encode(stream: StreamId, start: Offset, records: &[Record]) -> Vec<u8> {
    let bytes: usize = records.iter().map(|record| 12 + record.data.len()).sum();
    let mut body = Vec::with_capacity(16 + bytes);
    body.put_u64_le(stream.0);
    body.put_u64_le(start.0);
    for Record { time, data } in records {
        body.put_u64_le(time.0);
        body.put_u32_le(data.len() as u32);
        body.put_slice(data);
    }
    body
}
