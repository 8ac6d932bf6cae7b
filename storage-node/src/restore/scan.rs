//! Reads whole objects of a backup. Verifies every checksum; damage is reported and left out, and the scan continues.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::ready;
use futures_util::stream::{self, BoxStream, StreamExt};
use ursula_cold::history::Object;
use ursula_cold::pack::{Block, Pack, Row, hash};
use ursula_cold::store::{Answer, Listed, Name, Put, Store, StoreError};
use ursula_common::{GroupId, Offset, Record, StreamId, StreamKey};

use super::place_map::PlaceMap;
use super::{Backup, BackupError, Damage, damage};

/// The most objects that are read concurrently; each is in memory.
const READS_MAX: usize = 4;

/// The content of one object.
#[derive(Debug)]
pub struct Scan {
    /// The group.
    pub group: GroupId,
    /// The size of the object.
    pub bytes: u64,
    /// Its undamaged records.
    pub pieces: Vec<Piece>,
    /// Its damage.
    pub damages: Vec<Damage>,
}

/// Consecutive records of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Piece {
    /// The stream.
    pub stream: StreamId,
    /// The first offset.
    pub start: Offset,
    /// The offset after the last record.
    pub end: Offset,
    /// The previous pack with bytes of the stream.
    pub prev: Option<u64>,
    /// The records.
    pub records: Vec<Record>,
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

/// The page of block positions that was read last. Many rows share one.
#[derive(Default)]
struct BlockPage {
    number: Option<usize>,
    blocks: Vec<Block>,
}

/// The objects of a backup, in the order of packs within each group.
pub struct Objects(BoxStream<'static, Result<Scan, StoreError>>);

impl Objects {
    /// The next object.
    pub async fn next(&mut self) -> Option<Result<Scan, StoreError>> {
        self.0.next().await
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
            let reading = tokio::spawn(async move { Scan::of(&*store, &object).await });
            async move { reading.await.unwrap_or_else(|error| Err(StoreError::Unavailable(error.to_string()))) }
        };
        Objects(stream::iter(objects).map(read).buffered(READS_MAX).boxed())
    }

    async fn of(store: &dyn Store, object: &Object) -> Result<Scan, StoreError> {
        let Object { head, bytes, hash: expected } = object;
        let (id, name) = (head.id, head.id.name());
        let mut scan = Scan { group: id.group, bytes: *bytes, pieces: Vec::new(), damages: Vec::new() };
        let body = match store.get(&name, 0..*bytes).await {
            Ok(body) => body,
            Err(error) if error.defective().is_some() => {
                scan.damages.push(damage(id, error.to_string()));
                return Ok(scan);
            }
            Err(error) => return Err(error),
        };
        if expected.is_some_and(|expected| hash(&body) != expected) {
            let what = format!("object {id} has another hash than the next pack expects");
            scan.damages.push(damage(id, what));
        }
        let whole = BufferedObject::new(name, body);
        match Pack::open_sized(&whole, id, *bytes).await {
            Ok(pack) => scan.take(&whole, &pack).await,
            Err(error) => scan.damages.push(damage(id, error.to_string())),
        }
        Ok(scan)
    }

    /// Scans a pack in memory.
    pub(crate) async fn of_pack(whole: &BufferedObject, pack: &Pack) -> Scan {
        let (group, bytes) = (pack.head().id.group, pack.bytes());
        let mut scan = Scan { group, bytes, pieces: Vec::new(), damages: Vec::new() };
        scan.take(whole, pack).await;
        scan
    }

    async fn take(&mut self, whole: &BufferedObject, pack: &Pack) {
        let mut positions = BlockPage::default();
        for page in 0..pack.pages() {
            match pack.rows(whole, page).await {
                Ok(rows) => {
                    for row in rows {
                        self.take_row(whole, pack, &row, &mut positions).await;
                    }
                }
                Err(error) => self.damages.push(damage(pack.head().id, error.to_string())),
            }
        }
    }

    /// Adds the undamaged blocks of a row. A gap between two blocks splits them into two pieces.
    async fn take_row(&mut self, whole: &BufferedObject, pack: &Pack, row: &Row, positions: &mut BlockPage) {
        let mut reached = row.start;
        for page in row.pages() {
            if positions.number != Some(page) {
                match pack.places(whole, page).await {
                    Ok(blocks) => *positions = BlockPage { number: Some(page), blocks },
                    Err(error) => {
                        self.damages.push(damage(pack.head().id, error.to_string()));
                        continue;
                    }
                }
            }
            for block in row.own(page, &positions.blocks) {
                let records = match pack.block(whole, block).await {
                    Ok(records) => records,
                    Err(error) => {
                        self.damages.push(damage(pack.head().id, error.to_string()));
                        continue;
                    }
                };
                let bytes = records.iter().map(|record| record.data.len() as u64).sum::<u64>();
                let end = block.start.checked_add(bytes).filter(|end| block.start >= reached && *end <= row.end);
                match end {
                    Some(end) => self.join(row, block.start, end, records),
                    None => self.damages.push(damage(pack.head().id, "its rows are inconsistent".to_owned())),
                }
                reached = end.unwrap_or(reached);
            }
        }
    }

    fn join(&mut self, row: &Row, start: Offset, end: Offset, records: Vec<Record>) {
        let Row { stream, prev, .. } = *row;
        match self.pieces.last_mut().filter(|piece| piece.stream == stream && piece.end == start) {
            Some(piece) => {
                piece.end = end;
                piece.records.extend(records);
            }
            None => {
                let prev = prev.filter(|_| start == row.start);
                self.pieces.push(Piece { stream, start, end, prev, records });
            }
        }
    }
}

/// Finds gaps between the pieces of streams, up to the tails in their records.
#[derive(Debug, Default)]
pub struct Tracker {
    /// The end of the last piece of each stream.
    reached: PlaceMap<1>,
    lost: BTreeMap<(GroupId, StreamId), Vec<Range<Offset>>>,
}

impl Tracker {
    /// Checks the next piece of a stream. Returns the part that belongs to the restored stream.
    ///
    /// # Errors
    /// If a temporary file fails.
    pub fn take(&mut self, backup: &Backup, group: GroupId, mut piece: Piece) -> Result<Option<Piece>, BackupError> {
        let place = (group, piece.stream);
        let Some(summary) = backup.summary(place)? else { return Ok(None) };
        let reached = self.reached.get(place)?.map_or(summary.offsets.start, |[end]| Offset(end));
        // A pack can have records after the tail of the newest stream record, and before a trim.
        while piece.end > summary.offsets.end.max(piece.start) {
            let Some(last) = piece.records.pop() else { return Ok(None) };
            piece.end = Offset(piece.end.0 - last.data.len() as u64);
        }
        if piece.end <= reached {
            return Ok(None);
        }
        if piece.start > reached {
            self.lost.entry(place).or_default().push(reached..piece.start);
        }
        self.reached.put(place, [piece.end.0])?;
        Ok(Some(piece))
    }

    /// Returns all gaps, also those after the last pieces.
    ///
    /// # Errors
    /// If a temporary file fails.
    pub fn finish(mut self, backup: &Backup) -> Result<Vec<MissingBytes>, BackupError> {
        let mut all = Vec::new();
        for stream in backup.summaries() {
            let (place @ (group, id), summary) = stream?;
            let reached = self.reached.get(place)?.map_or(summary.offsets.start, |[end]| Offset(end));
            let mut ranges = self.lost.remove(&place).unwrap_or_default();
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

/// An object in memory that can be read like a store.
#[derive(Debug)]
pub(crate) struct BufferedObject {
    name: Name,
    body: Bytes,
}

impl BufferedObject {
    pub(crate) fn new(name: Name, body: Bytes) -> BufferedObject {
        BufferedObject { name, body }
    }
}

impl Store for BufferedObject {
    fn put<'a>(&'a self, _: &'a Name, _: Bytes) -> Answer<'a, Put> {
        Box::pin(ready(Err(StoreError::Denied("it is only read".to_owned()))))
    }

    fn get<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Bytes> {
        let there = *name == self.name && range.start <= range.end && range.end <= self.body.len() as u64;
        let bytes = there.then(|| self.body.slice(range.start as usize..range.end as usize));
        let short = || StoreError::Damaged { name: name.clone(), reason: "it is too short".to_owned() };
        Box::pin(ready(bytes.ok_or_else(short)))
    }

    fn size<'a>(&'a self, _: &'a Name) -> Answer<'a, u64> {
        Box::pin(ready(Ok(self.body.len() as u64)))
    }

    fn delete<'a>(&'a self, _: &'a Name) -> Answer<'a, ()> {
        Box::pin(ready(Err(StoreError::Denied("it is only read".to_owned()))))
    }

    fn list<'a>(&'a self, _: &'a Name, _: Option<&'a Name>) -> Answer<'a, Vec<Listed>> {
        Box::pin(ready(Ok(Vec::new())))
    }
}
