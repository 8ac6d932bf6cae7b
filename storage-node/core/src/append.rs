//! Append and close. The protocol defines the order of the checks. Nothing changes unless all of them pass.

use ursula_common::limits::{PRODUCER_IDLE, PRODUCERS_MAX};
use ursula_common::verb::{Append, Appended, ClusterQuota, Producer, Reply};
use ursula_common::{ClientOffset, Error, Millis, Offset};

use crate::retained::Retained;
use crate::state::Bucket;
use crate::stream::{ProducerState, RareState, Stream};
use crate::streams::PRODUCER_BYTES;
use crate::{Effect, State, StreamEvent, producers, timer, trim};

/// Where an append comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Author {
    Client,
    /// It has paid its quota when it was set, and its append is no sign of a living writer.
    Timer,
}

/// Appends, closes, or both.
#[inline]
pub(crate) fn append(
    state: &mut State,
    append: Append,
    author: Author,
    effects: &mut Vec<Effect>,
) -> Result<Reply, Error> {
    try_append(state, append, author, true, effects)
}

/// Usually the stream is among the changed ones, nothing has expired, and one lookup is enough. Otherwise the first attempt sees to
/// that, and makes a second one.
fn try_append(
    state: &mut State,
    append: Append,
    author: Author,
    is_first: bool,
    effects: &mut Vec<Effect>,
) -> Result<Reply, Error> {
    let (now, skew, evicts, counting) = (state.now, state.skew, state.evicts_producers, state.counting);
    let Bucket { shares, usage, .. } = state.buckets.find_mut(&append.key.bucket).ok_or(Error::BucketNotFound)?;
    let stream = state.streams.live(&append.key);
    if is_first && stream.as_ref().map_or(true, |stream| stream.due(now, skew) || stream.has_expired_records(now)) {
        state.expire_if_due(&append.key, effects);
        return try_append(state, append, author, false, effects);
    }
    let stream = stream?;
    let (tail, slot) = match check(stream, &append, now, evicts)? {
        Checked::Known(known) => return Ok(Reply::Appended(known)),
        Checked::New(tail, slot) => (tail, slot),
    };
    let (at, bytes) = (stream.tail, append.body.len() as u64);
    if shares.bytes.is_some() && counting.counts(ClusterQuota::Bytes, &append.key.name) {
        if author == Author::Client && shares.lacks(ClusterQuota::Bytes, bytes) {
            return Err(Error::QuotaPending);
        }
        shares.add_bytes(bytes);
    }
    usage.add_bytes(&state.maintenance, &append.key, bytes);

    (stream.tail, stream.touched) = (tail, now);
    let is_retained = tail > at && stream.retained().is_some_and(Retained::has_limits);
    if let Some(packs) = &mut state.packs {
        packs.mark_changed(&append.key, stream, bytes);
    }
    let stamp_before = stream.appended;
    if bytes > 0 {
        stream.appended = state.last_stamp.advance(now);
    }
    if let Some(timers) = stream.timers_mut().filter(|_| author == Author::Client) {
        timers.postpone(now);
    }
    let producer = append.producer.as_ref().map(|producer| (producer.epoch, producer.seq));
    let check = stream.show(tail).check;
    let mut added_bytes = 0;
    if let (Some(slot), Some(producer)) = (slot, &append.producer) {
        if !matches!(slot, ProducerSlot::Replace(_)) {
            added_bytes = PRODUCER_BYTES + producer.id.len();
        }
        commit_producer(stream.rare_mut(), slot, producer, now);
    }
    if !append.body.is_empty() {
        if append.stream_seq.is_some() {
            stream.rare_mut().stream_seq = append.stream_seq;
        }
        effects.push(Effect::Appended { stream: stream.id, at, bytes: append.body });
    }
    if append.close {
        stream.closed = true;
        if append.producer.is_some() {
            stream.rare_mut().closed_by = append.producer;
        }
        let id = stream.id;
        effects.extend(Effect::event(&append.key, id, StreamEvent::Closed(stream.show(tail))));
        effects.push(Effect::Closed { stream: id });
        timer::cancel_all(state, &append.key);
    }
    state.streams.changed.bytes += added_bytes;
    if bytes > 0 {
        state.streams.post_append(&append.key, stamp_before, state.last_stamp);
    }
    if is_retained {
        trim::apply_retention(state, &append.key, at, effects);
    }
    Ok(Reply::Appended(Appended { tail, check, closed: append.close, duplicate: false, producer }))
}

/// What a valid append means.
enum Checked {
    /// It changes nothing: the stream has it already.
    Known(Appended),
    /// The stream ends here afterwards, and the state of the producer goes there.
    New(Offset, Option<ProducerSlot>),
}

/// Decides an append without a change.
fn check(stream: &Stream, append: &Append, now: Millis, evicts: bool) -> Result<Checked, Error> {
    if stream.closed {
        return on_closed(stream, append).map(Checked::Known);
    }
    check_content_type(stream, append)?;
    let slot = match &append.producer {
        Some(producer) => match check_producer(stream, producer, now, evicts)? {
            ProducerCheck::Duplicate(known) => return Ok(Checked::Known(duplicate(stream, Some(known)))),
            ProducerCheck::Accept(slot) => Some(slot),
        },
        None => None,
    };
    check_stream_seq(stream, append)?;
    check_expected_offset(stream, append)?;
    let tail = stream.tail.checked_add(append.body.len() as u64).ok_or(Error::StreamFull)?;
    Ok(Checked::New(tail, slot))
}

/// Whether an append would change its stream.
pub(crate) fn is_new(state: &State, append: &Append) -> bool {
    let stream = state.stream(&append.key).filter(|stream| stream.is_live(state.now, state.skew));
    let checked = stream.map(|stream| check(&stream, append, state.now, state.evicts_producers));
    matches!(checked, Some(Ok(Checked::New(..))))
}

/// A closed stream accepts only a repetition of the request that closed it.
fn on_closed(stream: &Stream, append: &Append) -> Result<Appended, Error> {
    let closed_by = stream.rare.as_ref().and_then(|rare| rare.closed_by.as_ref());
    match &append.producer {
        // The closing append was the last accepted one, so its sequence number is the highest of its producer.
        Some(producer) if Some(producer) == closed_by => Ok(duplicate(stream, Some((producer.epoch, producer.seq)))),
        None if append.body.is_empty() => Ok(duplicate(stream, None)),
        _ => Err(Error::StreamClosed { tail: stream.show(stream.tail), producer: last_accepted(stream, append) }),
    }
}

/// The epoch and the last sequence number of the producer of an append.
fn last_accepted(stream: &Stream, append: &Append) -> Option<(u64, u64)> {
    last_of_producer(stream, &append.producer.as_ref()?.id)
}

/// The epoch and the last sequence number of a producer.
pub(crate) fn last_of_producer(stream: &Stream, id: &str) -> Option<(u64, u64)> {
    let producers = &stream.rare.as_ref()?.producers;
    let known = &producers[producers.binary_search_by(|known| (*known.id).cmp(id)).ok()?];
    Some((known.epoch, known.seq))
}

fn duplicate(stream: &Stream, producer: Option<(u64, u64)>) -> Appended {
    Appended {
        tail: stream.tail,
        check: stream.show(stream.tail).check,
        closed: stream.closed,
        duplicate: true,
        producer,
    }
}

fn check_content_type(stream: &Stream, append: &Append) -> Result<(), Error> {
    let same = append.content_type.as_ref().is_some_and(|given| given.same_media_type(&stream.content_type));
    if same || append.body.is_empty() {
        Ok(())
    } else {
        Err(Error::ContentTypeMismatch { expected: stream.content_type.clone() })
    }
}

/// What the epoch and the sequence number of a producer mean.
enum ProducerCheck {
    /// The append was accepted before. Holds the epoch and the highest sequence number of the producer.
    Duplicate((u64, u64)),
    /// The append is the next one.
    Accept(ProducerSlot),
}

/// Where the new state of the producer goes in the sorted list.
enum ProducerSlot {
    /// Replaces the old state at this index.
    Replace(usize),
    /// Goes to this index.
    Insert(usize),
    /// Goes to its place in the order, after an eviction if one is due.
    InsertAfterEviction,
    /// Goes to its place in the order, and the idle producer at this index is forgotten.
    ReplaceIdle(usize),
}

fn check_producer(stream: &Stream, producer: &Producer, now: Millis, evicts: bool) -> Result<ProducerCheck, Error> {
    let producers = stream.rare.as_ref().map_or(&[][..], |rare| &rare.producers);
    let gap = |expected| Err(Error::ProducerGap { expected, received: producer.seq });
    match producers.binary_search_by(|known| known.id.cmp(&producer.id)) {
        // The stream may have forgotten this producer. With a stale epoch, the producer continues in a new one;
        // with a gap, it would wait for an append that was accepted long ago.
        Err(_) if producer.seq != 0 && evicts && producers::may_have_forgotten(producers) => {
            Err(Error::StaleEpoch { current: producer.epoch })
        }
        Err(_) if producer.seq != 0 => gap(0),
        Err(_) if evicts => Ok(ProducerCheck::Accept(ProducerSlot::InsertAfterEviction)),
        Err(place) => new_producer(producers, place, now).map(ProducerCheck::Accept),
        Ok(place) => {
            let known = &producers[place];
            if producer.epoch < known.epoch {
                Err(Error::StaleEpoch { current: known.epoch })
            } else if producer.epoch > known.epoch {
                if producer.seq == 0 {
                    Ok(ProducerCheck::Accept(ProducerSlot::Replace(place)))
                } else {
                    Err(Error::EpochStart)
                }
            } else if producer.seq <= known.seq {
                Ok(ProducerCheck::Duplicate((known.epoch, known.seq)))
            } else if producer.seq - known.seq == 1 {
                Ok(ProducerCheck::Accept(ProducerSlot::Replace(place)))
            } else {
                gap(known.seq + 1)
            }
        }
    }
}

fn new_producer(producers: &[ProducerState], place: usize, now: Millis) -> Result<ProducerSlot, Error> {
    if producers.len() < PRODUCERS_MAX {
        return Ok(ProducerSlot::Insert(place));
    }
    let oldest = producers.iter().enumerate().min_by_key(|(_, known)| known.at);
    match oldest {
        Some((index, known)) if now.since(known.at) > PRODUCER_IDLE => Ok(ProducerSlot::ReplaceIdle(index)),
        _ => Err(Error::TooManyProducers),
    }
}

fn commit_producer(rare: &mut RareState, place: ProducerSlot, producer: &Producer, now: Millis) {
    let Producer { ref id, epoch, seq } = *producer;
    let producers = &mut rare.producers;
    let sorted_place = |producers: &[ProducerState]| producers.partition_point(|known| known.id < *id);

    let index = match place {
        // It keeps its id, because freeing that would touch memory that has left the cache.
        ProducerSlot::Replace(index) => {
            let known = &mut producers[index];
            (known.epoch, known.seq, known.at) = (epoch, seq, now);
            return;
        }
        ProducerSlot::Insert(index) => index,
        ProducerSlot::InsertAfterEviction => {
            producers::evict(producers, now);
            sorted_place(producers)
        }
        ProducerSlot::ReplaceIdle(index) => {
            producers.remove(index);
            sorted_place(producers)
        }
    };

    if producers.is_empty() {
        producers.reserve_exact(1);
    }
    producers.insert(index, ProducerState { id: id.clone(), epoch, seq, at: now });
}

fn check_expected_offset(stream: &Stream, append: &Append) -> Result<(), Error> {
    let Some(at) = append.expected_offset else { return Ok(()) };
    let is_own = stream.lineage().accepts(ClientOffset { at, check: append.expected_check });

    match is_own && stream.resolve(at) == stream.tail {
        true => Ok(()),
        false => Err(Error::OffsetMismatch { tail: stream.show(stream.tail) }),
    }
}

/// A close without a body does not take part in the order of `Stream-Seq`.
fn check_stream_seq(stream: &Stream, append: &Append) -> Result<(), Error> {
    let last = stream.rare.as_ref().and_then(|rare| rare.stream_seq.as_ref());
    match (&append.stream_seq, last) {
        (Some(seq), Some(last)) if !append.body.is_empty() && seq.as_bytes() <= last.as_bytes() => {
            Err(Error::StreamSeqConflict { tail: stream.show(stream.tail) })
        }
        _ => Ok(()),
    }
}
