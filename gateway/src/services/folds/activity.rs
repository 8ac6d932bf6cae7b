//! What each fold costs this gateway, how far it lags and where it fails: for metrics and `ursula cluster status`. It has no
//! influence on any state. A problem names and quotes a stream, so [`Activity::report`] leaves it to its caller to add one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use ursula_common::{BucketName, StreamId, StreamKey, StreamName};
use ursula_proto::admin::v1::FoldStatus;
use ursula_protocol::fold::{FoldEntry, FoldTable};

use crate::metrics::Metrics;

/// Further folds have no series of their own, and are not reported.
const FOLDS_MAX: usize = 512;
/// The lagging streams that are counted for each fold.
const STREAMS_MAX: usize = 256;
/// A stream no longer counts after this time without a computation: it may have been deleted.
const FORGET_AFTER: Duration = Duration::from_secs(3600);
/// The longest reason of a failure, in characters.
const PROBLEM_CHARS_MAX: usize = 200;

/// The bucket and the name of a fold.
pub(super) type FoldKey = (BucketName, String);

/// The activity of all folds.
pub(super) struct Activity {
    folds: Mutex<BTreeMap<FoldKey, FoldActivity>>,
    metrics: Arc<Metrics>,
}

#[derive(Default)]
struct FoldActivity {
    version: String,
    busy: Duration,
    lagging: BTreeMap<StreamName, Lag>,
}

/// The part of a stream whose state is needed and not computed.
struct Lag {
    bytes: u64,
    problem: Option<Problem>,
    noted_at: Instant,
}

/// Why a fold stopped in a stream.
#[derive(Clone)]
pub(super) struct Problem {
    /// Tells the stream from a later one of the same name.
    pub(super) stream: StreamId,
    pub(super) reason: String,
}

impl Activity {
    pub(super) fn new(metrics: Arc<Metrics>) -> Activity {
        Activity { folds: Mutex::default(), metrics }
    }

    /// Adds the time for which a fold occupied a thread.
    pub(super) fn ran(&self, bucket: &BucketName, fold: &FoldEntry, time: Duration) {
        self.update(bucket, fold, |activity| activity.busy += time);
    }

    /// Notes bytes of a stream that wait for the fold. An earlier problem stays until the fold gets further.
    pub(super) fn waits(&self, key: &StreamKey, fold: &FoldEntry, bytes: u64) {
        self.update(&key.bucket, fold, |activity| {
            let problem = activity.lagging.remove(&key.name).and_then(|lag| lag.problem);
            activity.note(&key.name, bytes, problem);
        });
    }

    /// Notes that the fold stopped this many bytes before the tail of a stream.
    pub(super) fn failed(&self, key: &StreamKey, stream: StreamId, fold: &FoldEntry, bytes: u64, reason: &str) {
        let problem = Some(Problem { stream, reason: reason.chars().take(PROBLEM_CHARS_MAX).collect() });
        self.update(&key.bucket, fold, |activity| activity.note(&key.name, bytes, problem));
    }

    /// Notes that nothing of a stream waits for the fold.
    pub(super) fn done(&self, key: &StreamKey, fold: &FoldEntry) {
        self.update(&key.bucket, fold, |activity| drop(activity.lagging.remove(&key.name)));
    }

    /// The first stream in which a fold has stopped.
    pub(super) fn first_problem(&self, fold: &FoldKey) -> Option<(StreamName, Problem)> {
        self.lock().get(fold)?.lagging.iter().find_map(|(name, lag)| Some((name.clone(), lag.problem.clone()?)))
    }

    /// Forgets a stream that no longer exists.
    pub(super) fn forget(&self, fold: &FoldKey, stream: &StreamName) {
        if let Some(activity) = self.lock().get_mut(fold) {
            activity.lagging.remove(stream);
        }
    }

    /// The folds that have stopped in a stream.
    pub(super) fn failing(&self) -> Vec<FoldKey> {
        let has_problem = |activity: &FoldActivity| activity.lagging.values().any(|lag| lag.problem.is_some());
        self.lock().iter().filter(|(_, activity)| has_problem(activity)).map(|(fold, _)| fold.clone()).collect()
    }

    /// The buckets of all folds.
    pub(super) fn buckets(&self) -> Vec<BucketName> {
        let mut buckets: Vec<BucketName> = self.lock().keys().map(|(bucket, _)| bucket.clone()).collect();
        buckets.dedup();
        buckets
    }

    /// Forgets the folds that were removed, and the streams of those that were replaced.
    pub(super) fn retain(&self, bucket: &BucketName, table: &FoldTable) {
        self.lock().retain(|(of, name), activity| {
            of != bucket || table.get(name).inspect(|fold| activity.set_version(&fold.version)).is_some()
        });
    }

    /// The figures of each fold.
    pub(super) fn report(&self) -> Vec<FoldStatus> {
        let mut folds = self.lock();
        self.metrics.folds_reported.set(folds.len() as f64);
        let status = |((bucket, name), activity): (&FoldKey, &mut FoldActivity)| {
            activity.lagging.retain(|_, lag| lag.noted_at.elapsed() < FORGET_AFTER);
            FoldStatus {
                bucket: bucket.to_string(),
                name: name.clone(),
                busy_ms: activity.busy.as_millis() as u64,
                lag_bytes: activity.lagging.values().map(|lag| lag.bytes).sum(),
                failing_streams: activity.lagging.values().filter(|lag| lag.problem.is_some()).count() as u64,
                problem: None,
            }
        };
        folds.iter_mut().map(status).collect()
    }

    fn update(&self, bucket: &BucketName, fold: &FoldEntry, change: impl FnOnce(&mut FoldActivity)) {
        let (mut folds, key) = (self.lock(), (bucket.clone(), fold.name.clone()));
        if folds.len() >= FOLDS_MAX && !folds.contains_key(&key) {
            return;
        }
        let activity = folds.entry(key).or_default();
        activity.set_version(&fold.version);
        change(activity);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<FoldKey, FoldActivity>> {
        self.folds.lock()
    }
}

impl FoldActivity {
    fn set_version(&mut self, version: &str) {
        if self.version != version {
            version.clone_into(&mut self.version);
            self.lagging.clear();
        }
    }

    fn note(&mut self, stream: &StreamName, bytes: u64, problem: Option<Problem>) {
        if self.lagging.len() < STREAMS_MAX || self.lagging.contains_key(stream) {
            self.lagging.insert(stream.clone(), Lag { bytes, problem, noted_at: Instant::now() });
        }
    }
}
