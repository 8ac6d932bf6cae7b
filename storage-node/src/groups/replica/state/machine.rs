//! Applies entries to the state of a group. An entry is decided on the core if memory has its streams, otherwise on a copy of the state
//! on a thread that may read tables. Readers see none of an entry or all of it.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use tokio::time::sleep;
use tracing::{debug, error};
use ursula_common::verb::{EraseUnchanged, Op};
use ursula_common::{Error, Millis, Offset, StreamId, StreamKey};
use ursula_stream_core::{Answer, Command, Effect, Needs, State, StreamEvent};

use super::{GroupState, Phase};
use crate::disk::checkpoint::StateParts;
use crate::disk::record_index::{GroupIndex, LoggedEntry};
use crate::disk::tables::Tables;
use crate::replication::raft::StateMachine;
use crate::replication::transfer::Ranges;

/// Pause after a table has failed.
const FAILED_PAUSE: Duration = Duration::from_secs(1);
/// After this many failures in a row other replicas take over, also if the reason is no damage.
const FAILURES_MAX: u32 = 3;

/// An entry that was decided on a copy of the state.
pub(crate) struct Decided {
    streams: State,
    /// For each command: its answer, its effects, and the time of the state after it.
    results: std::vec::IntoIter<(Answer, Vec<Effect>, Millis)>,
}

/// A state from a checkpoint or a snapshot.
pub(crate) struct Decoded {
    streams: State,
    twin: Option<State>,
}

/// The streams that an entry has ended, each with the error for its tails.
type Ended = Vec<(StreamId, Error)>;

impl StateMachine for GroupState {
    type Prepared = Option<Decided>;
    type Decoded = Decoded;

    async fn prepare(this: &RefCell<Self>, commands: &[Command]) -> io::Result<Option<Decided>> {
        let needs = this.borrow_mut().streams.needs(commands);
        match needs {
            Needs::Nothing => Ok(None),
            _ => Box::pin(read_tables(this, commands)).await,
        }
    }

    fn apply(&mut self, commands: Vec<Command>, prepared: Option<Decided>, entry: Option<&LoggedEntry>) -> Vec<Answer> {
        self.applied = entry.map_or(self.applied + 1, |entry| entry.index);
        if let Some(changes) = &mut self.changes {
            changes.begin(self.applied, self.streams.now());
        }
        // A follower gets no requests, but the appends of clients wait for it, too.
        if commands.iter().any(|command| command.origin.is_some()) {
            self.demand.note();
        }
        let (streams, mut results) = prepared.map(|Decided { streams, results }| (streams, results)).unzip();
        streams.into_iter().for_each(|streams| self.replace_streams(streams));
        let (mut effects, mut ended) = (Vec::new(), Ended::new());
        let mut answers = Vec::with_capacity(commands.len());
        let ends_import =
            self.changes.is_some() && commands.iter().any(|command| matches!(command.op, Op::EndImport(_)));
        for command in commands {
            let appended_to = match &command.op {
                Op::Append(append) if self.changes.is_some() => Some(append.key.clone()),
                Op::ChangeTimer(change) if self.changes.is_some() => Some(change.key.clone()),
                Op::FireTimer(fire) if self.changes.is_some() => Some(fire.key.clone()),
                _ => None,
            };
            if let (Op::Erase(stream) | Op::EraseUnchanged(EraseUnchanged { stream, .. }), Some(changes)) =
                (&command.op, &mut self.changes)
            {
                changes.note_erasure(&stream.key);
            }
            let expected = self.twin.as_mut().map(|twin| {
                decide(twin, State::apply_checked, command.clone()).expect("invariant: a twin has no tables")
            });
            let (answer, time);
            match results.as_mut().and_then(Iterator::next) {
                Some(result) => (answer, effects, time) = result,
                None => {
                    answer = self.streams.apply(command, &mut effects).expect("invariant: a core reads no table");
                    time = self.streams.now();
                }
            }
            if let Some(expected) = expected {
                assert_eq!((answer.clone(), effects.clone(), time), expected, "invariant: tables change no result");
            }
            answers.push(answer);
            effects.drain(..).for_each(|effect| self.perform(effect, time, appended_to.as_ref(), entry, &mut ended));
        }
        // A stream that ended may have received its last bytes in this entry.
        self.send_changes();
        ended.into_iter().for_each(|(stream, error)| self.tails.end(stream, &error));
        if let Some(changes) = &mut self.changes {
            changes.finish(self.streams.now());
            // Imported streams are not among the changes. Readers from before must search for them.
            if ends_import {
                changes.restart();
            }
        }
        self.hot.borrow_mut().evict();
        self.publish_cluster();
        answers
    }

    fn freeze(this: &Rc<RefCell<Self>>) -> LocalBoxFuture<'static, io::Result<(StateParts, Option<Tables>)>> {
        if !this.borrow().tables().store().uses_files() {
            let streams = this.borrow().streams.clone();
            let parts: StateParts =
                Box::new(move |put| streams.read(|streams| streams.encode_chunks().try_for_each(|part| put(&part)))?);
            return Box::pin(async { Ok((parts, None)) });
        }
        let flushed = GroupState::flush(this);
        Box::pin(async {
            let (streams, _) = flushed.await?;
            let tables = Tables::of(&streams).clone();
            let parts: StateParts = Box::new(move |put| streams.encode_head().try_for_each(|part| put(&part)));
            Ok((parts, Some(tables)))
        })
    }

    fn decode(state: Bytes, tables: Tables) -> io::Result<Decoded> {
        let shared = tables.store().shared.clone();
        let streams = State::decode_onto(state, Arc::new(tables), shared.group_budget_bytes)?;
        let all = shared.sizes.has_twin.then(|| streams.read(|streams| streams.encode())).transpose()?;
        Ok(Decoded { streams, twin: all.map(|all| State::decode(all.into())).transpose().map_err(io::Error::other)? })
    }

    fn unoffloaded_ranges(state: &Decoded) -> Ranges {
        Box::new(state.streams.by_id().unoffloaded_ranges())
    }

    fn restore(&mut self, Decoded { streams, twin }: Decoded, places: GroupIndex) {
        self.replace_streams(streams);
        self.replace_bytes((self.phase != Phase::Removed).then_some(places));
        self.tails.end_all(&Error::Unavailable);
        (self.applied, self.twin) = (0, twin);
        if let Some(changes) = &mut self.changes {
            changes.restart();
        }
        self.publish_cluster();
    }
}

impl GroupState {
    fn replace_streams(&mut self, mut streams: State) {
        streams.forbid_reads();
        let old = std::mem::replace(&mut self.streams, streams);
        self.tables().store().shared.runtime.discard(old);
    }

    /// `time` is the commit time of the command.
    fn perform(
        &mut self,
        effect: Effect,
        time: Millis,
        appended_to: Option<&StreamKey>,
        entry: Option<&LoggedEntry>,
        ended: &mut Ended,
    ) {
        match effect {
            Effect::Appended { stream, at, bytes } => {
                if let Some(changes) = &mut self.changes {
                    changes.appended(stream, (at, Offset(at.0 + bytes.len() as u64)), appended_to, time);
                }
                self.appended(stream, at, time, bytes, entry);
            }
            Effect::Event { key, stream, event } => {
                if event == StreamEvent::Retention {
                    self.tails.note_lifetime(stream);
                }
                if let Some(changes) = &mut self.changes {
                    changes.happened(key, stream, event, time);
                }
            }
            Effect::Trimmed { stream, to } => self.hot.borrow_mut().trim(self.group, stream, to),
            Effect::Closed { stream } => self.tails.note_close(stream),
            Effect::Detached { stream } => ended.push((stream, Error::StreamGone)),
            Effect::Renamed { stream } => ended.push((stream, Error::StreamNotFound)),
            Effect::Removed { stream } => {
                self.removed(stream);
                ended.push((stream, Error::StreamNotFound));
            }
            Effect::Send(message) => self.outgoing.push(message),
            Effect::Finished { saga, outcome } => self.finished.push((saga, outcome)),
        }
    }
}

/// Prepares an entry that needs tables. A running replica tries until they can be read: skipping the entry would let replicas differ.
async fn read_tables(this: &RefCell<GroupState>, commands: &[Command]) -> io::Result<Option<Decided>> {
    for failures in 1.. {
        let result = try_tables(this, commands).await;
        let GroupState { phase, group, .. } = *this.borrow();
        this.borrow_mut().apply_failure = None;
        let error = match (result, phase) {
            (_, Phase::Removed) => break,
            (Err(error), Phase::Running) => error,
            (result, Phase::Starting | Phase::Running) => return result,
        };
        if failures == FAILURES_MAX {
            error!(%group, %error, "cannot apply an entry, because a table fails; retrying");
        }
        if failures >= FAILURES_MAX {
            this.borrow_mut().apply_failure = Some(error);
        }
        sleep(FAILED_PAUSE).await;
    }
    Err(io::Error::other("the replica was removed"))
}

async fn try_tables(this: &RefCell<GroupState>, commands: &[Command]) -> io::Result<Option<Decided>> {
    let background = this.borrow().background();
    let mut needs = this.borrow_mut().streams.needs(commands);
    if let Needs::Streams(keys) = needs {
        debug!(situation = "loads_for_entries", group = %background.group, "an entry waits for its streams");
        let loader = this.borrow().streams.loader();
        let loaded = background.read(move || loader.load(keys)).await?;
        this.borrow_mut().remember(loaded);
        needs = this.borrow_mut().streams.needs(commands);
    }
    if needs == Needs::Nothing {
        return Ok(None);
    }
    let deciding = this.borrow().deciding.clone();
    let _deciding = deciding.lock().await;
    let (mut streams, commands) = (this.borrow().streams.clone(), commands.to_vec());
    let decide_all = move || {
        streams.spill()?;
        let mut results = Vec::with_capacity(commands.len());
        for command in commands {
            results.push(decide(&mut streams, State::apply, command)?);
        }
        Ok(Some(Decided { streams, results: results.into_iter() }))
    };
    background.read(decide_all).await
}

fn decide(
    streams: &mut State,
    apply: fn(&mut State, Command, &mut Vec<Effect>) -> io::Result<Answer>,
    command: Command,
) -> io::Result<(Answer, Vec<Effect>, Millis)> {
    let mut effects = Vec::new();
    let answer = apply(streams, command, &mut effects)?;
    Ok((answer, effects, streams.now()))
}
