//! Fills the gaps of a rebuilt object in steps, from what is left of objects or else from the log. Holds objects only
//! as they are stored, and must not keep decoded records.

use std::collections::VecDeque;
use std::ops::Range;

use ursula_cold::pack::{Builder, PackId, Packed, References};
use ursula_cold::store::{Store, StoreError};
use ursula_common::packs::PackRef;
use ursula_common::record::end_of;
use ursula_common::{GroupId, Millis, Offset, Record, StreamId};

use super::{Gap, Layout, RebuildError, defect_in};
use crate::history::blocks::Blocks;

/// The payload that a step takes from the log, and that after which it takes no further block.
const STEP_BYTES: u64 = 1 << 20;

/// A rebuilt object under construction.
pub(crate) struct Assembly {
    builder: Builder,
    /// The incomplete gaps.
    gaps: VecDeque<Gap>,
    /// The bytes of the first one that the builder has.
    filled_bytes: u64,
    metadata: Vec<u8>,
    salvage: Salvage,
    /// Whether the object gets gaps for the bytes that no source has.
    accepts_loss: bool,
}

/// What an [`Assembly`] needs next.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// Another step.
    Step,
    /// A step with records from the log that begin at the start of this range. They may end before or after its end.
    Log(StreamId, Range<Offset>),
    /// Nothing: it can be finished.
    Nothing,
}

impl Assembly {
    pub(crate) fn new(layout: Layout, salvage: Salvage) -> Assembly {
        let Layout { head, gaps, metadata, accepts_loss } = layout;
        let builder = Builder::new(head);
        Assembly { builder, gaps: gaps.into(), filled_bytes: 0, metadata, salvage, accepts_loss }
    }

    /// Adds the answer to [`Need::Log`], and then some salvaged blocks.
    ///
    /// # Errors
    /// [`RebuildError::Lost`].
    pub(crate) async fn step(&mut self, logged: Option<Vec<Record>>) -> Result<Need, RebuildError> {
        match logged {
            Some(records) if records.is_empty() && self.accepts_loss => self.skip_lost().await,
            Some(records) => self.add(records)?,
            None => {}
        }

        let mut bytes = 0;
        while let Some(gap) = self.gaps.front() {
            if bytes >= STEP_BYTES {
                return Ok(Need::Step);
            }
            let at = Offset(gap.start.0 + self.filled_bytes);
            let records = self.salvage.records(gap.stream, at..gap.end).await;
            if records.is_empty() {
                let until = Offset(at.0.saturating_add(STEP_BYTES)).min(gap.end);
                return Ok(Need::Log(gap.stream, at..until));
            }
            bytes += end_of(at, &records).0 - at.0;
            self.add(records)?;
        }
        Ok(Need::Nothing)
    }

    fn add(&mut self, records: Vec<Record>) -> Result<(), RebuildError> {
        let gap = self.gaps.front().expect("invariant: records are for a gap");
        let at = Offset(gap.start.0 + self.filled_bytes);
        let end = end_of(at, &records);
        if end == at || end > gap.end {
            return Err(RebuildError::Lost(gap.key.owner(), at));
        }

        self.continue_row(end, |builder| records.into_iter().for_each(|record| builder.push(record)));
        Ok(())
    }

    /// Marks the bytes up to the next intact block as lost.
    async fn skip_lost(&mut self) {
        let gap = self.gaps.front().expect("invariant: records are for a gap");
        let at = Offset(gap.start.0 + self.filled_bytes);

        let next = self.salvage.next_intact(gap.stream, at..gap.end).await;
        let (end, time) = next.unwrap_or((gap.end, gap.time_max));
        self.continue_row(end, |builder| builder.add_gap(end, time));
    }

    /// Lets `fill` add what the first gap has up to `end`.
    fn continue_row(&mut self, end: Offset, fill: impl FnOnce(&mut Builder)) {
        let gap = self.gaps.front().expect("invariant: records are for a gap");
        if self.filled_bytes == 0 {
            self.builder.begin_row(gap.stream, gap.start, gap.prev, References::default());
        }

        fill(&mut self.builder);
        self.filled_bytes = end.0 - gap.start.0;

        if end == gap.end {
            self.builder.end_row();
            self.gaps.pop_front();
            self.filled_bytes = 0;
        }
    }

    /// The current size of the object.
    pub(crate) fn bytes(&self) -> u64 {
        self.builder.bytes() as u64
    }

    /// Completes the object, after [`Need::Nothing`].
    pub(crate) fn finish(self) -> Packed {
        assert!(self.gaps.is_empty(), "invariant: a rebuilt object has all needed bytes");
        drop(self.salvage);
        self.builder.finish(&self.metadata)
    }
}

/// Objects whose blocks are used as far as their checksums are correct.
pub(crate) struct Salvage(Vec<Blocks>);

impl Salvage {
    /// Reads these objects, as far as they exist.
    ///
    /// # Errors
    /// If the store fails.
    pub(crate) async fn read(store: &dyn Store, group: GroupId, objects: &[PackRef]) -> Result<Salvage, StoreError> {
        let mut sources = Vec::new();
        for object in objects {
            let id = PackId::of(group, object);
            let Ok(body) = defect_in(store.get(&id.name(), 0..object.bytes).await)? else { continue };
            sources.extend(Blocks::open(id, body, &mut Vec::new()).await);
        }
        Ok(Salvage(sources))
    }

    /// The start and the time of the first intact record that begins after the start of a range, and before its end.
    async fn next_intact(&self, stream: StreamId, range: Range<Offset>) -> Option<(Offset, Millis)> {
        let mut found = Vec::new();

        for source in &self.0 {
            for index in source.beginning_within(stream, range.clone()) {
                let Ok(piece) = source.decode(index).await else { continue };
                let Some(first) = piece.records.first() else { continue };

                found.push((piece.start, first.time));
                break;
            }
        }
        found.into_iter().min()
    }

    /// The records of one block from the start of a range on, if they begin before its end. Empty if no undamaged block
    /// has that start.
    async fn records(&self, stream: StreamId, range: Range<Offset>) -> Vec<Record> {
        let mut wanted = Vec::new();
        for source in &self.0 {
            let Some(index) = source.find(stream, range.start) else { continue };
            let Ok(piece) = source.decode(index).await else { continue };
            let mut at = piece.start;
            for Record { time, data } in piece.records {
                let end = Offset(at.0 + data.len() as u64);
                if range.start < end && at < range.end {
                    let skipped = range.start.0.saturating_sub(at.0) as usize;
                    wanted.push(Record { time, data: data.slice(skipped..) });
                }
                at = end;
            }
            if !wanted.is_empty() {
                break;
            }
        }
        wanted
    }
}

#[cfg(test)]
mod tests;
