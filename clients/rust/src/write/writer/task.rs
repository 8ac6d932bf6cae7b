//! The task that sends the messages of a writer. It waits for dropped writers of the same name, which it would fence, and reports
//! the end of its runtime.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::future::join_all;
use tokio::runtime::Handle;

use super::pipeline::{self, Target};
use super::queue::{Queue, Start};
use crate::transport::error::code;
use crate::{Error, Stream};

/// The queues whose tasks run, by the URL of their stream. Not a part of a client, since a program may build a new one for each
/// writer.
static RUNNING: Mutex<BTreeMap<String, Vec<Arc<Queue>>>> = Mutex::new(BTreeMap::new());

pub(super) fn sending_to(target: impl Target) -> Start {
    Box::new(|runtime, queue| start(runtime, target, queue))
}

fn start(runtime: &Handle, target: impl Target, queue: Arc<Queue>) {
    let mut dropped = Vec::new();
    {
        let mut running = running();
        let earlier = running.entry(queue.owner.url.clone()).or_default();
        if queue.owner.name.is_some() {
            let same_name = earlier.iter().filter(|earlier| earlier.owner.name == queue.owner.name);
            dropped.extend(same_name.filter(|earlier| earlier.is_ended()).cloned());
        }
        earlier.push(queue.clone());
    }

    // Outside of the future, which a runtime may drop before it has run.
    let task = Task(queue);
    runtime.spawn(async move {
        for earlier in dropped {
            earlier.stopped().await;
        }
        let queue = &task.0;
        let sending = send_and_renew(target, queue);
        let Some(fence) = &queue.owner.fence else { return queue.stop(sending.await.err()) };
        let failure = tokio::select! {
            biased;
            () = fence.lost() => Some(Error::lease_lost().uncertain()),
            sent = sending => sent.err(),
        };
        // Before the handler gets the error, which must not end its worker.
        if failure.as_ref().is_some_and(|error| error.has_code(code::STALE_EPOCH)) {
            fence.report_stale_epoch();
        }
        queue.stop(failure);
    });
}

/// Waits until the messages that the writers of a stream have accepted so far are stored, or have failed.
pub(crate) async fn writers_settled(stream: &Stream) {
    let queues = running().get(&stream.url()).cloned().unwrap_or_default();
    join_all(queues.iter().map(|queue| queue.settled())).await;
}

/// Sends all messages. The timer of `abandon_after` is set before the first one, and renewed until the end.
async fn send_and_renew(target: impl Target, queue: &Queue) -> Result<(), Error> {
    let sending = pipeline::send_all(target, queue);
    let Some(liveness) = &queue.owner.liveness else { return sending.await };
    // The boxes keep the tasks of other writers small.
    Box::pin(liveness.begin()).await?;
    queue.timer_set();
    tokio::select! {
        sent = sending => sent,
        never = Box::pin(liveness.keep()) => match never {},
    }
}

struct Task(Arc<Queue>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abandon();
        let url = &self.0.owner.url;
        let mut running = running();
        let Some(queues) = running.get_mut(url) else { return };
        queues.retain(|queue| !Arc::ptr_eq(queue, &self.0));
        if queues.is_empty() {
            running.remove(url);
        }
    }
}

fn running() -> MutexGuard<'static, BTreeMap<String, Vec<Arc<Queue>>>> {
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}
