//! An object that a merge reads: verified, and in memory as it is stored.

use bytes::Bytes;
use ursula_cold::pack::{Block, Pack, PackId, Row, hash};
use ursula_cold::store::{Store, StoreError};
use ursula_common::packs::PackRef;
use ursula_common::{ClusterId, GroupId, Offset, Record};

use super::{MergeError, damaged};
use crate::history::buffered::BufferedObject;

pub(super) struct Input {
    pub(super) object: PackRef,
    pub(super) pack: Pack,
    pub(super) rows: Vec<Row>,
    pub(super) metadata: Bytes,
    /// The pages of block positions.
    places: Vec<Vec<Block>>,
    body: BufferedObject,
}

impl Input {
    /// Reads an object, unless it is damaged.
    pub(super) async fn read(
        store: &dyn Store,
        cluster: ClusterId,
        group: GroupId,
        object: &PackRef,
    ) -> Result<Input, MergeError> {
        let id = PackId::of(group, object);
        let body = store.get(&id.name(), 0..object.bytes).await.map_err(|error| failure(object, error))?;
        if hash(&body) != object.hash {
            return Err(damaged(object, format!("object {id} has another hash than the stored one")));
        }
        let input = Input::open(id, *object, body).await.map_err(|error| failure(object, error))?;
        if input.pack.head().cluster != cluster {
            return Err(damaged(object, format!("object {id} is of cluster {}", input.pack.head().cluster)));
        }
        Ok(input)
    }

    async fn open(id: PackId, object: PackRef, body: Bytes) -> Result<Input, StoreError> {
        let body = BufferedObject::new(id.name(), body);
        let pack = Pack::open_sized(&body, id, object.bytes).await?;
        let metadata = pack.records(&body).await?;
        let rows = pack.all_rows(&body).await?;
        let pages = rows.iter().map(|row| row.pages().end() + 1).max().unwrap_or_default();
        let mut places = Vec::with_capacity(pages);
        for page in 0..pages {
            places.push(pack.places(&body, page).await?);
        }
        Ok(Input { object, pack, rows, metadata, places, body })
    }

    /// The blocks of a row, each with the offset after its records.
    pub(super) fn blocks(&self, row: &Row) -> Result<Vec<(&Block, Offset)>, MergeError> {
        let own = || row.pages().flat_map(|page| row.own(page, &self.places[page]));
        let ends = own().skip(1).map(|next| next.start).chain([row.end]);
        let blocks: Vec<(&Block, Offset)> = own().zip(ends).collect();
        let begins_row = blocks.first().is_some_and(|(first, _)| first.start == row.start);
        if !begins_row || blocks.iter().any(|(block, end)| block.start >= *end) {
            return Err(self.inconsistent());
        }
        Ok(blocks)
    }

    /// The bytes of a block, as they are stored.
    pub(super) async fn stored(&self, block: &Block) -> Result<Bytes, MergeError> {
        self.pack.stored_block(&self.body, block).await.map_err(|error| failure(&self.object, error))
    }

    /// The records of a block, which must end at `end`.
    pub(super) async fn records(&self, block: &Block, end: Offset) -> Result<Vec<Record>, MergeError> {
        let records = self.pack.block(&self.body, block).await.map_err(|error| failure(&self.object, error))?;
        let bytes: u64 = records.iter().map(|record| record.data.len() as u64).sum();
        if bytes != end.0 - block.start.0 {
            return Err(self.inconsistent());
        }
        Ok(records)
    }

    fn inconsistent(&self) -> MergeError {
        damaged(&self.object, format!("the rows of object {} are inconsistent", self.pack.head().id))
    }
}

fn failure(object: &PackRef, error: StoreError) -> MergeError {
    match error.defective() {
        Some(_) => damaged(object, error.to_string()),
        None => MergeError::Store(error),
    }
}
