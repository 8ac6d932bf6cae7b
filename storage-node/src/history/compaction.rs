//! Merges several objects into one. Must not decide when, or whether the result counts.
//!
//! The objects and the result are in memory meanwhile: twice the size of an object, once for each node. Records are
//! decompressed one block at a time.

mod input;
mod part;
mod plan;
pub(crate) mod rebuild;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tracing::debug;
use ursula_cold::pack::{Builder, Head, Link, PackId, Packed, Row, Version, collect_references};
use ursula_cold::store::{Store, StoreError};
use ursula_common::packs::{Catalogue, PackRef};
use ursula_common::{ClusterId, GroupId, Millis, Offset, StreamId};
use ursula_stream_core::{PackInventory, State, merge_metadata};

use crate::history::garbage::Usage;
use crate::runtime::{Runtime, Work};
use input::Input;
use part::Part;
pub(crate) use plan::{Facts, Planner, RUN_MAX};
use rebuild::Tables;

/// Finds which of some streams exist, and the offset from which packs must keep their bytes. Streams that were offloaded later are
/// missing. An outdated answer only keeps more bytes.
pub(crate) struct Kept(Box<dyn Fn(BTreeSet<StreamId>) -> BoxFuture<'static, io::Result<Floors>> + Send + Sync>);

/// The first offset to keep of each stream that exists.
pub(crate) type Floors = BTreeMap<StreamId, Offset>;

/// Consecutive objects and the one that replaces them.
pub(crate) struct Merge<'a> {
    pub(crate) cluster: ClusterId,
    /// The format of the new object. In version 1 all records get the time of the last object.
    pub(crate) version: Version,
    pub(crate) id: PackId,
    pub(crate) run: &'a [PackRef],
    /// All objects of the group, for the references to earlier ones.
    pub(crate) packs: &'a Catalogue,
    pub(crate) kept: &'a Kept,
    /// A time before `kept` was collected.
    pub(crate) now: Millis,
}

/// A failed merge.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MergeError {
    /// The store fails.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// An object is damaged, or cannot be read.
    #[error("{reason}")]
    Object { nonce: u64, reason: String },
    /// Packs do not contain the trim yet that explains a gap between two objects.
    #[error("a stream has a gap that packs do not explain yet")]
    NotYet,
}

impl Kept {
    /// The streams of a copy of the state. Blocks.
    pub(crate) fn of(state: &State, runtime: Runtime) -> Kept {
        // Packs may still have these as if they existed.
        let removed: BTreeSet<StreamId> = state.removed_streams().collect();
        let known = Arc::new((Mutex::new(state.by_id()), removed));
        Kept(Box::new(move |wanted| {
            let (known, runtime) = (known.clone(), runtime.clone());
            let find = move || {
                let (mut streams, removed) = (known.0.lock(), &known.1);
                let floor = |stream| match removed.contains(&stream) {
                    true => Some(Ok((stream, Offset::ZERO))),
                    false => streams.get(stream).map(|bounds| Some((stream, bounds?.packed_floor))).transpose(),
                };
                wanted.into_iter().filter_map(floor).collect()
            };
            Box::pin(async move { runtime.blocking_as(Work::Read, find).await })
        }))
    }

    /// These streams.
    #[cfg(test)]
    pub(crate) fn new(floors: Floors) -> Kept {
        Kept(Box::new(move |_| Box::pin(std::future::ready(Ok(floors.clone())))))
    }

    async fn floors(&self, wanted: BTreeSet<StreamId>) -> Result<Floors, StoreError> {
        self.0(wanted)
            .await
            .map_err(|error| StoreError::Unavailable(format!("a table of streams cannot be read: {error}")))
    }

    /// What an object contains that need not be kept.
    ///
    /// # Errors
    /// If the store cannot give its tables, or they are damaged.
    pub(crate) async fn usage(&self, store: &dyn Store, group: GroupId, object: &PackRef) -> Result<Usage, StoreError> {
        let Tables { pack, rows, inventory } = Tables::read(store, group, object).await?;
        let floors =
            self.floors(rows.iter().map(|row| row.stream).chain(inventory.streams.iter().copied()).collect()).await?;
        let mut bytes = 0;
        let mut garbage_bytes = 0;
        let mut before = None;
        for row in &rows {
            let stored = row.stored_bytes(before);
            bytes += stored;
            garbage_bytes += garbage_of(row, stored, floors.get(&row.stream).copied());
            before = Some(row);
        }
        let has_removed = inventory.streams.iter().any(|stream| !floors.contains_key(stream));
        Ok(Usage {
            bytes,
            garbage_bytes,
            has_deleted_names: has_removed || inventory.has_fork_names,
            written: pack.written(),
        })
    }
}

impl Merge<'_> {
    /// Builds the merged object.
    ///
    /// # Errors
    /// See [`MergeError`].
    pub(crate) async fn make(&self, store: &dyn Store) -> Result<Packed, MergeError> {
        let mut inputs = Vec::new();
        let mut floors = Floors::new();
        for object in self.run {
            let input = Input::read(store, self.cluster, self.id.group, object).await?;
            // A damaged inventory is reported when the metadata is merged.
            let named = PackInventory::decode(input.metadata.clone()).unwrap_or_default().streams;
            let streams = input.rows.iter().map(|row| row.stream).chain(named).collect();
            floors.extend(self.kept.floors(streams).await?);
            inputs.push(input);
        }
        let (Some(first), Some(last)) = (inputs.first(), inputs.last()) else { return Err(MergeError::NotYet) };
        let own = Link { id: last.pack.head().id, hash: last.object.hash };
        let head = Head {
            cluster: self.cluster,
            id: self.id,
            // A rebuilt object is younger than its successors.
            made: inputs.iter().map(|input| input.pack.head().made).max().unwrap_or_default(),
            as_of: last.pack.head().as_of,
            prev: first.pack.head().prev,
            merged: Some(last.pack.head().merged.unwrap_or(own)),
        };
        let metadata = inputs.iter().map(|input| input.metadata.clone()).collect();
        let metadata = merge_metadata(metadata, |stream| floors.contains_key(&stream), self.id.first > 1)
            .map_err(|error| damaged(&last.object, format!("records of streams in packs of {}: {error}", self.id)))?;
        let version = self.version_for(&inputs);
        let mut parts = Part::all(&inputs, &floors, self.id.first)?;
        if version >= Version::V3 {
            self.add_references(store, &mut parts).await?;
        }
        let mut builder = Builder::new(version, head).rewritten_at(self.now);
        for part in parts {
            part.write(&mut builder).await?;
        }
        Ok(builder.finish(&metadata))
    }

    /// Never goes back from compressed blocks, although a new leader may not know the feature level yet.
    fn version_for(&self, inputs: &[Input]) -> Version {
        let compressed = inputs.iter().filter(|input| input.pack.version() >= Version::V3).count();
        let version = if compressed > 0 { Version::V3 } else { self.version };
        if version >= Version::V3 && compressed < inputs.len() {
            debug!(situation = "converted_objects", object = %self.id, "a merge converts packs of an earlier version");
        }
        version
    }

    async fn add_references(&self, store: &dyn Store, parts: &mut [Part<'_>]) -> Result<(), StoreError> {
        let wanted = parts.iter().filter_map(Part::lacking_references).collect();
        let mut collected = collect_references(store, self.id.group, self.packs, wanted).await?;
        if !collected.is_empty() {
            debug!(situation = "objects_given_references", object = %self.id, "a merge adds references");
        }
        for part in parts {
            let references = collected.remove(&part.stream());
            part.references = references.unwrap_or_else(|| part.references.pruned(self.packs, part.floor));
        }
        Ok(())
    }
}

/// Estimates how many of the `stored` bytes of a row lie before the floor of its stream; 0 only if none does.
fn garbage_of(row: &Row, stored: u64, floor: Option<Offset>) -> u64 {
    let kept_from = floor.map_or(row.end, |floor| floor.clamp(row.start, row.end));
    let unneeded = u128::from(kept_from.0 - row.start.0);
    (u128::from(stored) * unneeded).div_ceil(u128::from(row.end.0 - row.start.0)) as u64
}

fn damaged(object: &PackRef, reason: String) -> MergeError {
    MergeError::Object { nonce: object.nonce, reason }
}

#[cfg(test)]
mod tests;
