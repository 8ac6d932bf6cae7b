//! Chooses the due timers of the next batch, so that buckets take turns. It is the plan of one leader: no command reads
//! it, and it can be dropped at any time. See `docs/adr/0071-timers.md`.
//!
//! The order of timers is by deadline alone. So a **survey** runs ahead of the firing, and sorts the due entries into a short
//! queue for each bucket. A bucket whose queue is full only notes where its entries continue, and is **refilled** from there.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};

use ursula_common::{BucketName, Millis, StreamId, StreamKey};

use crate::View;
use crate::indexes::Deadline;
use crate::timer_order::{FIRST_ENTRY, TimerProgress};

/// For each stream of a batch, the survey passes at most this many entries, and so do the refills together.
const SCANNED_ENTRIES_PER_STREAM: usize = 32;
/// The queues of all buckets share the room for this many batches. Each has room for one stream at least.
const QUEUED_PIECES: usize = 2;

/// The due streams that a leader has found and not yet fired.
#[derive(Debug, Default)]
pub struct TimerRotation {
    /// Where the survey continues; `None` at the beginning.
    surveyed: Option<Deadline>,
    backlogs: BTreeMap<BucketName, Backlog>,
    /// The buckets that were last served, and last refilled.
    last_served: Option<BucketName>,
    last_refill: Option<BucketName>,
    /// The streams of the last batch. Their next timers may be due, too, at places that the survey has passed.
    last_batch: Vec<StreamKey>,
}

/// The streams that a leader looks at next.
#[derive(Debug)]
pub struct TimerBatch {
    /// Their timers may be due.
    pub streams: Vec<StreamKey>,
    /// Whether more timers may be due already.
    pub has_more: bool,
    /// For [`State::finish_timer_scan`](crate::State::finish_timer_scan).
    pub progress: TimerProgress,
}

/// The due streams of one bucket.
#[derive(Debug, Default)]
struct Backlog {
    queue: BTreeMap<Deadline, StreamKey>,
    /// The first entry for which the queue had no room.
    skipped: Option<Deadline>,
}

/// One walk through the order of timers.
struct Scan<'a> {
    from: Deadline,
    entries_max: usize,
    /// A refill ends when the queue of this bucket is full, or where the survey continues.
    refilled: Option<&'a BucketName>,
}

/// What does not change during the choice of one batch.
#[derive(Clone, Copy)]
struct Round<'a> {
    view: &'a View<'a>,
    now: Millis,
    limit: usize,
}

impl TimerRotation {
    /// Takes up to `limit` streams from the buckets in turn, and the oldest due one. Work and memory are proportional to `limit`.
    pub fn next_batch(&mut self, view: &View<'_>, now: Millis, limit: usize) -> TimerBatch {
        let round = Round { view, now, limit };
        let (oldest, progress) = view.oldest_due(now, round.entries_max());

        self.requeue_last_batch(round);
        self.refill(round);
        let is_surveyed = self.survey(round);

        // The oldest stream always fires, so an entry that the survey has missed is late at worst.
        let mut batch = BTreeMap::from_iter(oldest);
        for (entry, key) in &batch {
            if let Some(backlog) = self.backlogs.get_mut(&key.bucket) {
                backlog.queue.remove(entry);
            }
        }
        self.fill_round_robin(&mut batch, limit);

        let streams: Vec<StreamKey> = batch.into_values().collect();
        self.backlogs.retain(|_, backlog| !backlog.queue.is_empty() || backlog.skipped.is_some());
        let has_more = !is_surveyed || !self.backlogs.is_empty();
        if has_more {
            self.last_batch.clone_from(&streams);
        } else {
            *self = TimerRotation::default();
        }

        TimerBatch { streams, has_more, progress }
    }

    fn requeue_last_batch(&mut self, round: Round<'_>) {
        for key in std::mem::take(&mut self.last_batch) {
            let stream = round.view.streams.in_memory(&key).and_then(|slot| slot.as_deref());
            let entry = stream.and_then(|stream| stream.timer_entry());

            if let Some(entry) = entry.filter(|(at, _)| *at <= round.now) {
                self.offer(entry, key, round);
            }
        }
    }

    /// Continues, in turn, the buckets whose queues are at most half full.
    fn refill(&mut self, round: Round<'_>) {
        let mut entries_left = round.entries_max();

        for bucket in self.buckets_after(self.last_refill.as_ref()) {
            let backlog = &self.backlogs[&bucket];
            let is_low = 2 * backlog.queue.len() <= self.queue_max(round);
            let Some(from) = backlog.skipped.filter(|_| is_low) else { continue };

            let (passed, _) = self.scan(Scan { from, entries_max: entries_left, refilled: Some(&bucket) }, round);
            self.last_refill = Some(bucket);

            // A seek costs as much as many entries.
            entries_left = entries_left.saturating_sub(passed.max(SCANNED_ENTRIES_PER_STREAM));
            if entries_left == 0 {
                break;
            }
        }
    }

    /// Returns whether the survey has passed all due entries.
    fn survey(&mut self, round: Round<'_>) -> bool {
        // Further buckets wait until some have finished.
        if self.backlogs.len() >= round.entries_max() {
            return false;
        }

        let from = self.surveyed.unwrap_or(FIRST_ENTRY);
        let (_, next) = self.scan(Scan { from, entries_max: round.entries_max(), refilled: None }, round);

        // An op that is still in flight can add a timer for any time after the last entry of the log.
        let settled = (round.view.now.min(round.now), StreamId(u64::MAX));
        self.surveyed = Some(next.map_or(settled, |next| next.min(settled)));

        next.is_none()
    }

    /// Queues the streams that it passes. Returns the number of entries, and the next due one.
    fn scan(&mut self, scan: Scan<'_>, round: Round<'_>) -> (usize, Option<Deadline>) {
        let Scan { from, entries_max, refilled } = scan;
        let not_surveyed = self.surveyed.unwrap_or(FIRST_ENTRY);
        let mut overflowed = BTreeSet::new();
        let mut passed = 0;
        let mut next = None;

        for (entry, key) in round.view.due_entries(from, round.now) {
            let is_refilled = refilled.is_some_and(|bucket| overflowed.contains(bucket) || entry >= not_surveyed);
            if is_refilled || passed == entries_max {
                next = Some(entry);
                break;
            }
            passed += 1;

            let Some(key) = key.filter(|key| !overflowed.contains(&key.bucket)) else { continue };
            let bucket = key.bucket.clone();
            let skipped = self.backlogs.get(&bucket).and_then(|backlog| backlog.skipped);
            // Within a bucket, earlier timers fire first.
            if skipped.is_some_and(|skipped| skipped < from) || !self.offer_in_order(entry, key, round) {
                overflowed.insert(bucket);
            }
        }

        if let Some(bucket) = refilled.filter(|bucket| !overflowed.contains(*bucket)) {
            let backlog = self.backlogs.entry(bucket.clone()).or_default();
            backlog.skipped = next.filter(|next| *next < not_surveyed);
        }

        (passed, next)
    }

    /// Like [`TimerRotation::offer`], for a scan that has queued the skipped entries of the bucket before this one.
    fn offer_in_order(&mut self, entry: Deadline, key: StreamKey, round: Round<'_>) -> bool {
        if let Some(backlog) = self.backlogs.get_mut(&key.bucket) {
            backlog.skipped = backlog.skipped.map(|skipped| skipped.max(entry));
        }

        self.offer(entry, key, round)
    }

    /// Queues a stream, or notes that its bucket must be refilled from its entry. Returns whether it is queued.
    fn offer(&mut self, entry: Deadline, key: StreamKey, round: Round<'_>) -> bool {
        let queue_max = self.queue_max(round);
        let backlog = self.backlogs.entry(key.bucket.clone()).or_default();

        let has_room = backlog.queue.len() < queue_max || backlog.queue.contains_key(&entry);
        if has_room {
            backlog.queue.insert(entry, key);
        } else {
            backlog.skipped = Some(backlog.skipped.map_or(entry, |skipped| skipped.min(entry)));
        }

        has_room
    }

    /// Adds up to `limit` streams, one from each bucket at a time.
    fn fill_round_robin(&mut self, batch: &mut BTreeMap<Deadline, StreamKey>, limit: usize) {
        let mut waiting = VecDeque::from(self.buckets_after(self.last_served.as_ref()));
        let mut taken = 0;

        while taken < limit {
            let Some(bucket) = waiting.pop_front() else { break };
            let backlog = self.backlogs.get_mut(&bucket);
            let Some((entry, key)) = backlog.and_then(|backlog| backlog.queue.pop_first()) else { continue };

            batch.insert(entry, key);
            taken += 1;
            self.last_served = Some(bucket.clone());
            waiting.push_back(bucket);
        }
    }

    /// All buckets with a backlog, beginning after `last`.
    fn buckets_after(&self, last: Option<&BucketName>) -> Vec<BucketName> {
        let later = self.backlogs.range::<BucketName, _>((last.map_or(Unbounded, Excluded), Unbounded));
        let all = later.chain(&self.backlogs).take(self.backlogs.len());

        all.map(|(bucket, _)| bucket.clone()).collect()
    }

    fn queue_max(&self, round: Round<'_>) -> usize {
        (QUEUED_PIECES * round.limit).div_ceil(self.backlogs.len().max(1))
    }
}

impl Round<'_> {
    fn entries_max(self) -> usize {
        self.limit * SCANNED_ENTRIES_PER_STREAM
    }
}
