//! Verifies an object, and rebuilds objects that are missing or damaged. Must not decide when, or whether the result
//! counts.
//!
//! Nothing records what a lost object contained. It follows from the state and from the tables of all other objects:
//! the bytes that no other object has, the metadata that no later one has, and the removals that none records.
//!
//! A rebuilt object has the time of the repair. It lacks superseded metadata, so a restore of an earlier time must not use it.

mod assembly;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ursula_cold::pack::{Head, Link, Pack, PackId, Row, hash};
use ursula_cold::store::{Store, StoreError};
use ursula_common::packs::{Catalogue, PackRef};
use ursula_common::{ClusterId, GroupId, Millis, Offset, StreamId, StreamKey};
use ursula_stream_core::{OffloadedStream, PackInventory, View};

pub(crate) use assembly::{Assembly, Need, Salvage};

/// What is wrong with an object.
#[derive(Debug, Clone)]
pub(crate) struct Defect {
    /// A sentence that names the object.
    pub(crate) reason: String,
    /// Whether its rows and metadata can still be read.
    pub(crate) has_tables: bool,
    /// Whether the store does not have it at all.
    pub(crate) is_missing: bool,
}

/// Compares an object with its hash and size in the catalogue.
///
/// # Errors
/// If the store fails; that says nothing about the object.
pub(crate) async fn verify(store: &dyn Store, group: GroupId, object: &PackRef) -> Result<Option<Defect>, StoreError> {
    // Bytes can also be damaged in transit, so only a second failure counts.
    if defect_in(compare(store, group, object).await)?.is_ok() {
        return Ok(None);
    }
    let compared = compare(store, group, object).await;
    let is_missing = matches!(compared, Err(StoreError::NotFound(_)));
    let Err(reason) = defect_in(compared)? else { return Ok(None) };

    let has_tables = defect_in(Tables::read(store, PackId::of(group, object), object.bytes).await)?.is_ok();
    Ok(Some(Defect { reason, has_tables, is_missing }))
}

async fn compare(store: &dyn Store, group: GroupId, object: &PackRef) -> Result<(), StoreError> {
    let name = PackId::of(group, object).name();
    // A GET comes first: only its response tells a missing object from a missing bucket.
    let is_same = hash(&store.get(&name, 0..object.bytes).await?) == object.hash;
    match is_same && store.size(&name).await? == object.bytes {
        true => Ok(()),
        false => Err(StoreError::Damaged { name, reason: "its content has changed".to_owned() }),
    }
}

/// Separates a defect of an object, the inner error, from a failure of the store.
fn defect_in<T>(result: Result<T, StoreError>) -> Result<Result<T, String>, StoreError> {
    match result {
        Err(error) if error.defective().is_some() => Ok(Err(error.to_string())),
        result => result.map(Ok),
    }
}

/// Everything in an object except the bytes of streams.
pub(super) struct Tables {
    pub(super) pack: Pack,
    pub(super) rows: Vec<Row>,
    pub(super) inventory: PackInventory,
}

impl Tables {
    pub(super) async fn read(store: &dyn Store, id: PackId, bytes: u64) -> Result<Tables, StoreError> {
        let pack = Pack::open_sized(store, id, bytes).await?;
        let rows = pack.all_rows(store).await?;
        let inventory = PackInventory::decode(pack.records(store).await?)
            .map_err(|error| StoreError::Damaged { name: id.name(), reason: format!("its metadata: {error}") })?;
        Ok(Tables { pack, rows, inventory })
    }
}

/// An object that replaces consecutive ones without reading their tables.
pub(crate) struct Rebuild {
    pub(crate) cluster: ClusterId,
    /// The new object. It does not cover the newest pack.
    pub(crate) id: PackId,
    pub(crate) now: Millis,
    /// The objects after packs have taken the queue of a state in which the replaced objects count.
    pub(crate) packs: Arc<Catalogue>,
    /// `Some` if an operator has accepted the loss, with the nonces of earlier objects that are lost, too. The new object then has
    /// gaps for the bytes that no source has.
    pub(crate) lost: Option<BTreeSet<u64>>,
}

/// Why an object cannot be rebuilt now.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RebuildError {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The tables of another object cannot be read.
    #[error("{1}")]
    Other(PackRef, String),
    #[error("a table of streams cannot be read: {0}")]
    Table(std::io::Error),
    #[error("the offload has not caught up")]
    NotYet,
    #[error("bytes of stream {0} from offset {1} on are in no object and not in the log of the leader")]
    Lost(StreamKey, Offset),
    #[error("the damaged objects span {0} bytes, more than can be rebuilt")]
    TooLarge(u64),
    #[error("the replacement was not committed")]
    NotCommitted,
}

/// The content of the new object, without the bytes of streams.
pub(crate) struct Layout {
    head: Head,
    /// In the order of their streams.
    gaps: Vec<Gap>,
    metadata: Vec<u8>,
    accepts_loss: bool,
}

/// Needed bytes of a stream that no other object has.
struct Gap {
    key: StreamKey,
    stream: StreamId,
    start: Offset,
    end: Offset,
    prev: Option<u64>,
    /// No record of it is later.
    time_max: Millis,
}

/// What the objects before and after the replaced ones contain.
#[derive(Default)]
pub(crate) struct Survey {
    /// The end of the last earlier row of each stream, and the last pack of its object.
    ends: BTreeMap<StreamId, (Offset, u64)>,
    /// The start of the first later row of each stream, the pack before that row, and the time of its last record.
    next_rows: BTreeMap<StreamId, (Offset, Option<u64>, Option<Millis>)>,
    /// Streams with metadata in an earlier object.
    earlier: BTreeSet<StreamId>,
    /// Streams with metadata in a later object.
    later: BTreeSet<StreamId>,
    /// Streams with a recorded removal, and the tickets of these.
    removed: BTreeSet<StreamId>,
    tickets: BTreeSet<u64>,
    /// The link to the last earlier pack.
    prev: Option<Link>,
    /// The head of the first later object.
    next: Option<Head>,
}

impl Rebuild {
    /// Works out the content of the new object, from the state that [`Rebuild::packs`] means. Blocks.
    ///
    /// # Errors
    /// See [`RebuildError`].
    pub(crate) fn layout(&self, state: &View<'_>, survey: &Survey) -> Result<Layout, RebuildError> {
        let next = survey.next.ok_or(RebuildError::NotYet)?;
        let mut gaps: Vec<Gap> = Vec::new();
        let (mut inventory, mut removed) = (PackInventory::default(), survey.earlier.clone());
        for stream in state.offloaded_streams() {
            removed.remove(&stream.id);
            // An erasure looks for a stream only in its footprint.
            let was_here = stream.footprint.as_ref().is_none_or(|packs| packs.overlaps(self.id.first..=self.id.last));
            if !was_here || survey.removed.contains(&stream.id) {
                continue;
            }
            if !survey.later.contains(&stream.id) {
                // The metadata of a changed stream describes bytes that only a later pack has.
                if !stream.is_current {
                    return Err(RebuildError::NotYet);
                }
                inventory.streams.push(stream.id);
            }
            gaps.extend(self.gap(stream, survey, next.made));
        }
        gaps.sort_unstable_by_key(|gap| gap.stream);
        // A merge keeps removals by their tickets, so these must differ from all others. The lowest free ones are not
        // above the lost ones, and therefore valid in every later object.
        let tickets = (1u64..).filter(|ticket| !survey.tickets.contains(ticket));
        inventory.removed = tickets.zip(removed.difference(&survey.removed).copied()).collect();
        let metadata = state.rebuilt_metadata(&inventory).ok_or(RebuildError::NotYet)?;

        // Metadata that later objects supersede is not rebuilt, so a restore of an earlier time must not use this object.
        let made = self.now.max(next.made);
        let head = Head { cluster: self.cluster, id: self.id, made, as_of: 0, prev: survey.prev, merged: next.prev };
        Ok(Layout { head, gaps, metadata, accepts_loss: self.lost.is_some() })
    }

    /// Reads the tables of all other objects of the group.
    ///
    /// # Errors
    /// See [`RebuildError`].
    pub(crate) async fn survey(&self, store: &dyn Store) -> Result<Survey, RebuildError> {
        let mut survey = Survey::default();
        let PackId { group, first, last, .. } = self.id;
        for object in self.packs.iter() {
            let is_lost = self.lost.as_ref().is_some_and(|lost| lost.contains(&object.nonce));
            if is_lost || (first..=last).contains(&object.last) {
                continue;
            }
            let tables = defect_in(Tables::read(store, PackId::of(group, object), object.bytes).await)?;
            let Tables { pack, rows, inventory } = tables.map_err(|reason| RebuildError::Other(*object, reason))?;
            if object.last < first {
                survey.ends.extend(rows.iter().map(|row| (row.stream, (row.end, object.last))));
                survey.earlier.extend(inventory.streams);
                let own = Link { id: pack.head().id, hash: object.hash };
                survey.prev = Some(pack.head().merged.unwrap_or(own));
            } else {
                for row in rows {
                    survey.next_rows.entry(row.stream).or_insert((row.start, row.prev, row.last_time()));
                }
                survey.later.extend(inventory.streams);
                survey.next.get_or_insert(*pack.head());
            }
            survey.removed.extend(inventory.removed.iter().map(|(_, stream)| *stream));
            survey.tickets.extend(inventory.removed.iter().map(|(ticket, _)| *ticket));
        }
        Ok(survey)
    }

    /// The bytes of a stream that the replaced objects had: its watermark or its next row refers to them.
    fn gap(&self, stream: OffloadedStream, survey: &Survey, next_made: Millis) -> Option<Gap> {
        let OffloadedStream { key, id, floor, watermark, appended, .. } = stream;
        let is_replaced = |pack: u64| (self.id.first..=self.id.last).contains(&pack);
        let end = match watermark.filter(|watermark| is_replaced(watermark.pack)) {
            Some(watermark) => watermark.end,
            None => survey.next_rows.get(&id).filter(|(_, prev, _)| prev.is_some_and(is_replaced))?.0,
        };
        let earlier = survey.ends.get(&id).filter(|(end, _)| *end >= floor);
        let (start, prev) = earlier.map_or((floor, None), |(end, pack)| (*end, Some(*pack)));
        let later = survey.next_rows.get(&id).and_then(|(_, _, time)| *time);
        let time_max = later.unwrap_or(appended).min(next_made);

        (start < end).then_some(Gap { key, stream: id, start, end, prev, time_max })
    }
}
