//! The call that the tails of one thread share at one node. It ends with its last tail, and is never opened again: after a
//! failure each feed chooses a node for itself.

use std::future::poll_fn;
use std::sync::Arc;
use std::thread::{self, ThreadId};

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::task::coop::consume_budget;
use tonic::Status;
use ursula_common::Error;
use ursula_common::budget::Reservation;
use ursula_common::task::spawn;
use ursula_proto::{in_process, to_status, v1};

use super::table::{Delivery, Table};
use crate::cluster::link::NodeLink;

/// See the documentation of the module.
pub(super) struct Call {
    pub(super) link: NodeLink,
    thread: ThreadId,
    table: Arc<Mutex<Table>>,
    receiver: AbortHandle,
}

/// A tail in a call. Dropping it closes the tail.
pub(super) struct OpenTail {
    table: Arc<Mutex<Table>>,
    number: u64,
}

impl Call {
    /// Starts a call on the calling thread.
    pub(super) fn start(link: NodeLink) -> Call {
        let table = Arc::<Mutex<Table>>::default();
        let (own_link, shared) = (link.clone(), table.clone());

        let receiver = spawn(async move {
            let ended = receive(&own_link, &shared).await;
            shared.lock().fail(ended.err().unwrap_or_else(|| to_status(Error::Unavailable)));
        });
        Call { link, thread: thread::current().id(), table, receiver: receiver.abort_handle() }
    }

    /// Whether the calling thread can open tails over this link here.
    pub(super) fn serves(&self, link: &NodeLink) -> bool {
        self.link.is(link) && self.thread == thread::current().id() && !self.table.lock().has_failed()
    }

    /// Opens a tail, whose unread events count in `memory`.
    pub(super) fn open(&self, request: v1::TailRequest, memory: Reservation) -> OpenTail {
        let number = self.table.lock().open(request, memory);
        OpenTail { table: self.table.clone(), number }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.receiver.abort();
        // The connection keeps the call until its orders end.
        self.table.lock().fail(to_status(Error::Unavailable));
    }
}

impl OpenTail {
    /// Waits until the node has the order.
    pub(super) async fn accepted(&self) -> Result<(), Status> {
        poll_fn(|context| self.table.lock().poll_accepted(self.number, context)).await
    }

    /// Waits for what comes next. Cancel-safe.
    pub(super) async fn next(&self) -> Result<Delivery, Status> {
        poll_fn(|context| self.table.lock().poll_delivery(self.number, context)).await
    }
}

impl Drop for OpenTail {
    fn drop(&mut self) {
        self.table.lock().close(self.number);
    }
}

async fn receive(link: &NodeLink, table: &Arc<Mutex<Table>>) -> Result<(), Status> {
    let shared = table.clone();
    let orders = stream::poll_fn(move |context| shared.lock().poll_orders(context));
    let response = link.client().tails(in_process::request(orders.boxed())).await?;

    let mut frames = in_process::response_messages(response);
    while let Some(frame) = frames.next().await {
        let frame = frame?;
        if !frame.accepted.is_empty() {
            link.count_response();
        }

        table.lock().deliver(frame).map_err(to_status)?;
        consume_budget().await;
    }
    Ok(())
}
