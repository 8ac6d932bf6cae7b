//! Buckets take turns. These tests count batches, with the timers in memory, in tables, and on their way there.

use std::collections::BTreeMap;
use std::sync::Arc;

use ursula_common::verb::{Ack, BucketStep};

use super::*;
use crate::tests::dice::Dice;
use crate::tests::replica::{ModelTables, flushed};
use crate::{Command, State};

const LIMIT: usize = 8;
/// The survey passes this many entries with each batch.
const SURVEYED: usize = 32 * LIMIT;

/// When the streams go into tables.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Flushes {
    Never,
    BeforeTheBurst,
    AfterEachBatch,
}

const ALL_FLUSHES: [Flushes; 3] = [Flushes::Never, Flushes::BeforeTheBurst, Flushes::AfterEachBatch];

/// The leader of the only group.
struct Leader {
    state: State,
    rotation: TimerRotation,
    flushes: Flushes,
    now: Millis,
    streams: usize,
}

impl Leader {
    fn new(flushes: Flushes) -> Leader {
        let state = State::new(GROUP, 1).with_tables(Arc::new(ModelTables::default()), usize::MAX);
        Leader { state, rotation: TimerRotation::default(), flushes, now: START, streams: 0 }
    }

    fn apply(&mut self, op: Op) {
        let command = Command { at: self.now, origin: None, op };
        self.state.apply(command, &mut Vec::new()).expect("applied");
    }

    /// Adds a stream with a timer for each delay.
    fn add_stream(&mut self, tenant: &str, delays_ms: &[u64]) {
        if self.state.buckets.get(&bucket(tenant)).is_none() {
            let step = BucketStep {
                bucket: bucket(tenant),
                order: 1,
                ack: Ack::Quorum,
                keep_deleted: None,
                default_ttl: None,
            };
            self.apply(Op::InstallBucket(step));
        }

        self.streams += 1;
        let name = format!("{tenant}:{}", self.streams);
        self.apply(create(&name).op());

        for (id, delay_ms) in delays_ms.iter().enumerate() {
            let timer = timer(&id.to_string(), TimerTime::After(*delay_ms));
            self.apply(change(&name, TimerChange::Set(timer)).op());
        }
    }

    fn add_streams(&mut self, tenant: &str, count: usize, delay_ms: u64) {
        (0..count).for_each(|_| self.add_stream(tenant, &[delay_ms]));
    }

    fn pass(&mut self, ms: u64) {
        if self.flushes != Flushes::Never {
            self.state = flushed(&self.state);
        }
        self.now = Millis(self.now.0 + ms);
    }

    /// Returns the bucket of each timer that has fired.
    fn fire_batch(&mut self) -> Vec<String> {
        let batch = self.rotation.next_batch(&self.state.view(), self.now, LIMIT);
        assert!(batch.streams.len() <= LIMIT + 1);
        self.state.finish_timer_scan(&batch.progress);

        let clock = TimerClock { now: self.now, available_since: Millis(0) };
        let mut fired = Vec::new();
        for key in batch.streams {
            let (op, due) = self.state.view().timer_op(&key, clock).expect("no stream is chosen in vain");
            assert!(due <= self.now);
            self.apply(Op::FireTimer(op));
            fired.push(key.bucket.to_string());
        }

        if self.flushes == Flushes::AfterEachBatch {
            self.state = flushed(&self.state);
        }
        fired
    }

    /// Fires all due timers. Returns for each bucket the number of the batch with its last timer.
    fn fire_all(&mut self) -> BTreeMap<String, usize> {
        let mut last_batches = BTreeMap::new();
        for batch in 1..10_000 {
            if self.state.next_timer().is_none_or(|at| at > self.now) {
                return last_batches;
            }
            last_batches.extend(self.fire_batch().into_iter().map(|bucket| (bucket, batch)));
        }
        panic!("the timers do not end");
    }
}

#[test]
fn a_few_timers_do_not_wait_for_the_burst_of_another_bucket() {
    for flushes in ALL_FLUSHES {
        let mut leader = Leader::new(flushes);
        leader.add_streams("busy", 2 * SURVEYED, 100);
        leader.add_streams("quiet", 4, 200);
        leader.pass(200);

        let last_batches = leader.fire_all();

        assert!(last_batches["quiet"] <= 4, "{flushes:?}: {last_batches:?}");
        assert!(last_batches["busy"] <= 2 * SURVEYED / LIMIT + 1, "{flushes:?}: batches are full");
        assert_eq!(leader.state.stats().timers, 0);
    }
}

#[test]
fn a_timer_that_is_set_during_a_burst_fires_with_the_next_batch() {
    for flushes in ALL_FLUSHES {
        let mut leader = Leader::new(flushes);
        leader.add_streams("busy", 100, 100);
        leader.pass(100);
        leader.fire_batch();

        // The clock of the leader has passed the deadline while the op that sets the timer was in flight.
        leader.rotation.next_batch(&leader.state.view(), Millis(leader.now.0 + 5), LIMIT);
        leader.add_streams("quiet", 1, 1);
        leader.pass(5);

        assert!(leader.fire_batch().contains(&"quiet".to_owned()), "{flushes:?}");
    }
}

#[test]
fn the_later_timers_of_a_stream_do_not_wait_for_a_burst() {
    for flushes in ALL_FLUSHES {
        let mut leader = Leader::new(flushes);
        leader.add_streams("busy", 100, 100);
        leader.add_stream("quiet", &[150, 160, 170]);
        leader.pass(200);
        leader.apply(Op::Expire);

        assert_eq!(leader.fire_all()["quiet"], 3, "{flushes:?}");
    }
}

#[test]
fn two_bursts_share_each_batch() {
    for flushes in ALL_FLUSHES {
        let mut leader = Leader::new(flushes);
        leader.add_streams("first", 200, 100);
        leader.add_streams("second", 100, 200);
        leader.pass(200);

        let last_batches = leader.fire_all();

        assert!(last_batches["second"] <= 100 / (LIMIT / 2) + 1, "{flushes:?}: {last_batches:?}");
    }
}

#[test]
fn batches_stay_full_with_more_buckets_than_they_have_room_for() {
    let mut leader = Leader::new(Flushes::BeforeTheBurst);
    for tenant in 0..3 * LIMIT {
        leader.add_streams(&format!("tenant-{tenant}"), 10, 100);
    }
    leader.pass(100);

    let last_batches = leader.fire_all();

    assert!(last_batches.values().all(|last| *last <= 31), "{last_batches:?}");
}

/// Whatever the order of their deadlines, the bucket with `n` timers waits for at most `n` of each other bucket.
#[test]
fn no_bucket_waits_for_more_than_its_turns() {
    for seed in 0..12 {
        let mut dice = Dice(seed);
        let mut leader = Leader::new(ALL_FLUSHES[seed as usize % 3]);
        let mut counts = BTreeMap::<String, usize>::new();
        for _ in 0..12 {
            let tenant = format!("tenant-{}", dice.below(5));
            let count = 1 << dice.below(7);
            let spread_ms = 1 + 50 * dice.below(2);
            (0..count).for_each(|_| leader.add_stream(&tenant, &[100 + dice.below(spread_ms)]));
            *counts.entry(tenant).or_default() += count;
        }
        leader.pass(200);

        let last_batches = leader.fire_all();

        let survey_batches = counts.values().sum::<usize>().div_ceil(SURVEYED);
        for (tenant, count) in &counts {
            let rotation: usize = counts.values().map(|other| other.min(count)).sum();
            let batches_max = rotation.div_ceil(LIMIT) + 2 * survey_batches;
            assert!(last_batches[tenant] <= batches_max, "seed {seed}: {counts:?} ended with {last_batches:?}");
        }
        assert_eq!(leader.state.stats().timers, 0);
    }
}
