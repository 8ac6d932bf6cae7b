//! The part of one stream in a merge: joins its rows, without the records that are not needed any more.

use std::collections::BTreeMap;

use tokio::task::coop::consume_budget;
use ursula_cold::pack::{Builder, Continuation, References, Row, Version};
use ursula_common::{Offset, StreamId};

use super::input::Input;
use super::{Floors, MergeError, damaged};

pub(super) struct Part<'a> {
    /// Consecutive rows that end after `floor`; at least one.
    rows: Vec<(&'a Input, &'a Row)>,
    /// Records that end here or earlier are dropped.
    pub(super) floor: Offset,
    /// The pack before the merged ones that has earlier bytes.
    prev: Option<u64>,
    pub(super) references: References,
}

impl<'a> Part<'a> {
    /// The parts of all streams, in ascending order. The inputs begin with the pack `first`.
    pub(super) fn all(inputs: &'a [Input], floors: &Floors, first: u64) -> Result<Vec<Part<'a>>, MergeError> {
        let mut parts: BTreeMap<StreamId, Part<'a>> = BTreeMap::new();
        for input in inputs {
            for row in &input.rows {
                let Some(&floor) = floors.get(&row.stream).filter(|floor| **floor < row.end) else { continue };
                let part = parts.entry(row.stream).or_insert_with(|| Part {
                    rows: Vec::with_capacity(1),
                    floor,
                    prev: row.prev.filter(|prev| *prev < first),
                    references: row.references.clone(),
                });
                part.add(input, row)?;
            }
        }
        Ok(parts.into_values().collect())
    }

    fn add(&mut self, input: &'a Input, row: &'a Row) -> Result<(), MergeError> {
        let Row { stream, start, .. } = *row;
        let end = self.rows.last().map_or(start, |(_, before)| before.end);
        if end < start {
            return Err(MergeError::NotYet);
        }
        if end > start {
            let reason = format!("bytes of stream {stream} from {start} on are in packs before, up to {end}");
            return Err(damaged(&input.object, reason));
        }
        self.rows.push((input, row));
        Ok(())
    }

    pub(super) fn stream(&self) -> StreamId {
        self.first_row().stream
    }

    fn first_row(&self) -> &Row {
        self.rows[0].1
    }

    /// Where it continues its stream, unless an earlier merge has given it references.
    pub(super) fn lacking_references(&self) -> Option<Continuation> {
        let prev = self.prev.filter(|_| self.references.is_empty())?;
        Some(Continuation { stream: self.stream(), start: self.first_row().start, prev, floor: self.floor })
    }

    /// Adds its row to the new object. Small blocks are joined, and others are not compressed again.
    pub(super) async fn write(self, builder: &mut Builder) -> Result<(), MergeError> {
        let start = self.start().await?;
        let prev = self.prev.filter(|_| start == self.first_row().start);
        builder.begin_row(self.stream(), start, prev, self.references.clone());
        for (input, row) in &self.rows {
            for (block, end) in input.blocks(row)? {
                if end <= start {
                    continue;
                }
                if block.is_gap() {
                    builder.add_gap(end, block.time);
                    continue;
                }
                let joins_others = block.is_small() && self.rows.len() > 1;
                if input.pack.version() == Version::LATEST && block.start >= start && !joins_others {
                    builder.copy_block(block, &input.stored(block).await?, end);
                } else {
                    let mut at = block.start;
                    for record in input.records(block, end).await? {
                        at.0 += record.data.len() as u64;
                        if at > start {
                            builder.push(record);
                        }
                    }
                }
                // Reads of clients run on the same threads.
                consume_budget().await;
            }
        }
        builder.end_row();
        Ok(())
    }

    /// The start of the first record that ends after the floor.
    async fn start(&self) -> Result<Offset, MergeError> {
        let (input, row) = self.rows[0];
        if self.floor <= row.start {
            return Ok(row.start);
        }
        let blocks = input.blocks(row)?;
        let (block, end) = blocks[blocks.partition_point(|(_, end)| *end <= self.floor)];
        if block.is_gap() {
            return Ok(self.floor);
        }

        let mut start = block.start;
        for record in input.records(block, end).await? {
            let next = Offset(start.0 + record.data.len() as u64);
            if next > self.floor {
                break;
            }
            start = next;
        }
        Ok(start)
    }
}
