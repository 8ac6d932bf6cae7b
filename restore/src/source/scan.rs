//! Reads whole objects of a backup. Verifies every checksum; damage is reported and left out, and the scan continues.
//! Records are decoded only when the caller asks for the next part of an object.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use futures_util::stream::{self, BoxStream, StreamExt};
use ursula_cold::history::Object;
use ursula_cold::pack::{PackId, hash};
use ursula_cold::store::{Store, StoreError};
use ursula_common::{GroupId, Offset, StreamId, StreamKey};
use ursula_storage_node::offline::{Blocks, Piece};

use super::{Backup, Damage, damage};
use crate::error::BackupError;
use crate::temporary::scratch::StreamAddress;
use crate::temporary::stream_map::StreamMap;

/// The most objects that are read concurrently; each is in memory as it is stored.
const READS_MAX: usize = 4;
/// A part ends with the block that reaches this much memory.
pub(crate) const PART_BYTES: u64 = 1 << 20;
/// What a record counts beside its bytes. Small records need more memory for that.
const RECORD_BYTES: u64 = 128;

/// The content of a part of an object.
#[derive(Debug)]
pub struct Scan {
    /// The group.
    pub group: GroupId,
    /// Its share of the stored size of the object.
    pub bytes: u64,
    /// Its undamaged blocks.
    pub pieces: Vec<Piece>,
    /// Its damage.
    pub damages: Vec<Damage>,
}

/// Missing bytes of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingBytes {
    /// The group.
    pub group: GroupId,
    /// The stream.
    pub key: StreamKey,
    /// Its incarnation.
    pub id: StreamId,
    /// The missing ranges.
    pub ranges: Vec<Range<Offset>>,
}

/// The objects of a backup, in the order of packs within each group.
pub struct Objects {
    fetched: BoxStream<'static, Result<Cursor, StoreError>>,
    current: Option<Cursor>,
}

impl Objects {
    /// The next part. Each object has at least one.
    pub async fn next(&mut self) -> Option<Result<Scan, StoreError>> {
        let mut cursor = match self.current.take() {
            Some(cursor) => cursor,
            None => match self.fetched.next().await? {
                Ok(cursor) => cursor,
                Err(error) => return Some(Err(error)),
            },
        };
        let part = cursor.next_part().await;
        if cursor.blocks_left() > 0 {
            self.current = Some(cursor);
        }
        Some(Ok(part))
    }

    /// Skips the blocks of all other streams.
    pub(crate) fn only(self, streams: BTreeSet<StreamAddress>) -> Objects {
        let fetched = self.fetched.map(move |mut fetched| {
            if let Ok(Cursor { id, blocks: Some(blocks), .. }) = &mut fetched {
                blocks.retain(|stream| streams.contains(&(id.group, stream)));
            }
            fetched
        });
        Objects { fetched: fetched.boxed(), current: self.current }
    }
}

impl Scan {
    /// Reads all objects of a backup. Needs a tokio runtime.
    pub fn all(store: &Arc<dyn Store>, backup: &Backup) -> Objects {
        let objects: Vec<Object> =
            backup.groups.values().flat_map(|group| group.history.objects.iter().copied()).collect();
        let store = store.clone();
        let read = move |object| {
            let store = store.clone();
            let reading = tokio::spawn(async move { Cursor::fetch(&*store, &object).await });
            async move { reading.await.unwrap_or_else(|error| Err(StoreError::Unavailable(error.to_string()))) }
        };
        Objects { fetched: stream::iter(objects).map(read).buffered(READS_MAX).boxed(), current: None }
    }
}

/// What is left of an object after its earlier parts.
struct Cursor {
    id: PackId,
    bytes_left: u64,
    /// `None` if the object is missing or cannot be opened.
    blocks: Option<Blocks>,
    next_block: usize,
    damages: Vec<Damage>,
}

impl Cursor {
    async fn fetch(store: &dyn Store, object: &Object) -> Result<Cursor, StoreError> {
        let id = object.head.id;
        let mut cursor = Cursor { id, bytes_left: object.bytes, blocks: None, next_block: 0, damages: Vec::new() };
        let mut errors = Vec::new();
        match store.get(&id.name(), 0..object.bytes).await {
            Ok(body) => {
                if object.hash.is_some_and(|expected| hash(&body) != expected) {
                    let what = format!("object {id} has another hash than the next pack expects");
                    cursor.damages.push(damage(id, what));
                }
                cursor.blocks = Blocks::open(id, body, &mut errors).await;
            }
            Err(error) if error.defective().is_some() => errors.push(error),
            Err(error) => return Err(error),
        }
        cursor.damages.extend(errors.iter().map(|error| damage(id, error.to_string())));
        Ok(cursor)
    }

    fn blocks_left(&self) -> u64 {
        self.blocks.as_ref().map_or(0, |blocks| (blocks.count() - self.next_block) as u64)
    }

    async fn next_part(&mut self) -> Scan {
        let blocks_before = self.blocks_left();
        let mut pieces = Vec::new();
        let mut decoded_bytes = 0;
        while let Some(blocks) = self.blocks.as_ref().filter(|_| self.blocks_left() > 0 && decoded_bytes < PART_BYTES) {
            match blocks.decode(self.next_block).await {
                Ok(piece) => {
                    decoded_bytes += RECORD_BYTES * piece.records.len() as u64;
                    if blocks.is_compressed() {
                        decoded_bytes += piece.end.0 - piece.start.0;
                    }
                    pieces.push(piece);
                }
                Err(error) => self.damages.push(damage(self.id, error.to_string())),
            }
            self.next_block += 1;
        }
        let bytes = self.bytes_left - self.bytes_left * self.blocks_left() / blocks_before.max(1);
        self.bytes_left -= bytes;
        Scan { group: self.id.group, bytes, pieces, damages: std::mem::take(&mut self.damages) }
    }
}

/// Finds gaps between the pieces of streams, up to the tails in their records.
#[derive(Debug, Default)]
pub struct Tracker {
    /// The end of the last piece of each stream.
    reached: StreamMap<1>,
    lost: BTreeMap<(GroupId, StreamId), Vec<Range<Offset>>>,
    /// Ranges whose loss an operator has accepted.
    accepted: BTreeMap<(GroupId, StreamId), Vec<Range<Offset>>>,
}

impl Tracker {
    /// Checks the next piece of a stream. Returns the part that belongs to the restored stream.
    ///
    /// # Errors
    /// If a temporary file fails.
    pub fn take(&mut self, backup: &Backup, group: GroupId, mut piece: Piece) -> Result<Option<Piece>, BackupError> {
        let address = (group, piece.stream);
        let Some(summary) = backup.summary(address)? else { return Ok(None) };
        let reached = self.reached.get(address)?.map_or(summary.offsets.start, |[end]| Offset(end));
        let is_accepted_gap = piece.records.is_empty();
        if is_accepted_gap && piece.end > reached {
            self.accepted.entry(address).or_default().push(piece.start.max(reached)..piece.end);
        }

        // A pack can have records after the tail of the newest stream record, and before a trim.
        while piece.end > summary.offsets.end.max(piece.start) {
            let Some(last) = piece.records.pop() else { return Ok(None) };
            piece.end = Offset(piece.end.0 - last.data.len() as u64);
        }
        if (piece.records.is_empty() && !is_accepted_gap) || piece.end <= reached {
            return Ok(None);
        }
        if piece.start > reached {
            self.lost.entry(address).or_default().push(reached..piece.start);
        }
        self.reached.put(address, [piece.end.0])?;
        Ok(Some(piece))
    }

    /// The gaps that are no damage, because an operator has accepted their loss.
    ///
    /// # Errors
    /// If a temporary file fails.
    pub fn accepted(&self, backup: &Backup) -> Result<Vec<MissingBytes>, BackupError> {
        let mut all = Vec::new();
        for (&(group, id), ranges) in &self.accepted {
            let Some(summary) = backup.summary((group, id))? else { continue };
            all.push(MissingBytes { group, key: backup.key(&summary)?, id, ranges: ranges.clone() });
        }
        Ok(all)
    }

    /// Returns all other gaps, also those after the last pieces.
    ///
    /// # Errors
    /// If a temporary file fails.
    pub fn finish(mut self, backup: &Backup) -> Result<Vec<MissingBytes>, BackupError> {
        let mut all = Vec::new();
        for stream in backup.summaries() {
            let (address @ (group, id), summary) = stream?;
            let reached = self.reached.get(address)?.map_or(summary.offsets.start, |[end]| Offset(end));
            let mut ranges = self.lost.remove(&address).unwrap_or_default();
            if reached < summary.offsets.end {
                ranges.push(reached..summary.offsets.end);
            }
            if !ranges.is_empty() {
                all.push(MissingBytes { group, key: backup.key(&summary)?, id, ranges });
            }
        }
        Ok(all)
    }
}
