//! Forks, on both sides: the group of the source grants and releases references; the group of the fork creates
//! the stream once the source has answered.
//!
//! Messages may arrive late, twice and in any order. The name and the id of a fork identify its reference, so a
//! repeated grant or release has no further effect. Released references are remembered for a while: a delayed
//! request must not take one again, because it would never be released.

use std::sync::Arc;

use ursula_common::limits::{FORK_DEPTH_MAX, FORKS_MAX};
use ursula_common::placement::slot_of;
use ursula_common::verb::{AcquireFork, Created, ForkLink, ForkPoint, ForkRef, Reply};
use ursula_common::{BucketName, Error, Former, InternalKind, Offset, SagaId, StreamId, StreamKey, StreamKind};

use crate::saga::{ForkSaga, Saga};
use crate::stream::{ForkId, ForkStart, Presence, Stream};
use crate::streams::FORK_BYTES;
use crate::{Effect, State, create, trim};

/// Largest number of released references to remember.
pub(crate) const RELEASED_MAX: usize = 8192;

impl State {
    /// Whether [`Op::BeginLevelFive`](ursula_common::verb::Op::BeginLevelFive) was applied.
    pub fn has_level_five(&self) -> bool {
        self.has_level_five
    }
}

/// From now on, new streams get a check, and an erasure by attributes also finds the sources that have ended.
pub(crate) fn begin_level_five(state: &mut State) -> Reply {
    state.has_level_five = true;
    Reply::Done
}

/// Grants a reference on the source of a fork.
pub(crate) fn acquire(state: &mut State, acquire: AcquireFork, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let ForkRef { source, fork, fork_id } = &acquire.fork_ref;
    let id = (fork.clone(), *fork_id);
    let source = &state.source_of(&id, source);
    state.expire_if_due(source, effects);
    let (released, now) = (was_released(state, &id), state.now);
    let stream = state.stream_mut(source).ok_or(Error::ForkSourceNotFound)?;
    if let Some(start) = stream.rare.as_ref().and_then(|rare| rare.forks.get(&id)) {
        return Ok(Reply::ForkAcquired(Box::new(point(stream, *start))));
    }
    match stream.presence {
        Presence::Live if !released => {}
        Presence::Live | Presence::Deleted => return Err(Error::ForkSourceGone),
        Presence::Expired => return Err(Error::ForkSourceNotFound),
    }
    if acquire.content_type.as_ref().is_some_and(|wanted| !wanted.same_media_type(&stream.content_type)) {
        return Err(Error::ForkContentTypeMismatch { expected: stream.content_type.clone() });
    }
    let start = start(stream, &acquire, stream.earliest(now))?;
    if depth(stream) >= FORK_DEPTH_MAX || stream.rare.as_ref().is_some_and(|rare| rare.forks.len() >= FORKS_MAX) {
        return Err(Error::TooManyForks);
    }
    stream.add_fork(id.clone(), start);
    let point = point(stream, start);
    state.streams.changed.bytes += FORK_BYTES;
    if source.name.is_soft_deleted() {
        state.kept.sources.insert(id, source.clone());
    }
    state.mark_changed(source);
    Ok(Reply::ForkAcquired(Box::new(point)))
}

/// Where the fork begins.
fn start(stream: &Stream, acquire: &AcquireFork, from: Offset) -> Result<ForkStart, Error> {
    let invalid = Error::ForkOffsetInvalid { tail: stream.show(stream.tail) };
    let anchor = acquire.anchor(stream.tail, stream.former()).ok_or(invalid)?;
    if anchor < from {
        return Err(Error::OffsetGone { earliest: stream.show(from), snapshot: None });
    }
    // Nothing follows the tail, where a fork without an offset begins.
    if acquire.sub_offset > 0 && (acquire.cut.is_none() || acquire.offset.is_none()) {
        return Err(Error::ForkSubOffsetInvalid);
    }
    let Some(cut) = acquire.cut else { return Ok(ForkStart { anchor, at: anchor, from }) };
    if cut.stream != stream.id || cut.at > stream.tail {
        // The leader computed the cut for a stream that was replaced since: it must compute the cut again.
        return Err(Error::Overloaded);
    }
    if cut.at < anchor { Err(Error::Malformed) } else { Ok(ForkStart { anchor, at: cut.at, from }) }
}

fn depth(stream: &Stream) -> u32 {
    stream.fork().map_or(0, |link| link.depth)
}

fn point(stream: &Stream, start: ForkStart) -> ForkPoint {
    ForkPoint {
        source_id: stream.id,
        anchor: start.anchor,
        at: start.at,
        content_type: stream.content_type.clone(),
        lifetime: stream.lifetime(),
        retention: stream.retention(),
        earliest: start.from,
        depth: depth(stream) + 1,
        former: stream.former().iter().map(|former| Former { id: StreamId(0), ..former.until(start.at) }).collect(),
        inherited: stream.lineage().until(start.at),
    }
}

/// Releases a reference, and the bytes that only this fork needed. The last release removes a hidden source.
pub(crate) fn release(state: &mut State, fork_ref: ForkRef, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let ForkRef { source, fork, fork_id } = fork_ref;
    let id = (fork, fork_id);
    let source = state.source_of(&id, &source);
    if let Some(floor) = state.stream(&source).filter(|stream| stream.has_fork(&id)).map(|stream| stream.floor()) {
        trim::change(state, &source, effects, |stream| stream.remove_fork(&id));

        let is_unneeded = |stream: &Stream| stream.presence != Presence::Live && !stream.has_forks();
        if state.stream(&source).is_some_and(|stream| stream.floor() > floor || is_unneeded(&stream)) {
            state.note_release(&source);
        }
    }
    state.kept.sources.remove(&id);
    if !was_released(state, &id) {
        Arc::make_mut(&mut state.released_forks).push_back(id);
        state.mark_group_changed();
    }
    if state.released_forks.len() > RELEASED_MAX {
        Arc::make_mut(&mut state.released_forks).pop_front();
    }
    if state.stream(&source).is_some_and(|stream| stream.presence != Presence::Live && !stream.has_forks()) {
        state.remove_stream(&source, effects);
    }
    Ok(Reply::Done)
}

/// Compares the ids first, because it looks at thousands of entries.
fn was_released(state: &State, id: &ForkId) -> bool {
    state.released_forks.iter().any(|other| other.1 == id.1 && (other == id || *other == anonymous(id)))
}

/// The fork without its name. The slot tells forks of different groups apart, whose ids can be equal.
pub(crate) fn anonymous((key, id): &ForkId) -> ForkId {
    let is_anonymous = key.name.kind() == StreamKind::Internal;
    let name = InternalKind::AnonymousFork.name(&slot_of(key).to_string()).ok().filter(|_| !is_anonymous);
    (name.map_or_else(|| key.clone(), |name| StreamKey { bucket: BucketName::default_bucket(), name }), *id)
}

/// Handles the answer of the source: creates the fork, or releases the reference.
pub(crate) fn on_source_reply(state: &mut State, id: SagaId, outcome: Result<Reply, Error>, effects: &mut Vec<Effect>) {
    let point = match outcome {
        Ok(Reply::ForkAcquired(point)) => Ok(*point),
        Ok(_) => return,
        Err(error) => Err(error),
    };
    let Some(Saga::Fork(saga)) = state.sagas.end(id) else { return };
    let outcome = point.and_then(|point| complete(state, &saga, point, effects));
    let exists = outcome.is_ok();
    finish(state, id, &saga, outcome, effects);
    // Entries before the first batch of maintenance let the others wait.
    if exists && state.works_in_batches() {
        finish_waiting(state, &saga.create.key, effects);
    }
}

/// Answers the client of an ended saga, and releases the reference unless a new fork has it.
fn finish(state: &mut State, id: SagaId, saga: &ForkSaga, outcome: Result<Reply, Error>, effects: &mut Vec<Effect>) {
    let Some(from) = &saga.create.fork else { return };
    if !matches!(outcome, Ok(Reply::Created(Created { new: true, .. }))) {
        // After an error too: a delayed copy of the request might still be granted.
        let fork_ref = ForkRef { source: from.source.clone(), fork: saga.create.key.clone(), fork_id: saga.id };
        state.send(Saga::Release(fork_ref), effects);
    }
    state.finish_saga(id, saga.caller, outcome, effects);
}

/// Answers the other requests that wait for the name of a fork, such as an attempt that has timed out. A late answer
/// of its source would otherwise create the fork again after a deletion.
fn finish_waiting(state: &mut State, key: &StreamKey, effects: &mut Vec<Effect>) {
    for (id, saga) in state.sagas.forks_named(key) {
        if let Some(outcome) = create::existing_reply(state, &saga.create, effects) {
            state.sagas.end(id);
            finish(state, id, &saga, outcome, effects);
        }
    }
}

/// Creates the fork, unless its name was taken while the source was asked.
fn complete(state: &mut State, saga: &ForkSaga, point: ForkPoint, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let ForkSaga { create, id, caller: _ } = saga;
    if state.writes_stopped {
        return Err(Error::WritesStopped);
    }
    if let Some(done) = create::existing_reply(state, create, effects) {
        return done;
    }
    create::check_quotas(state, create)?;
    let from = create.fork.as_ref().ok_or(Error::Malformed)?;
    if point.at > Offset::MAX || point.earliest > point.at {
        return Err(Error::Malformed);
    }
    let link = ForkLink {
        source: from.source.owner(),
        source_id: point.source_id,
        anchor: point.anchor,
        sub_offset: from.sub_offset,
        at: point.at,
        depth: point.depth,
    };
    let stream = create::forked_stream(state, *id, create, link, point);
    create::add(state, &create.key, stream, create.body.clone(), create.closed, effects).map(Reply::Created)
}
