//! Reads the records of some streams from a backup, in order, with those that forks inherit, and their snapshots. Reads only the
//! groups that have them, and keeps a few objects in memory.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ursula_cold::store::Store;
use ursula_common::verb::SnapshotInfo;
use ursula_common::{Offset, StreamKey};
use ursula_storage_node::offline::Piece;
use ursula_stream_core::StreamMetadata;

use super::{Backup, Scan};
use crate::error::BackupError;
use crate::temporary::scratch::StreamAddress;

/// Some streams of a backup.
#[derive(Debug)]
pub struct Extraction<'a> {
    backup: &'a Backup,
    streams: Vec<StreamMetadata>,
    /// For each stream, where its bytes are: its own ones first, those of its most distant source last.
    parts: Vec<Vec<(StreamAddress, Range<Offset>)>>,
}

/// Why streams cannot be read from a backup.
#[derive(Debug, thiserror::Error)]
pub enum ExtractError {
    /// The store or a temporary file fails.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The store lacks bytes of this stream.
    #[error("bytes of stream {0} are damaged or missing in the object store: `ursula backup verify` lists the damage")]
    Missing(StreamKey),
    /// The store lacks what this fork inherits.
    #[error("stream {0} is a fork, and the object store lacks what it inherits from {1}")]
    Source(StreamKey, StreamKey),
}

impl<'a> Extraction<'a> {
    /// Chooses among the streams that clients can see.
    ///
    /// # Errors
    /// [`ExtractError::Source`].
    pub fn new(backup: &'a Backup, is_wanted: impl Fn(&StreamKey) -> bool) -> Result<Extraction<'a>, ExtractError> {
        let is_chosen =
            |image: &StreamMetadata| image.is_live() && image.key().name.kind().is_visible() && is_wanted(image.key());
        let chosen = backup.all().filter(|stream| stream.as_ref().map_or(true, |(_, image)| is_chosen(image)));
        let mut chosen = chosen.collect::<io::Result<Vec<_>>>().map_err(BackupError::from)?;
        chosen.sort_by(|(_, a), (_, b)| a.key().cmp(b.key()));
        let (mut streams, mut parts) = (Vec::new(), Vec::new());
        for (mut group, stream) in chosen {
            let (mut ranges, mut image, mut end) = (Vec::new(), stream.clone(), stream.tail());
            while let Some(link) = image.fork().filter(|link| stream.earliest() < link.at.min(end)) {
                ranges.push(((group, image.id()), link.at..end));
                end = end.min(link.at);
                let source = backup.source(link).map_err(BackupError::from)?;
                let source =
                    source.filter(|(_, it)| it.tail() >= end && it.fork().is_none_or(|it| it.depth < link.depth));
                (group, image) =
                    source.ok_or_else(|| ExtractError::Source(stream.key().clone(), link.source.clone()))?;
            }
            ranges.push(((group, image.id()), stream.earliest()..end));
            ranges.retain(|(_, range)| !range.is_empty());
            streams.push(stream);
            parts.push(ranges);
        }
        Ok(Extraction { backup, streams, parts })
    }

    /// The chosen streams, in the order of their names.
    pub fn streams(&self) -> &[StreamMetadata] {
        &self.streams
    }

    /// The complete snapshots of the chosen streams, oldest first, each with the index of its stream. The second result has a stream
    /// with the bytes of each.
    ///
    /// # Errors
    /// If a temporary file fails.
    pub fn snapshots(&self) -> Result<(Vec<(usize, SnapshotInfo)>, Extraction<'a>), ExtractError> {
        let mut uploads = Extraction { backup: self.backup, streams: Vec::new(), parts: Vec::new() };
        let mut snapshots = Vec::new();
        for (index, stream) in self.streams.iter().enumerate() {
            let mut whole = self.backup.whole_uploads(stream).map_err(BackupError::from)?;
            for upload in stream.restorable_snapshots(|upload, _| whole.contains_key(&upload)) {
                let info = stream.snapshots().find(|info| info.upload == upload && info.at >= stream.earliest());
                let Some((info, (group, image))) = info.zip(whole.remove(&upload)) else { continue };
                let part = ((group, image.id()), image.earliest()..image.tail());
                snapshots.push((index, info.clone()));
                uploads.streams.push(image);
                uploads.parts.push(Vec::from_iter((!part.1.is_empty()).then_some(part)));
            }
        }
        Ok((snapshots, uploads))
    }

    /// Passes each record to `take`, with the index of its stream. Needs a tokio runtime.
    ///
    /// # Errors
    /// Those of `take`, and [`ExtractError`]. No record follows a gap.
    pub async fn read<E: From<ExtractError>>(
        mut self,
        store: &Arc<dyn Store>,
        mut take: impl AsyncFnMut(usize, Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        // Each round reads the next part of every stream.
        loop {
            let mut wanted: BTreeMap<StreamAddress, Vec<(usize, Range<Offset>)>> = BTreeMap::new();
            for (index, parts) in self.parts.iter_mut().enumerate() {
                if let Some((address, range)) = parts.pop() {
                    wanted.entry(address).or_default().push((index, range));
                }
            }
            if wanted.is_empty() {
                return Ok(());
            }
            let mut needed = self.backup.clone();
            needed.groups.retain(|group, _| wanted.keys().any(|(of, _)| of == group));
            let mut objects = Scan::all(store, &needed).only(wanted.keys().copied().collect());
            while let Some(scan) = objects.next().await {
                let scan = scan.map_err(|error| ExtractError::Backup(error.into()))?;
                for piece in &scan.pieces {
                    for (index, range) in wanted.get_mut(&(scan.group, piece.stream)).into_iter().flatten() {
                        for record in next_records(piece, range) {
                            take(*index, record).await?;
                        }
                    }
                }
            }
            if let Some((index, _)) = wanted.values().flatten().find(|(_, range)| !range.is_empty()) {
                return Err(ExtractError::Missing(self.streams[*index].key().clone()).into());
            }
        }
    }
}

/// The records of a piece that continue a range, cut to it. The range then begins after them.
fn next_records(piece: &Piece, range: &mut Range<Offset>) -> Vec<Bytes> {
    let (mut records, mut start) = (Vec::new(), piece.start);
    for record in &piece.records {
        let end = Offset(start.0 + record.data.len() as u64).min(range.end.max(start));
        if (start..end).contains(&range.start) {
            records.push(record.data.slice((range.start.0 - start.0) as usize..(end.0 - start.0) as usize));
            range.start = end;
        }
        start = end;
    }
    records
}
