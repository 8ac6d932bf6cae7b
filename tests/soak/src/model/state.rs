//! The model of states: each equals the fold of its stream from the start, or from where it says that it begins.
//!
//! The folds join the texts of all messages, so their results show every lost, repeated or reordered message.

use std::fmt::Write as _;

use serde_json::{Map, Value};

use super::history::{History, Position, StreamId, Tick};
use super::{any_of, fail};
use crate::violation::{Violation, ViolationKind};

/// A built-in fold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fold {
    /// Its text, which is also its version.
    pub(crate) text: &'static str,
    member: char,
    is_by_key: bool,
}

impl Fold {
    pub(crate) const ALL: [Fold; 3] = [
        Fold { text: "text /a by /k", member: 'a', is_by_key: true },
        Fold { text: "text /b by /k", member: 'b', is_by_key: true },
        Fold { text: "text /a", member: 'a', is_by_key: false },
    ];

    /// The state after these messages.
    pub(super) fn of(self, messages: &[usize]) -> String {
        let mut texts: [String; 4] = Default::default();
        for message in messages {
            // Writing to a string cannot fail.
            let _ = write!(texts[if self.is_by_key { message % 4 } else { 0 }], "{}{message:05};", self.member);
        }
        if !self.is_by_key {
            return texts.concat();
        }
        let members = texts.into_iter().enumerate().filter(|(_, text)| !text.is_empty());
        Value::Object(members.map(|(key, text)| (format!("k{key}"), text.into())).collect()).to_string()
    }

    fn gives(self, messages: &[usize], body: &str) -> bool {
        let (expected, json) = (self.of(messages), |text| serde_json::from_str::<Value>(text).ok());
        expected == body || self.is_by_key && json(&expected) == json(body)
    }
}

/// The state that a request asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wanted {
    Tail,
    At(Position),
    /// With all messages up to this commit time.
    Time(u64),
}

/// A state as a response describes it.
#[derive(Debug, Clone)]
pub(crate) struct State {
    pub(crate) body: String,
    pub(crate) next: Position,
    /// Where it begins, if not at the start.
    pub(crate) start: Option<Position>,
    pub(crate) version: Option<String>,
    pub(crate) error: Option<String>,
}

impl State {
    /// Whether the fold says that it has stopped before the requested position.
    pub(crate) fn has_stopped(&self) -> bool {
        self.error.as_ref().is_some_and(|error| !error.starts_with("incomplete"))
    }

    /// Checks the response to a request that was sent at `since`. `folds` are the versions that were pushed. Returns the
    /// incarnation that the state belongs to.
    pub(crate) fn check(
        &self,
        history: &mut History,
        folds: &[Fold],
        (name, wanted): (&str, Wanted),
        since: Tick,
    ) -> Result<StreamId, Violation> {
        let none = || Violation::new(ViolationKind::Vanished, "a state of a deleted stream");
        any_of(history.candidates(name, since), none, |id| {
            let checked = self
                .check_content(history, folds, id, wanted, since)
                .and_then(|()| self.check_end(history, id, wanted, since));
            checked.map_err(|violation| violation.seen(format!("{self:?} of {}", history.describe(id))))?;
            history.excuse(id, self.start.map_or(0, |start| start.index));
            Ok(id)
        })
    }

    fn check_content(
        &self,
        history: &History,
        folds: &[Fold],
        id: StreamId,
        wanted: Wanted,
        since: Tick,
    ) -> Result<(), Violation> {
        let (stream, start) = (&history.streams[id], self.start.map_or(0, |start| start.index));
        if !stream.has(self.next) || start > self.next.index {
            return fail(ViolationKind::Invented, "the stream does not have these offsets");
        }
        let is_named = |fold: &&Fold| self.version.as_ref().is_none_or(|version| version == fold.text);
        // A fork can have a published state of the fold of its source.
        let folds = if self.has_stopped() { &Fold::ALL } else { folds };
        if !folds.iter().filter(is_named).any(|fold| fold.gives(&stream.messages[start..self.next.index], &self.body)) {
            return fail(
                ViolationKind::Damaged,
                format!("it is not the fold of messages {start} to {}", self.next.index),
            );
        }
        let has_all_bases = stream.has_all_bases(since) && !history.has_met_old_gateway;
        let is_promised = stream.is_promised(wanted == Wanted::Tail) || has_all_bases;
        if start > 0 && (is_promised || start > stream.earliest_max()) {
            return fail(ViolationKind::Lost, "it is incomplete, although no trim has removed its base");
        }
        if (start > 0) != self.error.is_some() && !self.has_stopped() {
            return fail(ViolationKind::Unexpected, "its start and its error disagree");
        }
        if self.has_stopped() && (!stream.may_be_foreign || stream.earliest_max() == 0) {
            return fail(ViolationKind::Unexpected, "the fold has stopped, although it can process every message");
        }
        Ok(())
    }

    fn check_end(&self, history: &History, id: StreamId, wanted: Wanted, since: Tick) -> Result<(), Violation> {
        let (covered, acknowledged) = (self.next.index, history.acknowledged(id, since));
        let (is_short, is_long) = match wanted {
            Wanted::Tail => (covered < acknowledged, false),
            Wanted::At(at) => (covered < at.index, covered > at.index || !history.streams[id].has(at)),
            Wanted::Time(until) => (
                covered < acknowledged && history.time(id, covered).is_some_and(|time| time <= until),
                covered > 0 && history.time(id, covered - 1).is_some_and(|time| time > until),
            ),
        };
        match (is_short && !self.has_stopped(), is_long) {
            (true, _) => fail(ViolationKind::Stale, format!("it ends before {wanted:?}")),
            (_, true) => fail(ViolationKind::Invented, format!("it ends after {wanted:?}")),
            (false, false) => Ok(()),
        }
    }
}

impl Wanted {
    /// Checks a response with status 400, 404 or 410 to a request that was sent at `since`.
    pub(crate) fn check_refusal(
        self,
        history: &mut History,
        name: &str,
        since: Tick,
        status: u16,
    ) -> Result<(), Violation> {
        let Some(id) = history.only(name, since) else { return Ok(()) };
        // The stream must begin after this number of messages.
        let covered = match self {
            Wanted::Tail => None,
            // The offset is one of an earlier incarnation.
            Wanted::At(at) if !history.streams[id].has(at) && status != 404 => return Ok(()),
            Wanted::At(at) if status == 400 && at.index > history.acknowledged(id, since) => return Ok(()),
            Wanted::At(at) => Some(at.index),
            // The times of trimmed messages are gone, so a time just before the first retained message counts as trimmed.
            Wanted::Time(until) => {
                let is_covered = |index: &usize| history.time(id, *index).is_some_and(|time| time <= until);
                Some((0..history.streams[id].len()).rfind(is_covered).unwrap_or(0))
            }
        };
        match covered {
            Some(covered) if status == 410 && history.excuse(id, covered + 1) => Ok(()),
            _ => fail(ViolationKind::Vanished, format!("{status} for {self:?} of {}", history.describe(id))),
        }
    }
}

/// Applies a JSON Patch to a state, which is an object of texts.
pub(crate) fn apply_patch(state: &str, patch: &str) -> Result<String, Violation> {
    let apply = || {
        let mut members: Map<String, Value> = serde_json::from_str(state).ok()?;
        for operation in serde_json::from_str::<Vec<Value>>(patch).ok()? {
            let (key, value) = (operation["path"].as_str()?.strip_prefix('/'), operation.get("value").cloned());
            match (operation["op"].as_str()?, key) {
                ("add" | "replace", None) => members = value?.as_object()?.clone(),
                ("add", Some(key)) => _ = members.insert(key.to_owned(), value?),
                ("replace", Some(key)) => *members.get_mut(key)? = value?,
                ("remove", Some(key)) => _ = members.remove(key)?,
                _ => return None,
            }
        }
        Some(Value::Object(members).to_string())
    };
    apply().ok_or_else(|| Violation::new(ViolationKind::Damaged, format!("the patch {patch} does not fit {state}")))
}
