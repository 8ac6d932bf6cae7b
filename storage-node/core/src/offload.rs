//! Offload: what packs do not have yet. Every changed or removed stream waits in a queue, and each committed
//! pack takes some of them out. Costs nothing until offload is enabled. Makes no pack and knows no store;
//! `plan.rs` chooses what the next pack takes.

mod compaction;
mod plan;
mod progress;
mod rebuild;

use std::collections::VecDeque;
use std::sync::Arc;

use ursula_common::packs::{Catalogue, OffloadWatermark};
use ursula_common::verb::{Ack, CommitPack, PackedStream, Reply};
use ursula_common::{Error, InternalKind, Offset, PackSet, StreamId, StreamKey};

use crate::migrate;
use crate::stream::Stream;
use crate::{Effect, GarbageIndex, SharedMap, State, publish};
pub(crate) use compaction::{REPLACED_MAX, REPLACED_MORE_MAX, confirm_deleted, merge};
pub use compaction::{Replaced, merge_metadata};
pub use plan::{BucketList, PackPlan, PlannedStream};
pub use progress::{OffloadProgress, OffloadTarget};
pub use rebuild::{OffloadedStream, PackInventory, StreamNames};

/// The packs of a group, and the queue of what they do not have.
#[derive(Debug, Clone, Default)]
pub(crate) struct Packs {
    /// Shared with readers of packs.
    pub(crate) catalogue: Arc<Catalogue>,
    /// The last number that was assigned, to a change or to a ticket in the queue.
    pub(crate) changes: u64,
    /// What the next packs must take, by ticket. Of the streams only changed ones: see [`State::queue`].
    pub(crate) queue: SharedMap<u64, Queued>,
    /// Size of the needed bytes that are not in packs.
    pub(crate) bytes: u64,
    /// The last change outside of streams: to buckets, sagas, released references or the cluster. 0 if a pack
    /// has it.
    pub(crate) group_changed: u64,
    /// Replaced objects that may still be in the store, oldest first.
    pub(crate) replaced: Arc<VecDeque<Replaced>>,
    /// Whether new packs contain commit times. Versions that do not know
    /// [`Op::EnablePackTimes`](ursula_common::verb::Op::EnablePackTimes) cannot read such packs.
    pub(crate) have_times: bool,
    pub(crate) garbage: Option<GarbageIndex>,
}

/// What waits for a pack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Queued {
    /// A stream: its bytes, its metadata, or both.
    Stream(StreamKey),
    /// The removal of a stream that packs may have.
    Removed(StreamId),
}

/// The offload state of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StreamOffload {
    /// Packs have the stream's own bytes up to here.
    pub(crate) end: Offset,
    /// The newest pack with its bytes; 0 for none.
    pub(crate) pack: u64,
    /// Its ticket in the queue; 0 if packs have its current state.
    pub(crate) ticket: u64,
    /// The number of its last change; 0 if packs have its current state.
    pub(crate) changed: u64,
    /// The packs that have or had its bytes, its metadata or its earlier snapshots. `None` before the first; empty if the group had
    /// no index of garbage then. Streams that began in the same pack share it.
    pub(crate) footprint: Option<Arc<PackSet>>,
}

impl StreamOffload {
    /// How far packs have the stream, for readers; `None` if they have no byte of it.
    pub(crate) fn end(&self) -> Option<OffloadWatermark> {
        (self.pack > 0).then_some(OffloadWatermark { end: self.end, pack: self.pack })
    }
}

impl Stream {
    /// Whether packs may have its metadata, and so must learn of its removal.
    pub(crate) fn is_recorded(&self) -> bool {
        self.offload.as_ref().is_some_and(|offload| offload.footprint.is_some())
    }
}

/// A pack that is being committed.
struct Committed {
    pack: u64,
    as_of: u64,
    /// The footprint of a stream that is in no other pack.
    footprint: Arc<PackSet>,
}

/// What is not offloaded yet. No number is 0 while streams from before the store still have to join the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffloadLag {
    /// Number of streams in the queue, including removed ones.
    pub streams: usize,
    /// Size of their bytes.
    pub bytes: u64,
    /// The number of the next pack.
    pub next: u64,
    /// Whether the next pack would hold anything. Buckets or sagas may have changed even if all streams are
    /// offloaded.
    pub due: bool,
}

impl Packs {
    /// A number that no change and no ticket had before.
    fn number(&mut self) -> u64 {
        self.changes += 1;
        self.changes
    }

    fn enqueue(&mut self, waiting: Queued) -> u64 {
        let ticket = self.number();
        self.queue.insert(ticket, waiting);
        ticket
    }

    /// Puts a new stream into the queue.
    pub(crate) fn add(&mut self, key: &StreamKey, stream: &mut Stream) {
        let end = stream.own_start();
        stream.offload = Some(Box::new(StreamOffload { end, pack: 0, ticket: 0, changed: 0, footprint: None }));
        self.mark_changed(key, stream, stream.not_offloaded_bytes());
    }

    /// Notes a change of a stream that adds this many bytes. Every append comes here, so a stream that already
    /// waits is not looked up. A stream from before the store is added, if the job for that has not come to it yet.
    pub(crate) fn mark_changed(&mut self, key: &StreamKey, stream: &mut Stream, bytes: u64) {
        let Some(offload) = &mut stream.offload else { return self.add(key, stream) };
        self.bytes += bytes;
        offload.changed = self.number();
        if offload.ticket == 0 {
            offload.ticket = offload.changed;
            self.queue.insert(offload.ticket, Queued::Stream(key.clone()));
        }
    }

    /// Notes a change of a stream after which this many bytes less must be offloaded.
    pub(crate) fn trimmed(&mut self, key: &StreamKey, stream: &mut Stream, bytes: u64) {
        if stream.offload.is_some() {
            self.bytes -= bytes;
        }
        self.mark_changed(key, stream, 0);
    }

    /// Notes the removal of a stream. Packs record it even if no committed pack has the stream: an upload that was
    /// never committed may have it, and a restore uses that object until another pack takes its number. Before the index
    /// of garbage has begun, they do so only with `ack=offloaded`.
    pub(crate) fn remove(&mut self, stream: &Stream, ack: Ack) {
        let Some(offload) = &stream.offload else { return };
        self.bytes -= stream.not_offloaded_bytes();
        self.queue.remove(&offload.ticket);
        if self.garbage.is_some() || stream.is_recorded() || ack == Ack::Offloaded {
            self.enqueue(Queued::Removed(stream.id));
        }
    }

    /// Applies what a committed pack has of a stream: bytes and metadata, or metadata alone.
    fn commit_stream(&mut self, key: StreamKey, stream: &mut Stream, packed: PackedStream, committed: &Committed) {
        let Committed { pack, as_of, .. } = *committed;
        let left = stream.not_offloaded_bytes();
        self.track(&key, stream, packed.floor, committed);

        let Some(offload) = &mut stream.offload else { return };
        offload.end = Offset(offload.end.0 + packed.skipped + packed.bytes);
        if let Some(retained) = stream.rare.as_mut().and_then(|rare| rare.retained.as_mut()) {
            retained.packed_floor = retained.packed_floor.max(packed.floor);
        }
        if let Some(all) = stream.rare.as_mut().and_then(|rare| rare.snapshots.as_mut()).filter(|_| packed.named) {
            all.metadata_packed(as_of);
        }
        match (packed.bytes, packed.skipped) {
            (0, 0) => {}
            // No reader or fork needs what packs have of the stream.
            (0, _) => offload.pack = 0,
            _ => offload.pack = pack,
        }
        if offload.end == stream.tail && offload.changed <= as_of {
            (offload.ticket, offload.changed) = (0, 0);
        } else {
            offload.ticket = self.enqueue(Queued::Stream(key));
        }
        self.bytes -= left - stream.not_offloaded_bytes();
    }

    /// Adds a pack to the footprint of a stream. The bytes before the floor that it records become garbage.
    fn track(&mut self, key: &StreamKey, stream: &mut Stream, floor: Offset, committed: &Committed) {
        let index = self.garbage.as_mut().filter(|_| stream.is_recorded());
        let grown = index.as_ref().map(|index| index.footprint_with(stream, &committed.footprint));
        let is_trimmed = floor > stream.bounds().packed_floor.max(stream.own_start());

        let Some(offload) = &mut stream.offload else { return };
        offload.footprint = Some(grown.unwrap_or_else(|| committed.footprint.clone()));
        let end = offload.end;

        if let Some(index) = self.garbage.as_mut().filter(|_| is_trimmed) {
            index.note_trim(key, stream, floor, (end, committed.pack));
        }
    }
}

impl State {
    /// What is not offloaded yet; `None` until offload is enabled.
    pub fn offload_lag(&self) -> Option<OffloadLag> {
        let packs = self.packs.as_ref()?;
        let has_more = self.maintenance.offload_from.is_some();
        Some(OffloadLag {
            streams: self.queue_len().max(has_more.into()),
            bytes: packs.bytes.max(has_more.into()),
            next: packs.catalogue.next(),
            due: has_more || self.queue_len() > 0 || packs.group_changed > 0,
        })
    }

    /// The number of changes since offload was enabled. No pack of this history was planned after more.
    pub fn offload_changes(&self) -> u64 {
        self.packs.as_ref().map_or(0, |packs| packs.changes)
    }

    /// Whether the next pack would have nothing but renewals of the lease of the gateways. A restore needs none of them.
    pub fn lags_only_by_lease(&self) -> bool {
        let packs = self.packs.as_ref().filter(|packs| packs.group_changed == 0 && self.queue_len() == 1);
        let Some((_, Queued::Stream(key))) = packs.and_then(|packs| packs.queue.first()) else { return false };

        let is_lease =
            InternalKind::of(&key.name) == Some(InternalKind::Waker) && self.maintenance.offload_from.is_none();
        is_lease && self.stream(key).is_some_and(|lease| lease.is_recorded())
    }

    /// The committed packs; `None` until offload is enabled.
    pub fn catalogue(&self) -> Option<&Arc<Catalogue>> {
        self.packs.as_ref().map(|packs| &packs.catalogue)
    }

    /// Notes a change of a stream that is not an append.
    pub(crate) fn mark_changed(&mut self, key: &StreamKey) {
        self.pull(key);
        if let (Some(packs), Some(stream)) = (&mut self.packs, self.streams.changed_mut(key)) {
            packs.mark_changed(key, stream, 0);
        }
    }

    /// Notes a change outside of streams.
    pub(crate) fn mark_group_changed(&mut self) {
        if let Some(packs) = &mut self.packs {
            packs.group_changed = packs.number();
        }
    }
}

/// Enables offload: everything goes into the queue.
pub(crate) fn enable(state: &mut State) -> Result<Reply, Error> {
    if state.packs.is_some() {
        return Ok(Reply::Done);
    }
    state.packs = Some(Box::default());
    if state.works_in_batches() {
        state.maintenance.offload_from = state.first_position();
    } else {
        migrate::queue_all_streams(state);
    }
    state.mark_group_changed();
    Ok(Reply::Done)
}

/// Commits a pack, whichever leader planned it and however long ago. If its number is still the next one, no
/// pack was committed since, and only committed packs move a stream's offload state or give it another ticket. So
/// a turn that still waits is the same stream at the same offset, and its bytes never change. A turn that does
/// not wait any more belongs to a removed stream. A pack of a deposed leader is therefore as good as any other,
/// or its number is taken.
pub(crate) fn commit(state: &mut State, commit: CommitPack, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let CommitPack { pack, as_of, streams } = commit;
    state.pull_tickets(streams.iter().map(|packed| packed.ticket));
    let Some(mut packs) = state.packs.take() else { return Err(Error::Malformed) };
    let is_next = pack.first == packs.catalogue.next() && pack.last == pack.first && as_of <= packs.changes;
    let fits = is_next
        && streams.is_sorted_by(|a, b| a.ticket < b.ticket)
        && streams.iter().all(|packed| packed.ticket <= as_of && fits(state, &packs, packed));
    if !fits {
        state.packs = Some(packs);
        return Err(Error::Malformed);
    }
    Arc::make_mut(&mut packs.catalogue).push(pack);

    let own = PackSet::of(pack.last..=pack.last);
    let footprint = Arc::new(if packs.garbage.is_some() { own.clone() } else { PackSet::default() });
    let committed = Committed { pack: pack.last, as_of, footprint };
    let mut has_removals = false;
    let mut published = Vec::new();
    for packed in streams {
        match packs.queue.remove(&packed.ticket) {
            Some(Queued::Stream(key)) => {
                if let Some(stream) = state.streams.changed_mut(&key) {
                    if stream.snapshots().is_some() || key.name.is_companion() {
                        published.push(key.owner());
                    }
                    packs.commit_stream(key, stream, packed, &committed);
                }
            }
            Some(Queued::Removed(_)) => has_removals = true,
            // The stream was removed while the pack was made, and the pack has it as if it existed. Packs may
            // record a removal twice.
            None => drop(packs.enqueue(Queued::Removed(packed.stream))),
        }
    }
    // The record of a removal becomes garbage, too.
    if let Some(index) = packs.garbage.as_mut().filter(|_| has_removals) {
        index.note_nameless(&own);
    }
    if packs.group_changed <= as_of {
        packs.group_changed = 0;
    }
    state.packs = Some(packs);
    published.iter().for_each(|key| publish::after_pack(state, key, effects));
    Ok(Reply::Done)
}

fn fits(state: &State, packs: &Packs, packed: &PackedStream) -> bool {
    match packs.queue.get(&packed.ticket) {
        Some(Queued::Stream(key)) => state.stream(key).is_some_and(|stream| {
            let end = stream.offload.as_ref().map_or(stream.tail, |offload| offload.end);
            let start = Offset(end.0.saturating_add(packed.skipped));
            // What was not needed when the pack was planned is not needed now.
            let is_skipped = packed.skipped == 0 || start <= stream.floor();
            let is_told = packed.floor <= stream.floor();
            stream.id == packed.stream && is_skipped && is_told && start.0.saturating_add(packed.bytes) <= stream.tail.0
        }),
        Some(Queued::Removed(id)) => *id == packed.stream,
        None => true,
    }
}
