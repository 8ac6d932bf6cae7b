//! Offload progress, for buckets with `ack=offloaded`: what packs must have before a reply may be sent. Only
//! reads; the leader holds the replies.

use std::collections::BTreeSet;

use ursula_common::verb::Ack;
use ursula_common::{BucketName, Offset, StreamId, StreamKey};

use super::PackPlan;
use crate::{State, View};

/// What committed packs must have before a reply may be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffloadTarget {
    /// The metadata of a stream as of this change or a later one, or its removal.
    Stream(StreamId, u64),
    /// Everything that waits under tickets up to this one. The removal of a stream of the name may be among it.
    QueueUpTo(u64),
    /// The buckets as of this change or a later one. Every pack takes their changes.
    Buckets(u64),
    /// Everything as of this change or a later one.
    All(u64),
}

/// What the newest pack has, right after its commit.
#[derive(Debug, Clone)]
pub struct OffloadProgress {
    as_of: u64,
    /// Streams that are whole in the pack, and streams whose removal it records.
    streams: BTreeSet<StreamId>,
    /// The first turn that still waits for a pack.
    first: Option<u64>,
    /// Whether packs have everything up to `as_of`.
    is_complete: bool,
}

impl View<'_> {
    /// What packs still lack of the current state of a stream, or of its removal; `None` if they lack nothing.
    pub fn offload_target(&self, key: &StreamKey) -> Option<OffloadTarget> {
        let packs = self.packs.as_ref()?;
        match self.stream(key) {
            Some(stream) => {
                let changed = stream.offload.as_ref()?.changed;
                (changed > 0).then_some(OffloadTarget::Stream(stream.id, changed))
            }
            // A soft-deleted stream may wait under a turn that a pack without its deletion takes.
            None if self.kept.count > 0 => self.queue_offload_target(),
            None if self.stored.tickets > 0 => Some(OffloadTarget::QueueUpTo(packs.changes)),
            None => packs.queue.iter().next_back().map(|(ticket, _)| OffloadTarget::QueueUpTo(*ticket)),
        }
    }
}

impl State {
    /// When ops on streams of a bucket are acknowledged; `None` if the group does not have the bucket.
    pub fn ack(&self, bucket: &BucketName) -> Option<Ack> {
        self.buckets.find(bucket).map(|bucket| bucket.settings.ack)
    }

    /// What packs still lack of any stream; `None` if they lack nothing.
    pub fn queue_offload_target(&self) -> Option<OffloadTarget> {
        self.complete_offload_target().filter(|_| self.queue_len() > 0)
    }

    /// What packs still lack of the buckets and their settings; `None` if they lack nothing.
    pub fn buckets_offload_target(&self) -> Option<OffloadTarget> {
        let changed = self.packs.as_ref()?.group_changed;
        (changed > 0).then_some(OffloadTarget::Buckets(changed))
    }

    /// Everything that has changed until now; `None` until offload is enabled.
    pub fn complete_offload_target(&self) -> Option<OffloadTarget> {
        self.packs.as_ref().map(|packs| OffloadTarget::All(packs.changes))
    }

    /// The progress after the commit of the newest pack, which was made by this plan, with each stream up to
    /// the offset in `ends`.
    pub fn offload_progress(&self, plan: &PackPlan, ends: &[Offset]) -> OffloadProgress {
        // Fewer bytes were read of a stream that ended meanwhile. A later pack records its removal.
        let there = plan.streams.iter().zip(ends).filter(|(planned, end)| planned.whole && planned.end == **end);
        let is_whole = there.clone().count() == plan.streams.len();
        let streams = there.map(|(planned, _)| planned.id).chain(plan.removed.iter().map(|gone| gone.stream)).collect();
        let first = self.first_ticket();
        let is_complete = is_whole && first.is_none_or(|first| first > plan.as_of);
        OffloadProgress { as_of: plan.as_of, streams, first, is_complete }
    }
}

impl OffloadProgress {
    /// Whether packs have this now. Plans take turns in their order.
    pub fn reaches(&self, wanted: &OffloadTarget) -> bool {
        match *wanted {
            OffloadTarget::Stream(id, changed) => changed <= self.as_of && self.streams.contains(&id),
            OffloadTarget::QueueUpTo(ticket) => self.first.is_none_or(|first| first > ticket),
            OffloadTarget::Buckets(changed) => changed <= self.as_of,
            OffloadTarget::All(changed) => changed <= self.as_of && self.is_complete,
        }
    }
}
