//! The frames that a fake node sends for a tail in a shared call.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::{StreamExt, stream};
use tonic::Status;
use ursula_common::wire::reply;
use ursula_proto::in_process::Messages;
use ursula_proto::v1::tail_end::Reason;
use ursula_proto::{from_status, v1};

use super::fake::Role;
use super::stored::{Stored, Tail};

/// Accepts an order, and sends a frame for each event.
pub(super) fn frames(stored: Result<Arc<Stored>, Status>, order: v1::OpenTail, role: Role) -> Messages<v1::TailFrame> {
    let has_limits = stored.as_ref().is_ok_and(|stored| stored.has_tail_limits.load(Ordering::Relaxed));
    let credit = if has_limits { order.credit_bytes } else { u64::MAX };

    let events = match stored.and_then(|stored| Tail::open(stored, &order.request.unwrap_or_default(), role)) {
        Ok(tail) => stream::unfold(tail, Tail::next).boxed(),
        Err(status) if status.details().is_empty() => return stream::iter([Err(status)]).boxed(),
        Err(status) => stream::iter([Err(status)]).boxed(),
    };

    let tail = order.tail;
    let changes = events.scan(credit, move |credit, event| {
        let frame = (*credit > 0).then(|| match event {
            Ok(event) if has_limits && event.data.len() > 64 << 10 => {
                *credit = 0;
                Ok(ending(tail, Some(Reason::ReadUntil(event.start + event.data.len() as u64))))
            }
            Ok(event) => Ok(change(tail, event, credit)),
            Err(status) if status.details().is_empty() => Err(status),
            Err(status) => Ok(ending(tail, Some(Reason::Failure(reply::encode(&Err(from_status(&status))).into())))),
        });
        std::future::ready(frame)
    });
    stream::iter([Ok(v1::TailFrame { accepted: vec![tail], ..Default::default() })]).chain(changes).boxed()
}

fn change(tail: u64, event: v1::TailEvent, credit: &mut u64) -> v1::TailFrame {
    let v1::TailEvent { start, data, closed, up_to_date, records } = event;
    let bytes = data.len() as u64;
    *credit = credit.saturating_sub(bytes);

    let frame = if *credit == 0 { ending(tail, None) } else { v1::TailFrame::default() };
    v1::TailFrame { changes: vec![v1::TailChange { tail, start, bytes, closed, up_to_date, records }], data, ..frame }
}

fn ending(tail: u64, reason: Option<Reason>) -> v1::TailFrame {
    v1::TailFrame { ends: vec![v1::TailEnd { tail, reason }], ..Default::default() }
}
