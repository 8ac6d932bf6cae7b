//! Computes a state: begins with the nearest known one, and folds the pages that follow.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use ursula_common::verb::{ReadFrom, SnapshotInfo, StreamInfo};
use ursula_common::{ContentType, Error, Offset, StreamKey, json, pieces};
use ursula_folds::{Cause, FoldError, Input, Instance};
use ursula_protocol::fold::FoldEntry;
use ursula_protocol::respond::{self, Part};
use ursula_protocol::{Format, Rejection};

use super::programs::{self, Program};
use super::states::{State, StateKey};
use super::{FoldFailure, Folds};
use crate::backoff::Backoff;
use crate::cluster::companions;
use crate::cluster::pages::Extent;

/// A call of a program gets about this much, so that other computations have their turn.
const PAGE_BYTES: usize = 1 << 20;
/// How long a page is read again when no storage node can serve it.
const RETRY_TIME: Duration = Duration::from_secs(10);

/// A state to compute.
#[derive(Clone)]
pub(super) struct Job {
    pub(super) key: StateKey,
    /// The stream when the state was requested.
    pub(super) info: StreamInfo,
    pub(super) fold: FoldEntry,
    pub(super) program: Arc<Program>,
    pub(super) until: Offset,
}

/// A program that has folded a stream up to an offset.
struct Begun {
    instance: Instance,
    at: Offset,
    /// The state there; `None` at the beginning of the stream.
    state: Option<Bytes>,
}

/// Stored bytes of a stream.
struct Range {
    start: Offset,
    next: Offset,
    pieces: Vec<Bytes>,
}

impl Folds {
    /// Computes the state of a stream up to `until`, or to the event that stops the fold.
    pub(super) async fn compute(&self, job: &Job) -> Result<State, FoldFailure> {
        let (Job { key, info, program, .. }, until) = (job, job.until);
        let _turn = program.running.acquire().await.map_err(|_| Error::Unavailable)?;
        let _permit = self.0.running.acquire().await.map_err(|_| Error::Unavailable)?;
        let since = Instant::now();
        let base = self.base(key, info, until).await?;
        let begun = match self.begin(job, base).await? {
            Ok(begun) => begun,
            Err(state) => return Ok(state),
        };
        let (base, mut at, mut instance) = (begun.state.map(|state| (state, begun.at)), begun.at, begun.instance);
        let mut problem = None;
        let mut next = if at < until { Some(self.range(&key.stream, info, at, until).await?) } else { None };
        while let Some(Range { start, next: end, pieces }) = next.take() {
            let page = respond::part(&info.content_type, pieces, Part { is_first: true, is_last: true });
            let page = pieces::join(&page);
            let folding = self.run(job, move || {
                let folded = instance.fold(&page);
                (instance, folded)
            });
            // Reads ahead while the program works.
            let reading =
                async { if end < until { Some(self.range(&key.stream, info, end, until).await) } else { None } };
            let (folded, following) = tokio::join!(folding, reading);
            let (back, folded) = folded?;
            instance = back;
            at = match &folded {
                Ok(()) => end,
                Err(error) => Offset(start.0 + error.folded).min(end),
            };
            self.0.metrics.folded_bytes.increment(at.0 - start.0);
            match folded {
                Ok(()) => next = following.transpose()?,
                Err(error) => problem = Some(self.problem(&error)),
            }
        }
        let saved = self.run(job, move || instance.save()).await?;
        self.0.metrics.fold_seconds.record(since.elapsed().as_secs_f64());
        let (content, at, problem) = match (saved, base) {
            (Ok(content), _) => (content, at, problem),
            (Err(error), Some((state, at))) => (state, at, Some(self.problem(&error))),
            (Err(error), None) => return Err(self.refusal(program, &error)),
        };
        let content_type = ContentType::parse(program.fold.content_type());
        Ok(State { content, content_type, at, problem, is_foreign: false, since: self.0.clock.now() })
    }

    /// Calls the program on a background thread, and charges the time to its fold.
    async fn run<T: Send + 'static>(&self, job: &Job, call: impl FnOnce() -> T + Send + 'static) -> Result<T, Error> {
        let timed = self.0.threads.run(move || {
            let since = Instant::now();
            (call(), since.elapsed())
        });
        let (result, time) = timed.await.ok_or(Error::Unavailable)?;
        self.0.activity.ran(&job.key.stream.bucket, &job.fold, time);
        Ok(result)
    }

    /// Loads a known state. A program that cannot load it begins at the start of the stream. If that is gone, the old state is
    /// the result, with the problem.
    async fn begin(&self, job: &Job, base: Option<State>) -> Result<Result<Begun, State>, FoldFailure> {
        let Job { info, program, .. } = job;
        if let Some(base) = base.as_ref().filter(|base| base.is_foreign && !program.is_module()) {
            // A module can load what its earlier version saved. The state of another built-in fold means something else.
            self.0.metrics.fold_failed(Cause::State.name());
            let problem = "the state is that of an earlier fold, and the beginning of the stream was trimmed";
            let problem = Some(format!("{}: {problem}", Cause::State.name()).into());
            return Ok(Err(State { problem, since: self.0.clock.now(), ..base.clone() }));
        }
        let (fold, limits, input) = (program.fold.clone(), self.0.limits, Input::of(info.content_type.as_str()));
        let content = base.as_ref().map(|base| base.content.clone());
        let starting = self.run(job, move || {
            let mut instance = fold.start(input, &limits)?;
            let loaded = content.map_or(Ok(()), |content| instance.load(&content));
            Ok::<_, FoldError>((instance, loaded))
        });
        let started = starting.await?;
        let (instance, loaded) = started.map_err(|error| self.refusal(program, &error))?;
        Ok(match (base, loaded) {
            (Some(base), Ok(())) => Ok(Begun { instance, at: base.at, state: Some(base.content) }),
            (Some(base), Err(error)) if is_trimmed(info) => {
                let problem = Some(self.problem(&error));
                Err(State { problem, is_foreign: true, since: self.0.clock.now(), ..base })
            }
            _ => Ok(Begun { instance, at: info.earliest, state: None }),
        })
    }

    /// The newest known state up to `until` from which the stream can be folded on. States of other versions count only if the
    /// beginning of the stream is gone.
    async fn base(&self, key: &StateKey, info: &StreamInfo, until: Offset) -> Result<Option<State>, Error> {
        let fits = |at: Offset| info.earliest <= at && at <= until;
        let cached = self.0.states.get(&StateKey { at: None, ..key.clone() });
        let cached = cached.filter(|state| fits(state.at) && !state.is_foreign);
        let snapshots = self.snapshots(&key.stream, info).await?;
        let digest = |snapshot: &SnapshotInfo| programs::marker(&snapshot.content_type).map(str::to_owned);
        let fitting = || snapshots.iter().rev().filter(|snapshot| fits(snapshot.at));
        let own = fitting().find(|snapshot| digest(snapshot).as_deref() == Some(&*key.digest));
        if let Some(own) = own.filter(|own| cached.as_ref().is_none_or(|cached| cached.at < own.at))
            && let Some(state) = self.load(&key.stream, own).await?
        {
            return Ok(Some(state));
        }
        if let Some(state) = cached {
            return Ok(Some(State::clone(&state)));
        }
        match fitting().find(|snapshot| digest(snapshot).is_some()).filter(|_| is_trimmed(info)) {
            Some(other) => {
                let state = self.load(&key.stream, other).await?;
                Ok(state.map(|state| State { is_foreign: true, ..state }))
            }
            None => Ok(None),
        }
    }

    /// The snapshots of a stream, oldest first.
    async fn snapshots(&self, key: &StreamKey, info: &StreamInfo) -> Result<Vec<SnapshotInfo>, Error> {
        let Some(newest) = &info.snapshot else { return Ok(Vec::new()) };
        if info.retention.snapshots() == 1 {
            return Ok(vec![SnapshotInfo::clone(newest)]);
        }
        let listed = self.0.cluster.list_snapshots(key, false).await?;
        Ok(listed.snapshots.into_iter().map(|(snapshot, _)| snapshot).collect())
    }

    /// Reads a snapshot; `None` if a newer one has replaced it.
    pub(super) async fn load(&self, key: &StreamKey, snapshot: &SnapshotInfo) -> Result<Option<State>, Error> {
        let content = match companions::download(&self.0.pages, key, snapshot).await {
            Ok(content) => content,
            Err(Error::SnapshotNotFound) => return Ok(None),
            Err(error) => return Err(error),
        };
        let (content_type, since) = (programs::unmarked(&snapshot.content_type), self.0.clock.now());
        Ok(Some(State { content, content_type, at: snapshot.at, problem: None, is_foreign: false, since }))
    }

    /// Reads a part of a stream that begins at `at` and ends at `until` at the latest.
    async fn range(&self, key: &StreamKey, info: &StreamInfo, at: Offset, until: Offset) -> Result<Range, Error> {
        Backoff::NODES.retry(RETRY_TIME, || self.try_range(key, info, at, until)).await
    }

    async fn try_range(&self, key: &StreamKey, info: &StreamInfo, at: Offset, until: Offset) -> Result<Range, Error> {
        let extent = Extent { bytes_max: PAGE_BYTES, ..Extent::of(Format::Content) };
        let page = self.0.pages.read_within(key, ReadFrom::At(at), false, extent).await?;
        if page.info.id != info.id {
            return Err(Error::StreamNotFound);
        }
        if page.start > at || page.next <= at {
            return Err(Error::Unavailable);
        }
        let next = page.next.min(until);
        if (page.start, page.next) == (at, next) {
            return Ok(Range { start: at, next, pieces: page.pieces });
        }
        // The state of an earlier position can begin or end within a record.
        let stored = pieces::join(&page.pieces);
        let inside = |offset: Offset| usize::try_from(offset.0 - page.start.0).unwrap_or(usize::MAX);
        if info.content_type.is_json() && !json::is_boundary(&stored, inside(next)) {
            return Err(Error::OffsetInvalid);
        }
        Ok(Range { start: at, next, pieces: vec![stored.slice(inside(at)..inside(next))] })
    }

    /// Counts an error of a program, and describes it for clients.
    fn problem(&self, error: &FoldError) -> Arc<str> {
        self.0.metrics.fold_failed(error.cause.name());
        format!("{}: {error}", error.cause.name()).into()
    }

    fn refusal(&self, program: &Program, error: &FoldError) -> FoldFailure {
        let reason = self.problem(error).to_string();
        Rejection::FoldFailed { fold: program.fold.id().to_owned(), reason }.into()
    }
}

fn is_trimmed(info: &StreamInfo) -> bool {
    info.earliest > info.tail.first()
}
