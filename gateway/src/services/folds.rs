//! The states that folds compute from streams: for readers, and as snapshots of the streams.
//!
//! ```text
//! table of the bucket -> program, compiled once -> state from the cache, or computed from the nearest snapshot
//! ```
//!
//! Appends never wait for this: programs run on threads of their own, and nothing here runs in a storage node.

mod activity;
mod compute;
mod failure;
mod lease;
mod programs;
mod publish;
mod report;
mod states;
mod tables;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::warn;
use ursula_common::verb::{ReadFrom, StreamInfo};
use ursula_common::{Clock, Error, Millis, Offset, StreamKey};
use ursula_folds::Limits;
use ursula_protocol::Format;
use ursula_protocol::Rejection;
use ursula_protocol::fold::{FoldEntry, FoldName, chosen};
use ursula_protocol::respond::StateHead;

use crate::cluster::Cluster;
use crate::cluster::pages::{Extent, PageReader};
use crate::config::GatewayConfig;
use crate::metrics::Metrics;
use crate::platform::Executor;
use activity::Activity;
use compute::Job;
pub(crate) use failure::FoldFailure;
use programs::{Program, Programs};
use states::{State, StateKey, States};
use tables::Tables;

/// A state that ends before a problem is computed again after this time: the problem may be gone.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// The folds of all buckets. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Folds(Arc<Inner>);

struct Inner {
    cluster: Cluster,
    pages: PageReader,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    activity: Activity,
    tables: Tables,
    programs: Programs,
    states: States,
    threads: Executor,
    /// Each computation holds an instance of its program.
    running: Semaphore,
    /// How many of these permits one program may have or wait for.
    running_per_program: usize,
    limits: Limits,
    /// How long a request waits for a state.
    patience: Duration,
    /// A snapshot is due after this many new bytes.
    snapshot_after_bytes: u64,
}

/// The state of a stream at a position.
#[derive(Debug, Clone)]
pub(crate) struct StreamState {
    /// The stream when the state was requested.
    pub(crate) info: StreamInfo,
    fold: FoldEntry,
    program: Option<Arc<Program>>,
    pub(crate) state: Arc<State>,
}

impl StreamState {
    /// The description for a response.
    pub(crate) fn head(&self) -> StateHead<'_> {
        StateHead {
            info: &self.info,
            at: self.state.at,
            content_type: &self.state.content_type,
            fold: &self.fold.name,
            version: self.program.as_ref().filter(|_| !self.state.is_foreign).map(|_| &*self.fold.version),
            problem: self.state.problem.as_deref(),
            digest: self.program.as_ref().map_or("", |program| &program.digest),
        }
    }
}

impl Folds {
    /// Starts to publish snapshots. Needs a tokio runtime.
    pub(crate) fn start(
        config: &GatewayConfig,
        cluster: Cluster,
        pages: PageReader,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
        threads: Executor,
    ) -> Folds {
        let folds = Folds(Arc::new(Inner {
            cluster,
            pages,
            clock,
            activity: Activity::new(metrics.clone()),
            metrics,
            tables: Tables::default(),
            programs: Programs::default(),
            states: States::new(config.fold_cache_bytes),
            threads,
            running: Semaphore::new(2 * config.fold_threads),
            running_per_program: config.fold_threads,
            limits: config.fold_limits(),
            patience: config.op_timeout(),
            snapshot_after_bytes: config.fold_snapshot_after_bytes,
        }));
        tokio::spawn(publish::run(Arc::downgrade(&folds.0)));
        tokio::spawn(report::run(Arc::downgrade(&folds.0)));
        folds
    }

    /// Updates the metrics of states.
    pub(crate) fn report(&self) {
        let Inner { activity, metrics, states, .. } = &*self.0;
        activity.report();
        metrics.fold_state_bytes.set(states.bytes() as f64);
        metrics.fold_computations.set(states.computations() as f64);
    }

    /// Whether a fold of the bucket belongs to a stream of this name. False if that cannot be found out.
    pub(crate) async fn has_fold(&self, key: &StreamKey) -> bool {
        let Ok(table) = self.table(&key.bucket).await else { return false };
        table.select(key.name.as_str(), None).is_some()
            || table.folds.iter().any(|fold| fold.prefix.is_none())
                && self.0.cluster.describe(key).await.is_ok_and(|info| chosen(&info.content_type).is_some())
    }

    /// Checks that a new stream may choose this fold, which another gateway may have stored a moment ago.
    pub(crate) async fn check_choice(&self, key: &StreamKey, fold: &FoldName) -> Result<(), FoldFailure> {
        if self.table(&key.bucket).await?.check_choice(key.name.as_str(), fold).is_err() {
            self.0.cluster.describe_bucket(&key.bucket).await?;
            self.newest_table(&key.bucket).await?.check_choice(key.name.as_str(), fold)?;
        }
        Ok(())
    }

    /// The state of a stream at its tail or at an earlier position; counts as an access if `touch`.
    pub(crate) async fn read(&self, key: &StreamKey, from: ReadFrom, touch: bool) -> Result<StreamState, FoldFailure> {
        let table = self.table(&key.bucket).await?;
        let info = self.0.cluster.describe_with_touch(key, touch).await?;
        let fold =
            table.select(key.name.as_str(), chosen(&info.content_type)).cloned().ok_or(Rejection::StateNotFound)?;
        let program = match self.program(&key.bucket, &fold).await {
            Ok(program) => program,
            // The last state that was published is still valid.
            Err(FoldFailure::Refused(reason)) => {
                self.0.activity.failed(key, &fold, bytes_after_snapshot(&info), &reason.to_string());
                return self.published(key, info, fold, &reason).await;
            }
            Err(failure) => return Err(failure),
        };
        let until = self.position(key, &info, from).await?;
        let at = (until < info.tail).then_some(until);
        let key = StateKey { stream: key.clone(), id: info.id, digest: program.digest.clone(), at };
        let mut job = Job { key, info, fold, program, until };
        let mut state = self.state(&job).await?;
        if state.at > until && from != ReadFrom::Now {
            // The position was the tail a moment ago, but another request has folded later appends.
            job.key.at = Some(until);
            state = self.state(&job).await?;
        }
        Ok(StreamState { info: job.info, fold: job.fold, program: Some(job.program), state })
    }

    /// The newest snapshot of a fold, if no other state can be computed for this `reason`.
    async fn published(
        &self,
        key: &StreamKey,
        info: StreamInfo,
        fold: FoldEntry,
        reason: &Rejection,
    ) -> Result<StreamState, FoldFailure> {
        let found = match info.snapshot.as_deref().filter(|snapshot| programs::marker(&snapshot.content_type).is_some())
        {
            Some(snapshot) => self.load(key, snapshot).await?,
            None => None,
        };
        let Some(state) = found else { return Err(reason.clone().into()) };
        let state = Arc::new(State { problem: Some(reason.to_string().into()), ..state });
        Ok(StreamState { info, fold, program: None, state })
    }

    /// Up to where the requested state covers the stream.
    async fn position(&self, key: &StreamKey, info: &StreamInfo, from: ReadFrom) -> Result<Offset, Error> {
        match from {
            ReadFrom::Now => Ok(info.tail),
            ReadFrom::Start => Ok(info.earliest),
            ReadFrom::At(_) => match info.start_of(from)? {
                at if at > info.tail => Err(Error::OffsetInvalid),
                at => Ok(at),
            },
            // Everything that was committed until then: up to the first record that is later.
            ReadFrom::Time(time) => {
                let later = ReadFrom::Time(Millis(time.0.saturating_add(1)));
                let extent = Extent { bytes_max: 1, ..Extent::of(Format::Content) };
                let page = self.0.pages.read_within(key, later, false, extent).await?;
                if page.info.id == info.id { Ok(page.start.min(info.tail)) } else { Err(Error::StreamNotFound) }
            }
        }
    }

    /// A state, from the cache if possible. Concurrent requests for a state compute it once, and the computation goes on when
    /// its clients are gone.
    async fn state(&self, job: &Job) -> Result<Arc<State>, FoldFailure> {
        let (now, until) = (self.0.clock.now(), job.until);
        let is_current = move |state: &Arc<State>| match &state.problem {
            None => state.at >= until,
            Some(_) => now.since(state.since) < RETRY_AFTER,
        };
        let cached = self.0.states.get(&job.key);
        if let Some(state) = cached.clone().filter(is_current) {
            return self.account(job, Ok(state));
        }
        let computation = self.0.states.begin(&job.key).ok_or(Error::Overloaded)?;
        if job.key.at.is_none() {
            let bytes = cached.map_or(bytes_after_snapshot(&job.info), |state| until.0.saturating_sub(state.at.0));
            self.0.activity.waits(&job.key.stream, &job.fold, bytes);
        }
        let (folds, job) = (self.clone(), job.clone());
        let work = async move {
            let _turn = computation.turn().await;
            let state = match folds.0.states.get(&job.key).filter(is_current) {
                Some(state) => Ok(state),
                None => folds.compute(&job).await.map(|state| folds.keep(&job.key, state)),
            };
            folds.account(&job, state)
        };
        match timeout(self.0.patience, tokio::spawn(work)).await {
            Err(_) => Err(Rejection::StatePending.into()),
            Ok(Err(_)) => Err(Error::Unavailable.into()),
            Ok(Ok(state)) => state,
        }
    }

    /// Caches a new state, and logs its problem.
    fn keep(&self, key: &StateKey, state: State) -> Arc<State> {
        if let Some(problem) = &state.problem {
            warn!(stream = %key.stream, at = %state.at, problem = &**problem, "a fold stopped before the end of a stream");
        }
        let state = Arc::new(state);
        self.0.states.insert(key.clone(), state.clone());
        state
    }

    /// Notes for operators whether the fold has reached the tail, and passes the result on.
    fn account(&self, job: &Job, result: Result<Arc<State>, FoldFailure>) -> Result<Arc<State>, FoldFailure> {
        let (Job { key, info, fold, .. }, activity) = (job, &self.0.activity);
        match result.as_deref() {
            _ if key.at.is_some() => {}
            Ok(State { at, problem: Some(problem), .. }) => {
                activity.failed(&key.stream, fold, info.tail.0.saturating_sub(at.0), problem);
            }
            Err(FoldFailure::Refused(reason)) => {
                activity.failed(&key.stream, fold, bytes_after_snapshot(info), &reason.to_string());
            }
            Ok(_) | Err(FoldFailure::Stored(_)) => activity.done(&key.stream, fold),
        }
        result
    }
}

/// The bytes of a stream that no snapshot covers.
fn bytes_after_snapshot(info: &StreamInfo) -> u64 {
    info.tail.0.saturating_sub(info.snapshot.as_ref().map_or(info.earliest, |snapshot| snapshot.at).0)
}

#[cfg(test)]
mod tests;
