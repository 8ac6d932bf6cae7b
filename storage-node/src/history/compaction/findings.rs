//! Finds the garbage of an object, from its tables. Must not decide when it is rewritten.

use std::collections::{BTreeMap, BTreeSet};

use ursula_cold::pack::{PackId, Row};
use ursula_cold::store::{Store, StoreError};
use ursula_common::{Fingerprints, Offset, StreamId};
use ursula_stream_core::StreamNames;

use super::Kept;
use super::rebuild::Tables;
use crate::history::garbage::Usage;

/// What an object contains that need not be kept.
pub(crate) struct Findings {
    pub(crate) usage: Usage,
    /// The removed streams of which it has bytes or metadata.
    pub(crate) removed_streams: BTreeSet<StreamId>,
    /// Whether a merge would keep some of these, because packs do not record their removal yet.
    pub(crate) has_pending_removal: bool,
    /// The streams whose removal it records, in ascending order.
    pub(crate) removals: Vec<StreamId>,
    /// The streams of which a merge would drop something, with their names if it has these.
    garbage: BTreeMap<StreamId, Option<StreamNames>>,
    has_fork_names: bool,
}

impl Findings {
    /// Whether an erasure of these names must rewrite the object. In doubt it must.
    pub(crate) fn has_erased(&self, erased: &Fingerprints) -> bool {
        let is_erased = |names: &StreamNames| names.is_erased(erased);
        self.has_fork_names || self.garbage.values().any(|names| names.as_ref().is_none_or(is_erased))
    }
}

impl Kept {
    /// Reads the tables of an object.
    ///
    /// # Errors
    /// If the store cannot give them, or they are damaged.
    pub(crate) async fn examine(&self, store: &dyn Store, id: PackId, bytes: u64) -> Result<Findings, StoreError> {
        let Tables { pack, rows, mut inventory } = Tables::read(store, id, bytes).await?;
        let streams: BTreeSet<StreamId> = rows.iter().map(|row| row.stream).chain(inventory.streams).collect();
        let floors = self.floors(streams.clone()).await?;

        let mut unneeded: BTreeSet<StreamId> = streams.iter().copied().filter(|id| !floors.contains_key(id)).collect();
        let pending = streams.intersection(&self.pending_removals).copied();
        let removed_streams: BTreeSet<StreamId> = pending.chain(unneeded.iter().copied()).collect();
        let has_pending_removal = removed_streams.len() > unneeded.len();

        let has_deleted_names = inventory.has_fork_names || unneeded.iter().any(|id| inventory.names.contains_key(id));
        let mut usage = Usage { bytes: 0, garbage_bytes: 0, has_deleted_names, written: pack.written() };
        let mut before = None;
        for row in &rows {
            let stored = row.stored_bytes(before.replace(row));
            let garbage_bytes = garbage_of(row, stored, floors.get(&row.stream).copied());

            usage.bytes += stored;
            usage.garbage_bytes += garbage_bytes;
            unneeded.extend((garbage_bytes > 0).then_some(row.stream));
        }

        let mut removals: Vec<StreamId> = inventory.removed.iter().map(|(_, stream)| *stream).collect();
        removals.sort_unstable();
        removals.dedup();

        let garbage = unneeded.into_iter().map(|stream| (stream, inventory.names.remove(&stream))).collect();
        let has_fork_names = inventory.has_fork_names;
        Ok(Findings { usage, removed_streams, has_pending_removal, removals, garbage, has_fork_names })
    }
}

/// Estimates how many of the `stored` bytes of a row lie before the floor of its stream; 0 only if none does.
fn garbage_of(row: &Row, stored: u64, floor: Option<Offset>) -> u64 {
    let kept_from = floor.map_or(row.end, |floor| floor.clamp(row.start, row.end));
    let unneeded = u128::from(kept_from.0 - row.start.0);
    (u128::from(stored) * unneeded).div_ceil(u128::from(row.end.0 - row.start.0)) as u64
}
