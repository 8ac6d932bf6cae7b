//! The plan of the next pack: it takes what waited longest, as much as fits. The caller reads the bytes, stores
//! the pack and proposes the commit.

use ursula_common::limits::{APPEND_BYTES_MAX, PACK_STREAMS_MAX};
use ursula_common::packs::PackRef;
use ursula_common::verb::{BucketSettings, CommitPack, PackedStream};
use ursula_common::{BucketName, GroupId, Offset, StreamId, StreamKey};

use super::{Packs, Queued};
use crate::{State, View, snapshot};

/// The content of the next pack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PackPlan {
    /// Its number.
    pub pack: u64,
    /// The object that the pack follows.
    pub prev: Option<PackRef>,
    /// The last change that the pack has.
    pub as_of: u64,
    /// Streams with bytes or metadata in the pack, in the order of their tickets.
    pub streams: Vec<PlannedStream>,
    /// Streams whose removal the pack records, in the order of their tickets.
    pub removed: Vec<PackedStream>,
    /// The metadata in the pack: a snapshot of the group with only the streams that are whole in the pack, as
    /// [`State::decode`] reads it.
    pub metadata: Vec<u8>,
}

/// All buckets with their settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketList(Vec<(BucketName, BucketSettings)>);

/// What a pack takes of one stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedStream {
    /// See [`PackedStream::ticket`].
    pub ticket: u64,
    /// Its name.
    pub key: StreamKey,
    /// Its incarnation.
    pub id: StreamId,
    /// The first byte that is needed and in no pack.
    pub start: Offset,
    /// Number of bytes before `start` that are in no pack either, because they were not needed.
    pub skipped: u64,
    /// Where to stop. If `whole`, exactly here, at the end of a record; otherwise at the first end of a record
    /// from here on.
    pub end: Offset,
    /// The newest pack with the bytes before `start`; 0 if there is none, or if these bytes are not needed.
    pub prev: u64,
    /// The pack takes everything up to the tail, and the metadata.
    pub whole: bool,
    /// See [`PackedStream::floor`].
    pub floor: Offset,
    /// See [`PackedStream::named`].
    pub named: bool,
}

impl PackPlan {
    /// The command that commits this pack, stored as `pack`, with each stream up to the offset in `ends`.
    pub fn commit(&self, pack: PackRef, ends: &[Offset]) -> CommitPack {
        let packed = self.streams.iter().zip(ends).map(|(planned, end)| {
            let bytes = end.0.saturating_sub(planned.start.0);
            let PlannedStream { ticket, id, skipped, floor, named, .. } = *planned;
            PackedStream { ticket, stream: id, skipped, bytes, floor, named }
        });
        let mut streams: Vec<_> = packed.chain(self.removed.iter().copied()).collect();
        streams.sort_unstable_by_key(|packed| packed.ticket);
        CommitPack { pack, as_of: self.as_of, streams }
    }
}

impl Packs {
    /// The plan of the next pack, without any content yet.
    pub(super) fn empty_plan(&self) -> PackPlan {
        PackPlan {
            pack: self.catalogue.next(),
            prev: self.catalogue.newest().copied(),
            as_of: self.changes,
            streams: Vec::new(),
            removed: Vec::new(),
            metadata: Vec::new(),
        }
    }
}

impl View<'_> {
    /// Plans the next pack: about `bytes_max` bytes, exceeded by no more than the largest append, of at most
    /// `streams_max` streams. Metadata does not count: otherwise many streams would need more packs than few
    /// for the same bytes. `None` if everything is offloaded. If some of the bytes cannot be read any more,
    /// because streams were removed meanwhile, plan again.
    pub fn plan_pack(&self, bytes_max: u64, streams_max: usize) -> Option<PackPlan> {
        self.plan_pack_of(bytes_max, streams_max.min(PACK_STREAMS_MAX), APPEND_BYTES_MAX as u64)
    }

    /// Takes the buckets out of a plan of the meta group if the pack before it stands for the same ones: `listed`. Returns those that
    /// the new pack stands for; `None` in other groups, and without an index of garbage.
    pub fn omit_unchanged_buckets(&self, plan: &mut PackPlan, listed: Option<&BucketList>) -> Option<BucketList> {
        self.garbage_index().filter(|_| self.group == GroupId::META)?;

        let current = BucketList(self.buckets.iter().map(|(name, bucket)| (name.clone(), bucket.settings)).collect());
        if listed == Some(&current) {
            plan.metadata = snapshot::encode_pack(self, plan, true);
        }
        Some(current)
    }
}

impl State {
    /// Whether [`View::plan_pack`] has a plan.
    pub fn can_plan_pack(&self) -> bool {
        !self.is_importing() && self.offload_lag().is_some_and(|lag| lag.due)
    }

    /// Like [`View::plan_pack`], where records have at most `append_bytes_max` bytes.
    pub(crate) fn plan_pack_of(&self, bytes_max: u64, streams_max: usize, append_bytes_max: u64) -> Option<PackPlan> {
        let mut plan = self.packs.as_ref().filter(|_| self.can_plan_pack())?.empty_plan();
        self.choose(&mut plan, bytes_max, streams_max, append_bytes_max);
        plan.metadata = snapshot::encode_pack(self, &plan, false);
        Some(plan)
    }

    fn choose(&self, plan: &mut PackPlan, bytes_max: u64, streams_max: usize, append_bytes_max: u64) {
        let mut left = bytes_max;
        for (ticket, waiting) in self.queue().take(streams_max) {
            match waiting {
                Queued::Removed(stream) => plan.removed.push(PackedStream::removed(ticket, stream)),
                Queued::Stream(key) => {
                    let Some(stream) = self.stream(&key) else { continue };
                    let Some(offload) = &stream.offload else { continue };
                    let (start, tail) = (stream.offload_start(), stream.tail);
                    let skipped = start.0 - offload.end.0;
                    // What is left of a stream that is cut is longer than one record. So the pack, which stops
                    // at the end of a record, never reaches the tail, and its metadata is rightly left out.
                    let whole = tail.0 - start.0 <= left.saturating_add(append_bytes_max);
                    let end = if whole { tail } else { Offset(start.0 + left.max(1)) };
                    let (id, prev) = (stream.id, if skipped > 0 { 0 } else { offload.pack });
                    let floor = stream.retained().filter(|_| whole).map_or(Offset::ZERO, |_| stream.floor());
                    let named = whole && stream.snapshots().is_some();
                    plan.streams.push(PlannedStream {
                        ticket,
                        key,
                        id,
                        start,
                        skipped,
                        end,
                        prev,
                        whole,
                        floor,
                        named,
                    });
                    left = left.saturating_sub(end.0 - start.0);
                }
            }
            if left == 0 {
                break;
            }
        }
    }
}
