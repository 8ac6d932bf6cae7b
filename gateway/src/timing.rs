//! Tells what a request has spent its time on. Nearly all of that time passes while its future is pending. So a future that
//! is pending says what it [waits for](waiting), and the [`Stopwatch`] that has polled it reads the clock when that changes.
//! No handler passes anything around, and an append reads the clock once more.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::task::JoinError;
use tokio::time::Instant;

/// What a request waits for. If it waits for several things, the last one here counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// The gateway's own work before the first wait, and on the body.
    Gateway,
    /// New events, for a live read.
    Idle,
    /// The client, which takes the body of the response.
    Send,
    /// Storage nodes.
    Nodes,
    /// The object store, for which a storage node waits.
    Store,
    /// A fold, a filter or a decoder.
    Compute,
    /// Room in a budget.
    Memory,
    /// The client, which sends the body of the request.
    Upload,
    /// The keys of an identity provider.
    Token,
}

/// The phases with their names, in the usual order of a request.
const PHASES: [(Phase, &str); 9] = [
    (Phase::Gateway, "gateway"),
    (Phase::Token, "token"),
    (Phase::Upload, "upload"),
    (Phase::Memory, "memory"),
    (Phase::Nodes, "nodes"),
    (Phase::Store, "store"),
    (Phase::Compute, "compute"),
    (Phase::Idle, "idle"),
    (Phase::Send, "send"),
];

thread_local! {
    /// What the future that is being polled waits for.
    static AWAITED: Cell<Option<Phase>> = const { Cell::new(None) };
    /// What that future has learned about its time in [`Phase::Nodes`].
    static EXPLAINED: Cell<Option<Box<Times>>> = const { Cell::new(None) };
}

/// The time in each phase.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Times([Duration; PHASES.len()]);

impl Times {
    pub(crate) fn of(&self, phase: Phase) -> Duration {
        self.0[phase as usize]
    }

    /// All phases, with their names.
    pub(crate) fn named(self) -> impl Iterator<Item = (&'static str, Duration)> {
        PHASES.into_iter().map(move |(phase, name)| (name, self.of(phase)))
    }

    fn add(&mut self, phase: Phase, time: Duration) {
        self.0[phase as usize] += time;
    }
}

/// Measures the phases of one request. They add up to its whole time.
pub(crate) struct Stopwatch {
    started: Instant,
    phase: Phase,
    /// When that phase began, since the start.
    lap: Duration,
    times: Times,
}

impl Stopwatch {
    pub(crate) fn start() -> Stopwatch {
        Stopwatch { started: Instant::now(), phase: Phase::Gateway, lap: Duration::ZERO, times: Times::default() }
    }

    pub(crate) fn started(&self) -> Instant {
        self.started
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// Runs a future. A wait that does not say what it is for counts as `unnamed`, or else prolongs the last phase.
    pub(crate) fn time<F: Future>(
        &mut self,
        unnamed: Option<Phase>,
        mut future: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        poll_fn(move |context| self.poll(unnamed, || future.as_mut().poll(context)))
    }

    /// The same for one poll.
    #[inline]
    pub(crate) fn poll<T>(&mut self, unnamed: Option<Phase>, poll: impl FnOnce() -> Poll<T>) -> Poll<T> {
        // Tasks without a stopwatch leave their notes, too.
        AWAITED.set(None);
        EXPLAINED.take();

        // The client must not be blamed for the time that it takes to parse its body.
        if self.phase == Phase::Upload {
            self.enter(Phase::Gateway);
        }

        let polled = poll();

        if let Some(explained) = EXPLAINED.take() {
            self.reassign(&explained);
        }
        if let Some(phase) = AWAITED.get().or(unnamed).filter(|_| polled.is_pending()) {
            self.enter(phase);
        }
        polled
    }

    pub(crate) fn enter(&mut self, phase: Phase) {
        if phase != self.phase {
            self.read();
            self.phase = phase;
        }
    }

    /// Brings the [times](Stopwatch::times) up to date, and returns their sum.
    pub(crate) fn read(&mut self) -> Duration {
        let elapsed = self.started.elapsed();

        self.times.add(self.phase, elapsed - self.lap);
        self.lap = elapsed;
        elapsed
    }

    pub(crate) fn times(&self) -> &Times {
        &self.times
    }

    /// Calls that ran side by side can explain more time than has passed.
    fn reassign(&mut self, explained: &Times) {
        self.read();

        for (phase, _) in PHASES {
            let time = explained.of(phase).min(self.times.of(Phase::Nodes));
            self.times.0[Phase::Nodes as usize] -= time;
            self.times.add(phase, time);
        }
    }
}

pin_project_lite::pin_project! {
    /// See [`waiting`]. An `async fn` would contain its future twice.
    pub(crate) struct Waiting<F> {
        phase: Phase,
        #[pin]
        future: F,
    }
}

/// Runs a future, whose time counts as this phase.
pub(crate) fn waiting<F: Future>(phase: Phase, future: F) -> Waiting<F> {
    Waiting { phase, future }
}

impl<F: Future> Future for Waiting<F> {
    type Output = F::Output;

    #[inline]
    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let polled = this.future.poll(context);

        if polled.is_pending() {
            AWAITED.set(AWAITED.get().max(Some(*this.phase)));
        }
        polled
    }
}

/// Says that a part of the wait for storage nodes belongs to another phase.
pub(crate) fn explain(phase: Phase, time: Duration) {
    if time.is_zero() {
        return;
    }

    let mut explained = EXPLAINED.take().unwrap_or_default();
    explained.add(phase, time);
    EXPLAINED.set(Some(explained));
}

/// Runs a part of a request in a task of its own, which goes on if the request is dropped. Its phases count for the request.
pub(crate) async fn in_task<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> Result<T, JoinError> {
    let work = Box::pin(work);
    let task = tokio::spawn(async move {
        let mut stopwatch = Stopwatch::start();
        let done = stopwatch.time(None, pin!(work)).await;

        stopwatch.read();
        (done, stopwatch.times)
    });
    let (done, times) = waiting(Phase::Nodes, task).await?;

    for (phase, _) in PHASES {
        explain(phase, times.of(phase));
    }
    Ok(done)
}

#[cfg(test)]
mod tests;
