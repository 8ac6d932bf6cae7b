//! The linked streams of a subscription as they are now, indexed so that a decision looks only at those with work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ursula_common::verb::StreamInfo;
use ursula_common::{Former, Millis, Offset, StreamId};

use crate::cursors::Cursor;
use crate::error::SubscriptionError;
use crate::state::State;

/// Open streams that a subscription can have, and streams that it can link by name.
pub const LINKS_MAX: usize = 32_768;
/// Bytes of their names. They are in the state, which is one record of the log at times.
pub const NAME_BYTES_MAX: usize = 4 << 20;
/// Streams of a subscription that are not finished. Closed ones with work need only memory.
pub const UNFINISHED_MAX: usize = 262_144;

/// The end of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tail {
    /// The incarnation.
    pub id: StreamId,
    /// Whether it is a fork.
    pub is_fork: bool,
    /// Where its own bytes begin: for a fork after those that it inherited.
    pub start: Offset,
    /// Where its retained bytes begin.
    pub earliest: Offset,
    /// Its end.
    pub tail: Offset,
    /// Whether it refuses appends.
    pub is_closed: bool,
    /// The commit time of the last record of a closed stream. That costs a read, so it is known only where it is needed: see
    /// [`State::needs_date`].
    pub written: Option<Millis>,
    /// Its offsets before restores.
    pub former: Box<[Former]>,
}

impl Tail {
    /// The cursor at an offset of this stream.
    pub fn cursor(&self, at: Offset) -> Cursor {
        Cursor::new(self, at)
    }

    /// Whether there are bytes after a position. Trimmed ones cannot be read.
    pub(crate) fn has_after(&self, position: Offset) -> bool {
        position.max(self.earliest) < self.tail
    }

    /// Whether it has retained bytes of its own.
    pub fn has_bytes(&self) -> bool {
        self.has_after(self.start)
    }

    fn lacks_date(&self) -> bool {
        self.is_closed && self.written.is_none() && self.has_bytes()
    }
}

impl From<&StreamInfo> for Tail {
    fn from(info: &StreamInfo) -> Tail {
        Tail {
            id: info.id,
            is_fork: info.fork.is_some(),
            start: info.fork.as_ref().map_or(info.tail.first(), |fork| fork.at),
            earliest: info.earliest,
            tail: info.tail,
            is_closed: info.closed,
            written: None,
            former: info.former.as_slice().into(),
        }
    }
}

/// The linked streams that exist. Finished ones of a pattern may be missing. The owner keeps this between decisions, enters
/// each change, and calls [`Tails::settle`] before a decision.
///
/// Invariant: the streams are read after the state that they are used with. So a cursor beyond a tail means that the stream lost
/// bytes in a restore.
#[derive(Debug, Clone, Default)]
pub struct Tails {
    all: BTreeMap<Arc<str>, Tail>,
    /// The streams that may have work.
    active: BTreeSet<Arc<str>>,
    /// Closed and processed streams of the pattern that still have a cursor.
    finished: BTreeSet<Arc<str>>,
    /// Streams that no longer exist and may have a cursor.
    gone: BTreeSet<Arc<str>>,
    open: usize,
    open_name_bytes: usize,
    name_bytes: usize,
    /// [`State::retired`] when `finished` was last compared with the cursors.
    retired: u64,
    /// Whether there were too many streams to keep any.
    has_overflowed: bool,
    /// Changes that are missing here have this commit time or a later one, in every group; `None` if that is not known.
    pub complete_before: Option<Millis>,
}

impl Tails {
    /// No streams yet: each one with a cursor counts as deleted until it is entered.
    pub fn of(state: &State) -> Tails {
        Tails { gone: state.cursors.iter().map(|(name, _)| name.clone()).collect(), ..Tails::default() }
    }

    /// Stands for more than [`UNFINISHED_MAX`] streams.
    pub fn overflowed() -> Tails {
        Tails { has_overflowed: true, ..Tails::default() }
    }

    /// A stream.
    pub fn get(&self, name: &str) -> Option<&Tail> {
        self.all.get(name)
    }

    /// All streams, in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Tail)> {
        self.all.iter()
    }

    /// The number of streams.
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// An estimate of the memory in use.
    pub fn memory_bytes(&self) -> usize {
        self.name_bytes + 176 * self.all.len()
    }

    /// Enters a stream that is new or has changed.
    pub fn insert(&mut self, name: Arc<str>, mut tail: Tail) {
        if let Some(before) = self.take(&name).filter(|before| before.id == tail.id && before.tail == tail.tail) {
            tail.written = tail.written.or(before.written);
        }
        self.name_bytes += name.len();
        if !tail.is_closed {
            self.open += 1;
            self.open_name_bytes += name.len();
        }
        self.gone.remove(&name);
        self.active.insert(name.clone());
        self.all.insert(name, tail);
    }

    /// Enters that a stream no longer exists.
    pub fn remove(&mut self, name: &str) {
        self.take(name);
        self.gone.insert(name.into());
    }

    /// Sets the streams without work aside, and drops those that left the state. The state is one that is in the log: its cursors
    /// never go back.
    pub fn settle(&mut self, state: &State) {
        let is_idle = |name: &&Arc<str>| {
            let tail = &self.all[*name];
            !state.has_work(name, tail) && !state.is_beyond(name, tail)
        };
        let idle: Vec<_> = self.active.iter().filter(is_idle).cloned().collect();
        let mut unneeded = Vec::new();
        for name in idle {
            self.active.remove(&name);
            if self.all[&name].is_closed && !state.is_explicit(&name) {
                match state.has_cursor(&name) {
                    true => drop(self.finished.insert(name)),
                    false => unneeded.push(name),
                }
            }
        }
        if std::mem::replace(&mut self.retired, state.retired) != state.retired {
            unneeded.extend(self.finished.iter().filter(|name| !state.has_cursor(name)).cloned());
        }
        for name in unneeded {
            self.take(&name);
        }
        self.gone.retain(|name| state.has_cursor(name));
    }

    /// The streams whose [`Tail::written`] the next decision needs. `will_retire` adds those for [`crate::Transition::retire`].
    pub fn undated(&self, state: &State, will_retire: bool) -> Vec<(Arc<str>, Tail)> {
        let streams = self.active().chain(self.finished().filter(|_| will_retire));
        let needed = streams.filter(|(name, tail)| tail.lacks_date() && (will_retire || state.needs_date(name, tail)));
        needed.map(|(name, tail)| (name.clone(), tail.clone())).collect()
    }

    pub(crate) fn get_key_value(&self, name: &str) -> Option<(&Arc<str>, &Tail)> {
        self.all.get_key_value(name)
    }

    pub(crate) fn active(&self) -> impl Iterator<Item = (&Arc<str>, &Tail)> {
        self.active.iter().map(|name| (name, &self.all[name]))
    }

    pub(crate) fn finished(&self) -> impl ExactSizeIterator<Item = (&Arc<str>, &Tail)> {
        self.finished.iter().map(|name| (name, &self.all[name]))
    }

    pub(crate) fn gone(&self) -> &BTreeSet<Arc<str>> {
        &self.gone
    }

    /// Checks the limits of a subscription.
    pub(crate) fn check_size(&self) -> Result<(), SubscriptionError> {
        if self.has_overflowed {
            Err(SubscriptionError::TooManyStreams(UNFINISHED_MAX))
        } else if self.open > LINKS_MAX {
            Err(SubscriptionError::TooManyStreams(LINKS_MAX))
        } else if self.open_name_bytes > NAME_BYTES_MAX {
            Err(SubscriptionError::NamesTooLong)
        } else {
            Ok(())
        }
    }

    fn take(&mut self, name: &str) -> Option<Tail> {
        let tail = self.all.remove(name)?;
        self.name_bytes -= name.len();
        if !tail.is_closed {
            self.open -= 1;
            self.open_name_bytes -= name.len();
        }
        self.active.remove(name);
        self.finished.remove(name);
        Some(tail)
    }
}

impl FromIterator<(Arc<str>, Tail)> for Tails {
    fn from_iter<I: IntoIterator<Item = (Arc<str>, Tail)>>(streams: I) -> Tails {
        let mut tails = Tails::default();
        streams.into_iter().for_each(|(name, tail)| tails.insert(name, tail));
        tails
    }
}
