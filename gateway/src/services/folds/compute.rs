//! Computes a state: begins with a base, and folds the pages that follow. Keeps the instances of large states, so that the next
//! computation need not load them.
//!
//! Computations share the threads in quanta of time, and the memory for instances in slices: a slice ends with a saved state, and the
//! next one queues behind the other computations.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use ursula_common::backoff::Backoff;
use ursula_common::budget::{self, Budget, Reservation};
use ursula_common::verb::{ReadFrom, StreamInfo};
use ursula_common::{ContentType, Error, Offset, json, pieces};
use ursula_folds::{Cause, Fold, FoldError, Input, Instance, Limits, patch};
use ursula_protocol::fold::FoldEntry;
use ursula_protocol::respond::{self, Part};
use ursula_protocol::{Format, ProtocolError};

use super::activity::Activity;
use super::bases::{Bases, Wanted};
use super::origin::Origin;
use super::programs::Programs;
use super::snapshots::is_trimmed;
use super::states::{Memory, State, StateCache, StateKey, state_cache};
use super::{FoldRequestError, quanta};
use crate::cluster::pages::{Extent, PageReader};
use crate::config::GatewayConfig;
use crate::metrics::Metrics;
use crate::platform::Executor;

/// A program gets about this much at a time.
const PAGE_BYTES: usize = 1 << 20;
/// How long a page is read again when no storage node can serve it.
const RETRY_TIME: Duration = Duration::from_secs(10);
/// Smaller states load so quickly that their instances are not worth their memory.
const KEPT_STATE_BYTES_MIN: usize = 16 << 10;
/// The least time of a slice.
const SLICE_TIME: Duration = Duration::from_millis(250);
/// The slice of a fold lasts once more for each this many bytes of its state, which take time to save.
const SLICE_STATE_BYTES: usize = 1 << 20;

/// A state to compute.
#[derive(Clone)]
pub(super) struct Job {
    pub(super) key: StateKey,
    /// The stream when the state was requested.
    pub(super) info: StreamInfo,
    pub(super) fold: FoldEntry,
    pub(super) until: Offset,
}

impl Job {
    pub(super) fn wanted(&self) -> Wanted<'_> {
        Wanted { key: &self.key, info: &self.info, until: self.until }
    }

    /// Whether no further slice follows a state.
    pub(super) fn ends_with(&self, state: &State) -> bool {
        state.problem.is_some() || state.reached() >= self.until
    }
}

/// Runs programs within the limits of the gateway.
pub(super) struct Computer {
    pages: PageReader,
    bases: Bases,
    programs: Arc<Programs>,
    threads: Executor,
    /// The computations that have begun. The streams of one program wait for each other, not in front of other folds, and those
    /// of one bucket not in front of other buckets.
    running: Budget,
    /// A permit for each slice of a fold, which has an instance in memory. While none is free, slices end early.
    slices: Arc<Semaphore>,
    limits: Limits,
    instances: StateCache<Kept>,
    purpose: Purpose,
    metrics: Arc<Metrics>,
}

/// What a [`Computer`] works for.
enum Purpose {
    /// The folds of buckets, whose work and failures operators see.
    Folds(Arc<Activity>),
    /// Previews, whose slices always end early. Their failures concern only their clients.
    Previews,
}

/// A program that has folded a part of a stream.
struct Run {
    program: Arc<Fold>,
    instance: Instance,
    /// The end of the bytes that the instance got.
    reached: Offset,
    /// That of the state which the instance loaded, or of the empty state.
    origin: Origin,
}

/// The run that computed the newest state of a stream.
struct Kept {
    /// Identifies that state: its offset and its tag.
    state: (Offset, u64),
    memory: usize,
    /// That of a module. `memory` does not count it, so the instance goes when the program has left its cache.
    program: Option<Weak<Fold>>,
    run: Mutex<Option<(Instance, Offset, Origin)>>,
}

impl Memory for Kept {
    fn memory(&self) -> usize {
        self.memory
    }
}

/// Stored bytes of a stream.
struct Range {
    next: Offset,
    pieces: Vec<Bytes>,
}

impl Range {
    /// Takes the rest of a large record. It can have millions of events, and a program needs memory for each event of a page.
    fn split_off(&mut self, is_json: bool) -> Option<Range> {
        if self.pieces.iter().map(Bytes::len).sum::<usize>() <= 2 * PAGE_BYTES {
            return None;
        }

        let stored = pieces::join(&self.pieces);
        let end = if is_json { json::message_ends(&stored).find(|end| *end >= PAGE_BYTES)? } else { PAGE_BYTES };
        let rest = Some(stored.slice(end..)).filter(|rest| !rest.is_empty())?;

        let next = self.next;
        *self = Range { next: Offset(next.0 - rest.len() as u64), pieces: vec![stored.slice(..end)] };
        Some(Range { next, pieces: vec![rest] })
    }
}

impl Computer {
    pub(super) fn new(
        config: &GatewayConfig,
        pages: PageReader,
        bases: Bases,
        programs: Arc<Programs>,
        threads: Executor,
        activity: Arc<Activity>,
        metrics: Arc<Metrics>,
    ) -> Computer {
        let part = config.fold_threads;
        let running = Budget::with_limits(budget::Limits::fixed(16 * part, 2 * part).with_part(part));
        let instances = state_cache(config.fold_instance_bytes);
        Computer {
            pages,
            bases,
            programs,
            threads,
            running,
            slices: Arc::new(Semaphore::new(3 * part)),
            limits: config.fold_limits(),
            instances,
            purpose: Purpose::Folds(activity),
            metrics,
        }
    }

    /// A computer with places of its own, so that previews take none from folds, and one bucket not all of them.
    pub(super) fn for_previews(&self, config: &GatewayConfig, bases: Bases) -> Computer {
        Computer {
            pages: self.pages.clone(),
            bases,
            programs: self.programs.clone(),
            threads: self.threads.clone(),
            running: Budget::with_limits(budget::Limits::fixed(config.fold_threads.max(2), 1)),
            slices: Arc::new(Semaphore::new(0)),
            limits: self.limits,
            // Only instances of newest states are kept, and each preview has a position.
            instances: state_cache(1),
            purpose: Purpose::Previews,
            metrics: self.metrics.clone(),
        }
    }

    /// Waits until a job may run.
    pub(super) async fn place(&self, job: &Job) -> Reservation {
        self.running.share(&job.key.stream.bucket).part(&job.fold.version).reserve(1).await
    }

    /// Memory of the kept instances.
    pub(super) fn instance_bytes(&self) -> u64 {
        self.drop_instances_without_program();
        self.instances.weight()
    }

    fn drop_instances_without_program(&self) {
        self.instances.retain(|_, kept| kept.program.as_ref().is_none_or(|program| program.strong_count() > 0));
    }

    /// Computes the state of a stream up to `until`, or to the event that stops the fold. Live readers get a patch from `previous`
    /// to it, if they want one.
    pub(super) async fn compute(&self, job: &Job, previous: Option<Arc<State>>) -> Result<State, FoldRequestError> {
        let _place = self.place(job).await;
        let since = Instant::now();
        let mut base = None;
        let (mut state, _slice) = loop {
            let slice = self.slices.acquire().await;
            match self.advance(job, base).await? {
                state if job.ends_with(&state) => break (state, slice),
                state => base = Some(Arc::new(state)),
            }
        };
        if let Some(previous) = previous.filter(|previous| previous.patches.are_wanted()) {
            let (old, new) = (previous.content.clone(), state.content.clone());
            let are_json = previous.content_type.is_json() && state.content_type.is_json();
            let patch = self.run(job, async move { are_json.then(|| patch::diff(&old, &new)).flatten() }).await?;
            state.patches = previous.patches.then(previous.tag, patch.map(Bytes::from), state.content.len());
        }
        self.metrics.fold_seconds.record(since.elapsed().as_secs_f64());
        Ok(state)
    }

    /// Folds one slice from `base`, or from the best base that is known. It may end before `until` without a problem. The caller
    /// has a [`Computer::place`].
    pub(super) async fn advance(&self, job: &Job, base: Option<Arc<State>>) -> Result<State, FoldRequestError> {
        let base = match base {
            Some(base) => Some(base),
            None => self.bases.find(job.wanted()).await?,
        };
        match self.begin(job, base.clone()).await? {
            Ok(run) => {
                let slices = match (&self.purpose, &base) {
                    (Purpose::Folds(_), Some(base)) => 1 + (base.content.len() / SLICE_STATE_BYTES) as u32,
                    (Purpose::Folds(_), None) | (Purpose::Previews, _) => 1,
                };
                let (run, problem) = self.fold(job, run, Instant::now() + SLICE_TIME * slices).await?;
                self.save(job, run, problem, base.filter(|base| base.origin.digest == job.key.digest)).await
            }
            Err(stopped) => Ok(stopped),
        }
    }

    /// An instance with the state of the base. A program that cannot load it begins at the start of the stream. If that is gone,
    /// the base is the result, with the problem.
    async fn begin(&self, job: &Job, base: Option<Arc<State>>) -> Result<Result<Run, State>, FoldRequestError> {
        let Job { key, info, fold, .. } = job;
        let program = self.programs.get(&key.stream.bucket, fold).await.map_err(|error| match error {
            // The request found the program a moment ago. It begins again, and handles the reason.
            FoldRequestError::Refused(_) => Error::StreamNotFound,
            FoldRequestError::Stored(error) => error,
        })?;
        if let Some((instance, reached, origin)) = base.as_ref().and_then(|base| self.resume(key, base, &program)) {
            return Ok(Ok(Run { program, instance, reached, origin }));
        }
        if let Some(base) = base.as_ref().filter(|base| base.origin.digest != key.digest && fold.module.is_none()) {
            // A module can load what another version of it saved. The state of another built-in fold means something else.
            self.metrics.fold_failed(Cause::State.name());
            let problem = "the state is that of an earlier fold, and the beginning of the stream was trimmed";
            return Ok(Err(base.stopped(format!("{}: {problem}", Cause::State.name()).into())));
        }
        let (fold, limits, input) = (program.clone(), self.limits, Input::of(info.content_type.as_str()));
        let (content, skip_refused) = (base.as_ref().map(|base| base.content.clone()), key.skip_refused);
        let starting = self.run(job, async move {
            let mut instance = fold.start_with_pauses(input, &limits).await?;
            let loaded = match content {
                Some(content) => instance.load_with_pauses(&content).await,
                None => Ok(()),
            };
            if skip_refused {
                instance.skip_refused();
            }
            Ok::<_, FoldError>((instance, loaded))
        });
        let (instance, loaded) = starting.await?.map_err(|error| self.refusal(&program, &error))?;
        let digest = key.digest.clone();
        Ok(match (base, loaded) {
            (Some(base), Ok(())) => {
                Ok(Run { program, instance, reached: base.at, origin: Origin { digest, ..base.origin } })
            }
            (Some(base), Err(error)) if is_trimmed(info) => Err(base.stopped(self.problem(&error))),
            _ => {
                let start = is_trimmed(info).then_some(info.earliest);
                Ok(Run { program, instance, reached: info.earliest, origin: Origin { digest, start, skipped: 0 } })
            }
        })
    }

    /// Takes the kept instance of a stream, if it has this state and this program.
    fn resume(&self, key: &StateKey, base: &State, program: &Arc<Fold>) -> Option<(Instance, Offset, Origin)> {
        let (_, kept) = self.instances.remove(key).filter(|(_, kept)| kept.state == (base.at, base.tag))?;
        if kept.program.as_ref().is_some_and(|own| own.as_ptr() != Arc::as_ptr(program)) {
            return None;
        }
        kept.run.lock().take()
    }

    /// Folds the stream up to `until`, or to the end of a slice that may end at `slice_end`. Also returns the problem that stopped
    /// the fold before that.
    async fn fold(&self, job: &Job, run: Run, slice_end: Instant) -> Result<(Run, Option<Arc<str>>), Error> {
        let Run { program, mut instance, mut reached, origin } = run;
        let (first, slices) = (reached, self.slices.clone());
        let must_end = move || Instant::now() >= slice_end && slices.available_permits() == 0;
        // The next slice gets the pending bytes again, so this one must have completed an event.
        let has_advanced = |reached: Offset, instance: &Instance| reached.0 - instance.pending() > first.0;
        let is_preview = matches!(self.purpose, Purpose::Previews);
        let mut next = self.range(job, reached).await;
        loop {
            let mut range = match next {
                Ok(Some(range)) => range,
                Ok(None) => break,
                Err(Error::HistoryDamaged { from, until, is_lost: true }) => {
                    let problem =
                        format!("lost: an operator has accepted the loss of the events from {from} to {until}");
                    return Ok((Run { program, instance, reached, origin }, Some(problem.into())));
                }
                Err(error) => return Err(error),
            };

            let rest = range.split_off(job.info.content_type.is_json());
            let Range { next: end, pieces } = range;
            let page = respond::part(&job.info.content_type, pieces, Part { is_first: true, is_last: true });
            let page = pieces::join(&page);
            let ends = must_end.clone();
            let folding = self.run(job, async move {
                let folded = instance.fold_with_pauses(&page, &ends).await;
                (instance, folded)
            });
            // Reads ahead while the program works.
            let following = async { if rest.is_some() { Ok(rest) } else { self.range(job, end).await } };
            let (folded, following) = tokio::join!(folding, following);
            let (back, folded) = folded?;
            instance = back;
            let bytes = folded.as_ref().map_or_else(|error| error.folded, |()| u64::MAX).min(end.0 - reached.0);
            reached = Offset(reached.0 + bytes);
            self.metrics.folded_bytes.increment(bytes);
            next = match folded {
                // A preview caches what it has folded. Its next slice reads the page again, and reports the error.
                Ok(()) if following.is_err() && is_preview && has_advanced(reached, &instance) => Ok(None),
                Ok(()) => following,
                Err(error) if error.is_interruption() => Ok(None),
                // Each skipped event restarts a module, so a page can need more than its time.
                Err(error) if error.cause == Cause::Time && job.key.skip_refused && bytes > 0 => {
                    self.range(job, reached).await
                }
                Err(error) => return Ok((Run { program, instance, reached, origin }, Some(self.problem(&error)))),
            };
            if must_end() && has_advanced(reached, &instance) {
                break;
            }
        }
        Ok((Run { program, instance, reached, origin }, None))
    }

    /// The state of a run. If the program cannot save it, the result is the base with the problem.
    async fn save(
        &self,
        job: &Job,
        mut run: Run,
        problem: Option<Arc<str>>,
        base: Option<Arc<State>>,
    ) -> Result<State, FoldRequestError> {
        let content_type = ContentType::parse(run.program.content_type());
        let saving = self.run(job, async move {
            let pending = run.instance.pending();
            let origin =
                Origin { skipped: run.origin.skipped.saturating_add(run.instance.skipped()), ..run.origin.clone() };
            let saved = run.instance.save_with_pauses().await;
            let state = |content| State::new(content, content_type, Offset(run.reached.0 - pending), origin);
            let saved = saved.map(state).map(|state| State { pending, ..state });
            (run, saved)
        });
        let (run, saved) = saving.await?;
        match (saved, problem) {
            (Err(error), _) => match base {
                Some(base) => Ok(base.stopped(self.problem(&error))),
                None => Err(self.refusal(&run.program, &error)),
            },
            (Ok(state), Some(problem)) => Ok(state.stopped(problem)),
            (Ok(state), None) => {
                if job.key.at.is_none() && state.content.len() >= KEPT_STATE_BYTES_MIN {
                    let kept = Kept {
                        state: (state.at, state.tag),
                        memory: run.instance.memory(),
                        program: job.fold.module.as_ref().map(|_| Arc::downgrade(&run.program)),
                        run: Mutex::new(Some((run.instance, run.reached, run.origin))),
                    };
                    self.drop_instances_without_program();
                    self.instances.insert(job.key.clone(), Arc::new(kept));
                }
                Ok(state)
            }
        }
    }

    /// Runs the program on the background threads, and charges the time to its fold.
    async fn run<T: Send + 'static>(
        &self,
        job: &Job,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Error> {
        let charge = |time| match &self.purpose {
            Purpose::Folds(activity) => activity.ran(&job.key.stream.bucket, &job.fold, time),
            Purpose::Previews => {}
        };
        quanta::run(&self.threads, work, charge).await
    }

    /// Reads the part of the stream that begins at `at`; `None` at the end of the job.
    async fn range(&self, job: &Job, at: Offset) -> Result<Option<Range>, Error> {
        if at >= job.until {
            return Ok(None);
        }
        Backoff::NODES.retry(RETRY_TIME, || self.try_range(job, at)).await.map(Some)
    }

    async fn try_range(&self, job: &Job, at: Offset) -> Result<Range, Error> {
        let extent = Extent { bytes_max: PAGE_BYTES, ..Extent::of(Format::Content) };
        let page = self.pages.read_within(&job.key.stream, ReadFrom::At(at), false, extent).await?;
        if page.info.id() != job.info.id {
            return Err(Error::StreamNotFound);
        }
        if page.start > at || page.next <= at {
            return Err(Error::Unavailable);
        }
        let next = page.next.min(job.until);
        if (page.start, page.next) == (at, next) {
            return Ok(Range { next, pieces: page.pieces });
        }
        // The state of an earlier position can begin or end within a record.
        let stored = pieces::join(&page.pieces);
        let inside = |offset: Offset| usize::try_from(offset.0 - page.start.0).unwrap_or(usize::MAX);
        if job.info.content_type.is_json() && !json::is_boundary(&stored, inside(next)) {
            return Err(Error::OffsetInvalid);
        }
        Ok(Range { next, pieces: vec![stored.slice(inside(at)..inside(next))] })
    }

    /// Counts an error of a program, and describes it for clients.
    fn problem(&self, error: &FoldError) -> Arc<str> {
        if matches!(self.purpose, Purpose::Folds(_)) {
            self.metrics.fold_failed(error.cause.name());
        }
        format!("{}: {error}", error.cause.name()).into()
    }

    fn refusal(&self, program: &Fold, error: &FoldError) -> FoldRequestError {
        let reason = self.problem(error).to_string();
        ProtocolError::FoldFailed { fold: program.id().to_owned(), reason }.into()
    }
}
