//! Waits for conditions in other processes. The only file of this crate that reads the clock.
#![expect(clippy::disallowed_methods, reason = "other processes run in real time")]

use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt::Display;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Timeout of everything that should happen at once. Only failing tests wait this long.
pub const PATIENCE: Duration = Duration::from_secs(30);
/// Interval between checks of a condition.
const LOOK_EVERY: Duration = Duration::from_millis(5);
/// Observations of one attempt that a failed wait prints; the oldest are dropped first.
const OBSERVATIONS_MAX: usize = 10;
/// Characters of each.
const OBSERVATION_CHARS_MAX: usize = 2000;

thread_local! {
    /// What the current attempt of this thread has observed; `None` outside of a wait.
    static OBSERVED: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// The result of one attempt of [`eventually`]: an `Option`, or a `Result` whose error says what is still wrong.
pub trait Attempt {
    /// The value that the wait returns.
    type Value;

    /// The value, or the error if there is one.
    fn outcome(self) -> Result<Self::Value, Option<String>>;
}

impl<T> Attempt for Option<T> {
    type Value = T;

    fn outcome(self) -> Result<T, Option<String>> {
        self.ok_or(None)
    }
}

impl<T, E: Display> Attempt for Result<T, E> {
    type Value = T;

    fn outcome(self) -> Result<T, Option<String>> {
        self.map_err(|error| Some(error.to_string()))
    }
}

/// Calls `attempt` until it succeeds.
///
/// # Panics
/// If that takes longer than [`PATIENCE`]. The message has `what`, the error of the last attempt, and the responses, metrics and
/// output of commands that this attempt got. Each [`Process`](crate::Process) of the test then prints its log.
#[track_caller]
pub fn eventually<A: Attempt>(what: &str, attempt: impl FnMut() -> A) -> A::Value {
    match within(PATIENCE, attempt) {
        Ok(value) => value,
        Err(last) => panic!("timed out after {PATIENCE:?} waiting for {what}{last}"),
    }
}

/// The error describes the last attempt, in lines that each begin with a line break.
fn within<A: Attempt>(patience: Duration, mut attempt: impl FnMut() -> A) -> Result<A::Value, String> {
    let watch = Stopwatch::start();
    loop {
        // Waits can be nested.
        let outer = OBSERVED.replace(Some(Vec::new()));
        let outcome = attempt().outcome();
        let observed = OBSERVED.replace(outer).unwrap_or_default();
        match outcome {
            Ok(value) => return Ok(value),
            Err(_) if watch.elapsed() < patience => sleep(LOOK_EVERY),
            Err(error) => {
                let error = error.map(|error| format!("\nlast error: {error}"));
                return Err(error
                    .into_iter()
                    .chain(observed.iter().map(|line| format!("\nlast seen: {line}")))
                    .collect());
            }
        }
    }
}

/// Records an observation for the message of a failed wait. Outside of a wait, `text` is not called.
pub(crate) fn observe(text: impl FnOnce() -> String) {
    OBSERVED.with_borrow_mut(|observed| {
        let Some(observed) = observed else { return };
        if observed.len() == OBSERVATIONS_MAX {
            observed.remove(0);
        }
        observed.push(text().chars().take(OBSERVATION_CHARS_MAX).collect());
    });
}

/// The beginning of a body or an output, for [`observe`].
pub(crate) fn excerpt(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&bytes[..bytes.len().min(OBSERVATION_CHARS_MAX)])
}

/// Measures durations, for reports and lower bounds. Upper bounds depend on the machine: they belong in the simulation.
#[derive(Debug, Clone, Copy)]
pub struct Stopwatch(Instant);

impl Stopwatch {
    /// Starts now.
    pub fn start() -> Stopwatch {
        Stopwatch(Instant::now())
    }

    /// The time since the start.
    pub fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }
}

#[cfg(test)]
mod tests;
