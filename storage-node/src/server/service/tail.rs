//! The storage node's end of a tail: sends pages, and requests the next one after the previous was taken.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use tokio::sync::oneshot;
use tonic::Status;
use ursula_common::metrics::OpenGauge;
use ursula_common::{Error, Offset, StreamId, pieces};
use ursula_proto::{TargetRef, to_status, v1};

use super::{Messages, records};
use crate::groups::directory::{Directory, Request};
use crate::groups::hot::Ends;
use crate::groups::tails::{TailPage, TailWaiter};
use crate::metrics::Metrics;

/// A page ends at the first record boundary at or after this size.
const PAGE_BYTES: usize = 256 << 10;

struct Tail {
    target: TargetRef,
    stream: StreamId,
    from: Offset,
    tell_up_to_date: bool,
    with_records: bool,
    ended: bool,
    directory: Directory,
    _open: OpenGauge,
}

/// See `TailRequest` in `proto/node.proto`.
pub(super) struct Options {
    pub(super) tell_up_to_date: bool,
    pub(super) with_records: bool,
}

/// Sends the bytes from `from` on until the stream is closed or gone.
pub(super) fn open(
    target: TargetRef,
    stream: StreamId,
    from: Offset,
    Options { tell_up_to_date, with_records }: Options,
    directory: Directory,
    metrics: Arc<Metrics>,
) -> Messages<v1::TailEvent> {
    let open = OpenGauge::new(metrics.tails.clone());
    let tail = Tail { target, stream, from, tell_up_to_date, with_records, ended: false, directory, _open: open };
    stream::unfold(tail, next_event).boxed()
}

async fn next_event(mut tail: Tail) -> Option<(Result<v1::TailEvent, Status>, Tail)> {
    if tail.ended {
        return None;
    }
    let page = tail.next_page().await;
    tail.ended = !matches!(&page, Ok(page) if !page.closed);
    let event = page.map_err(to_status).map(|page| {
        tail.from = page.next;
        tail.tell_up_to_date = false;
        let data = pieces::join(&page.pieces);
        v1::TailEvent {
            start: page.start.0,
            data,
            closed: page.closed,
            up_to_date: page.up_to_date,
            time_ms: page.ends.last().map_or(0, |last| last.time.0),
            records: if tail.with_records { records(page.ends).collect() } else { Vec::new() },
        }
    });
    Some((event, tail))
}

impl Tail {
    async fn next_page(&self) -> Result<TailPage, Error> {
        let (reply, page) = oneshot::channel();
        let Tail { stream, from, tell_up_to_date, .. } = *self;
        let ends = if self.with_records { Ends::All } else { Ends::Last };
        let waiter = TailWaiter { stream, from, bytes_max: PAGE_BYTES, tell_up_to_date, ends, reply };
        let key = self.target.key.clone();
        let group = self.target.group;
        self.directory.send(group, Request::Run(group, Box::new(|group| group.wait(key, waiter)))).await?;
        page.await.unwrap_or(Err(Error::Unavailable))
    }
}
