//! The replicated part of purges, which remove the data of erased and deleted streams from files and objects. The meta group
//! numbers requests and purges; each other group remembers how far it has come. Must not store the name of a stream. See
//! `docs/adr/0045-purges-know-no-names.md`.

use std::sync::Arc;

use ursula_common::verb::{MarkErasure, PurgeStep, Reply, StoreReport};
use ursula_common::{Error, FeatureLevel, Fingerprints, GroupId, Millis, SagaId};

use crate::saga::Saga;
use crate::stream::{ForkId, Stream};
use crate::{GarbageIndex, State, fork, garbage, maintenance};

/// The most ranges of held requests. Beyond that, the last one grows.
const HELD_RANGES_MAX: usize = 1024;

/// The purges of a cluster. Requests and purges are numbered by their times, made unique.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Purges {
    /// The highest number so far.
    pub last: Millis,
    /// The last purge that has ended, or the time at which the cluster got its feature level; 0 before that.
    pub done: Millis,
    /// The purge that is running.
    pub running: Option<Purge>,
    /// Requests for the next one.
    pub waiting: Requests,
    /// Requests whose purges have ended, but have postponed a damaged object.
    pub held: Requests,
    /// Whether a purge has found that the object store keeps versions of deleted objects.
    pub store_keeps_versions: bool,
}

/// The names that requests want to erase; `None` stands for all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ErasedNames {
    pub(crate) running: Option<Fingerprints>,
    pub(crate) waiting: Option<Fingerprints>,
}

/// One purge. It covers all requests with lower numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Purge {
    /// Its number.
    pub number: Millis,
    /// The requests that it serves. A purge without any leaves the object store to garbage collection.
    pub requests: Requests,
}

/// Some requests for a purge.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Requests {
    /// How many they are.
    pub count: u64,
    /// The number of the first one.
    pub oldest: Millis,
}

/// How far a group has come in the last purge that it knows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GroupPurge {
    /// The purge whose mark was applied.
    pub number: Millis,
    /// What remains to be done in the object store.
    pub store: StorePurge,
}

/// What a group still has to do in the object store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum StorePurge {
    /// Replace the objects with removed data.
    Rewrite,
    /// Delete the objects that were replaced up to this time, and orphans.
    Delete(Millis),
    /// Nothing.
    #[default]
    Done,
}

impl Requests {
    fn followed_by(self, later: Requests) -> Requests {
        Requests { count: self.count + later.count, oldest: if self.count == 0 { later.oldest } else { self.oldest } }
    }
}

impl Purges {
    /// The requests that are not done.
    pub fn pending(&self) -> Requests {
        let running = self.running.map(|purge| purge.requests).unwrap_or_default();
        self.held.followed_by(running).followed_by(self.waiting)
    }

    fn next_number(&mut self, now: Millis) -> Millis {
        self.last = now.max(Millis(self.last.0 + 1));
        self.last
    }
}

impl State {
    /// The purges of the cluster; only the meta group knows them.
    pub fn purges(&self) -> Purges {
        self.purges
    }

    /// Whether the request with this number is done.
    pub fn is_purged(&self, request: Millis) -> bool {
        let is_held = self.held_requests.iter().any(|(first, last)| (*first..=*last).contains(&request));
        request <= self.purges.done && !is_held
    }

    /// The names that the running purge erases from the object store; `None` for all.
    pub fn erased_names(&self) -> Option<&Fingerprints> {
        self.erased_names.running.as_ref()
    }

    /// How far this group has come.
    pub fn purge(&self) -> GroupPurge {
        self.purge
    }

    /// The last saga so far.
    pub fn last_saga(&self) -> SagaId {
        SagaId(self.sagas.last)
    }

    /// Whether a fork is still being created or released by a saga up to this one. Such sagas have names of streams.
    pub fn has_fork_sagas(&self, last: SagaId) -> bool {
        self.sagas.running.range(..=last).any(|(_, saga)| matches!(saga, Saga::Fork(_) | Saga::Release(_)))
    }

    /// Drops everything from the metadata of a pack that names forks: it would keep their names for as long as the object
    /// exists. A restore finds the forks of a source through their own links, and continues no saga.
    pub(crate) fn drop_fork_names(&mut self) {
        self.released_forks = Arc::default();
        self.sagas.running.retain(|_, saga| matches!(saga, Saga::Bucket(_) | Saga::Collect(_)));
        let sources = self.all_streams().filter(|(_, stream)| stream.has_forks()).map(|(key, _)| key);
        for key in sources.collect::<Vec<_>>() {
            let Some(forks) = self.stream_mut(&key).map(|stream| &mut stream.rare_mut().forks) else { continue };
            *forks = forks.iter().map(|(id, start)| (fork::anonymous(id), *start)).collect();
        }
    }

    /// Whether [`State::drop_fork_names`] would drop anything.
    pub(crate) fn has_fork_names(&self) -> bool {
        let is_named = |id: &ForkId| fork::anonymous(id) != *id;
        let has_names = |stream: &Stream| stream.forks().any(is_named);
        !self.released_forks.is_empty()
            || self.has_fork_sagas(self.last_saga())
            || self.all_streams().any(|(_, stream)| has_names(&stream))
    }
}

/// Starts the time between regular purges, once all nodes can take part (meta group).
pub(crate) fn enable(state: &mut State, level: FeatureLevel) {
    if level > FeatureLevel::NONE && state.purges.done == Millis(0) {
        state.purges.done = state.purges.next_number(state.now);
    }
}

/// Adds a request for some names, or for all (meta group).
pub(crate) fn request(state: &mut State, erased: Option<Fingerprints>) -> Reply {
    let is_first = state.purges.waiting.count == 0;
    match (&mut state.erased_names.waiting, erased) {
        (Some(names), Some(more)) => names.extend(more.iter()),
        (names, erased) => *names = erased.filter(|erased| is_first && *erased != Fingerprints::default()),
    }

    let number = state.purges.next_number(state.now);
    state.purges.waiting = state.purges.waiting.followed_by(Requests { count: 1, oldest: number });
    Reply::PurgeRequested(number)
}

/// Records progress.
pub(crate) fn step(state: &mut State, step: PurgeStep) -> Result<Reply, Error> {
    if (state.group == GroupId::META) != matches!(step, PurgeStep::Begin | PurgeStep::End(_) | PurgeStep::EndWith(..)) {
        return Err(Error::Malformed);
    }
    let (now, purges, own) = (state.now, &mut state.purges, &mut state.purge);
    match step {
        PurgeStep::Begin if purges.running.is_none() => {
            let requests = std::mem::take(&mut purges.waiting);
            purges.running = Some(Purge { number: purges.next_number(now), requests });
            state.erased_names.running = state.erased_names.waiting.take();

            // This purge tries the postponed objects again, and has no names of its own.
            if requests.count == 0 && purges.held.count > 0 {
                state.erased_names.running = Some(Fingerprints::from_iter([garbage::doubtful()]));
            }
        }
        PurgeStep::End(number) => end(state, number, StoreReport::default()),
        PurgeStep::EndWith(number, report) => end(state, number, report),
        PurgeStep::Mark(number) => mark(state, number, None),
        PurgeStep::MarkWithStore(number) => mark(state, number, Some(Fingerprints::everything())),
        PurgeStep::Rewritten(number) if *own == (GroupPurge { number, store: StorePurge::Rewrite }) => {
            own.store = StorePurge::Delete(now);
            state.garbage_index_mut().into_iter().for_each(GarbageIndex::end_purge);
        }
        PurgeStep::Deleted(number) if number == own.number && own.store != StorePurge::Rewrite => {
            own.store = StorePurge::Done;
        }
        PurgeStep::Begin | PurgeStep::Rewritten(_) | PurgeStep::Deleted(_) => {}
    }
    Ok(Reply::Done)
}

/// Ends the running purge, if it has this number.
fn end(state: &mut State, number: Millis, report: StoreReport) {
    let Some(purge) = state.purges.running.take_if(|purge| purge.number == number) else { return };

    if report.postponed_by == Millis(0) {
        state.purges.held = Requests::default();
        state.held_requests = Arc::default();
    } else if report.postponed_by == number && purge.requests.count > 0 {
        hold(state, purge);
    }

    state.purges.done = number;
    state.purges.store_keeps_versions |= report.keeps_versions;
    state.erased_names.running = None;
}

/// Keeps the requests of a purge pending until no object is postponed.
fn hold(state: &mut State, purge: Purge) {
    state.purges.held = state.purges.held.followed_by(purge.requests);

    let ranges = Arc::make_mut(&mut state.held_requests);
    let is_full = ranges.len() >= HELD_RANGES_MAX;
    match ranges.last_mut().filter(|(_, last)| is_full || *last == state.purges.done) {
        Some((_, last)) => *last = purge.number,
        None => ranges.push((purge.requests.oldest, purge.number)),
    }
}

/// Marks the log for a purge that erases some names from the object store.
pub(crate) fn mark_erasure(state: &mut State, MarkErasure { purge, erased }: MarkErasure) -> Reply {
    state.begun_garbage_index();
    mark(state, purge, Some(erased));
    Reply::Done
}

/// Without names, the purge leaves the object store to garbage collection.
fn mark(state: &mut State, number: Millis, erased: Option<Fingerprints>) {
    if number <= state.purge.number {
        return;
    }

    let has_objects = erased.is_some() && state.packs.is_some();
    state.purge = GroupPurge { number, store: if has_objects { StorePurge::Rewrite } else { StorePurge::Done } };
    if let Some((index, erased)) = state.garbage_index_mut().zip(erased) {
        index.erased.extend(erased.iter());
    }

    Arc::make_mut(&mut state.released_forks).iter_mut().for_each(|id| *id = fork::anonymous(id));
    maintenance::forget_removed_names(state);
}
