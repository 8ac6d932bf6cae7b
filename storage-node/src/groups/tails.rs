//! Readers that wait at the tail of a stream.
//!
//! Each waiter gets one answer. The reader asks again after it has sent that page. So a slow reader holds no bytes in
//! the core, and a busy stream is read in larger pages.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use tokio::sync::oneshot;
use ursula_common::verb::StreamInfo;
use ursula_common::{Error, Offset, RecordEnd, StreamId, StreamKey};

use crate::groups::hot::{Ends, Range};

/// Stored bytes after an offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TailPage {
    pub(crate) start: Offset,
    pub(crate) pieces: Vec<Bytes>,
    pub(crate) next: Offset,
    /// See [`TailWaiter::ends`].
    pub(crate) ends: Vec<RecordEnd>,
    /// The stream is closed and ends here.
    pub(crate) closed: bool,
    /// Nothing more is stored now.
    pub(crate) up_to_date: bool,
}

impl TailPage {
    /// The page of a stream from `start` on. `proof` tells whether `info` is certainly the newest state.
    pub(crate) fn new(start: Offset, range: Range, info: &StreamInfo, proof: impl FnOnce() -> bool) -> TailPage {
        let whole = range.next == info.tail;
        // Every replica that knows of the close knows the end of the stream.
        let closed = info.closed && whole;
        let up_to_date = closed || (whole && proof());
        TailPage { start, pieces: range.pieces, next: range.next, ends: range.ends, closed, up_to_date }
    }
}

/// A waiting reader.
#[derive(Debug)]
pub(crate) struct TailWaiter {
    /// The stream incarnation.
    pub(crate) stream: StreamId,
    pub(crate) from: Offset,
    pub(crate) bytes_max: usize,
    /// Whether to answer at once if the reader is certainly up to date.
    pub(crate) tell_up_to_date: bool,
    /// The records to list in the answer.
    pub(crate) ends: Ends,
    pub(crate) reply: oneshot::Sender<Result<TailPage, Error>>,
}

impl TailWaiter {
    /// Sends the answer; the reader may be gone.
    pub(crate) fn answer(self, page: Result<TailPage, Error>) {
        drop(self.reply.send(page));
    }
}

/// Waiting readers of a group, by stream.
#[derive(Debug, Default)]
pub(crate) struct Tails {
    streams: HashMap<StreamId, TailedStream>,
    /// Streams of `streams` whose time to live is renewed by readers.
    sliding: BTreeSet<StreamId>,
}

/// A stream with waiting readers.
#[derive(Debug)]
struct TailedStream {
    key: StreamKey,
    waiters: Vec<TailWaiter>,
}

impl Tails {
    /// Adds a waiter; `sliding` tells whether readers renew the time to live of the stream.
    pub(crate) fn add(&mut self, stream: StreamId, key: &StreamKey, sliding: bool, waiter: TailWaiter) {
        if sliding {
            self.sliding.insert(stream);
        }
        let tailed = || TailedStream { key: key.clone(), waiters: Vec::new() };
        self.streams.entry(stream).or_insert_with(tailed).waiters.push(waiter);
    }

    /// Takes the waiters of a stream, and the stream's name.
    pub(crate) fn take(&mut self, stream: StreamId) -> Option<(StreamKey, Vec<TailWaiter>)> {
        self.sliding.remove(&stream);
        self.streams.remove(&stream).map(|tailed| (tailed.key, tailed.waiters))
    }

    /// Answers the waiters of a stream with an error.
    pub(crate) fn end(&mut self, stream: StreamId, error: &Error) {
        for waiter in self.take(stream).into_iter().flat_map(|(_, waiters)| waiters) {
            waiter.answer(Err(error.clone()));
        }
    }

    /// Answers all waiters with an error.
    pub(crate) fn end_all(&mut self, error: &Error) {
        let streams: Vec<StreamId> = self.streams.keys().copied().collect();
        streams.into_iter().for_each(|stream| self.end(stream, error));
    }

    /// Drops waiters whose reader is gone. Returns the streams with a sliding time to live that have lost their last one.
    pub(crate) fn forget_abandoned(&mut self) -> Vec<StreamKey> {
        let mut left = Vec::new();
        self.streams.retain(|stream, tailed| {
            tailed.waiters.retain(|waiter| !waiter.reply.is_closed());
            let wanted = !tailed.waiters.is_empty();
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

    /// Number of waiters.
    pub(crate) fn len(&self) -> usize {
        self.streams.values().map(|tailed| tailed.waiters.len()).sum()
    }
}

#[cfg(test)]
mod tests;
