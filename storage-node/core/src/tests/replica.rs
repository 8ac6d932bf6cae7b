//! A state that keeps its streams in tables, driven as a host would: with almost no memory, with flushes that end some commands after
//! they began, and with restarts. Tests compare it with a state that has everything in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use ursula_common::{GroupId, Millis};

use super::dice::Dice;
use crate::{Answer, Changes, Command, Cursor, Effect, Needs, State, Tables, filter_key};

/// Each key with its value, and the time of the changes that have set it.
type Entries = BTreeMap<Vec<u8>, (Vec<u8>, Millis)>;

#[derive(Debug, Clone, Default)]
pub(super) struct ModelTables {
    pub(super) entries: Arc<Entries>,
    /// Removed keys that no merge has dropped yet.
    pub(super) tombstones: Arc<BTreeSet<Vec<u8>>>,
    pub(super) is_broken: bool,
}

struct ModelCursor {
    entries: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    tombstones: Vec<Vec<u8>>,
    at: usize,
    is_broken: bool,
}

fn result<T>(is_broken: bool, value: T) -> io::Result<T> {
    if is_broken { Err(io::Error::other("broken")) } else { Ok(value) }
}

impl Tables for ModelTables {
    fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn may_have(&self, key: &[u8]) -> bool {
        // With false positives.
        key.len().is_multiple_of(3) || self.entries.keys().any(|known| filter_key(known) == filter_key(key))
    }

    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        result(self.is_broken, self.entries.get(key).map(|(value, _)| value.clone()))
    }

    fn cursor(&self, prefix: &[u8], since: Millis) -> Box<dyn Cursor> {
        let entries = self.entries.range(prefix.to_vec()..).take_while(|(key, _)| key.starts_with(prefix));
        let entries =
            entries.filter(|(_, (_, time))| *time >= since).map(|(key, (value, _))| (key.clone(), Some(value.clone())));
        let tombstones = self.tombstones.range(prefix.to_vec()..).take_while(|key| key.starts_with(prefix));
        Box::new(ModelCursor {
            entries: entries.collect(),
            tombstones: tombstones.cloned().collect(),
            at: usize::MAX,
            is_broken: self.is_broken,
        })
    }

    fn with(&self, changes: Changes) -> io::Result<Arc<dyn Tables>> {
        assert!(changes.entries.is_sorted_by(|a, b| a.key < b.key));
        let mut entries = BTreeMap::clone(&self.entries);
        let is_merged = self.tombstones.len() > 4 * self.entries.len();
        let mut tombstones = if is_merged { BTreeSet::new() } else { BTreeSet::clone(&self.tombstones) };
        for change in changes.entries {
            match change.value {
                Some(_) => tombstones.remove(&change.key),
                None => tombstones.insert(change.key.clone()),
            };
            let before = match change.value {
                Some(value) => entries.insert(change.key, (value, changes.time)),
                None => entries.remove(&change.key),
            };
            assert_eq!(before.is_none(), change.is_new);
        }
        result(
            self.is_broken,
            Arc::new(ModelTables { entries: entries.into(), tombstones: tombstones.into(), is_broken: false }),
        )
    }

    fn emptied(&self) -> Arc<dyn Tables> {
        Arc::new(ModelTables::default())
    }
}

impl Cursor for ModelCursor {
    fn seek(&mut self, key: &[u8]) -> io::Result<()> {
        self.at = self.entries.partition_point(|(known, _)| **known < *key);
        result(self.is_broken, ())
    }

    fn advance(&mut self) -> io::Result<()> {
        self.at += 1;
        Ok(())
    }

    fn entry(&self) -> Option<(&[u8], &[u8])> {
        self.entries.get(self.at).and_then(|(key, value)| Some((&key[..], value.as_deref()?)))
    }

    fn stop_at_tombstones(&mut self) {
        self.entries.extend(self.tombstones.drain(..).map(|key| (key, None)));
        self.entries.sort();
    }

    fn tombstone(&self) -> Option<&[u8]> {
        self.entries.get(self.at).filter(|(_, value)| value.is_none()).map(|(key, _)| &key[..])
    }
}

/// The state after all its changes were flushed.
pub(super) fn flushed(state: &State) -> State {
    let tables = state.tables().expect("tables").with(state.changes().expect("changes")).expect("written");
    let mut flushed = state.clone();
    flushed.settle(state, tables);
    flushed
}

pub(super) fn entries(state: &State) -> ModelTables {
    let tables: &dyn std::any::Any = &**state.tables().expect("tables");
    tables.downcast_ref::<ModelTables>().expect("the model").clone()
}

pub(super) struct Replica {
    /// It must not read tables; its clones may.
    pub(super) state: State,
    /// The copy that is being flushed.
    flushing: Option<State>,
    budget_bytes: usize,
    dice: Dice,
}

impl Replica {
    pub(super) fn new(group: GroupId, data_groups: u32, seed: u64) -> Replica {
        let mut dice = Dice(!seed);
        let budget_bytes = dice.pick(&[0, 500, 1 << 20]);
        let mut state = State::new(group, data_groups).with_tables(Arc::new(ModelTables::default()), budget_bytes);
        state.forbid_reads();
        Replica { state, flushing: None, budget_bytes, dice }
    }

    /// Applies a command, and asserts that the result is that of `twin`, which has applied it.
    pub(super) fn follow(&mut self, command: Command, twin: &State, expected: (&Answer, &[Effect])) {
        let mut effects = Vec::new();
        assert_eq!((&self.apply(command.clone(), &mut effects), &effects[..]), expected, "{command:?}");
        assert!(
            twin.deadlines.first().is_none_or(|((at, _), _)| self.state.next_expiry().is_some_and(|own| own <= *at))
        );
        assert_eq!((self.state.offload_lag(), self.state.stats()), (twin.offload_lag(), twin.stats()));
        if let Some(key) = command.op.stream_key()
            && let Ok(info) = self.state.attempt(|state| state.info(key, command.at))
        {
            assert_eq!(info, twin.view().info(key, command.at));
        }
        match self.dice.below(100) {
            0..20 => self.flush(),
            20 => self.restart(twin),
            21..24 => self.compare(twin),
            24..28 => drop(self.state.drop_cache()),
            _ => {}
        }
    }

    fn apply(&mut self, command: Command, effects: &mut Vec<Effect>) -> Answer {
        let commands = std::slice::from_ref(&command);
        if let Needs::Streams(keys) = self.state.needs(commands) {
            let loaded = self.state.loader().load(keys).expect("loaded");
            self.state.remember(loaded);
        }
        if self.state.needs(commands) == Needs::Nothing {
            return self.state.apply(command, effects).expect("applied");
        }
        let mut copy = self.state.clone();
        copy.spill().expect("flushed");
        let answer = copy.apply_checked(command, effects).expect("applied");
        copy.forbid_reads();
        self.state = copy;
        answer
    }

    /// Begins a flush, or ends one.
    fn flush(&mut self) {
        let Some(copy) = self.flushing.take() else { return self.flushing = Some(self.state.clone()) };
        if self.state.has_tables_of(&copy) {
            self.state.settle(&copy, flushed(&copy).tables().expect("tables").clone());
        }
    }

    /// From a checkpoint with tables, or from one with all streams.
    fn restart(&mut self, twin: &State) {
        let stored = flushed(&self.state.clone());
        let (bytes, tables) = match self.dice.chance(70) {
            true => (stored.encode_head().collect::<Vec<_>>().concat(), entries(&stored)),
            false => (twin.view().encode(), ModelTables::default()),
        };
        self.state = State::decode_onto(bytes.into(), Arc::new(tables), self.budget_bytes).expect("decoded");
        self.state.forbid_reads();
    }

    fn compare(&self, twin: &State) {
        let state = self.state.clone();
        state.view().check();
        assert!(state.view().encode() == twin.view().encode(), "the same state");
        assert_eq!(state.view().plan_pack(10, 3), twin.view().plan_pack(10, 3));
        let ranges = |state: &State| state.by_id().unoffloaded_ranges().collect::<io::Result<Vec<_>>>().expect("read");
        assert_eq!(ranges(&state), ranges(twin));
        let (mut own, mut all) = (state.by_id(), twin.by_id());
        for id in (twin.next_stream.saturating_sub(20)..twin.next_stream).map(ursula_common::StreamId) {
            assert_eq!(own.get(id).expect("read"), all.get(id).expect("read"));
        }
        // Nothing is left of removed streams.
        let fresh = State::decode_onto(twin.view().encode().into(), Arc::new(ModelTables::default()), usize::MAX)
            .expect("decoded");
        let [own, fresh] = [state, fresh].map(|state| entries(&flushed(&state)).entries);
        assert!(
            own.iter().map(|(key, (value, _))| (key, value)).eq(fresh.iter().map(|(key, (value, _))| (key, value)))
        );
    }
}
