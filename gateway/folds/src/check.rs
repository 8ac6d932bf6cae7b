//! Checks that a fold gives the same state however a stream is read: at once, or in parts with the state saved and loaded
//! between them.

use bytes::Bytes;
use serde_json::value::RawValue;
use ursula_common::work;

use crate::error::FoldError;
use crate::limits::Limits;
use crate::{Fold, Input, Instance, Kind};

/// How often the events are folded in random parts.
const ROUNDS: usize = 20;
/// The most parts of a round, beside the last one.
const CUTS_MAX: usize = 4;
/// How much of a state a message shows.
const SHOWN_CHARS: usize = 200;

/// The result of a fold without flaws.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checked {
    /// The state after all events.
    pub state: Bytes,
    /// How many events were skipped.
    pub skipped: u64,
}

/// What is wrong with a fold.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Flaw {
    /// An event stops the fold. Events are counted from 1.
    #[error("event {event}: {error}")]
    Event {
        /// The number of the event.
        event: usize,
        /// Why it stops the fold.
        error: FoldError,
    },
    /// The state cannot be saved, or not loaded again.
    #[error("the state after {events} events: {error}")]
    State {
        /// How many events the state contains.
        events: usize,
        /// What happened.
        error: FoldError,
    },
    /// The state depends on when it was saved and loaded.
    #[error("saving and loading the state after {after:?} events changes the result from {whole} to {parts}")]
    Parts {
        /// How many events were folded at each time.
        after: Vec<usize>,
        /// The state without this.
        whole: String,
        /// The state with it.
        parts: String,
    },
}

/// Folds events at once and in random parts, and returns the state. `random` returns a number below its argument.
///
/// # Errors
/// If an event stops the fold, or the states differ.
pub fn check(
    fold: &Fold,
    events: &[&RawValue],
    limits: &Limits,
    skips_refused: bool,
    mut random: impl FnMut(usize) -> usize,
) -> Result<Checked, Flaw> {
    let start = || {
        let mut instance = fold.start(Input::Json, limits).map_err(|error| Flaw::State { events: 0, error })?;
        if skips_refused {
            instance.skip_refused();
        }
        Ok(instance)
    };
    let mut whole = start()?;
    add(&mut whole, events, 0)?;
    let skipped = whole.skipped();
    let whole = whole.save().map_err(|error| Flaw::State { events: events.len(), error })?;
    // The initial and the last state are often special.
    let mut rounds = vec![vec![0], vec![events.len()]];
    rounds.extend((0..ROUNDS).map(|_| {
        let mut cuts: Vec<usize> = (0..=random(CUTS_MAX)).map(|_| random(events.len() + 1)).collect();
        cuts.sort_unstable();
        cuts
    }));
    for after in rounds {
        let mut parts = start()?;
        let mut done = 0;
        for cut in &after {
            add(&mut parts, &events[done..*cut], done)?;
            done = *cut;
            let unusable = |error| Flaw::State { events: done, error };
            let state = parts.save().map_err(unusable)?;
            parts = start()?;
            parts.load(&state).map_err(unusable)?;
        }
        add(&mut parts, &events[done..], done)?;
        let parts = parts.save().map_err(|error| Flaw::State { events: events.len(), error })?;
        if parts != whole {
            return Err(Flaw::Parts { after, whole: shown(&whole), parts: shown(&parts) });
        }
    }
    Ok(Checked { state: whole, skipped })
}

/// What a module logs while it folds events, up to the first one at which it fails. A script logs with `console.log`.
pub fn log(fold: &Fold, events: &[&RawValue], limits: &Limits) -> Option<String> {
    let Kind::Module(module) = &fold.0.kind else { return None };
    let mut machine = work::finish(module.start(limits)).ok()?;
    // The first call turns the log on.
    work::finish(machine.log())?;
    // `check` reports the failure.
    let _ = events.iter().try_for_each(|event| work::finish(machine.fold(format!("[{event}]").as_bytes(), 1)));
    work::finish(machine.log()).filter(|log| !log.is_empty())
}

/// Folds events, of which there were `before` before.
fn add(instance: &mut Instance, events: &[&RawValue], before: usize) -> Result<(), Flaw> {
    let texts: Vec<&str> = events.iter().map(|event| event.get()).collect();
    let page = format!("[{}]", texts.join(","));
    instance.fold(page.as_bytes()).map_err(|error| {
        let mut end = 0;
        let folded = texts.iter().take_while(|text| {
            end += text.len() as u64 + 1;
            end <= error.folded
        });
        Flaw::Event { event: before + folded.count() + 1, error }
    })
}

/// The begin of a state.
fn shown(state: &[u8]) -> String {
    let text = String::from_utf8_lossy(state);
    let mut shown: String = text.chars().take(SHOWN_CHARS).collect();
    if shown.len() < text.len() {
        shown.push('…');
    }
    shown
}

#[cfg(test)]
mod tests;
