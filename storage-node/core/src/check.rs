//! All invariants of the state in one place, for tests.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use ursula_common::limits::{FORKS_MAX, PRODUCERS_ACTIVE_MAX, PRODUCERS_EVICTED, SESSION_RESULTS_MAX, SESSIONS_MAX};
use ursula_common::selection::Part;
use ursula_common::verb::{Ack, ClusterQuota};
use ursula_common::{GroupId, Millis, Offset, StreamKey};

use crate::bucket::DROPPED_MAX;
use crate::cluster::is_sound;
use crate::fork::RELEASED_MAX;
use crate::offload::Queued;
use crate::quota::usage::Usage;
use crate::retained::{BOUNDARIES_MAX, Retained};
use crate::saga::{Phase, Saga};
use crate::skew::Skew;
use crate::soft_delete::SoftDeletedIndex;
use crate::state::Bucket;
use crate::stream::{ForkStart, Life, Presence, RareState, Stream};
use crate::stream_snapshots::RETIRED_MAX;
use crate::{Answer, SharedMap, State, View};

impl View<'_> {
    /// Asserts every invariant.
    ///
    /// # Panics
    /// If an invariant is broken; the message names it.
    pub fn check(&self) {
        self.check_streams();
        self.check_timers();
        self.check_sessions();
        self.check_sagas();
        if let Some(cluster) = &self.cluster {
            assert!(is_sound(cluster) && self.group == GroupId::META, "the cluster is consistent");
        }
        self.check_packs();
        self.check_quotas();
        assert!(self.dropped_buckets.len() <= DROPPED_MAX, "too many dropped buckets are remembered");
        assert!(self.released_forks.len() <= RELEASED_MAX, "too many released forks are remembered");
    }
}

impl State {
    fn check_streams(&self) {
        let (mut ids, mut indexed) = (BTreeSet::new(), SharedMap::default());
        let mut kept = SoftDeletedIndex::default();
        for (key, stream) in self.all_streams() {
            let (stream, is_changed) = (&*stream, self.streams.changed.get(&key).is_some());
            kept.count += usize::from(key.name.is_soft_deleted());
            if is_changed {
                kept.add_sources(&key, stream);
            }
            assert_eq!(
                key == key.soft_deleted(stream.id),
                stream.deletion().is_some(),
                "a kept stream is named by its id"
            );
            assert!(self.group != GroupId::META, "the meta group holds no streams");
            assert!(ids.insert(stream.id) && stream.id.0 < self.next_stream, "the id of {key} is unique");
            check_stream(stream);
            let due =
                stream.deadline(self.skew_max()).into_iter().chain(stream.retained().and_then(Retained::due_at)).min();
            assert!(due.is_none_or(|due| stream.indexed <= due), "indexed <= due");
            assert!(stream.appended <= self.last_stamp, "the stamp of {key} was assigned");
            // During an import, a stream and its uploads arrive in any order.
            if !self.is_importing() {
                self.check_snapshots(&key, stream);
            }
            match stream.deadline_entry() {
                Some(entry) if is_changed => drop(indexed.insert(entry, key)),
                Some(at) => {
                    assert!(self.stored.first_deadline.is_some_and(|first| first <= at), "no deadline is missed")
                }
                None => {}
            }
        }
        assert_eq!(ids.len(), self.stream_count, "the number of streams is right");
        assert_eq!(kept, self.kept, "the index of kept streams is right");
        assert_eq!(indexed, self.deadlines, "the index holds exactly the live streams with a deadline");
    }

    /// An upper bound of all earlier skews. An absolute deadline may still be sorted by the skew of an earlier time.
    fn skew_max(&self) -> Skew {
        if self.skew == Skew::default() { self.skew } else { Skew { ms: self.now.0, ..self.skew } }
    }

    fn check_timers(&self) {
        let mut pending = 0;
        let mut changed = SharedMap::default();
        for (key, stream) in self.all_streams() {
            let Some(entry) = stream.timer_entry() else { continue };
            pending += stream.pending_timers().len();
            let is_open = stream.presence == Presence::Live && !stream.closed;
            assert!(is_open && key.name.kind().is_visible(), "only open streams of clients have timers");
            let mut fixed = stream.pending_timers().iter().filter(|timer| !timer.is_idle());
            assert!(
                fixed.all(|timer| entry.0 <= timer.due(Millis(0), self.skew_max())),
                "no timer is due before its entry"
            );
            if self.streams.changed.get(&key).is_some() {
                changed.insert(entry, key);
            } else {
                assert!(self.timers.first_stored.is_some_and(|first| first <= entry), "no timer is missed");
            }
        }
        assert_eq!(pending, self.timers.pending, "the number of timers is right");
        assert_eq!(changed, self.timers.changed, "the order holds exactly the changed streams with timers");
    }

    fn check_snapshots(&self, key: &StreamKey, stream: &Stream) {
        if key.name.is_companion() {
            let owner = key.owner();
            let kept = self.streams.walk_soft_deleted(
                &key.bucket,
                &Part::name(owner.name.as_str()),
                Bound::Unbounded,
                Millis(0),
            );
            let live = self.stream(&owner).filter(|owner| owner.presence == Presence::Live);
            let is_named =
                kept.filter_map(|(_, kept)| kept).chain(live.clone()).any(|owner| owner.names_upload(&key.name));
            assert!(is_named || live.is_some(), "an upload belongs to a live or a kept stream");
            assert_eq!(stream.life == Life::Forever, is_named, "an upload lives for ever exactly if it is published");
            assert!(
                stream.fork().is_none() && !stream.has_forks() && stream.snapshots().is_none(),
                "an upload has no source, forks or snapshots"
            );
        }
        let Some(all) = stream.snapshots() else { return };
        assert!(stream.presence == Presence::Live, "snapshots end with their stream");
        assert!(all.iter().is_sorted_by_key(|known| known.info.at), "snapshots in order");
        let (visible, max) = (all.visible().count(), stream.retention().snapshots());
        assert!((1..=max).contains(&visible), "a stream has at most as many snapshots as it retains");
        assert!(all.visible().is_sorted_by(|a, b| a.info.at < b.info.at), "one snapshot at an offset");
        assert!(
            all.iter().count() - visible <= if self.packs.is_some() { RETIRED_MAX } else { 0 },
            "the number of retired snapshots is limited"
        );
        for known in all.iter() {
            assert!(stream.tail.first() <= known.info.at && known.info.at <= stream.tail, "first <= snapshot <= tail");
            let companion = self.stream(&key.companion(known.info.upload)).expect("a snapshot has its upload");
            assert!(
                companion.is_whole(known.info.bytes) && companion.closed,
                "the upload of a snapshot is complete and closed"
            );
        }
        // A soft-deleted stream catches up when it is undeleted.
        if key.name.is_soft_deleted() {
            return;
        }
        assert!(all.unneeded(|known| self.is_restorable(key, known)).is_empty(), "each retired snapshot is needed");
        let oldest = all.iter().next().filter(|_| all.iter().any(|known| self.is_restorable(key, known)));
        let Some(oldest) = oldest.filter(|_| stream.retention().snapshot) else { return };
        let begins = stream.retained().is_some_and(|retained| retained.earliest >= oldest.info.at);
        assert!(begins, "a snapshot retention has trimmed to the oldest snapshot");
    }

    fn check_packs(&self) {
        let is_prompt = |bucket: &Bucket| bucket.settings.ack == Ack::Quorum;
        assert!(self.packs.is_some() || self.buckets.values().all(is_prompt), "ack=offloaded needs offload");
        let Some(packs) = &self.packs else {
            assert!(
                self.all_streams().all(|(_, stream)| stream.offload.is_none()),
                "no stream has an offload state before offload is enabled"
            );
            return;
        };
        let (mut waiting, mut bytes, mut ids) = (BTreeMap::new(), 0, BTreeSet::new());
        for (key, stream) in self.all_streams() {
            let Some(offload) = &stream.offload else {
                let from = self.maintenance.offload_from.as_ref();
                assert!(from.is_some_and(|from| !from.has_passed(&key)), "{key} will join the queue");
                continue;
            };
            assert!(stream.own_start() <= offload.end && offload.end <= stream.tail, "start <= offloaded end <= tail");
            assert!(offload.pack == 0 || offload.end > stream.own_start(), "a pack has bytes of the stream");
            assert!(offload.pack > 0 || offload.end <= stream.floor(), "needed bytes that are offloaded are in a pack");
            assert!(
                self.is_importing() || offload.pack < packs.catalogue.next(),
                "the newest pack of a stream is committed"
            );
            assert!(
                offload.ticket.max(offload.changed) <= packs.changes,
                "the numbers of changes and tickets were assigned"
            );
            assert_eq!(offload.ticket == 0, offload.changed == 0, "a changed stream is in the queue");
            assert!(
                offload.ticket > 0 || (stream.is_recorded() && offload.end == stream.tail),
                "a stream outside the queue is offloaded"
            );
            if offload.ticket > 0 {
                waiting.insert(offload.ticket, Queued::Stream(key));
            }
            bytes += stream.not_offloaded_bytes();
            ids.insert(stream.id);
        }
        for (ticket, gone) in packs.queue.iter() {
            let Queued::Removed(id) = gone else { continue };
            assert!(*ticket <= packs.changes && !ids.contains(id), "a removed stream does not exist");
            waiting.insert(*ticket, gone.clone());
        }
        assert_eq!(waiting, self.queue().collect(), "the queue matches the streams");
        assert_eq!(waiting.len(), self.queue_len(), "the length of the queue is right");
        assert_eq!(bytes, packs.bytes, "the size of bytes to offload is right");
        assert!(packs.group_changed <= packs.changes, "the number of the change was assigned");
    }

    fn check_quotas(&self) {
        for (name, bucket) in self.buckets.iter() {
            let mut usage = Usage::default();
            for (stream_name, stream) in self.streams.all(name, Bound::Unbounded) {
                usage.add(&self.maintenance, &StreamKey { bucket: name.clone(), name: stream_name }, &stream);
            }
            assert_eq!(usage, bucket.usage, "the usage has the streams that were counted");
            for quota in ClusterQuota::ALL {
                let pool = bucket.pools.get(quota);
                let limit = bucket.settings.limits.cluster_quota(quota);
                assert_eq!(pool.is_some(), limit.is_some(), "the meta group has a pool for each quota");
                if let Some(share) = bucket.shares.get(quota) {
                    assert_eq!(share.used, self.counting.used(quota, &self.streams, name), "everything is counted");
                    assert!(share.used <= share.allotted, "used <= allotted");
                }
            }
        }
    }

    fn check_sessions(&self) {
        assert!(self.sessions.known.len() <= SESSIONS_MAX, "too many sessions");
        let waits = |answer: &Answer| matches!(answer, Answer::Pending(id) if !self.sagas.running.contains_key(id));
        for session in self.sessions.known.values() {
            assert!(session.results.len() <= SESSION_RESULTS_MAX, "too many results");
            assert!(session.results.iter().all(|(seq, _)| *seq >= session.floor), "a result below the floor");
            assert!(
                !session.results.iter().any(|(_, answer)| waits(answer)),
                "a result waits for a saga that has ended"
            );
        }
    }

    fn check_sagas(&self) {
        let weights = self.sagas.running.values().map(Saga::weight);
        let sum = weights.fold((0, 0), |sum, weight| (sum.0 + weight.0, sum.1 + weight.1));
        assert_eq!(sum, (self.sagas.waiting, self.sagas.waiting_bytes), "the number and size of sagas are right");
        let mut busy = BTreeSet::new();
        for (id, saga) in &self.sagas.running {
            assert!(id.0 <= self.sagas.last, "the number of the saga was assigned");
            match saga {
                Saga::Fork(fork) => assert!(fork.id.0 < self.next_stream && fork.create.fork.is_some()),
                Saga::Release(_) => {}
                Saga::Bucket(saga) => {
                    assert!(
                        self.group == GroupId::META && !saga.waiting.is_empty(),
                        "a bucket saga runs in the meta group and waits for a group"
                    );
                    assert!(
                        saga.phase == Phase::Change || busy.insert(saga.bucket.clone()),
                        "one saga creates or removes a bucket"
                    );
                    assert!(saga.refused || saga.phase != Phase::Restore, "restored only after a refusal");
                }
                Saga::Collect(saga) => assert!(
                    self.group == GroupId::META && !saga.waiting.is_empty() && saga.order <= self.sagas.last,
                    "a collection runs in the meta group and waits for a group"
                ),
            }
        }
        let marked = self.buckets.iter().filter(|(_, bucket)| bucket.busy).map(|(name, _)| name.clone());
        assert_eq!(busy, marked.collect(), "a bucket is busy while its saga runs");
    }
}

fn check_stream(stream: &Stream) {
    assert!(stream.tail <= Offset::MAX, "tail <= max");
    assert!(stream.presence == Presence::Live || stream.has_forks(), "an ended stream has forks");
    let Some(rare) = &stream.rare else { return };
    assert!(rare.producers.len() <= PRODUCERS_ACTIVE_MAX + PRODUCERS_EVICTED, "producers are within the limit");
    assert!(rare.forks.len() <= FORKS_MAX, "forks are within the limit");
    assert!(rare.producers.is_sorted_by(|a, b| a.id < b.id), "producers are sorted");
    assert!(rare.closed_by.is_none() || stream.closed, "only a closed stream has a closing append");
    assert!(
        rare.forks
            .values()
            .all(|start| { start.from <= start.anchor && start.anchor <= start.at && start.at <= stream.tail }),
        "from <= anchor <= at <= tail"
    );
    if let Some(retained) = &rare.retained {
        check_retained(stream, rare, retained);
    }
    if let Some(link) = &rare.fork {
        assert!(link.anchor <= link.at && link.at <= stream.tail, "anchor <= at <= tail");
    }
}

fn check_retained(stream: &Stream, rare: &RareState, retained: &Retained) {
    assert!(stream.tail.first() <= retained.earliest && retained.earliest <= stream.tail, "first <= earliest <= tail");
    let ends = || retained.boundaries.iter().map(|boundary| boundary.at);
    assert!(
        ends().is_sorted_by(|a, b| a < b) && retained.boundaries.iter().is_sorted_by_key(|boundary| boundary.time),
        "boundaries in order"
    );
    assert!(ends().all(|at| retained.earliest < at && at <= stream.tail), "earliest < boundaries <= tail");
    assert!(retained.boundaries.len() <= BOUNDARIES_MAX, "the number of boundaries is limited");
    let needed = rare.forks.values().filter_map(ForkStart::needs).min();
    assert_eq!(
        retained.floor(),
        needed.map_or(retained.earliest, |from| from.min(retained.earliest)),
        "the floor covers what forks need"
    );
}
