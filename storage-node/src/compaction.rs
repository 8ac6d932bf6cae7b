//! Merges several objects into one. Must not decide when, or whether the result counts.
//!
//! The objects and the result are in memory meanwhile: twice the size of an object, once for each node.

mod plan;
mod purge;
pub(crate) mod rebuild;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use ursula_cold::pack::{Builder, Head, Link, Pack, PackId, Packed, Row, Version, hash};
use ursula_cold::store::{Store, StoreError};
use ursula_common::packs::PackRef;
use ursula_common::{ClusterId, GroupId, Millis, Offset, Record, StreamId};
use ursula_stream_core::{PackInventory, State, merge_metadata};

use crate::restore::{BufferedObject, Piece, Scan};
use crate::runtime::{Runtime, Work};
pub(crate) use plan::{small_run, weight};
pub(crate) use purge::{PurgePlan, Usage};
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

/// The part of a stream in the new object.
struct Part {
    start: Offset,
    end: Offset,
    prev: Option<u64>,
    records: Vec<Record>,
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
        let kept_from = |row: &Row| floors.get(&row.stream).map_or(row.end, |from| (*from).clamp(row.start, row.end));
        let has_removed = inventory.streams.iter().any(|stream| !floors.contains_key(stream));
        Ok(Usage {
            bytes: rows.iter().map(|row| row.end.0 - row.start.0).sum(),
            garbage_bytes: rows.iter().map(|row| kept_from(row).0 - row.start.0).sum(),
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
        let mut parts: BTreeMap<StreamId, Part> = BTreeMap::new();
        let (mut heads, mut records, mut floors) = (Vec::new(), Vec::new(), Floors::new());
        for object in self.run {
            let (head, said, pieces) = self.read(store, object).await?;
            // A damaged inventory is reported when the metadata is merged.
            let named = PackInventory::decode(said.clone()).unwrap_or_default().streams;
            floors.extend(self.kept.floors(pieces.iter().map(|piece| piece.stream).chain(named).collect()).await?);
            heads.push(head);
            records.push(said);
            for piece in pieces {
                if let Some(from) = floors.get(&piece.stream) {
                    self.add(&mut parts, piece, *from, object)?;
                }
            }
        }
        let (Some(first), Some(last), Some(newest)) = (heads.first(), heads.last(), self.run.last()) else {
            return Err(MergeError::NotYet);
        };
        let own = Link { id: PackId::of(self.id.group, newest), hash: newest.hash };
        let head = Head {
            cluster: self.cluster,
            id: self.id,
            // A rebuilt object is younger than its successors.
            made: heads.iter().map(|head| head.made).fold(last.made, Ord::max),
            as_of: last.as_of,
            prev: first.prev,
            merged: Some(last.merged.unwrap_or(own)),
        };
        let is_wanted = |stream| floors.contains_key(&stream);
        let records = merge_metadata(records, is_wanted, self.id.first > 1)
            .map_err(|error| damaged(newest, format!("records of streams in packs of {}: {error}", self.id)))?;
        let mut builder = Builder::new(self.version, head).rewritten_at(self.now);
        for (stream, Part { start, prev, records, .. }) in parts {
            builder.add(stream, start, prev, &records);
        }
        Ok(builder.finish(&records))
    }

    /// Reads one of the objects, unless it is damaged.
    async fn read(&self, store: &dyn Store, object: &PackRef) -> Result<(Head, Bytes, Vec<Piece>), MergeError> {
        let id = PackId::of(self.id.group, object);
        let told = |error: StoreError| match error.defective() {
            Some(_) => damaged(object, error.to_string()),
            None => MergeError::Store(error),
        };
        let body = store.get(&id.name(), 0..object.bytes).await.map_err(told)?;
        if hash(&body) != object.hash {
            return Err(damaged(object, format!("object {id} has another hash than the stored one")));
        }
        let whole = BufferedObject::new(id.name(), body);
        let pack = Pack::open_sized(&whole, id, object.bytes).await.map_err(told)?;
        if pack.head().cluster != self.cluster {
            return Err(damaged(object, format!("object {id} is of cluster {}", pack.head().cluster)));
        }
        let records = pack.records(&whole).await.map_err(told)?;
        let scan = Scan::of_pack(&whole, &pack).await;
        match scan.damages.into_iter().next() {
            Some(damage) => Err(damaged(object, damage.what)),
            None => Ok((*pack.head(), records, scan.pieces)),
        }
    }

    fn add(
        &self,
        parts: &mut BTreeMap<StreamId, Part>,
        piece: Piece,
        from: Offset,
        object: &PackRef,
    ) -> Result<(), MergeError> {
        let Piece { stream, mut start, end, prev, records } = piece;
        let mut prev = prev.filter(|prev| *prev < self.id.first);
        let records: Vec<Record> = records
            .into_iter()
            .skip_while(|record| {
                let goes = start.0 + record.data.len() as u64 <= from.0;
                if goes {
                    (start, prev) = (Offset(start.0 + record.data.len() as u64), None);
                }
                goes
            })
            .collect();
        if records.is_empty() {
            return Ok(());
        }
        match parts.get_mut(&stream) {
            None => drop(parts.insert(stream, Part { start, end, prev, records })),
            Some(part) if part.end == start => {
                part.end = end;
                part.records.extend(records);
            }
            Some(part) if part.end < start => return Err(MergeError::NotYet),
            Some(part) => {
                let reason =
                    format!("bytes of stream {stream} from {start} on are in packs before, up to {}", part.end);
                return Err(damaged(object, reason));
            }
        }
        Ok(())
    }
}

fn damaged(object: &PackRef, reason: String) -> MergeError {
    MergeError::Object { nonce: object.nonce, reason }
}

#[cfg(test)]
mod tests;
