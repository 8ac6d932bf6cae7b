//! The model of the timers of one stream with one client. The client repeats each step until it has a response, and
//! then reads the list of timers, the records and the attributes, in this order. Timers may fire at any moment.
//!
//! All times are those of the group, in milliseconds. No step can be undone, so a late copy of a request must change
//! nothing, except that a renewal may postpone.

use std::collections::{BTreeMap, BTreeSet};

use super::fail;
use crate::violation::{Violation, ViolationKind};

/// A timer. Its event and its patch have the number of the step that sets it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timer {
    pub(crate) id: &'static str,
    pub(crate) time: Time,
    pub(crate) closes: bool,
    /// The attribute in its `while`.
    pub(crate) condition: Option<&'static str>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Time {
    After(u64),
    At(u64),
    Idle(u64),
}

/// A request of the client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Step {
    /// Rises from 1. It is the idempotency key, and the epoch of an append.
    pub(crate) number: u64,
    pub(crate) action: Action,
    pub(crate) sender: Sender,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Action {
    Set(Timer),
    Cancel(&'static str),
    Renew(&'static str),
    Append,
    /// Changes an attribute for good.
    EndCondition(&'static str),
    Close,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sender {
    /// Has the epoch of the last append.
    Current,
    /// Has an earlier epoch.
    Stale,
    /// Repeats an acknowledged step.
    Replay,
}

/// The response to a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Created,
    /// Any other success.
    Done,
    Closed,
    ConditionUnmet,
    NotPending,
    StaleEpoch,
}

/// A record, with the number of its step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) number: u64,
    pub(crate) is_of_timer: bool,
    pub(crate) time: u64,
}

/// A list of pending timers.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pending {
    pub(crate) now: u64,
    /// The deadlines by the numbers of the timers.
    pub(crate) due: BTreeMap<u64, u64>,
    /// How far the time of the group is ahead of the clocks, by which [`Time::At`] is judged.
    pub(crate) ahead_ms: u64,
}

/// What the client knows about a stream.
#[derive(Debug, Clone, Default)]
pub(crate) struct TimedStream {
    timers: BTreeMap<u64, Known>,
    events: Vec<Event>,
    ended_conditions: BTreeSet<&'static str>,
    is_closed_by_client: bool,
    /// Whether any response has said that the stream is closed.
    is_closed: bool,
    /// The latest known commit time. The `now` of a list is none: the next leader may have an earlier clock.
    committed: u64,
    is_restored: bool,
    /// The right time of day at the last list.
    listed_at: Option<u64>,
    /// Until the first read after a restore: later times were in the future, and may have been taken back to this one.
    rewound_to: Option<u64>,
}

/// An acknowledged timer.
#[derive(Debug, Clone)]
struct Known {
    timer: Timer,
    due_min: u64,
    /// The exact deadline from a list. Idle timers have none.
    due: Option<u64>,
    stage: Stage,
    /// Whether its event or its patch was seen.
    has_fired: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Set,
    /// It is no longer pending, although the client has not cancelled it.
    Gone,
    /// It is cancelled or replaced. The next read tells whether it had fired.
    Cancelled,
    /// That read has happened.
    Settled,
}

impl TimedStream {
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Notes the right time of day at a list.
    pub(crate) fn note_time(&mut self, time_of_day: u64) {
        self.listed_at = Some(time_of_day);
    }

    /// Checks the response to a step.
    pub(crate) fn answered(&mut self, step: Step, outcome: Outcome) -> Result<(), Violation> {
        match (step.sender, outcome) {
            (Sender::Current, _) => self.apply(step, outcome),
            (Sender::Stale, Outcome::StaleEpoch) | (Sender::Replay, Outcome::Done) => Ok(()),
            (Sender::Stale, _) => fail(ViolationKind::Stale, format!("a stale epoch gets {outcome:?}: {step:?}")),
            (Sender::Replay, _) => fail(ViolationKind::Twice, format!("a known key gets {outcome:?}: {step:?}")),
        }
    }

    fn apply(&mut self, step: Step, outcome: Outcome) -> Result<(), Violation> {
        let is_unmet = |timer: Timer| timer.condition.is_some_and(|name| self.ended_conditions.contains(name));
        match (step.action, outcome) {
            (Action::Set(timer), Outcome::Created | Outcome::Done) if !self.is_closed && !is_unmet(timer) => {
                self.cancel(|other| other.id == timer.id);
                let due_min = timer.time.due(self.committed);
                let known = Known { timer, due_min, due: None, stage: Stage::Set, has_fired: false };
                self.timers.insert(step.number, known);
            }
            (Action::Set(timer), Outcome::ConditionUnmet) if is_unmet(timer) => {}
            (Action::Set(_) | Action::Append, Outcome::Closed) => self.is_closed = true,
            (Action::Cancel(id), Outcome::Done) => self.cancel(|timer| timer.id == id),
            (Action::Renew(id), Outcome::Done | Outcome::NotPending) => return self.renew(id, outcome),
            (Action::Append, Outcome::Done) => {}
            (Action::EndCondition(name), Outcome::Done) => {
                self.ended_conditions.insert(name);
                self.cancel(|timer| timer.condition == Some(name));
            }
            (Action::Close, Outcome::Done) => {
                self.is_closed_by_client = true;
                self.is_closed = true;
                self.cancel(|_| true);
            }
            _ => return fail(ViolationKind::Unexpected, format!("{outcome:?} for {step:?}")),
        }
        Ok(())
    }

    fn cancel(&mut self, is_chosen: impl Fn(&Timer) -> bool) {
        for known in self.timers.values_mut() {
            if known.stage != Stage::Settled && is_chosen(&known.timer) {
                known.stage = Stage::Cancelled;
            }
        }
    }

    fn renew(&mut self, id: &str, outcome: Outcome) -> Result<(), Violation> {
        let mut idle = self.timers.values_mut().filter(|known| matches!(known.timer.time, Time::Idle(_)));
        match (idle.find(|known| known.timer.id == id && known.may_be_pending()), outcome) {
            (Some(known), Outcome::Done) => known.due_min = known.timer.time.due(self.committed),
            (Some(known), _) => known.stage = Stage::Gone,
            (None, Outcome::Done) => return fail(ViolationKind::Returned, format!("{id} is renewed after its end")),
            (None, _) => {}
        }
        Ok(())
    }

    /// Checks a list of the pending timers.
    pub(crate) fn listed(&mut self, pending: &Pending) -> Result<(), Violation> {
        for (number, &due) in &pending.due {
            let Some(known) = self.timers.get_mut(number) else {
                return fail(ViolationKind::Invented, format!("timer {number} is pending, but was refused"));
            };
            if !known.may_be_pending() || self.is_closed {
                return fail(ViolationKind::Returned, format!("timer {number} is pending after its end: {known:?}"));
            }
            // The clock of a restored cluster may be behind that of the lost one.
            let skew_ms = if matches!(known.timer.time, Time::At(_)) { pending.ahead_ms } else { 0 };
            let due_max = if self.is_restored { u64::MAX } else { known.timer.time.due(pending.now) + skew_ms };
            let has_moved = skew_ms == 0 && known.due.is_some_and(|before| before != due);
            if due < known.due_min || due > due_max || has_moved {
                return fail(
                    ViolationKind::Unexpected,
                    format!("a wrong deadline of {number}: {pending:?}, {known:?}"),
                );
            }
            if !matches!(known.timer.time, Time::Idle(_)) && skew_ms == 0 {
                known.due = Some(due);
            }
            if let Time::After(ms) = known.timer.time {
                self.committed = self.committed.max(due - ms);
            }
        }
        for (number, known) in &mut self.timers {
            if known.stage == Stage::Set && !pending.due.contains_key(number) {
                known.stage = Stage::Gone;
            }
        }
        Ok(())
    }

    /// Checks all records of the stream. Returns the timers whose events are new.
    pub(crate) fn read(&mut self, events: &[Event], is_closed: bool) -> Result<Vec<Timer>, Violation> {
        if let Some(rewound_to) = self.rewound_to {
            for (known, found) in self.events.iter_mut().zip(events) {
                known.time = known.time.min(found.time.max(rewound_to));
            }
        }
        let Some(new) = events.strip_prefix(self.events.as_slice()) else {
            return fail(ViolationKind::RolledBack, format!("{events:?} after {:?}", self.events));
        };
        let mut fired = Vec::new();
        for event in new {
            if self.is_closed_by_timer() {
                return fail(ViolationKind::AfterClose, format!("{event:?} follows a timer that closes"));
            }
            if self.events.iter().any(|earlier| earlier.number == event.number) {
                return fail(ViolationKind::Twice, format!("{event:?}"));
            }
            if event.is_of_timer {
                fired.push(self.fire(event)?);
            }
            self.committed = self.committed.max(event.time);
            self.events.push(*event);
        }
        let has_close = self.is_closed_by_client || self.is_closed_by_timer();
        if is_closed != has_close || self.is_closed && !is_closed {
            return fail(ViolationKind::Unexpected, format!("closed is {is_closed} after {:?}", events.last()));
        }
        self.is_closed = is_closed;
        self.rewound_to = None;
        self.settle()?;
        Ok(fired)
    }

    fn fire(&mut self, event: &Event) -> Result<Timer, Violation> {
        let Some(known) = self.timers.get_mut(&event.number) else {
            return fail(ViolationKind::Invented, format!("a refused timer fires: {event:?}"));
        };
        if known.stage == Stage::Settled && !known.has_fired {
            return fail(ViolationKind::Returned, format!("a cancelled timer fires: {event:?}, {known:?}"));
        }
        let mut due = known.due.unwrap_or(known.due_min);
        let append = self.events.iter().rfind(|earlier| !earlier.is_of_timer && earlier.number > event.number);
        if let (Time::Idle(ms), Some(append)) = (known.timer.time, append) {
            due = due.max(append.time + ms);
        }
        let may_be_rewound = self.rewound_to.is_some_and(|time| event.time >= time);
        if event.time < due && !may_be_rewound {
            let early_ms = due - event.time;
            return fail(ViolationKind::Reordered, format!("a timer fires {early_ms} ms early: {event:?}, {known:?}"));
        }
        known.has_fired = true;
        Ok(known.timer)
    }

    /// Checks that a read has the events that earlier responses imply.
    fn settle(&mut self) -> Result<(), Violation> {
        for (number, known) in &mut self.timers {
            let needs_event = known.has_fired || known.stage == Stage::Gone && !self.is_closed;
            if needs_event && !self.events.iter().any(|event| event.number == *number) {
                return fail(ViolationKind::Lost, format!("timer {number} is gone without its event: {known:?}"));
            }
            if known.stage == Stage::Cancelled {
                known.stage = Stage::Settled;
            }
        }
        Ok(())
    }

    fn is_closed_by_timer(&self) -> bool {
        let last = self.events.last().and_then(|event| self.timers.get(&event.number));
        last.is_some_and(|known| known.timer.closes)
    }

    /// Checks the numbers of the timers whose patches the attributes have.
    pub(crate) fn patched(&mut self, numbers: &BTreeSet<u64>) -> Result<(), Violation> {
        for number in numbers {
            match self.timers.get_mut(number) {
                Some(known) if known.has_fired || known.stage == Stage::Set => known.has_fired = true,
                _ => return fail(ViolationKind::Invented, format!("the patch of timer {number} has no event")),
            }
        }
        match self.timers.iter().find(|(number, known)| known.has_fired && !numbers.contains(number)) {
            Some((number, _)) => fail(ViolationKind::Lost, format!("timer {number} has fired without its patch")),
            None => Ok(()),
        }
    }

    /// Goes on in a restored cluster, which has every acknowledged step except renewals. Unless it `is_complete`, timers
    /// that had fired may be pending again.
    pub(crate) fn restore(&mut self, is_complete: bool) {
        self.is_restored = true;
        self.committed = 0;
        self.rewound_to = self.listed_at;
        for known in self.timers.values_mut() {
            if let Some(due) = self.rewound_to.map(|time| known.timer.time.due(time)) {
                known.due_min = known.due_min.min(due);
                known.due = known.due.filter(|known| *known <= due);
            }
            if matches!(known.timer.time, Time::Idle(_)) {
                known.due_min = 0;
            }
            if !is_complete && known.stage != Stage::Settled {
                known.stage = Stage::Set;
                known.has_fired = false;
            }
        }
        if !is_complete {
            self.events.clear();
            self.is_closed = self.is_closed_by_client;
        }
    }
}

impl Known {
    fn may_be_pending(&self) -> bool {
        self.stage == Stage::Set && !self.has_fired
    }
}

impl Time {
    /// The deadline of a timer that is set at this time.
    fn due(self, set: u64) -> u64 {
        match self {
            Time::After(ms) | Time::Idle(ms) => set + ms,
            Time::At(at) => at.max(set),
        }
    }
}

/// Checks that timers fire in time, from lists with pauses of [`Progress::PAUSE_MS`]. It counts only these pauses, so
/// the time in which the group does not answer is excused.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    last_now: Option<u64>,
    waited_ms: u64,
    late_ms: BTreeMap<u64, u64>,
}

impl Progress {
    pub(crate) const PAUSE_MS: u64 = 100;
    /// Timers with later deadlines are not awaited.
    pub(crate) const HORIZON_MS: u64 = 1200;
    /// Each election postpones idle timers, which then are never overdue.
    const POSTPONED_MS_MAX: u64 = 8 * Progress::HORIZON_MS;

    /// While a group is ahead of the clocks, [`Time::At`] is late by as long as the group was down.
    const LATE_WITH_SKEW_MS_MAX: u64 = 8000;

    /// Whether no timer is left to wait for.
    pub(crate) fn is_done(&mut self, pending: &Pending, late_ms_max: u64) -> Result<bool, Violation> {
        let late_ms_max = late_ms_max + if pending.ahead_ms > 0 { Progress::LATE_WITH_SKEW_MS_MAX } else { 0 };
        // After a leader whose clock was ahead by some seconds, the time of the group stands still.
        let stands_still = self.last_now.replace(pending.now) == Some(pending.now);
        let horizon = pending.now + if stands_still { 0 } else { Progress::HORIZON_MS };
        if pending.due.values().all(|due| *due > horizon) {
            return Ok(true);
        }
        self.waited_ms += Progress::PAUSE_MS;
        if self.waited_ms > Progress::POSTPONED_MS_MAX + late_ms_max {
            return fail(ViolationKind::Stale, format!("a timer is postponed for ever: {pending:?}"));
        }
        for (number, _) in pending.due.iter().filter(|(_, due)| **due <= pending.now) {
            let late_ms = self.late_ms.entry(*number).or_default();
            if *late_ms >= late_ms_max {
                return fail(ViolationKind::Stale, format!("timer {number} is due for {late_ms} ms: {pending:?}"));
            }
            *late_ms += Progress::PAUSE_MS;
        }
        Ok(false)
    }
}
