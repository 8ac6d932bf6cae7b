//! The tails of a group: gateways that get the new bytes of a stream when they are applied. Never waits for a gateway or a
//! disk.
//!
//! A tail that stays here has been sent its whole stream. If that is not possible, the tail ends, and its gateway continues
//! at its own speed.

mod outbox;
mod tail;

use std::collections::{BTreeSet, HashMap};

use foldhash::fast::FixedState;
use ursula_common::{Error, Offset, StreamId, StreamKey};

pub(crate) use outbox::Outbox;
pub(crate) use tail::{Source, StreamEnd, Tail, TailGuard};

/// The tails of a group, by stream.
#[derive(Debug, Default)]
pub(crate) struct Tails {
    streams: HashMap<StreamId, TailedStream, FixedState>,
    /// Streams of `streams` whose time to live is renewed by readers.
    sliding: BTreeSet<StreamId>,
    /// Streams of `streams` that the current entry has changed.
    changed: Vec<StreamId>,
}

/// A stream with at least one tail.
#[derive(Debug)]
struct TailedStream {
    key: StreamKey,
    end: StreamEnd,
    tails: Vec<Tail>,
}

impl Tails {
    /// Adds a tail that is at the end of its stream. `sliding` tells whether readers renew the time to live of the stream.
    pub(crate) fn add(&mut self, key: &StreamKey, sliding: bool, tail: Tail) {
        if sliding {
            self.sliding.insert(tail.stream);
        }

        let end = StreamEnd { offset: tail.next(), is_closed: false };
        let tailed = || TailedStream { key: key.clone(), end, tails: Vec::with_capacity(1) };
        self.streams.entry(tail.stream).or_insert_with(tailed).tails.push(tail);
    }

    /// Notes that a stream now ends at `end`.
    pub(crate) fn note_append(&mut self, stream: StreamId, end: Offset) {
        if let Some(tailed) = self.streams.get_mut(&stream) {
            tailed.end.offset = end;
            self.changed.push(stream);
        }
    }

    pub(crate) fn note_close(&mut self, stream: StreamId) {
        if let Some(tailed) = self.streams.get_mut(&stream) {
            tailed.end.is_closed = true;
            self.changed.push(stream);
        }
    }

    /// Notes that a stream may have got a time to live.
    pub(crate) fn note_lifetime(&mut self, stream: StreamId) {
        if self.streams.contains_key(&stream) {
            self.sliding.insert(stream);
        }
    }

    /// Whether anything was noted since [`Tails::send_changes`].
    pub(crate) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Sends each tail one change with all that was noted for its stream.
    pub(crate) fn send_changes(&mut self, source: &Source<'_>) {
        for stream in self.changed.drain(..) {
            let Some(TailedStream { end, tails, .. }) = self.streams.get_mut(&stream) else { continue };

            tails.retain_mut(|tail| {
                tail.send(*end, source);
                !tail.has_ended()
            });

            if tails.is_empty() {
                self.streams.remove(&stream);
                self.sliding.remove(&stream);
            }
        }
    }

    /// Ends the tails of a stream with an error.
    pub(crate) fn end(&mut self, stream: StreamId, error: &Error) {
        let Some(tailed) = self.streams.remove(&stream) else { return };
        self.sliding.remove(&stream);

        for tail in tailed.tails {
            tail.fail(error.clone());
        }
    }

    /// Ends all tails with an error.
    pub(crate) fn end_all(&mut self, error: &Error) {
        let streams: Vec<StreamId> = self.streams.keys().copied().collect();
        streams.into_iter().for_each(|stream| self.end(stream, error));
    }

    /// Drops tails that their gateways have closed. Returns the streams with a sliding time to live that have lost their last one.
    pub(crate) fn forget_abandoned(&mut self) -> Vec<StreamKey> {
        let mut left = Vec::new();
        self.streams.retain(|stream, tailed| {
            tailed.tails.retain(|tail| !tail.has_ended());
            let wanted = !tailed.tails.is_empty();
            if !wanted && self.sliding.remove(stream) {
                left.push(tailed.key.clone());
            }
            wanted
        });
        left.sort_unstable();
        left
    }

    /// Streams whose time to live is renewed by readers.
    pub(crate) fn sliding(&self) -> impl Iterator<Item = &StreamKey> {
        self.sliding.iter().filter_map(|stream| self.streams.get(stream)).map(|tailed| &tailed.key)
    }

    /// Number of tails.
    pub(crate) fn len(&self) -> usize {
        self.streams.values().map(|tailed| tailed.tails.len()).sum()
    }
}

#[cfg(test)]
mod tests;
