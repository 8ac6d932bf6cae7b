//! What the state knows about the content of packs, so that a lost object can be rebuilt. Only reads.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ursula_common::packs::OffloadWatermark;
use ursula_common::verb::PackedStream;
use ursula_common::{Fingerprint, Fingerprints, Millis, Offset, PackSet, StreamId, StreamKey};

use super::{PackPlan, PlannedStream, Queued};
use crate::stream::Stream;
use crate::{CodecError, State, View, garbage, snapshot};

/// The streams that the metadata of an object mentions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PackInventory {
    /// Streams whose metadata it has.
    pub streams: Vec<StreamId>,
    /// Whether it names forks other than in their own metadata. The first content of a fork may be
    /// there, too.
    pub has_fork_names: bool,
    /// Streams whose removal it records, each with its ticket.
    pub removed: Vec<(u64, StreamId)>,
    /// The names in the metadata of each stream.
    pub names: BTreeMap<StreamId, StreamNames>,
}

/// The names by which an erasure can mean a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamNames {
    key: StreamKey,
    /// See [`garbage::source_fingerprint`].
    source: Option<Fingerprint>,
}

impl StreamNames {
    /// Whether an erasure of these names must remove what is left of the stream.
    pub fn is_erased(&self, erased: &Fingerprints) -> bool {
        // A snapshot does not say whether its stream was a fork.
        if self.key.name.is_companion() {
            return true;
        }

        erased.overlaps(Fingerprint::of(&self.key)) || self.source.is_some_and(|source| erased.overlaps(source))
    }

    fn of(key: StreamKey, stream: &Stream) -> StreamNames {
        StreamNames { key, source: garbage::source_fingerprint(stream) }
    }
}

/// An existing stream that packs know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffloadedStream {
    /// Its name.
    pub key: StreamKey,
    /// Its incarnation.
    pub id: StreamId,
    /// Packs must have its bytes from here on.
    pub floor: Offset,
    /// How far packs have its bytes.
    pub watermark: Option<OffloadWatermark>,
    /// Whether its newest metadata in packs is its current state.
    pub is_current: bool,
    /// The packs that may have it; `None` if any may.
    pub footprint: Option<PackSet>,
    /// The time of its last record.
    pub appended: Millis,
}

impl PackInventory {
    /// Decodes the metadata of an object.
    ///
    /// # Errors
    /// If the bytes are not the metadata of a pack.
    pub fn decode(metadata: Bytes) -> Result<PackInventory, CodecError> {
        let state = State::decode(metadata)?;
        let removed =
            state.packs.iter().flat_map(|packs| packs.queue.iter()).filter_map(|(ticket, waiting)| match waiting {
                Queued::Removed(stream) => Some((*ticket, *stream)),
                Queued::Stream(_) => None,
            });
        let streams = state.all_streams().map(|(_, stream)| stream.id).collect();
        let names = state.all_streams().map(|(key, stream)| (stream.id, StreamNames::of(key, &stream))).collect();

        Ok(PackInventory { streams, has_fork_names: state.has_fork_names(), removed: removed.collect(), names })
    }
}

impl View<'_> {
    /// The streams that packs know.
    pub fn offloaded_streams(&self) -> impl Iterator<Item = OffloadedStream> {
        self.all_streams().filter_map(|(key, stream)| {
            let offload = stream.offload.as_ref().filter(|_| stream.is_recorded())?;
            let is_current = offload.ticket == 0;
            let floor = if is_current { stream.floor() } else { stream.bounds().packed_floor.max(stream.own_start()) };
            let footprint = self.garbage_index().map(|index| index.footprint(&stream));
            let (id, watermark, appended) = (stream.id, offload.end(), stream.appended.time());

            Some(OffloadedStream { key, id, floor, watermark, is_current, footprint, appended })
        })
    }

    /// The metadata of an object with this inventory. Its streams must be [current](OffloadedStream::is_current).
    /// `None` until offload is enabled.
    pub fn rebuilt_metadata(&self, inventory: &PackInventory) -> Option<Vec<u8>> {
        let mut plan = self.packs.as_ref()?.empty_plan();
        let wanted: BTreeSet<StreamId> = inventory.streams.iter().copied().collect();
        let planned = |(key, stream): (StreamKey, Cow<'_, Stream>)| PlannedStream {
            ticket: 0,
            key,
            id: stream.id,
            start: stream.tail,
            skipped: 0,
            end: stream.tail,
            prev: stream.offload.as_ref().map_or(0, |offload| offload.pack),
            whole: true,
            floor: Offset::ZERO,
            named: false,
        };
        plan.streams = self.all_streams().filter(|(_, stream)| wanted.contains(&stream.id)).map(planned).collect();
        plan.removed =
            inventory.removed.iter().map(|(ticket, stream)| PackedStream::removed(*ticket, *stream)).collect();
        Some(snapshot::encode_pack(self, &plan, false))
    }
}

impl State {
    /// The number of the last change, and of the last ticket in the queue.
    pub fn last_ticket(&self) -> u64 {
        self.packs.as_ref().map_or(0, |packs| packs.changes)
    }

    /// Whether packs have taken every ticket up to this one.
    pub fn has_offloaded_tickets(&self, last: u64) -> bool {
        self.first_ticket().is_none_or(|ticket| ticket > last)
    }

    /// Plans a pack without streams, which gives the newest object a successor. `None` if no pack may be made.
    pub fn plan_empty_pack(&self) -> Option<PackPlan> {
        let mut plan = self.packs.as_ref().filter(|_| !self.is_importing())?.empty_plan();
        plan.metadata = snapshot::encode_pack(self, &plan, false);
        Some(plan)
    }
}
