//! Reads the state of a stream at a position: from the cache, or from one computation that concurrent requests share.
//!
//! **Invariant:** a state says where it begins. It is the fold of the whole history unless its origin has a start.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use tracing::warn;
use ursula_common::backoff::Backoff;
use ursula_common::verb::{ReadFrom, StreamInfo};
use ursula_common::{Error, Millis, Offset, StreamKey};
use ursula_protocol::fold::{FoldEntry, FoldTable, chosen};
use ursula_protocol::respond::StateHead;
use ursula_protocol::{Format, ProtocolError};

use super::compute::Job;
use super::snapshots::Published;
use super::states::{State, StateKey};
use super::{FoldRequestError, Folds, origin};
use crate::cluster::pages::Extent;
use crate::timing::{self, Phase, waiting};

/// A state that ends before a problem is computed again after this time: the problem may be gone.
const RETRY_AFTER: Duration = Duration::from_secs(60);
/// Pauses before a read begins again because the stream changed under it.
pub(super) const RESTART_BACKOFF: Backoff = Backoff::from_millis(1, 200);

/// The state of a stream at a position.
#[derive(Debug, Clone)]
pub(crate) struct StreamState {
    /// The stream when the state was requested.
    pub(crate) info: StreamInfo,
    pub(super) fold: FoldEntry,
    pub(crate) state: Arc<State>,
}

impl StreamState {
    /// The description for a response.
    pub(crate) fn head(&self) -> StateHead<'_> {
        let StreamState { info, fold, state } = self;
        let is_cut_off = info.closed && state.pending > 0 && state.reached() >= info.tail;
        let cut_off = is_cut_off.then_some("invalid_event: the stream ends within an event");
        StateHead {
            info,
            at: state.at,
            start: state.origin.start,
            skipped: state.origin.skipped,
            content_type: &state.content_type,
            fold: &fold.name,
            version: (state.origin.digest == origin::digest(&fold.version)).then_some(&*fold.version),
            problem: state.problem.as_ref().map(|(problem, _)| &**problem).or(cut_off),
            tag: state.tag,
        }
    }
}

/// The fold of a stream.
pub(super) fn fold_of<'a>(table: &'a FoldTable, key: &StreamKey, info: &StreamInfo) -> Option<&'a FoldEntry> {
    table.select(key.name.as_str(), chosen(&info.content_type))
}

impl Folds {
    /// The state of a stream at its tail or at an earlier position; counts as an access if `touch`.
    pub(crate) async fn read(
        &self,
        key: &StreamKey,
        from: ReadFrom,
        touch: bool,
    ) -> Result<StreamState, FoldRequestError> {
        let (deadline, mut backoff) = (Instant::now() + self.0.timeout, RESTART_BACKOFF);
        loop {
            let table = self.0.tables.recent(&key.bucket).await?;
            let info = self.0.cluster.describe_with_touch(key, touch).await?;
            let fold = fold_of(table.possibly_outdated(), key, &info).ok_or(ProtocolError::StateNotFound)?.clone();
            let until = self.position(key, &info, from).await?;
            match self.try_read(key, &info, &fold, (from, until), deadline).await {
                Ok(Some(state)) => return Ok(StreamState { info, fold, state }),
                // The fold, the base or the stream was replaced, or the stream was trimmed, since they were looked up.
                Ok(None)
                | Err(FoldRequestError::Stored(
                    Error::SnapshotNotFound | Error::OffsetGone { .. } | Error::StreamNotFound,
                )) => {}
                Err(error) => return Err(error),
            }
            if Instant::now() >= deadline {
                return Err(ProtocolError::StatePending.into());
            }
            backoff.wait().await;
        }
    }

    /// The state up to `until`, which `from` names. `None` if the fold was replaced or removed.
    async fn try_read(
        &self,
        key: &StreamKey,
        info: &StreamInfo,
        fold: &FoldEntry,
        (from, until): (ReadFrom, Offset),
        deadline: Instant,
    ) -> Result<Option<Arc<State>>, FoldRequestError> {
        match self.0.programs.get(&key.bucket, fold).await.map(drop) {
            Ok(()) => {}
            Err(FoldRequestError::Refused(reason)) => {
                let table = self.0.tables.newest(&key.bucket).await?;
                if fold_of(table.possibly_outdated(), key, info) != Some(fold) {
                    return Ok(None);
                }
                self.0.activity.failed(key, info.id, fold, bytes_after_snapshot(info), &reason.to_string());
                // The last state that was published is still valid.
                let published = Published::newest(info).filter(|newest| newest.info.at <= until);
                let state = self.0.snapshots.load(key, &published.ok_or(reason.clone())?).await?;
                return Ok(Some(Arc::new(state.stopped(reason.to_string().into()))));
            }
            Err(error) => return Err(error),
        }
        let key = StateKey { at: (until < info.tail).then_some(until), ..StateKey::newest(key, info.id, fold) };
        let mut job = Job { key, info: info.clone(), fold: fold.clone(), until };
        let state = self.state(&job, deadline).await?;
        if state.reached() <= until || from == ReadFrom::Now {
            return Ok(Some(state));
        }
        // The position was the tail a moment ago, but another request has folded later appends.
        job.key.at = Some(until);
        self.state(&job, deadline).await.map(Some)
    }

    /// Up to where the requested state covers the stream.
    pub(super) async fn position(&self, key: &StreamKey, info: &StreamInfo, from: ReadFrom) -> Result<Offset, Error> {
        match from {
            ReadFrom::Now => Ok(info.tail),
            ReadFrom::Start => Ok(info.earliest),
            ReadFrom::At(_) => match info.start_of(from)? {
                at if at > info.tail => Err(Error::OffsetInvalid),
                at => Ok(at),
            },
            ReadFrom::Time(time) => self.position_at(key, info, time).await,
        }
    }

    /// The end of everything that was committed until a time: the start of the first record that is later.
    async fn position_at(&self, key: &StreamKey, info: &StreamInfo, time: Millis) -> Result<Offset, Error> {
        let later = ReadFrom::Time(Millis(time.0.saturating_add(1)));
        let extent = Extent { bytes_max: 1, ..Extent::of(Format::Content) };
        let page = self.0.pages.read_within(key, later, false, extent).await?;
        if page.info.id() != info.id {
            return Err(Error::StreamNotFound);
        }
        // Only a leader searches for a time, so this bound includes every trim before the search.
        let earliest = page.info.earliest_at_least();
        if earliest > info.tail.first() && page.start <= earliest {
            // Trimmed records may be later, too, unless a snapshot that covers them is old enough.
            let listed = self.0.cluster.list_snapshots(key, false).await?;
            let covers =
                listed.snapshots.iter().any(|(snapshot, uploaded)| snapshot.at >= page.start && *uploaded <= time);
            if !covers || listed.info.id != info.id {
                return Err(page.info.offset_gone());
            }
        }
        Ok(page.start.min(info.tail))
    }

    /// A state, from the cache if possible. Concurrent requests for a state compute it once, and the computation goes on when
    /// its clients are gone.
    async fn state(&self, job: &Job, deadline: Instant) -> Result<Arc<State>, FoldRequestError> {
        let cached = self.0.states.get(&job.key);
        if let Some(state) = cached.clone().filter(|state| is_current(job, state)) {
            return self.account(job, Ok(state));
        }
        let computation = self.0.states.begin(&job.key).ok_or(Error::Overloaded)?;
        if job.key.at.is_none() {
            let bytes = cached.map_or(bytes_after_snapshot(&job.info), |state| job.until.0.saturating_sub(state.at.0));
            self.0.activity.waits(&job.key.stream, &job.fold, bytes);
        }
        let (folds, job) = (self.clone(), job.clone());
        let work = async move {
            let _guard = waiting(Phase::Compute, computation.lock()).await;
            let state = match folds.0.states.get(&job.key) {
                Some(state) if is_current(&job, &state) => Ok(state),
                previous => folds.0.computer.compute(&job, previous).await.map(|state| folds.keep(&job.key, state)),
            };
            folds.account(&job, state)
        };
        match timeout_at(deadline, timing::in_task(work)).await {
            Err(_) => Err(ProtocolError::StatePending.into()),
            Ok(Err(_)) => Err(Error::Unavailable.into()),
            Ok(Ok(state)) => state,
        }
    }

    /// Caches a new state, and logs its problem.
    pub(super) fn keep(&self, key: &StateKey, state: State) -> Arc<State> {
        if let Some((problem, _)) = &state.problem {
            warn!(stream = %key.stream, at = %state.at, problem = &**problem, "a fold stopped before the end of a stream");
        }
        let state = Arc::new(state);
        self.0.states.insert(key.clone(), state.clone());
        state
    }

    /// Notes for operators whether the fold has reached the tail, and passes the result on.
    fn account(&self, job: &Job, result: Result<Arc<State>, FoldRequestError>) -> Result<Arc<State>, FoldRequestError> {
        let (Job { key, info, fold, .. }, activity) = (job, &self.0.activity);
        match result.as_deref() {
            _ if key.at.is_some() => {}
            Ok(State { at, problem: Some((problem, _)), .. }) => {
                activity.failed(&key.stream, key.id, fold, info.tail.0.saturating_sub(at.0), problem);
            }
            Err(FoldRequestError::Refused(reason)) => {
                activity.failed(&key.stream, key.id, fold, bytes_after_snapshot(info), &reason.to_string());
            }
            Ok(_) | Err(FoldRequestError::Stored(_)) => activity.done(&key.stream, fold),
        }
        result
    }
}

/// Whether a cached state answers a job.
pub(super) fn is_current(job: &Job, state: &State) -> bool {
    let is_better = |newest: Published| {
        let is_more_complete = newest.origin.start < state.origin.start;
        let is_base = job.wanted().accepts(newest.info.at, &newest.origin);
        // With a retention by snapshot, the stream also begins with a base, which a fork gets only after its creation.
        is_more_complete && job.info.retention.snapshot
            || is_base && (is_more_complete || state.origin.digest != job.key.digest)
    };
    let has_reached = match &state.problem {
        None => state.reached() >= job.until,
        Some((_, since)) => since.elapsed() < RETRY_AFTER,
    };
    has_reached && !Published::newest(&job.info).is_some_and(is_better)
}

/// The bytes of a stream that no snapshot covers.
pub(super) fn bytes_after_snapshot(info: &StreamInfo) -> u64 {
    info.tail.0.saturating_sub(info.snapshot.as_ref().map_or(info.earliest, |snapshot| snapshot.at).0)
}
