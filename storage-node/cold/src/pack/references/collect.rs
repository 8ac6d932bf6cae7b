//! Works out the references of new rows from the rows before them. Must not use the cache or the GETs of readers.

use std::collections::BTreeMap;

use futures_util::stream::{self, StreamExt as _};
use ursula_common::packs::{Catalogue, PackRef};
use ursula_common::{GroupId, Millis, Offset, StreamId};

use super::{FAN_OUT, Reference, References};
use crate::pack::{Block, Pack, PackId, Row};
use crate::store::{Store, StoreError};

/// Objects that are read concurrently.
const OBJECTS_AT_ONCE: usize = 32;

/// A new row that continues its stream.
#[derive(Debug, Clone, Copy)]
pub struct Continuation {
    /// The stream.
    pub stream: StreamId,
    /// The first offset of the row.
    pub start: Offset,
    /// The previous pack with bytes of the stream.
    pub prev: u64,
    /// Bytes before this offset are not needed any more.
    pub floor: Offset,
}

/// The rows that were found before a new one.
#[derive(Default)]
struct Earlier {
    /// The newest first.
    rows: Vec<Reference>,
    /// The references of the oldest.
    references: References,
}

/// The references of new rows. Where the row before has none because no merge has met it yet, this walks back some more
/// rows. It stops at a pack before version 3, where every stream would walk, and at a missing or damaged object.
///
/// # Errors
/// If the store fails.
pub async fn collect_references(
    store: &dyn Store,
    group: GroupId,
    packs: &Catalogue,
    mut open: Vec<Continuation>,
) -> Result<BTreeMap<StreamId, References>, StoreError> {
    let mut found: BTreeMap<StreamId, Earlier> = BTreeMap::new();
    for _ in 0..FAN_OUT {
        let by_object = by_object(packs, std::mem::take(&mut open));
        let reads = by_object.map(move |(object, wanted)| rows_before(store, group, object, wanted));
        let mut reads = stream::iter(reads).buffer_unordered(OBJECTS_AT_ONCE);
        while let Some(rows) = reads.next().await {
            let rows = match rows {
                Err(error) if error.defective().is_some() => continue,
                rows => rows?,
            };
            for (next, row, time) in rows {
                let earlier = found.entry(row.stream).or_default();
                earlier.rows.push(Reference::new(next.prev, row.end, time));
                earlier.references = row.references.pruned(packs, next.floor);
                let awaits_merge = row.last_block.is_some() && row.references.is_empty();
                if let Some(prev) = row.prev.filter(|_| awaits_merge) {
                    open.push(Continuation { start: row.start, prev, ..next });
                }
            }
        }
    }
    Ok(found.into_iter().map(|(stream, earlier)| (stream, earlier.into_references())).collect())
}

impl Earlier {
    fn into_references(self) -> References {
        self.rows.into_iter().rfold(self.references, |references, row| references.followed_by(row))
    }
}

/// Sorts the rows whose earlier bytes are needed by the object that has these, and then by stream.
fn by_object(
    packs: &Catalogue,
    mut open: Vec<Continuation>,
) -> impl Iterator<Item = (PackRef, Vec<Continuation>)> + use<> {
    open.sort_unstable_by_key(|next| next.stream);
    let mut objects: BTreeMap<u64, (PackRef, Vec<Continuation>)> = BTreeMap::new();
    for next in open.into_iter().filter(|next| next.start > next.floor) {
        if let Some(object) = packs.find(next.prev) {
            let (_, wanted) = objects.entry(object.last).or_insert((*object, Vec::new()));
            wanted.push(next);
        }
    }
    objects.into_values()
}

/// The rows of an object that others continue, each with the commit time of its last record. Reads a page only once.
async fn rows_before(
    store: &dyn Store,
    group: GroupId,
    object: PackRef,
    wanted: Vec<Continuation>,
) -> Result<Vec<(Continuation, Row, Millis)>, StoreError> {
    let pack = Pack::open_sized(store, PackId::of(group, &object), object.bytes).await?;
    let mut found = Vec::new();
    let mut rows: Vec<Row> = Vec::new();
    let mut rows_page = None;
    let mut places: Vec<Block> = Vec::new();
    let mut places_page = None;
    for next in wanted {
        let Some(page) = pack.page_of(next.stream) else { continue };
        if rows_page != Some(page) {
            rows = pack.rows(store, page).await?;
            rows_page = Some(page);
        }
        let Some(row) = Row::of(&rows, next.stream).filter(|row| row.end == next.start) else { continue };
        let page = *row.pages().end();
        if row.last_block.is_none() && places_page != Some(page) {
            places = pack.places(store, page).await?;
            places_page = Some(page);
        }
        if let Some(block) = row.last_block.or_else(|| row.own(page, &places).last().copied()) {
            found.push((next, row, block.time));
        }
    }
    Ok(found)
}
