//! Offloads the new records of a group to the object store, on its leader. Decides when; the state machine decides
//! what a pack contains and whether the pack counts.
//!
//! A pack is planned after all entries of earlier terms are applied, and it is committed only in the term of its
//! plan. So of several objects with the same number, the one that counts was planned last. A restore uses that when
//! only the store is left (`cold/src/history.rs`).

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use tokio::task::yield_now;
use tokio::time::{Instant, sleep};
use tracing::error;
use ursula_cold::pack::{Builder, Head, Link, PackId, Packed};
use ursula_common::packs::PackRef;
use ursula_common::record::end_of;
use ursula_common::verb::Op;
use ursula_common::{ClusterId, Offset, Record, StreamId};
use ursula_stream_core::{BucketList, OffloadLag, PackPlan, PlannedStream, StreamRange, View, merge_metadata};
use ursula_wal::SegmentId;

use super::{Leader, upload};
use crate::groups::replica::Group;
use crate::history::object_store::ObjectStore;
use crate::runtime;

/// Interval between checks.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// Pause after a failed pack. The store has its own backoff.
const FAILED_PAUSE: Duration = Duration::from_secs(1);
/// Estimated memory for the metadata of a stream. At most half of a pack's budget goes to metadata.
const RECORD_BYTES: u64 = 256;
/// Lower bound of a plan: more may arrive while it waits for memory.
const BYTES_MIN: u64 = 64 << 10;
const STREAMS_MIN: u64 = 128;
/// A pack is due when this part of the streams that fit into it wait. Its commit then pauses the group only briefly, and finds its
/// streams in memory.
const DUE_PART: u64 = 4;
/// While more than this many full packs wait, each pack lets half as many streams be created as it has taken.
const LAG_PACKS_MAX: u64 = 16;
/// That limit ends after this time without a pack, so that an unavailable store stops nothing.
const LIMIT_TIME: Duration = Duration::from_secs(5);
/// Streams whose records are taken from memory before the core does other work.
const STREAMS_AT_ONCE: usize = 1024;

/// The state of the offload in one term.
pub(super) struct Offloader {
    leader: Rc<Leader>,
    group: Rc<Group>,
    object_store: ObjectStore,
    /// Nonce of the newest pack that was seen in this node's store.
    seen: Cell<Option<u64>>,
    /// In the meta group: the buckets that the last pack of this term stands for.
    buckets: RefCell<Option<BucketList>>,
    /// The segment of the log when the last pack of this term was planned.
    segment: Cell<Option<SegmentId>>,
}

/// Records of a stream for a pack.
struct Part {
    records: Vec<Record>,
    /// The offset after the last record.
    end: Offset,
}

impl Offloader {
    pub(super) fn new(leader: Rc<Leader>, object_store: ObjectStore) -> Offloader {
        let (seen, buckets, segment) = Default::default();
        Offloader { group: leader.group.clone(), leader, object_store, seen, buckets, segment }
    }

    /// Stores packs until the term ends.
    pub(super) async fn run(self) {
        let last_pack = &self.leader.shared.last_pack;
        let mut goes_on = false;
        let mut was_stopped = false;
        loop {
            if !std::mem::take(&mut goes_on) {
                tokio::select! {
                    biased;
                    () = sleep(LOOK_INTERVAL) => {}
                    () = self.leader.offload_wanted.notified() => {}
                }
            }
            let has_applied_earlier_terms = self.group.replica.led_term() == Some(self.leader.term);
            // A node without a replica of the meta group may still lead and offload other groups.
            let Some(cluster) = self.object_store.cluster().filter(|_| has_applied_earlier_terms) else { continue };
            if let Some(rule) = self.group.missing_rules().pop() {
                goes_on = self.leader.propose(rule).await;
                continue;
            }

            // Until a pack records the end of a stop, a restore takes the store for final.
            let is_stopped = self.group.state.borrow().streams().are_writes_stopped();
            if std::mem::replace(&mut was_stopped, is_stopped) && !is_stopped {
                self.leader.pack_health.wants_pack.set(true);
            }

            if !self.group.may_change_store() || !self.is_due(last_pack.get()) {
                continue;
            }
            let stored = self.pack(cluster).await;
            last_pack.set(Instant::now());
            goes_on = stored && (self.leader.held_len() > 0 || self.has_many_streams());
            if !stored {
                sleep(FAILED_PAUSE).await;
            }
        }
    }

    /// Whether a pack is due. A group without packs first has to enable the offload.
    fn is_due(&self, last: Instant) -> bool {
        let sizes = self.object_store.pack_sizes();
        match self.group.state.borrow().streams().offload_lag() {
            None => true,
            Some(_) if self.leader.held_len() > 0 || self.leader.pack_health.wants_pack.get() => true,
            Some(packing) => {
                packing.bytes >= sizes.bytes
                    || self.has_many_streams()
                    || packing.due && last.elapsed() >= sizes.interval && !self.can_wait()
            }
        }
    }

    /// Renewals of the lease of the gateways wait for another pack, unless they keep an old segment of the log.
    fn can_wait(&self) -> bool {
        self.group.state.borrow().streams().lags_only_by_lease() && self.segment.get() == self.current_segment()
    }

    fn current_segment(&self) -> Option<SegmentId> {
        self.group.state.borrow().record_index().map(|index| index.journal().current_segment())
    }

    fn has_many_streams(&self) -> bool {
        self.group.has_many_waiting_streams() && self.group.state.borrow().streams().can_plan_pack()
    }

    /// Stores the next pack. Returns whether this step succeeded.
    async fn pack(&self, cluster: ClusterId) -> bool {
        let newest = self.group.state.borrow().streams().catalogue().and_then(|packs| packs.newest().copied());
        if !self.object_store.is_claimed(cluster, newest.is_some()).await {
            return false;
        }
        // An earlier leader may have used another store. All packs of a group must be in the same one.
        if let Some(newest) = newest.filter(|newest| self.seen.get() != Some(newest.nonce)) {
            if !self.object_store.record_result(self.object_store.has_history(PackId::of(self.group.id, &newest)).await)
            {
                return false;
            }
            self.seen.set(Some(newest.nonce));
        }
        let packing = self.group.state.borrow().streams().offload_lag();
        let Some(OffloadLag { bytes, streams, .. }) = packing else {
            return self.leader.propose(Op::EnableOffload).await;
        };
        let streams_max = streams_max(&self.object_store);
        let bytes_max = self.object_store.pack_sizes().bytes;
        let bytes = bytes.max(BYTES_MIN).min(bytes_max);
        let streams = (streams as u64).max(STREAMS_MIN).min(streams_max);
        // Memory for the records and for the object that is built from them.
        let memory = self.object_store.memory(2 * (bytes + streams * RECORD_BYTES) as usize).await;
        let is_wanted = self.leader.pack_health.wants_pack.take();
        let (listed, segment) = (self.buckets.take(), self.current_segment());
        let plan = if self.group.state.borrow().streams().can_plan_pack() {
            let plan = move |state: &View<'_>| {
                let mut plan = state.plan_pack(bytes, streams as usize)?;
                let buckets = state.omit_unchanged_buckets(&mut plan, listed.as_ref());
                Some((plan, buckets))
            };
            match self.group.inspect(plan).await {
                Ok(plan) => plan,
                Err(error) => {
                    error!(group = %self.group.id, %error, "cannot plan a pack; retrying");
                    return false;
                }
            }
        } else {
            is_wanted.then(|| self.group.state.borrow().streams().plan_empty_pack()).flatten().map(|plan| (plan, None))
        };
        let Some((plan, buckets)) = plan else {
            self.leader.release_all_held();
            return true;
        };
        let Some(parts) = self.read(&plan).await else { return false };
        let id = PackId { group: self.group.id, first: plan.pack, last: plan.pack, nonce: runtime::random() };
        let prev = plan.prev.map(|prev| Link { id: PackId::of(self.group.id, &prev), hash: prev.hash });
        let head = Head { cluster, id, made: self.group.now(), as_of: plan.as_of, prev, merged: None };
        let ends: Vec<Offset> = parts.iter().map(|part| part.end).collect();
        let (plan, packed) = match self.object_store.build(move || build(head, plan, parts)).await {
            Ok(done) => done,
            Err(error) => {
                error!(group = %self.group.id, %error, "cannot build a pack; retrying");
                return false;
            }
        };
        let bytes = packed.body.len() as u64;
        if !self.object_store.record_result(upload(&self.object_store, id, packed.body, memory).await) {
            return false;
        }
        let pack = PackRef { first: id.first, last: id.last, nonce: id.nonce, bytes, hash: packed.hash };
        let committed = self.leader.propose(Op::CommitPack(Box::new(plan.commit(pack, &ends)))).await;
        if committed {
            self.seen.set(Some(id.nonce));
            self.buckets.replace(buckets);
            self.segment.set(segment);
            self.group.metrics.object_store.packs.increment(1);
            self.group.metrics.object_store.pack_bytes.record(bytes as f64);
            let offloaded = self.group.state.borrow().streams().offload_progress(&plan, &ends);
            self.leader.release_held(&offloaded);
            let is_behind = self.group.waiting_streams() > LAG_PACKS_MAX * streams_max.max(STREAMS_AT_ONCE as u64);
            self.leader.creations_left.set(is_behind.then(|| (plan.streams.len() / 2, Instant::now() + LIMIT_TIME)));
        }
        committed
    }

    /// Reads the records of a plan; `None` if some cannot be read.
    async fn read(&self, plan: &PackPlan) -> Option<Vec<Part>> {
        let mut parts = self.first_records(plan).await;
        for (planned, part) in plan.streams.iter().zip(&mut parts) {
            while part.end < planned.end {
                let more = match self.group.own_records(planned.id, part.end, planned.end).await {
                    Ok(more) => more,
                    Err(error) => {
                        let (group, stream) = (self.group.id, planned.id.0);
                        error!(%group, stream, offset = part.end.0, %error, "cannot read records for a pack; retrying");
                        return None;
                    }
                };
                part.end = end_of(part.end, &more);
                if more.is_empty() {
                    if self.group.ask(|streams| streams.floor(&planned.key, planned.id)).await.ok()?.is_some() {
                        // The stream was trimmed. The next plan starts after the trimmed bytes.
                        return None;
                    }
                    // The stream has ended, and its bytes are not needed any more.
                    *part = Part { end: planned.start, records: Vec::new() };
                    break;
                }
                part.records.extend(more);
            }
        }
        Some(parts)
    }

    /// What memory and a few reads of the log have of each stream of a plan. Usually that is everything.
    async fn first_records(&self, plan: &PackPlan) -> Vec<Part> {
        let (mut parts, mut missing) = (Vec::with_capacity(plan.streams.len()), Vec::new());
        for (place, &PlannedStream { id: stream, start, end, .. }) in plan.streams.iter().enumerate() {
            let records =
                if start < end { self.group.state.borrow().hot_records(stream, start, end) } else { Vec::new() };
            missing.extend((start < end && records.is_empty()).then_some((place, StreamRange { stream, start, end })));
            parts.push(Part { end: end_of(start, &records), records });
            if parts.len() % STREAMS_AT_ONCE == 0 {
                yield_now().await;
            }
        }
        missing.sort_unstable_by_key(|(_, range)| range.stream);
        let (places, ranges): (Vec<usize>, Vec<StreamRange>) = missing.into_iter().unzip();
        let (record_index, mut done) = (self.group.state.borrow().record_index().cloned(), 0);
        while let Some(index) = record_index.as_ref().filter(|_| done < ranges.len())
            && let Ok(all) = index.read_many(self.group.id, &ranges[done..], usize::MAX).await
        {
            for found in all {
                parts[places[done]] = Part { end: end_of(ranges[done].start, &found.records), records: found.records };
                done += 1;
            }
        }
        parts
    }
}

impl Group {
    /// Whether so many streams wait that a pack is due.
    pub(super) fn has_many_waiting_streams(&self) -> bool {
        let Some(object_store) = &self.object_store else { return false };
        self.waiting_streams() * DUE_PART >= streams_max(object_store)
    }

    fn waiting_streams(&self) -> u64 {
        self.state.borrow().streams().offload_lag().map_or(0, |lag| lag.streams as u64)
    }

    /// Whether an op would create a stream beyond the limit that a lagging offload has set. Counts it otherwise.
    pub(in crate::groups) fn outruns_offload(&self, op: &Op) -> bool {
        let Op::Create(_) = op else { return false };
        let Some(leader) = self.leader() else { return false };
        let limit = leader.creations_left.get().filter(|(_, until)| Instant::now() < *until);
        let Some((left, until)) = limit else { return false };

        leader.creations_left.set(Some((left.saturating_sub(1), until)));
        left == 0
    }

    /// Makes the next pack due at once. Returns true if none is needed, because packs have everything.
    pub(crate) fn hurry_offload(&self) -> bool {
        let is_complete = self.state.borrow().streams().offload_lag().is_some_and(|lag| !lag.due);
        if let Some(leader) = self.leader() {
            leader.pack_health.wants_pack.set(!is_complete);
        }
        is_complete
    }
}

/// The most streams of a pack.
fn streams_max(object_store: &ObjectStore) -> u64 {
    (object_store.pack_sizes().bytes / 2 / RECORD_BYTES).max(1)
}

/// Builds the pack of a plan; `parts` are in the order of its streams.
fn build(head: Head, plan: PackPlan, parts: Vec<Part>) -> (PackPlan, Packed) {
    let ends: Vec<Offset> = parts.iter().map(|part| part.end).collect();
    let metadata = metadata_of_read_streams(&plan, &ends);

    let mut builder = Builder::new(head);
    let mut streams: Vec<_> = plan.streams.iter().zip(parts).filter(|(_, part)| !part.records.is_empty()).collect();
    streams.sort_unstable_by_key(|(planned, _)| planned.id);
    for (planned, Part { records, .. }) in streams {
        builder.add(planned.id, planned.start, Some(planned.prev).filter(|prev| *prev > 0), &records);
    }
    let packed = builder.finish(&metadata);
    (plan, packed)
}

/// The metadata of a plan whose streams were read up to `ends`. It leaves out those that were removed before their bytes were
/// read. Only the next pack records their removal, and until then a restore would take the missing bytes for damage.
pub(in crate::groups) fn metadata_of_read_streams<'a>(plan: &'a PackPlan, ends: &[Offset]) -> Cow<'a, [u8]> {
    let unread = plan.streams.iter().zip(ends).filter(|(planned, end)| **end < planned.end);
    let unread: BTreeSet<StreamId> = unread.map(|(planned, _)| planned.id).collect();
    if unread.is_empty() {
        return Cow::Borrowed(&plan.metadata);
    }

    let rest = merge_metadata(vec![plan.metadata.clone().into()], |stream| !unread.contains(&stream), |_| true);
    Cow::Owned(rest.expect("invariant: the metadata of a plan can be decoded"))
}
