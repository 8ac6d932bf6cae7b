//! The tails of one call: the orders that are not sent yet, and for each tail what its feed has not taken. Never waits for a feed, so
//! a slow one delays no other.

use std::collections::{BTreeMap, HashMap};
use std::task::{Context, Poll, Waker};

use foldhash::fast::FixedState;
use tonic::Status;
use ursula_common::budget::Reservation;
use ursula_common::wire::reply;
use ursula_common::{Error, Offset};
use ursula_proto::v1::tail_end::Reason;
use ursula_proto::{to_status, v1};

/// The bytes that a node sends for a tail before it waits for the gateway. So much of a busy stream can be ahead of the events of
/// others.
pub(super) const CREDIT_BYTES: u64 = 128 << 10;
/// The maximum number of tails that one request to a node opens.
const OPENED_MAX: usize = 256;

/// See the documentation of the module.
#[derive(Default)]
pub(super) struct Table {
    slots: HashMap<u64, TailState, FixedState>,
    next_number: u64,
    /// Tails of `slots` that the node does not know yet.
    unsent: BTreeMap<u64, v1::TailRequest>,
    /// Closed tails that the node still knows.
    closed: Vec<u64>,
    /// The connection, while it waits for orders.
    sender: Option<Waker>,
    /// Why the call has ended.
    failure: Option<Status>,
}

/// One tail.
struct TailState {
    is_accepted: bool,
    /// The changes that the feed has not taken, joined.
    unread: Option<Unread>,
    memory: Reservation,
    /// What comes after them, once the tail has ended.
    end: Option<End>,
    feed: Option<Waker>,
}

struct Unread {
    /// Without its data.
    event: v1::TailEvent,
    /// A copy, because a slice would keep the whole frame in memory.
    data: Vec<u8>,
}

enum End {
    Reopen,
    ReadUntil(Offset),
    Failed(Error),
}

/// What a feed takes from its tail.
#[derive(Debug, PartialEq)]
pub(super) enum Delivery {
    Event(v1::TailEvent),
    /// The tail has ended, and can be opened again at once.
    Reopen,
    /// The tail has ended, and the next bytes must be read as a page.
    ReadUntil(Offset),
}

impl Table {
    /// Adds a tail, and returns its number.
    pub(super) fn open(&mut self, request: v1::TailRequest, memory: Reservation) -> u64 {
        let number = self.next_number;
        self.next_number += 1;

        self.slots.insert(number, TailState { is_accepted: false, unread: None, memory, end: None, feed: None });
        self.unsent.insert(number, request);
        wake(&mut self.sender);
        number
    }

    pub(super) fn close(&mut self, number: u64) {
        self.slots.remove(&number);

        if self.unsent.remove(&number).is_none() {
            self.closed.push(number);
            wake(&mut self.sender);
        }
    }

    /// The next message to the node; `None` once the call has ended.
    pub(super) fn poll_orders(&mut self, context: &Context<'_>) -> Poll<Option<v1::TailOrders>> {
        if self.has_failed() {
            return Poll::Ready(None);
        }
        if self.unsent.is_empty() && self.closed.is_empty() {
            self.sender = Some(context.waker().clone());
            return Poll::Pending;
        }

        let order = |(tail, request)| v1::OpenTail { tail, request: Some(request), credit_bytes: CREDIT_BYTES };
        let opened = std::iter::from_fn(|| self.unsent.pop_first()).take(OPENED_MAX).map(order).collect();
        Poll::Ready(Some(v1::TailOrders { opened, closed: std::mem::take(&mut self.closed) }))
    }

    /// Takes a frame of the node. What it has for closed tails is dropped.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the frame lacks bytes of its changes.
    pub(super) fn deliver(&mut self, frame: v1::TailFrame) -> Result<(), Error> {
        for number in frame.accepted {
            if let Some(slot) = self.slots.get_mut(&number) {
                slot.is_accepted = true;
                wake(&mut slot.feed);
            }
        }

        let mut rest = &frame.data[..];
        for change in frame.changes {
            let data = rest.split_off(..change.bytes as usize).ok_or(Error::Unavailable)?;
            if let Some(slot) = self.slots.get_mut(&change.tail) {
                slot.add(change, data);
                wake(&mut slot.feed);
            }
        }

        for v1::TailEnd { tail, reason } in frame.ends {
            if let Some(slot) = self.slots.get_mut(&tail) {
                slot.end.get_or_insert_with(|| End::of(reason));
                wake(&mut slot.feed);
            }
        }
        Ok(())
    }

    /// Ends the call. Feeds still get their unread changes.
    pub(super) fn fail(&mut self, status: Status) {
        self.failure.get_or_insert(status);

        wake(&mut self.sender);
        self.slots.values_mut().for_each(|slot| wake(&mut slot.feed));
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    pub(super) fn poll_accepted(&mut self, number: u64, context: &Context<'_>) -> Poll<Result<(), Status>> {
        let slot = self.slots.get_mut(&number).expect("invariant: only its owner closes a tail");
        if slot.is_accepted {
            return Poll::Ready(Ok(()));
        }
        slot.wait(self.failure.as_ref(), context)
    }

    pub(super) fn poll_delivery(&mut self, number: u64, context: &Context<'_>) -> Poll<Result<Delivery, Status>> {
        let slot = self.slots.get_mut(&number).expect("invariant: only its owner closes a tail");

        if let Some(Unread { event, data }) = slot.unread.take() {
            slot.memory.shrink_to(0);
            return Poll::Ready(Ok(Delivery::Event(v1::TailEvent { data: data.into(), ..event })));
        }

        match &slot.end {
            Some(End::Reopen) => Poll::Ready(Ok(Delivery::Reopen)),
            Some(End::ReadUntil(until)) => Poll::Ready(Ok(Delivery::ReadUntil(*until))),
            Some(End::Failed(error)) => Poll::Ready(Err(to_status(error.clone()))),
            None => slot.wait(self.failure.as_ref(), context),
        }
    }
}

impl TailState {
    fn add(&mut self, change: v1::TailChange, data: &[u8]) {
        let v1::TailChange { start, closed, up_to_date, records, .. } = change;
        if self.end.is_some() {
            return;
        }

        // The read of a page waits for memory.
        if !self.memory.grow(data.len() + size_of_val(records.as_slice())) {
            self.end = Some(End::ReadUntil(Offset(start.saturating_add(change.bytes))));
            return;
        }

        let Some(unread) = &mut self.unread else {
            let event = v1::TailEvent { start, closed, up_to_date, records, ..Default::default() };
            self.unread = Some(Unread { event, data: data.to_vec() });
            return;
        };

        // The feed can check only where the joined event begins.
        if start.checked_sub(unread.event.start) != Some(unread.data.len() as u64) {
            self.end = Some(End::Failed(Error::Unavailable));
            return;
        }

        unread.data.extend_from_slice(data);
        unread.event.records.extend(records);
        unread.event.closed = closed;
        unread.event.up_to_date = up_to_date;
    }

    /// Waits for the next frame, unless the call has failed.
    fn wait<T>(&mut self, failure: Option<&Status>, context: &Context<'_>) -> Poll<Result<T, Status>> {
        if let Some(status) = failure {
            return Poll::Ready(Err(status.clone()));
        }

        self.feed = Some(context.waker().clone());
        Poll::Pending
    }
}

impl End {
    fn of(reason: Option<Reason>) -> End {
        match reason {
            None => End::Reopen,
            Some(Reason::ReadUntil(until)) => End::ReadUntil(Offset(until)),
            Some(Reason::Failure(outcome)) => {
                End::Failed(reply::decode(&outcome).flatten().err().unwrap_or(Error::Malformed))
            }
        }
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}
