//! Merges several objects into one. Must not decide when, or whether the result counts.
//!
//! The objects and the result are in memory meanwhile: twice the size of an object, once for each merge. Records are
//! decompressed one block at a time.

mod findings;
mod input;
mod part;
mod plan;
pub(crate) mod rebuild;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tracing::debug;
use ursula_cold::pack::{Builder, Head, Link, PackId, Packed, collect_references};
use ursula_cold::store::{Store, StoreError};
use ursula_common::packs::{Catalogue, PackRef};
use ursula_common::{ClusterId, Millis, Offset, StreamId};
use ursula_stream_core::{PackInventory, State, merge_metadata};

use crate::runtime::{Runtime, Work};
pub(crate) use findings::Findings;
use input::Input;
use part::Part;
pub(crate) use plan::{Facts, Planner, RUN_MAX};

/// Finds which of some streams exist, and the offset from which packs must keep their bytes. Streams that were offloaded later are
/// missing. An outdated answer only keeps more bytes.
pub(crate) struct Kept {
    find: Box<dyn Fn(BTreeSet<StreamId>) -> BoxFuture<'static, io::Result<Floors>> + Send + Sync>,
    /// Removed streams that count as existing, because packs do not record their removal yet.
    pending_removals: BTreeSet<StreamId>,
}

/// The first offset to keep of each stream that exists.
pub type Floors = BTreeMap<StreamId, Offset>;

/// Consecutive objects and the one that replaces them.
pub(crate) struct Merge<'a> {
    pub(crate) cluster: ClusterId,
    pub(crate) id: PackId,
    pub(crate) run: &'a [PackRef],
    /// All objects of the group, for the references to earlier ones.
    pub(crate) packs: &'a Catalogue,
    pub(crate) kept: &'a Kept,
    /// Removed streams that no earlier object has, so that their removal needs no record.
    pub(crate) outdated_removals: &'a BTreeSet<StreamId>,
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
        let streams = Arc::new(Mutex::new(state.by_id()));
        let find = move |wanted: BTreeSet<StreamId>| {
            let (streams, runtime) = (streams.clone(), runtime.clone());
            let find = move || {
                let mut streams = streams.lock();
                let floor = |stream| streams.get(stream).map(|bounds| Some((stream, bounds?.packed_floor))).transpose();
                wanted.into_iter().filter_map(floor).collect()
            };
            async move { runtime.blocking_as(Work::Read, find).await }.boxed()
        };

        Kept { find: Box::new(find), pending_removals: state.removed_streams().collect() }
    }

    /// These streams.
    pub(crate) fn new(floors: Floors) -> Kept {
        let find = move |_| std::future::ready(Ok(floors.clone())).boxed();
        Kept { find: Box::new(find), pending_removals: BTreeSet::new() }
    }

    async fn floors(&self, wanted: BTreeSet<StreamId>) -> Result<Floors, StoreError> {
        let pending: Floors =
            wanted.intersection(&self.pending_removals).map(|stream| (*stream, Offset::ZERO)).collect();
        let unreadable = |error| StoreError::Unavailable(format!("a table of streams cannot be read: {error}"));

        let mut floors = (self.find)(wanted).await.map_err(unreadable)?;
        floors.extend(pending);
        Ok(floors)
    }
}

impl Merge<'_> {
    /// Builds the merged object.
    ///
    /// # Errors
    /// See [`MergeError`].
    pub(crate) async fn make(&self, store: &dyn Store) -> Result<Packed, MergeError> {
        self.build(store, true).await
    }

    async fn build(&self, store: &dyn Store, adds_references: bool) -> Result<Packed, MergeError> {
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
        let needs_removal = |stream| self.id.first > 1 && !self.outdated_removals.contains(&stream);
        let metadata = merge_metadata(metadata, |stream| floors.contains_key(&stream), needs_removal)
            .map_err(|error| damaged(&last.object, format!("records of streams in packs of {}: {error}", self.id)))?;

        let mut parts = Part::all(&inputs, &floors, self.id.first)?;
        let mut builder = Builder::new(head);
        if adds_references {
            builder = builder.rewritten_at(self.now);
            self.add_references(store, &mut parts).await?;
        }

        for part in parts {
            part.write(&mut builder).await?;
        }
        Ok(builder.finish(&metadata))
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

/// Consecutive packs of a restore with only what must be kept, as the object `id`. Its cluster gives it references later.
///
/// # Errors
/// If the store fails, or a pack is damaged.
pub async fn without_garbage(
    store: &dyn Store,
    cluster: ClusterId,
    id: PackId,
    run: &[PackRef],
    floors: Floors,
) -> Result<Packed, StoreError> {
    let (packs, outdated_removals, now) = (&Catalogue::default(), &BTreeSet::new(), Millis(0));
    let merge = Merge { cluster, id, run, packs, kept: &Kept::new(floors), outdated_removals, now };

    merge.build(store, false).await.map_err(|error| match error {
        MergeError::Store(error) => error,
        error => StoreError::Damaged { name: id.name(), reason: error.to_string() },
    })
}

fn damaged(object: &PackRef, reason: String) -> MergeError {
    MergeError::Object { nonce: object.nonce, reason }
}

#[cfg(test)]
mod tests;
