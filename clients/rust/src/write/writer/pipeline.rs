//! Sends the batches of a queue. Small records share a request, and over HTTP/2 many other appends are in flight. Producer
//! numbers keep them in order, so the stored messages are always the first ones.

use std::collections::VecDeque;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, StreamExt};

use super::queue::{Batch, Next, Queue};
use crate::transport::error::code;
use crate::write::lines::{LINES_MAX, StoredLines};
use crate::{Error, Offset};

/// The largest number of appends in flight.
pub(super) const IN_FLIGHT_MAX: usize = 256;
/// While this many appends are in flight, further messages wait until their batch is full: fewer appends store more messages.
const PARTIAL_IN_FLIGHT_MAX: usize = 4;
/// The default size of a frame of HTTP/2.
const FRAME_BYTES: usize = 16 << 10;
/// The window grows by one after this many appends in order. The number doubles with each gap, up to the maximum.
const PROOF_MIN: u32 = 4;
const PROOF_MAX: u32 = 128;
/// A window of one may be due to a cut connection. The pipeline asks again when its appends have grown by this factor.
const ASK_GROWTH: u64 = 8;

/// A stream that the pipeline appends to, as one producer.
pub(super) trait Target: Send + 'static {
    /// Appends a batch with a number, which is counted from 0 in each epoch.
    fn append(&self, number: u64, batch: &Batch) -> BoxFuture<'static, Result<Offset, Error>>;

    /// Tries once to append batches with consecutive numbers in one request.
    fn append_lines<'a>(&'a self, number: u64, batches: &'a [Batch]) -> BoxFuture<'a, StoredLines>;

    /// Begins an epoch after `refusal`, or the first one. Returns the refusal if the producer must not continue.
    fn begin(&mut self, refusal: Option<Error>) -> BoxFuture<'_, Result<(), Error>>;

    /// How many appends may be in flight. Called after the first one was stored, and rarely again while this is 1.
    fn window(&mut self) -> BoxFuture<'_, usize>;
}

/// Sends batches until the queue ends, or one could not be stored.
pub(super) async fn send_all(mut target: impl Target, queue: &Queue) -> Result<(), Error> {
    // Batches that were sent, or must be sent again. `number` is that of the first one.
    let (mut sent, mut number) = (VecDeque::<Batch>::new(), 0);
    let mut in_flight = FuturesOrdered::new();
    // The first append of an epoch is sent alone.
    let mut window = Window::new(1);
    let mut has_begun = false;
    // How many of the first batches may be stored although their last attempt was refused.
    let mut uncertain = 0_usize;
    let mut can_share = true;
    loop {
        let is_sharing = can_share && number > 0;
        if is_sharing && in_flight.is_empty() && gather_lines(queue, &mut sent) {
            let stored = target.append_lines(number, sent.make_contiguous()).await;
            let count = stored.offsets.len();
            sent.drain(..count).zip(stored.offsets).for_each(|(batch, next)| queue.stored(&batch, next));

            number += count as u64;
            uncertain = if stored.is_uncertain { sent.len() } else { uncertain.saturating_sub(count) };
            can_share = !stored.is_unsupported;
            // If the request stored no line, a plain append follows. Only that path retries and reports the error.
            if count > 0 || !can_share {
                continue;
            }
        }

        while in_flight.len() < window.size {
            let place = in_flight.len();
            if place == sent.len() {
                match queue.next(place < PARTIAL_IN_FLIGHT_MAX, sent.is_empty()) {
                    Next::Batch(batch) => sent.push_back(batch),
                    Next::End if sent.is_empty() => return Ok(()),
                    Next::Later | Next::End => break,
                }
            }
            // A line waits for others while a request is in flight.
            if is_sharing && place > 0 && sent[place].is_line {
                break;
            }
            if place > 0 && would_overtake(&sent[place], &sent[place - 1]) {
                break;
            }
            if !has_begun {
                target.begin(None).await?;
                has_begun = true;
            }
            in_flight.push_back(target.append(number + place as u64, &sent[place]));
        }
        let result = tokio::select! {
            biased;
            Some(result) = in_flight.next(), if !in_flight.is_empty() => result,
            () = queue.more() => continue,
        };
        let closes_only = sent.front().is_some_and(|first| first.closes && first.messages == 0);
        let result = match result {
            // The stream is closed already, and no message is lost.
            Err(error) if closes_only && error.has_code(code::STREAM_CLOSED) => error.next_offset().ok_or(error),
            result => result,
        };
        match result {
            Ok(next) => {
                if let Some(batch) = sent.pop_front() {
                    queue.stored(&batch, next);
                }
                (number, uncertain) = (number + 1, uncertain.saturating_sub(1));
                window.proved();
                if window.size_max == 1 && number >= window.asks_at {
                    window = Window { asks_at: number * ASK_GROWTH, ..Window::new(target.window().await) };
                }
            }
            // All later appends in flight were refused with the same error, so all are sent again.
            Err(error) if window.size > 1 && error.has_code(code::GAP) => {
                let later: Vec<_> = in_flight.by_ref().collect().await;
                let may_be_stored = |result: &Result<_, Error>| result.as_ref().err().is_none_or(Error::may_be_applied);
                if error.may_be_applied() || later.iter().any(may_be_stored) {
                    uncertain = uncertain.max(1 + later.len());
                }
                window = window.after_gap(1 + later.len());
            }
            Err(error) => {
                uncertain = uncertain.max(usize::from(error.had_unknown_outcome()));
                let error = error.uncertain_if(uncertain > 0);
                // A new epoch can fail with an error of its own.
                target.begin(Some(error)).await.map_err(|error| error.uncertain_if(uncertain > 0))?;
                // What is still in flight belongs to the earlier epoch, and was refused, too.
                while in_flight.next().await.is_some() {}
                (window, number) = (Window::new(1), 0);
            }
        }
    }
}

/// HTTP/2 sends the frames of all requests in turn, so a shorter append would arrive first, and be refused.
fn would_overtake(batch: &Batch, earlier: &Batch) -> bool {
    let frames = |batch: &Batch| batch.body.len().div_ceil(FRAME_BYTES);

    frames(batch) < frames(earlier)
}

/// Adds waiting batches for as long as they can be lines. Returns whether the first two are.
fn gather_lines(queue: &Queue, sent: &mut VecDeque<Batch>) -> bool {
    while sent.len() < LINES_MAX
        && sent.back().is_none_or(|last| last.is_line)
        && let Next::Batch(batch) = queue.next(true, sent.is_empty())
    {
        sent.push_back(batch);
    }

    sent.len() > 1 && sent[0].is_line && sent[1].is_line
}

/// The number of appends that may be in flight. It shrinks when appends arrive out of order.
struct Window {
    size: usize,
    size_max: usize,
    in_order: u32,
    proof: u32,
    /// The number of stored appends at which the target is asked for a larger window.
    asks_at: u64,
}

impl Window {
    fn new(size_max: usize) -> Window {
        Window { size: size_max, size_max, in_order: 0, proof: PROOF_MIN, asks_at: 1 }
    }

    /// Half of the appends that were in flight. Large ones fill the buffer long before they fill the window.
    fn after_gap(&self, in_flight: usize) -> Window {
        Window { size: (in_flight / 2).max(1), in_order: 0, proof: PROOF_MAX.min(2 * self.proof), ..*self }
    }

    fn proved(&mut self) {
        self.in_order += 1;
        if self.in_order.is_multiple_of(self.proof) {
            self.size = self.size_max.min(self.size + 1);
        }
    }
}

#[cfg(test)]
mod tests;
