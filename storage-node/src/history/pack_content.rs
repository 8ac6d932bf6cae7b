//! The bytes in one pack, to compare them with another history of its group. Only for packs as a leader has stored them:
//! a merged object is too large.

use std::collections::BTreeMap;
use std::ops::Range;

use ursula_cold::history::Object;
use ursula_cold::store::{Store, StoreError};
use ursula_common::{Offset, Record, StreamId};

use crate::history::blocks::Blocks;

/// The first offset and the bytes of each stream.
#[derive(Debug, Default)]
pub struct PackContent(BTreeMap<StreamId, (Offset, Vec<u8>)>);

impl PackContent {
    /// Reads a pack. One that is damaged or gone proves nothing, and has no content.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn read(store: &dyn Store, pack: &Object) -> Result<PackContent, StoreError> {
        let Some(blocks) = intact_blocks(store, pack).await? else { return Ok(PackContent::default()) };

        let mut content = PackContent::default();
        for index in 0..blocks.count() {
            let Ok(piece) = blocks.decode(index).await else { return Ok(PackContent::default()) };
            let (_, bytes) = content.0.entry(piece.stream).or_insert((piece.start, Vec::new()));
            piece.records.iter().for_each(|record| bytes.extend_from_slice(&record.data));
        }
        Ok(content)
    }

    /// The offsets of each stream, by ascending ids.
    pub fn ranges(&self) -> impl Iterator<Item = (StreamId, Range<Offset>)> {
        self.0.iter().map(|(stream, (start, bytes))| (*stream, *start..Offset(start.0 + bytes.len() as u64)))
    }

    /// Whether the pack has other bytes at the offsets of these records.
    pub fn contradicts(&self, stream: StreamId, from: Offset, records: &[Record]) -> bool {
        let Some((start, own)) = self.0.get(&stream) else { return false };

        let own = own.iter().skip(from.0.saturating_sub(start.0) as usize);
        let other = records.iter().flat_map(|record| record.data.iter()).skip(start.0.saturating_sub(from.0) as usize);
        own.zip(other).any(|(own, other)| own != other)
    }
}

/// The blocks of an object; `None` if it is gone, or its tables are damaged.
///
/// # Errors
/// If the store fails.
pub async fn intact_blocks(store: &dyn Store, object: &Object) -> Result<Option<Blocks>, StoreError> {
    let body = match store.get(&object.head.id.name(), 0..object.bytes).await {
        Ok(body) => body,
        Err(error) if error.defective().is_some() => return Ok(None),
        Err(error) => return Err(error),
    };

    let mut errors = Vec::new();
    let blocks = Blocks::open(object.head.id, body, &mut errors).await;
    Ok(blocks.filter(|_| errors.is_empty()))
}
