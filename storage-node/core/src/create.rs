//! Create: adds a new stream, or confirms that one with the same configuration exists. A fork starts here and
//! continues in `fork.rs`, once its source has answered.

use bytes::Bytes;
use ursula_common::verb::{Create, Created, ForkLink, ForkPoint, Lifetime, Reply, Retention};
use ursula_common::{Check, ClientOffset, ContentType, Error, Inherited, Lineage, Offset, StreamId, StreamKey};

use crate::saga::{ForkSaga, Saga};
use crate::state::Caller;
use crate::stream::{Life, Presence, Seconds, Stream};
use crate::{Answer, Effect, State, StreamEvent};

/// Creates a stream. For a fork, asks the source first.
pub(crate) fn create(state: &mut State, create: Create, caller: Caller, effects: &mut Vec<Effect>) -> Answer {
    if let Err(error) = check_companion(state, &create, effects) {
        return Answer::Done(Err(error));
    }
    if let Some(done) = existing_reply(state, &create, effects) {
        return Answer::Done(done);
    }
    if create.fork.is_some() {
        return start_fork(state, create, caller, effects);
    }
    if let Err(error) = check_quotas(state, &create) {
        return Answer::Done(Err(error));
    }
    let first = if create.numbered { state.first_offset() } else { Offset::ZERO };
    let Some(begin) = first.checked_add(create.trimmed_bytes) else { return Answer::Done(Err(Error::StreamFull)) };
    let id = state.new_stream_id();
    let default_ttl = default_ttl(state, &create);
    let mut stream = Stream::new(id, create.content_type.unwrap_or_default(), create.lifetime, state.now);
    if let Some(seconds) = default_ttl {
        stream.life = Life::DefaultTtl(Seconds::new(seconds));
    }
    stream.tail = begin;
    if create.numbered && state.has_level_five {
        stream.check = Check::new(state.group, id, state.now, 0);
    }
    stream.keep(begin, create.retention);
    stream.set_attributes(create.attributes);
    let earliest = stream.show(begin);
    let added = add(state, &create.key, stream, create.body, create.closed, effects);
    if begin > first {
        effects.extend(Effect::event(&create.key, id, StreamEvent::Trimmed(earliest)));
    }
    Answer::Done(added.map(Reply::Created))
}

/// The time to live that a new stream gets from its bucket.
fn default_ttl(state: &State, create: &Create) -> Option<u64> {
    let seconds = state.buckets.get(&create.key.bucket)?.settings.default_ttl.filter(|seconds| *seconds > 0)?;
    let applies = create.lifetime == Lifetime::Forever && create.fork.is_none() && create.key.name.kind().is_visible();
    applies.then_some(seconds.into())
}

/// An upload belongs to a live stream and must have a time to live, so that it ends by itself unless it is
/// published.
fn check_companion(state: &mut State, create: &Create, effects: &mut Vec<Effect>) -> Result<(), Error> {
    if !create.key.name.is_companion() {
        return Ok(());
    }
    if matches!(create.lifetime, Lifetime::Forever | Lifetime::NoDefault) || create.retention != Retention::default() {
        return Err(Error::Malformed);
    }
    state.live_stream(&create.key.owner(), effects).map(drop)
}

/// Whether this group may add the stream within the quotas of its bucket.
pub(crate) fn check_quotas(state: &State, create: &Create) -> Result<(), Error> {
    let bucket = state.buckets.get(&create.key.bucket).ok_or(Error::BucketNotFound)?;
    bucket.shares.check_new(state.counting, &create.key.name, create.body.len())
}

/// The reply if the name is taken; `None` if it is free.
pub(crate) fn existing_reply(
    state: &mut State,
    create: &Create,
    effects: &mut Vec<Effect>,
) -> Option<Result<Reply, Error>> {
    if !state.buckets.contains_key(&create.key.bucket) {
        return Some(Err(Error::BucketNotFound));
    }
    state.expire_if_due(&create.key, effects);
    let stream = state.stream(&create.key)?;
    let (tail, closed) = (stream.show(stream.tail), stream.closed);
    let is_trimmed_enough = stream.earliest(state.now).bytes() >= create.trimmed_bytes;
    let is_same = is_trimmed_enough && same_configuration(&stream, create, default_ttl(state, create));
    if stream.presence == Presence::Live && is_same {
        Some(Ok(Reply::Created(stream.created_reply(false))))
    } else {
        Some(Err(Error::StreamExists { tail, closed }))
    }
}

/// Whether a request matches the existing stream. A fork that names no type, lifetime or retention matches what
/// it inherited.
fn same_configuration(stream: &Stream, create: &Create, default_ttl: Option<u64>) -> bool {
    let same_fork = match (stream.fork(), &create.fork) {
        (None, None) => true,
        (Some(link), Some(wanted)) => {
            (link.source == wanted.source || link.source.soft_deleted(link.source_id) == wanted.source)
                && wanted.offset.is_none_or(|offset| stream.resolve(offset) == link.anchor)
                && wanted.sub_offset == link.sub_offset
        }
        _ => false,
    };
    let same_type = match &create.content_type {
        None if create.fork.is_some() => true,
        None => stream.content_type.same_media_type(&ContentType::default()),
        Some(wanted) => stream.content_type.same_media_type(wanted),
    };
    let is_fork = create.fork.is_some();
    let same_lifetime = is_fork && create.lifetime == Lifetime::Forever
        || stream.has_lifetime(&create.lifetime)
        || default_ttl.is_some_and(|seconds| stream.has_lifetime(&Lifetime::Ttl(seconds)));

    // A program that creates its streams at each start must go on when an operator has changed their limits.
    let is_changed = stream.has_changed_retention();
    let Retention { max_age, max_bytes, .. } = if is_changed { stream.retention() } else { create.retention };
    let wanted = Retention { max_age, max_bytes, ..create.retention };
    let same_retention = is_fork && create.retention == Retention::default() || stream.retention() == wanted;

    same_fork && same_type && (same_lifetime || is_changed) && same_retention && stream.closed == create.closed
}

fn start_fork(state: &mut State, create: Create, caller: Caller, effects: &mut Vec<Effect>) -> Answer {
    if !state.sagas.has_room(create.body.len()) {
        return Answer::Done(Err(Error::Overloaded));
    }
    let id = state.new_stream_id();
    Answer::Pending(state.send(Saga::Fork(Box::new(ForkSaga { create, id, caller })), effects))
}

/// The stream of a fork, once its source has answered.
pub(crate) fn forked_stream(state: &State, id: StreamId, create: &Create, link: ForkLink, point: ForkPoint) -> Stream {
    let content_type = create.content_type.clone().unwrap_or(point.content_type);
    let lifetime = if create.lifetime == Lifetime::Forever { point.lifetime } else { create.lifetime.clone() };
    let has_own = create.retention != Retention::default();
    let mut stream = Stream::new(id, content_type, lifetime, Default::default());
    stream.tail = link.at;
    stream.keep(point.earliest, if has_own { create.retention } else { point.retention });
    // The group of the source can have the rule earlier. Without a check, own offsets would sort before inherited ones.
    if (create.numbered && state.has_level_five) || !point.inherited.is_empty() {
        let check = Check::new(state.group, id, state.now, link.depth);
        let unchecked = Inherited { end: link.at.bytes(), check: Check::NONE };
        let inherited = if point.inherited.is_empty() { vec![unchecked] } else { point.inherited };
        stream.set_lineage(Lineage::new(check, inherited));
    }
    stream.rare_mut().fork = Some(Box::new(link));
    stream.set_former(point.former.into());
    stream.set_attributes(create.attributes.clone());
    stream
}

/// Adds a new stream with its first content.
pub(crate) fn add(
    state: &mut State,
    key: &StreamKey,
    mut stream: Stream,
    body: Bytes,
    closed: bool,
    effects: &mut Vec<Effect>,
) -> Result<Created, Error> {
    let at = stream.tail;
    let tail = at.checked_add(body.len() as u64).ok_or(Error::StreamFull)?;
    let id = stream.id;
    (stream.tail, stream.closed, stream.touched) = (tail, closed, state.now);
    stream.created = state.last_stamp.advance(state.now);
    stream.appended = stream.created;
    if let Some(retained) = stream.retained_mut().filter(|retained| retained.earliest < tail) {
        // The age of inherited records counts from the creation of the fork.
        retained.appended(retained.earliest, tail, state.now);
    }
    let created = stream.created_reply(true);
    effects.extend(Effect::event(key, id, StreamEvent::Created(stream.show(at))));
    state.insert(key, stream);
    if !body.is_empty() {
        effects.push(Effect::Appended { stream: id, at, bytes: body });
    }
    if closed {
        effects.extend(Effect::event(key, id, StreamEvent::Closed(created.end())));
        effects.push(Effect::Closed { stream: id });
    }
    Ok(created)
}

impl Stream {
    /// The reply to a create or an undelete.
    pub(crate) fn created_reply(&self, new: bool) -> Created {
        let ClientOffset { at: tail, check } = self.show(self.tail);
        Created { new, tail, check, closed: self.closed, content_type: self.content_type.clone() }
    }
}
