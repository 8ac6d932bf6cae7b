//! Jobs that concern all streams of a bucket or of the group. Each walks over them by name, a batch for each
//! [`Op::Maintenance`](ursula_common::verb::Op::Maintenance), while other commands go on.
//!
//! A group applies one entry at a time, so an entry that touched a million streams would stop all its writers.

use std::ops::Bound::{Excluded, Included};

use ursula_common::selection::Part;
use ursula_common::verb::Reply;
use ursula_common::{BucketName, Error, Millis, StreamKey};

use crate::soft_delete::{self, Reschedule};
use crate::stream::Stream;
use crate::streams::present;
use crate::{SharedMap, State, View, migrate};

/// Finding the beginning of a bucket counts as this many streams.
const BUCKET_STREAMS: usize = 8;

/// The jobs of a group.
#[derive(Debug, Clone, Default)]
pub(crate) struct Maintenance {
    /// The most streams that a command handles without naming them; 0 before the first batch.
    pub(crate) batch_streams: u16,
    /// Streams from here on are not in the usage of their buckets.
    pub(crate) count_from: Option<Position>,
    /// Streams from here on may never have been in the queue for packs.
    pub(crate) offload_from: Option<Position>,
    pub(crate) reschedules: SharedMap<BucketName, Reschedule>,
    /// How far one of these has come.
    pub(crate) reschedule_from: Option<Position>,
}

/// Where a job continues.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) bucket: BucketName,
    /// A stored name; empty at the beginning of the bucket.
    pub(crate) name: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Job {
    Count,
    Reschedule,
    Offload,
}

/// The jobs by priority. Requests of clients may wait for the first two.
const JOBS: [Job; 3] = [Job::Count, Job::Reschedule, Job::Offload];

/// Some streams of a job, all of one bucket.
struct Batch {
    streams: Vec<(StreamKey, Stream)>,
    /// `None` at the end of the job.
    next: Option<Position>,
}

impl Position {
    fn start_of(bucket: &BucketName) -> Position {
        Position { bucket: bucket.clone(), name: String::new() }
    }

    pub(crate) fn has_passed(&self, key: &StreamKey) -> bool {
        (&key.bucket, key.name.as_str()) < (&self.bucket, self.name.as_str())
    }
}

impl Maintenance {
    pub(crate) fn batch_streams(&self) -> Option<usize> {
        (self.batch_streams > 0).then_some(self.batch_streams.into())
    }

    pub(crate) fn jobs(&self) -> usize {
        usize::from(self.count_from.is_some()) + usize::from(self.offload_from.is_some()) + self.reschedules.len()
    }

    /// Whether the usage of its bucket has a stream.
    pub(crate) fn has_counted(&self, key: &StreamKey) -> bool {
        self.batch_streams > 0 && self.count_from.as_ref().is_none_or(|from| from.has_passed(key))
    }

    /// Whether the usage of a bucket has all its streams.
    pub(crate) fn has_counted_all(&self, bucket: &BucketName) -> bool {
        self.batch_streams > 0 && self.count_from.as_ref().is_none_or(|from| *bucket < from.bucket)
    }

    fn position(&self, job: Job) -> Option<Position> {
        match job {
            Job::Count => self.count_from.clone(),
            Job::Reschedule => {
                self.reschedule_from.clone().or_else(|| self.reschedules.keys().next().map(Position::start_of))
            }
            Job::Offload => self.offload_from.clone(),
        }
    }

    fn next_job(&self) -> Option<(Job, Position)> {
        JOBS.into_iter().find_map(|job| Some((job, self.position(job)?)))
    }
}

/// Does the next batch. The first one starts the count of all streams, after which no quota needs another.
pub(crate) fn step(state: &mut State, batch_streams: u16) -> Result<Reply, Error> {
    if !state.works_in_batches() {
        migrate::exempt_internal_streams(state);
        state.maintenance.count_from = state.first_position();
    }
    state.maintenance.batch_streams = batch_streams;
    let mut left = usize::from(batch_streams);
    while left > 0
        && let Some((job, from)) = state.maintenance.next_job()
    {
        let streams = advance(state, job, &from, left);
        left = left.saturating_sub(streams + BUCKET_STREAMS);
    }
    Ok(Reply::Done)
}

/// Moves each job to a stream that exists, because its position may have the name of an erased one.
pub(crate) fn forget_removed_names(state: &mut State) {
    for job in JOBS {
        if let Some(from) = state.maintenance.position(job) {
            advance(state, job, &from, 0);
        }
    }
}

/// Returns the number of streams that it has handled.
fn advance(state: &mut State, job: Job, from: &Position, streams_max: usize) -> usize {
    let Batch { streams, next } = state.batch(job, from, streams_max);
    let count = streams.len();
    match job {
        Job::Count => {
            state.maintenance.count_from = next;
            for (key, stream) in streams {
                if let Some(bucket) = state.buckets.get_mut(&key.bucket) {
                    bucket.usage.add(&state.maintenance, &key, &stream);
                }
            }
        }
        Job::Reschedule => {
            for (key, _) in streams {
                soft_delete::catch_up(state, &key);
            }
            if next.is_none() {
                state.maintenance.reschedules.remove(&from.bucket);
            }
            state.maintenance.reschedule_from = next;
        }
        Job::Offload => {
            for (key, stream) in streams {
                if stream.offload.is_none() {
                    state.mark_changed(&key);
                }
            }
            state.maintenance.offload_from = next;
        }
    }
    count
}

impl State {
    /// Whether an [`Op::Maintenance`](ursula_common::verb::Op::Maintenance) was applied.
    pub fn works_in_batches(&self) -> bool {
        self.maintenance.batch_streams > 0
    }

    /// Where a job for all streams begins; `None` if there are none.
    pub(crate) fn first_position(&self) -> Option<Position> {
        self.buckets.keys().next().filter(|_| self.stream_count > 0).map(Position::start_of)
    }

    fn batch(&self, job: Job, from: &Position, streams_max: usize) -> Batch {
        let Position { bucket, name } = from;
        let mut walk = match job {
            Job::Reschedule => {
                present(self.streams.walk_soft_deleted(bucket, &Part::prefix(""), Included(name), Millis(0)))
            }
            Job::Count | Job::Offload => self.streams.all(bucket, Included(name)),
        };
        let mut streams = Vec::new();
        for (name, stream) in walk.by_ref().take(streams_max) {
            streams.push((StreamKey { bucket: bucket.clone(), name }, stream.into_owned()));
        }
        let next = match walk.next() {
            Some((name, _)) => Some(Position { bucket: bucket.clone(), name: name.to_string() }),
            None if job == Job::Reschedule => None,
            None => self.buckets.iter_from(Excluded(bucket)).next().map(|(next, _)| Position::start_of(next)),
        };
        Batch { streams, next }
    }
}

impl View<'_> {
    /// The streams that the next batch changes, for the leader to load them first. A count changes none, but finds its
    /// blocks in the file cache after this.
    pub fn maintenance_streams(&self) -> Vec<StreamKey> {
        let Some((job, from)) = self.maintenance.next_job() else { return Vec::new() };
        let batch = self.batch(job, &from, self.maintenance.batch_streams.into());
        let keys = batch.streams.into_iter().map(|(key, _)| key);
        keys.filter(|key| job != Job::Count && self.streams.in_memory(key).is_none()).collect()
    }
}
