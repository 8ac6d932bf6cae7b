//! Lets a host run the state on a thread that must not block. Commands and queries that name their streams run there once those are
//! loaded. Any other runs on a copy, on a thread that reads tables as it goes.

use std::io;
use std::sync::Arc;

use ursula_common::verb::{Lifetime, Op};
use ursula_common::{Millis, StreamKey};

use crate::streams::{Evicted, KnownStream, Reader, Reading};
use crate::{Command, State, View, entries};

/// What commands need before they are applied on a thread that must not block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Needs {
    /// They can be applied now.
    Nothing,
    /// These streams must be [loaded](State::loader).
    Streams(Vec<StreamKey>),
    /// They must be applied to a clone, on a thread that may block.
    Tables,
}

/// Reads streams from the tables of a state.
#[derive(Debug)]
pub struct Loader(Reader);

/// What a [`Loader`] has read.
#[derive(Debug)]
pub struct Loaded {
    version: Arc<()>,
    slots: Vec<(StreamKey, KnownStream)>,
}

impl Loader {
    /// Blocks.
    ///
    /// # Errors
    /// If a table cannot be read.
    pub fn load(self, keys: Vec<StreamKey>) -> io::Result<Loaded> {
        let slots = keys
            .into_iter()
            .map(|key| (self.0.stream(&key).map(Arc::new), key))
            .map(|(slot, key)| (key, slot))
            .collect();
        self.0.failure.check()?;
        Ok(Loaded { version: self.0.version, slots })
    }
}

impl State {
    /// From now on it breaks an invariant if this state reads tables. Its clones may read them.
    pub fn forbid_reads(&mut self) {
        self.streams.reader.reading.set(Reading::Forbidden);
    }

    /// Whether any stream may be in tables.
    pub fn needs_tables(&self) -> bool {
        self.streams.reader.tables().is_some()
    }

    /// What the commands of an entry need. The answer holds until the state is changed in another way.
    pub fn needs(&mut self, commands: &[Command]) -> Needs {
        if self.is_overfull() {
            return Needs::Tables;
        }
        let Some(tables) = self.streams.reader.tables().cloned() else { return Needs::Nothing };
        let now = commands.first().map_or(self.now, |first| first.at.max(self.now));
        let mut skew = self.skew;
        let mut missing = Vec::new();
        for Command { op, at, .. } in commands {
            if let Op::RecordClock(clock) = op {
                skew.record(now, *clock);
                continue;
            }
            let Some(key) = only_stream(op, skew.clock_time(now)).filter(|_| *at <= now) else { return Needs::Tables };
            match self.streams.in_memory(key) {
                // Its companions end with it.
                Some(Some(stream)) if stream.due(now, skew) => return Needs::Tables,
                Some(_) => {}
                None if tables.may_have(&entries::name_key(&key.bucket, key.name.as_str())) => {
                    missing.push(key.clone())
                }
                // Another thread may evict the filter before the command asks again.
                None => drop(self.streams.changed.set(key, None)),
            }
        }
        if missing.is_empty() { Needs::Nothing } else { Needs::Streams(missing) }
    }

    /// Runs a query that names its streams, without blocking.
    ///
    /// # Errors
    /// Some streams that must be [loaded](State::loader) first.
    pub fn attempt<T>(&self, query: impl FnOnce(&View<'_>) -> T) -> Result<T, Vec<StreamKey>> {
        let reader = &self.streams.reader;
        let before = reader.reading.replace(Reading::Noted);
        let result = query(&View(self));
        reader.reading.set(before);
        Some(reader.missed.take()).filter(|missed| !missed.is_empty()).map_or(Ok(result), Err)
    }

    /// Reads streams for [`State::remember`] on another thread.
    pub fn loader(&self) -> Loader {
        Loader(self.streams.reader.clone())
    }

    /// Caches loaded streams, unless a flush has come in between. They stay until the state is changed again.
    pub fn remember(&mut self, loaded: Loaded) -> Evicted {
        let is_current = Arc::ptr_eq(&loaded.version, &self.streams.reader.version);
        if is_current { self.streams.cache(loaded.slots) } else { Evicted::default() }
    }

    /// A copy for lists. It is cheaper than a clone.
    pub fn for_lists(&self) -> State {
        State {
            now: self.now,
            skew: self.skew,
            buckets: self.buckets.clone(),
            streams: self.streams.clone(),
            maintenance: self.maintenance.clone(),
            import: self.import.clone(),
            ..State::new(self.group, self.data_groups)
        }
    }
}

/// The stream of an op that looks at no other one, unless that stream has expired.
fn only_stream(op: &Op, clock: Millis) -> Option<&StreamKey> {
    match op {
        Op::Create(create) => {
            let is_over = match &create.lifetime {
                Lifetime::Forever | Lifetime::NoDefault => false,
                Lifetime::Ttl(seconds) => *seconds == 0,
                Lifetime::ExpiresAt { at, .. } => *at <= clock,
            };
            (!is_over && !create.key.name.is_companion()).then_some(&create.key)
        }
        // The record of a soft-deleted stream may not show that it has expired.
        Op::Touch(key) => Some(key).filter(|key| !key.name.is_soft_deleted()),
        Op::Append(_) | Op::PatchAttributes(_) | Op::ChangeTimer(_) | Op::Trim(_) => op.stream_key(),
        Op::FireTimer(fire) => Some(&fire.key),
        Op::ChangeRetention(op) => match &op.change.lifetime {
            Lifetime::ExpiresAt { at, .. } if *at <= clock => None,
            _ => Some(&op.stream.key),
        },
        _ => None,
    }
}
