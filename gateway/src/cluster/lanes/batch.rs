//! Ops that are submitted together: what they share, and the way of their results to the caller. Each op still has its own number,
//! attempts and result.
//!
//! A line of a shared request has a few bytes, so a future, a channel and copies of its names would cost more than the line. With
//! one result for the whole batch, a late line would hide the results of all others.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use metrics::Gauge;
use parking_lot::Mutex;
use ursula_common::Error;
use ursula_common::budget::Reservation;
use ursula_common::verb::OpResult;

/// See the documentation of the module.
#[derive(Debug)]
pub(super) struct Batch {
    /// The trace context, if the request is traced.
    pub(super) traceparent: Option<Box<str>>,
    ops: usize,
    /// Counts the ops of all batches that are not complete.
    gauge: Gauge,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// Results that the caller has not taken, each with the index of its op.
    ready: VecDeque<(usize, OpResult)>,
    unanswered: usize,
    caller: Option<Waker>,
    /// The memory of the ops, and their places in their session. They share a buffer, so both return with the last result.
    memory: Option<Reservation>,
    places: Option<Reservation>,
}

/// Where the result of one op goes. If it is dropped without one, the outcome is unknown.
#[derive(Debug)]
pub(super) struct ReplyTo {
    pub(super) batch: Arc<Batch>,
    /// `None` after the result.
    index: Option<usize>,
}

/// The caller's end of a batch. If it is dropped, the ops go on.
#[derive(Debug)]
pub(crate) struct Results(pub(super) Arc<Batch>);

impl Batch {
    /// The caller must make one [`ReplyTo`] for each of the `ops`.
    pub(super) fn new(ops: usize, memory: Reservation, traceparent: Option<Box<str>>, gauge: Gauge) -> Arc<Batch> {
        gauge.increment(ops as f64);

        let ready = VecDeque::with_capacity(ops);
        let state = State { ready, unanswered: ops, caller: None, memory: Some(memory), places: None };
        Arc::new(Batch { traceparent, ops, gauge, state: Mutex::new(state) })
    }

    pub(super) fn hold_places(&self, places: Reservation) {
        self.state.lock().places = Some(places);
    }

    fn answer(&self, index: usize, result: OpResult) {
        let mut state = self.state.lock();
        state.ready.push_back((index, result));
        state.unanswered -= 1;

        if state.unanswered == 0 {
            state.memory = None;
            state.places = None;
            self.gauge.decrement(self.ops as f64);
        }

        let caller = state.caller.take();
        drop(state);
        if let Some(caller) = caller {
            caller.wake();
        }
    }
}

impl ReplyTo {
    pub(super) fn new(batch: Arc<Batch>, index: usize) -> ReplyTo {
        ReplyTo { batch, index: Some(index) }
    }

    pub(super) fn send(mut self, result: OpResult) {
        if let Some(index) = self.index.take() {
            self.batch.answer(index, result);
        }
    }
}

impl Drop for ReplyTo {
    fn drop(&mut self) {
        if let Some(index) = self.index {
            self.batch.answer(index, Err(Error::OutcomeUnknown));
        }
    }
}

impl Results {
    /// The next result with the index of its op, in the order of their arrival. `None` after the last one.
    pub(crate) async fn next(&mut self) -> Option<(usize, OpResult)> {
        poll_fn(|context| {
            let mut state = self.0.state.lock();
            if state.ready.is_empty() && state.unanswered > 0 {
                state.caller = Some(context.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(state.ready.pop_front())
        })
        .await
    }
}
