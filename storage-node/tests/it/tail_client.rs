//! Follows one stream of a node as a gateway does, but with credit for only one change at a time.

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use tonic::Status;
use ursula_common::limits::TAIL_PAGE_BYTES;
use ursula_common::verb::{ReadFrom, StreamInfo};
use ursula_common::wire::reply;
use ursula_common::{Error, Offset};
use ursula_proto::v1::tail_end::Reason;
use ursula_proto::{NodeClient, from_status, to_status, v1};

use super::world::within;

/// The events of one tail. It waits at the node only while the test waits for an event.
pub(crate) struct Tail {
    client: NodeClient,
    /// Asks for the next event.
    request: v1::TailRequest,
    has_ended: bool,
}

impl Tail {
    pub(crate) fn new(client: NodeClient, request: v1::TailRequest) -> Tail {
        Tail { client, request, has_ended: false }
    }

    /// The next event; `None` after the last one.
    pub(crate) async fn next(&mut self) -> Result<Option<v1::TailEvent>, Error> {
        if self.has_ended {
            return Ok(None);
        }

        let event = within(self.wait()).await;
        self.has_ended = !event.as_ref().is_ok_and(|event| !event.closed);
        let event = event.map_err(|status| from_status(&status))?;

        self.request.from = event.start + event.data.len() as u64;
        Ok(Some(event))
    }

    pub(crate) async fn event(&mut self) -> v1::TailEvent {
        self.next().await.expect("no error").expect("an event")
    }

    pub(crate) async fn error(&mut self) -> Error {
        self.next().await.expect_err("an error")
    }

    async fn wait(&self) -> Result<v1::TailEvent, Status> {
        let opened = vec![v1::OpenTail { tail: 0, request: Some(self.request.clone()), credit_bytes: 1 }];
        let orders = stream::iter([v1::TailOrders { opened, closed: Vec::new() }]).chain(stream::pending());
        let mut frames = self.client.clone().tails(orders).await?.into_inner();

        loop {
            let mut frame = frames.message().await?.expect("the call stays open");
            if let Some(v1::TailChange { start, closed, up_to_date, records, .. }) = frame.changes.pop() {
                return Ok(v1::TailEvent { start, data: frame.data, closed, up_to_date, records });
            }

            match frame.ends.pop().map(|end| end.reason.expect("the tail has credit")) {
                Some(Reason::ReadUntil(until)) => return self.read_page(until).await,
                Some(Reason::Failure(failure)) => {
                    return Err(to_status(reply::decode(&failure).expect("an outcome").expect_err("an error")));
                }
                None => {}
            }
        }
    }

    async fn read_page(&self, until: u64) -> Result<v1::TailEvent, Status> {
        let v1::TailRequest { target, from, stream_id, .. } = self.request.clone();
        let request = v1::ReadRequest {
            target: target.map(|target| v1::Target { inherited_id: Some(stream_id), ..target }),
            from: Some(ReadFrom::At(Offset(from)).into()),
            until: Some(until),
            bytes_max: TAIL_PAGE_BYTES as u64,
            applied_is_enough: true,
            ..Default::default()
        };
        let mut chunks: Vec<_> = self.client.clone().read(request).await?.into_inner().try_collect().await?;

        let head = chunks[0].head.take().expect("a head");
        let info = StreamInfo::try_from(head.info.expect("a description")).expect("a description");
        let page: Bytes = chunks.into_iter().flat_map(|chunk| chunk.pieces).flatten().collect();

        // A page begins with a whole record.
        let data = page.slice((from - head.start) as usize..);
        let up_to_date = head.next == info.tail.0;
        Ok(v1::TailEvent { start: from, data, closed: up_to_date && info.closed, up_to_date, records: Vec::new() })
    }
}
