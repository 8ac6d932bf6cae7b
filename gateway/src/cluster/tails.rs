//! The events of a tail, from the call that all tails of a thread share. Opens the tail again when its credit is used up, and reads
//! pages for what does not belong into that call. Does not choose the node: see `feed.rs`.
//!
//! With a gRPC call for each tail, the delivery of a small event would cost more than its append. Opening a tail is the only way
//! to give credit, so the node has no state for a tail that waits, and no grant can be lost.

mod call;
mod table;

use std::sync::{Arc, Weak};

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use tonic::Status;
use tracing::debug;
use ursula_common::budget::Budget;
use ursula_common::limits::{APPEND_BYTES_MAX, TAIL_PAGE_BYTES};
use ursula_common::verb::ReadFrom;
use ursula_common::{Error, Offset, RecordEnd, StreamId, pieces};
use ursula_proto::in_process::Messages;
use ursula_proto::{TargetRef, from_status, to_status, v1};

use super::link::{NodeLink, RangeRequest, ReadRange};
use crate::metrics::Metrics;
use call::{Call, OpenTail};
use table::Delivery;

/// The memory for events and pages that feeds have not taken yet.
const MEMORY_BYTES_MAX: usize = 64 << 20;

/// All tails of a gateway.
pub(super) struct Tails {
    /// One for each thread and link that has tails.
    calls: Mutex<Vec<Weak<Call>>>,
    memory: Budget,
    metrics: Arc<Metrics>,
}

/// A tail at one node.
struct Tail {
    call: Arc<Call>,
    target: TargetRef,
    /// Asks for the next event.
    request: v1::TailRequest,
    /// `None` after the node has ended it.
    open: Option<OpenTail>,
    memory: Budget,
    metrics: Arc<Metrics>,
}

impl Tails {
    pub(super) fn new(metrics: Arc<Metrics>) -> Tails {
        Tails { calls: Mutex::default(), memory: Budget::new(MEMORY_BYTES_MAX), metrics }
    }

    /// Updates the metric of the memory.
    pub(super) fn report(&self) {
        self.metrics.tail_queue_bytes.set(self.memory.used() as f64);
    }

    /// Returns the events of a tail, once the node has shown that it is reachable.
    pub(super) async fn open(
        &self,
        link: NodeLink,
        target: TargetRef,
        request: v1::TailRequest,
    ) -> Result<Messages<v1::TailEvent>, Error> {
        let call = self.call_of_this_thread(&link);
        let memory = self.memory.share(&target.key.bucket);
        let open = call.open(request.clone(), memory.open());
        open.accepted().await.map_err(|status| from_status(&status))?;

        let tail = Box::new(Tail { call, target, request, open: Some(open), memory, metrics: self.metrics.clone() });
        Ok(stream::unfold(tail, async |mut tail| Some((tail.next().await, tail))).boxed())
    }

    /// With a call for each thread, a frame wakes its feeds without crossing to another one.
    fn call_of_this_thread(&self, link: &NodeLink) -> Arc<Call> {
        let mut calls = self.calls.lock();
        calls.retain(|call| call.strong_count() > 0);

        if let Some(call) = calls.iter().filter_map(Weak::upgrade).find(|call| call.serves(link)) {
            return call;
        }

        let call = Arc::new(Call::start(link.clone()));
        calls.push(Arc::downgrade(&call));
        call
    }
}

impl Tail {
    async fn next(&mut self) -> Result<v1::TailEvent, Status> {
        let event = loop {
            let open = self.open.get_or_insert_with(|| self.call.open(self.request.clone(), self.memory.open()));

            match open.next().await? {
                Delivery::Event(event) => break event,
                Delivery::Reopen => {
                    debug!(situation = "renewed_tails", "a tail needs new credit");
                    self.open = None;
                }
                Delivery::ReadUntil(until) => {
                    debug!(situation = "pages_of_tails", "a tail continues with a page");
                    self.open = None;
                    break Box::pin(self.read_page(until)).await.map_err(to_status)?;
                }
            }
        };

        self.request.from = event.start + event.data.len() as u64;
        self.request.tell_up_to_date = !event.up_to_date;
        Ok(event)
    }

    /// Reads the next page from the same node, which has just announced these bytes.
    async fn read_page(&self, until: Offset) -> Result<v1::TailEvent, Error> {
        let v1::TailRequest { from, stream_id, with_records, .. } = self.request;
        let bytes = until.0.saturating_sub(from).min((TAIL_PAGE_BYTES + APPEND_BYTES_MAX) as u64);
        let _memory = self.memory.clone().reserve(bytes as usize).await;
        self.metrics.tail_pages.increment(1);

        let request = RangeRequest {
            target: TargetRef { inherited: Some(StreamId(stream_id)), ..self.target.clone() },
            from: ReadFrom::At(Offset(from)),
            until: Some(until),
            bytes_max: TAIL_PAGE_BYTES,
            within_bytes: None,
            with_records,
            touch: false,
            applied_is_enough: true,
        };
        match self.call.link.read(request, || ()).await {
            Ok(page) => event_of(page, Offset(from)),
            // Another replica may have the bytes in its log.
            Err(Error::StoreUnavailable) => Err(Error::Unavailable),
            Err(error) => Err(error),
        }
    }
}

/// The part of a page after `from`. A page of JSON begins with a whole record.
fn event_of(page: ReadRange, from: Offset) -> Result<v1::TailEvent, Error> {
    let data = pieces::join_from(&page.pieces, page.start, from).ok_or(Error::Unavailable)?;

    let at_tail = page.info.confirmed().filter(|info| info.tail == page.next);
    let record = |RecordEnd { end, time }| v1::Record { end: end.0, time_ms: time.0 };
    Ok(v1::TailEvent {
        start: from.0,
        data,
        closed: at_tail.is_some_and(|info| info.closed),
        up_to_date: at_tail.is_some(),
        records: page.records.into_iter().map(record).collect(),
    })
}

#[cfg(test)]
mod tests;
