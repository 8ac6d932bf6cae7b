//! The metadata of streams in packs, outside of any group. A restore reads it from a pack, adapts the streams
//! to their new group, and writes it again. Must not lose any part of a stream.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ursula_common::cluster::Cluster;
use ursula_common::packs::OffloadWatermark;
use ursula_common::verb::{BucketSettings, ForkLink, Incarnation, ListedTimer, Retention, SnapshotInfo};
use ursula_common::{
    Attributes, BucketName, Check, ContentType, GroupId, InternalKind, Millis, Offset, PackSet, Stamp, StreamId,
    StreamKey,
};

use crate::offload::StreamOffload;
use crate::retained::Retained;
use crate::stream::{ForkStart, Presence, Stream};
use crate::stream_snapshots::{PublishedSnapshot, StreamSnapshots};
use crate::{CodecError, FOOTPRINT_RANGES_MAX, State, entries, snapshot, timer_order};

/// The metadata in one pack.
#[derive(Debug, Clone)]
pub struct PackMetadata {
    /// The group.
    pub group: GroupId,
    /// The latest time that the group knew.
    pub now: Millis,
    /// The id of the group's next stream.
    pub next_stream: StreamId,
    /// In the meta group all buckets, unless it [omits](PackMetadata::omits_buckets) them. In other groups at least those of its
    /// streams, without their limits and public access.
    pub buckets: BTreeMap<BucketName, BucketSettings>,
    /// Whether the buckets are those of the pack before.
    pub omits_buckets: bool,
    /// Streams that were removed.
    pub removed: Vec<StreamId>,
    /// Streams that packs have completely.
    pub streams: Vec<StreamMetadata>,
    /// The cluster, if this is the meta group and the cluster was formed.
    pub cluster: Option<Arc<Cluster>>,
    /// Whether the group refused the changes of clients.
    pub writes_stopped: bool,
    /// Whether packs have everything that the group had acknowledged before that stop.
    pub is_final: bool,
    /// The id of the copy, if a restore wrote the pack and had more to write.
    pub unfinished_copy: Option<u64>,
}

/// What only the metadata of a pack says: see the fields of [`PackMetadata`].
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PackNotes {
    pub(crate) omits_buckets: bool,
    pub(crate) is_final: bool,
}

/// The metadata of one stream in a pack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamMetadata {
    pub(crate) key: StreamKey,
    pub(crate) stream: Arc<Stream>,
}

impl PackMetadata {
    /// Decodes the metadata of a pack.
    ///
    /// # Errors
    /// If the bytes are not the metadata of a pack.
    pub fn decode(records: Bytes) -> Result<PackMetadata, CodecError> {
        decode(records)
    }
}

/// See [`PackMetadata::decode`].
pub(crate) fn decode(records: Bytes) -> Result<PackMetadata, CodecError> {
    let state = State::decode(records)?;
    let buckets = state.buckets.iter().map(|(name, bucket)| (name.clone(), bucket.settings)).collect();
    let removed = state.removed_streams().collect();
    let streams = state.changed_streams().map(|(key, stream)| StreamMetadata { key, stream: stream.clone() }).collect();
    let unfinished_copy = state.import.as_ref().filter(|import| !import.ended).map(|import| import.run.import);
    let State { group, now, next_stream, cluster, writes_stopped, pack_notes, .. } = state;
    Ok(PackMetadata {
        group,
        now,
        next_stream: StreamId(next_stream),
        buckets,
        removed,
        streams,
        cluster,
        writes_stopped,
        omits_buckets: pack_notes.omits_buckets,
        is_final: pack_notes.is_final,
        unfinished_copy,
    })
}

impl StreamMetadata {
    /// Its bytes for a temporary file.
    pub fn encode(&self) -> Vec<u8> {
        [
            self.key.bucket.as_str().as_bytes(),
            &[0],
            self.key.name.as_str().as_bytes(),
            &[0],
            &snapshot::encode_stream(&self.stream),
        ]
        .concat()
    }

    /// Decodes what [`StreamMetadata::encode`] wrote.
    pub fn decode(bytes: &[u8]) -> Option<StreamMetadata> {
        let (key, stream) = split_encoded(bytes)?;
        Some(StreamMetadata { key: entries::decode_key(key)?, stream: Arc::new(snapshot::decode_stream(stream)?) })
    }

    /// Decodes only the name in what [`StreamMetadata::encode`] wrote.
    pub fn decode_key(bytes: &[u8]) -> Option<StreamKey> {
        entries::decode_key(split_encoded(bytes)?.0)
    }

    /// Its stored name.
    pub fn key(&self) -> &StreamKey {
        &self.key
    }

    /// Its incarnation.
    pub fn id(&self) -> StreamId {
        self.stream.id
    }

    /// Its id with the name that clients and forks know.
    pub fn incarnation(&self) -> Incarnation {
        Incarnation { key: self.key.owner(), id: self.stream.id }
    }

    /// The first of its own offsets that readers or forks need.
    pub fn start(&self) -> Offset {
        self.stream.floor()
    }

    /// The first offset that readers can read.
    pub fn earliest(&self) -> Offset {
        self.stream.retained().map_or(self.stream.tail.first(), |retained| retained.earliest)
    }

    /// The first offset that readers or forks need, also among those that it has inherited.
    pub fn first_needed(&self) -> Offset {
        self.stream.retained().map_or(self.stream.tail.first(), Retained::floor)
    }

    /// The offset of its end.
    pub fn tail(&self) -> Offset {
        self.stream.tail
    }

    /// The type of its content.
    pub fn content_type(&self) -> &ContentType {
        &self.stream.content_type
    }

    /// Its attributes, if it ever had any.
    pub fn attributes(&self) -> Option<&Attributes> {
        self.stream.attributes()
    }

    /// Its pending timers.
    pub fn timers(&self) -> Vec<ListedTimer> {
        timer_order::listed(&self.stream, Millis(0), Default::default())
    }

    /// What it retains.
    pub fn retention(&self) -> Retention {
        self.stream.retention()
    }

    /// The stamp of its creation.
    pub fn created(&self) -> Stamp {
        self.stream.created
    }

    /// The stamp of its last append with content, or of its creation.
    pub fn appended(&self) -> Stamp {
        self.stream.appended
    }

    /// Its snapshots, also retired ones.
    pub fn snapshots(&self) -> impl Iterator<Item = &SnapshotInfo> {
        self.stream.snapshots().into_iter().flat_map(StreamSnapshots::iter).map(|known| &known.info)
    }

    /// Whether it is the log of a subscription, whose records have the names of other streams.
    pub fn is_subscription_log(&self) -> bool {
        InternalKind::of(&self.key.name) == Some(InternalKind::Subscription)
    }

    /// Whether its offsets have a check.
    pub fn has_check(&self) -> bool {
        self.stream.check != Check::NONE
    }

    /// Whether forks read from it.
    pub fn has_forks(&self) -> bool {
        self.stream.has_forks()
    }

    /// Whether it refuses appends.
    pub fn is_closed(&self) -> bool {
        self.stream.closed
    }

    /// How far packs have its bytes.
    pub fn offload_watermark(&self) -> Option<OffloadWatermark> {
        self.stream.offload.as_ref().and_then(|offload| offload.end())
    }

    /// The link to its source, if it is a fork.
    pub fn fork(&self) -> Option<&ForkLink> {
        self.stream.fork()
    }

    /// Whether clients can see or undelete the stream. If not, only forks need it.
    pub fn is_live(&self) -> bool {
        self.stream.presence == Presence::Live
    }

    /// The uploads of the snapshots that a restore can keep. `is_whole` tells whether an upload is there, with this size.
    /// A retired snapshot is kept only if it is the newest one there is: the stream may begin at it.
    pub fn restorable_snapshots(&self, is_whole: impl Fn(u64, u64) -> bool) -> Vec<u64> {
        let Some(all) = self.stream.snapshots() else { return Vec::new() };
        let whole = |known: &&PublishedSnapshot| is_whole(known.info.upload, known.info.bytes);
        let visible: Vec<u64> = all.visible().filter(whole).map(|known| known.info.upload).collect();
        match visible.is_empty() {
            true => all.iter().rev().find(whole).map(|known| known.info.upload).into_iter().collect(),
            false => visible,
        }
    }

    /// Whether this is a complete upload of this size.
    pub fn is_whole(&self, bytes: u64) -> bool {
        self.stream.is_whole(bytes)
    }

    /// Keeps only the snapshots with these uploads. A stream with a snapshot retention then begins at the oldest.
    pub fn set_snapshots(&mut self, uploads: &[u64]) {
        let Some(all) = self.stream.snapshots() else { return };
        let chosen = all.iter().filter(|known| uploads.contains(&known.info.upload));
        let chosen = chosen.map(|known| PublishedSnapshot { info: known.info.clone(), since: 0, is_retired: false });
        let chosen: Vec<_> = chosen.collect();
        let oldest = chosen.first().map(|oldest| oldest.info.at);
        let stream = Arc::make_mut(&mut self.stream);
        stream.rare_mut().snapshots = StreamSnapshots::new(chosen).map(Box::new);
        if let Some(at) = oldest.filter(|_| stream.retention().snapshot) {
            stream.trim(at);
        }
    }

    /// Makes an upload the content of a snapshot. It may have been packed before it was published.
    pub fn make_permanent(&mut self) {
        Arc::make_mut(&mut self.stream).make_permanent();
    }

    /// Gives the stream another id, and sets the newest pack with its bytes; 0 if it has none of its own.
    pub fn relocate(&mut self, id: StreamId, pack: u64) {
        if self.key.name.is_soft_deleted() {
            self.key = self.key.soft_deleted(id);
        }
        let stream = Arc::make_mut(&mut self.stream);
        stream.id = id;

        let footprint = Some(Arc::default());
        stream.offload = Some(Box::new(StreamOffload { end: stream.tail, pack, ticket: 0, changed: 0, footprint }));

        let floor = stream.floor();
        if let Some(retained) = stream.rare.as_mut().and_then(|rare| rare.retained.as_mut()) {
            retained.packed_floor = floor;
            retained.trim_bound = Default::default();
        }
    }

    /// Names all packs that have it, after [`StreamMetadata::relocate`].
    pub fn set_footprint(&mut self, footprint: PackSet) {
        if let Some(offload) = &mut Arc::make_mut(&mut self.stream).offload {
            offload.footprint = Some(Arc::new(footprint.limited(FOOTPRINT_RANGES_MAX)));
        }
    }

    /// Sets the incarnation of the source.
    pub fn set_source(&mut self, source: StreamId) {
        let rare = Arc::make_mut(&mut self.stream).rare.as_mut();
        if let Some(link) = rare.and_then(|rare| rare.fork.as_mut()) {
            link.source_id = source;
        }
    }

    /// Trims the stream up to `to`, unless it already begins later.
    pub fn trim(&mut self, to: Offset) {
        Arc::make_mut(&mut self.stream).trim(to);
    }

    /// Replaces the forks that reference the stream. The forks have these ids.
    pub fn set_forks(&mut self, forks: impl Iterator<Item = (StreamId, StreamMetadata)>) {
        let first_kept = self.first_needed();
        let start = |(id, fork): (StreamId, StreamMetadata)| {
            let ForkLink { anchor, at, .. } = *fork.fork()?;
            // The fork may have been trimmed, even past its anchor, while its own forks still read through it.
            let needed = fork.first_needed().min(anchor);
            // No reference brings back what the stream has given up.
            let from = needed.max(first_kept).min(at);
            Some(((fork.key.owner(), id), ForkStart { anchor: anchor.max(from), at, from }))
        };
        let forks: BTreeMap<_, _> = forks.filter_map(start).collect();
        if !forks.is_empty() || self.stream.has_forks() {
            let rare = Arc::make_mut(&mut self.stream).rare_mut();
            if let Some(retained) = &mut rare.retained {
                retained.set_needs(forks.values().filter_map(ForkStart::needs));
            }
            rare.forks = forks;
        }
    }
}

/// The name and the record in what [`StreamMetadata::encode`] wrote.
fn split_encoded(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (end, _) = bytes.iter().enumerate().filter(|(_, byte)| **byte == 0).nth(1)?;
    Some((&bytes[..end], &bytes[end + 1..]))
}

/// The metadata of a pack with only these streams, which may be of an [unfinished copy](PackMetadata::unfinished_copy).
pub fn encode_stream_metadata(
    group: GroupId,
    data_groups: u32,
    next_stream: StreamId,
    images: &[StreamMetadata],
    unfinished_copy: Option<u64>,
) -> Vec<u8> {
    let streams = images.iter().map(|image| (&image.key, &*image.stream)).collect();
    snapshot::encode_streams(group, data_groups, next_stream, &streams, unfinished_copy)
}
