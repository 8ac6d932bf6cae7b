//! Fallback for 0.4.0: its gateways make a call for each tail. Each event comes from a tail with credit for one change, or from a
//! read.

use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use tonic::Status;
use ursula_common::limits::TAIL_PAGE_BYTES;
use ursula_common::metrics::OpenGauge;
use ursula_common::verb::ReadFrom;
use ursula_common::wire::reply;
use ursula_common::{Error, Offset, StreamId, pieces};
use ursula_proto::v1::tail_end::Reason;
use ursula_proto::{TargetRef, to_status, v1};

use super::tails::open_on_core;
use super::{Messages, records};
use crate::groups::directory::Directory;
use crate::groups::group::Group;
use crate::groups::hot::Ends;
use crate::groups::reads::{self, Read, ReadDone};
use crate::groups::tails::{Outbox, Tail};
use crate::metrics::Metrics;

struct Call {
    target: TargetRef,
    /// Asks for the next event.
    request: v1::TailRequest,
    has_ended: bool,
    directory: Directory,
    metrics: Arc<Metrics>,
    _open: OpenGauge,
}

/// Sends events until the stream is closed or gone.
///
/// # Errors
/// [`Error::Malformed`] for an invalid target.
pub(super) fn open(
    mut request: v1::TailRequest,
    directory: Directory,
    metrics: Arc<Metrics>,
) -> Result<Messages<v1::TailEvent>, Error> {
    let target = request.target.take().try_into()?;
    let open = OpenGauge::new(metrics.tails.clone());

    let call = Call { target, request, has_ended: false, directory, metrics, _open: open };
    Ok(stream::unfold(call, next_event).boxed())
}

async fn next_event(mut call: Call) -> Option<(Result<v1::TailEvent, Status>, Call)> {
    if call.has_ended {
        return None;
    }

    let event = call.wait().await;
    match &event {
        Ok(event) => {
            call.request.from = event.start + event.data.len() as u64;
            call.request.tell_up_to_date = !event.up_to_date;
            call.has_ended = event.closed;
        }
        Err(_) => call.has_ended = true,
    }
    Some((event.map_err(to_status), call))
}

impl Call {
    async fn wait(&self) -> Result<v1::TailEvent, Error> {
        let outbox = Arc::new(Outbox::new(self.metrics.tail_bytes.clone()));
        let (tail, _guard) = Tail::new(0, &self.request, 1, outbox.clone());
        open_on_core(&self.directory, self.target.group, vec![(self.target.key.clone(), tail)]).await;

        let mut frame = poll_fn(|context| outbox.poll_frame(context)).await;
        if let Some(v1::TailChange { start, closed, up_to_date, records, .. }) = frame.changes.pop() {
            return Ok(v1::TailEvent { start, data: frame.data, closed, up_to_date, records });
        }

        match frame.ends.pop().and_then(|end| end.reason) {
            Some(Reason::ReadUntil(_)) => self.read_page().await,
            Some(Reason::Failure(outcome)) => Err(reply::decode(&outcome)?.err().unwrap_or(Error::Malformed)),
            None => Err(Error::Unavailable),
        }
    }

    async fn read_page(&self) -> Result<v1::TailEvent, Error> {
        let v1::TailRequest { from, stream_id, with_records, .. } = self.request;
        let read = Read {
            key: self.target.key.clone(),
            inherited: Some(StreamId(stream_id)),
            from: ReadFrom::At(Offset(from)),
            until: None,
            bytes_max: TAIL_PAGE_BYTES,
            within_bytes: None,
            touch: false,
            applied_is_enough: true,
            ends: Ends::All,
        };
        let read = async move |group: Rc<Group>| reads::read(&group, &read).await;

        let ReadDone { info, start, range, proven, .. } = match self.directory.on(self.target.group, read).await? {
            Some(Ok(done)) => done,
            // Gateways reopen a tail that is unavailable, and end it after other errors. A follower refuses any read that fails.
            Some(Err(Error::StoreUnavailable | Error::NotLeader { .. })) | None => return Err(Error::Unavailable),
            Some(Err(error)) => return Err(error),
        };

        // A page begins with a whole record.
        let data = pieces::join_from(&range.pieces, start, Offset(from)).ok_or(Error::Unavailable)?;

        let is_whole = range.next == info.tail;
        Ok(v1::TailEvent {
            start: from,
            data,
            closed: is_whole && info.closed,
            up_to_date: is_whole && (proven || info.closed),
            records: if with_records { records(range.ends).collect() } else { Vec::new() },
        })
    }
}
