//! Reads the next streams of an export concurrently into memory. Retries and reports nothing: a stream that fails here
//! is read again at its turn, and the window shrinks, so a rate limit or an overload meets few requests.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{JoinHandle, spawn_local};
use ursula_client::{Client, StreamDetails};

use super::Target;
use super::reader::Reader;
use crate::failure::Failure;
use crate::stream::archive::Totals;

/// The largest window. Each stream needs a connection, and some systems permit 256 open files.
const STREAMS_MAX: usize = 64;
/// The window is full at this much content, by the sizes in the list.
const CONTENT_BYTES_MAX: u64 = 16 << 20;
/// A larger stream is read at its turn.
const STREAM_BYTES_MAX: u64 = 4 << 20;
/// The limit for the content, snapshots and lines of all buffers. The line of a token has four times its size.
const BUFFERED_BYTES_MAX: usize = 128 << 20;

/// A queue of the streams whose turn comes next.
pub(super) struct ReadAhead {
    /// Does not retry.
    client: Client,
    queue: VecDeque<Queued>,
    /// How many streams the queue may have. It grows by one with each stream, and a failure halves it.
    window: usize,
    budget: Arc<Semaphore>,
}

struct Queued {
    listed: Rc<StreamDetails>,
    rank: Option<u64>,
    task: Option<JoinHandle<Result<Buffer, Failure>>>,
}

/// The stream to print now.
pub(super) struct Prefetched {
    pub(super) listed: Rc<StreamDetails>,
    pub(super) rank: Option<u64>,
    /// `None` if the stream has yet to be read.
    pub(super) buffer: Option<Buffer>,
}

impl ReadAhead {
    pub(super) fn new(client: Client) -> ReadAhead {
        ReadAhead { client, queue: VecDeque::new(), window: 1, budget: Arc::new(Semaphore::new(BUFFERED_BYTES_MAX)) }
    }

    pub(super) fn is_full(&self) -> bool {
        let in_flight = self.queue.iter().filter(|queued| queued.task.is_some());
        let bytes: u64 = in_flight.map(|queued| queued.listed.bytes).sum();
        self.queue.len() >= self.window || bytes >= CONTENT_BYTES_MAX
    }

    pub(super) fn push(&mut self, listed: StreamDetails, rank: Option<u64>) {
        let listed = Rc::new(listed);
        let is_read_ahead = self.window > 1 && listed.bytes <= STREAM_BYTES_MAX;
        let task = is_read_ahead.then(|| self.spawn(listed.clone(), rank));
        self.queue.push_back(Queued { listed, rank, task });
    }

    /// Waits for the first stream of the queue.
    pub(super) async fn pop(&mut self) -> Option<Prefetched> {
        let Queued { listed, rank, task } = self.queue.pop_front()?;
        let read = match task {
            Some(task) => task.await.expect("a reader does not panic").map(Some),
            None => Ok(None),
        };
        self.window = if read.is_ok() { STREAMS_MAX.min(self.window + 1) } else { self.window.div_ceil(2) };
        Some(Prefetched { listed, rank, buffer: read.unwrap_or(None) })
    }

    fn spawn(&self, listed: Rc<StreamDetails>, rank: Option<u64>) -> JoinHandle<Result<Buffer, Failure>> {
        let client = self.client.clone();
        let mut buffer = Buffer::new(self.budget.clone());
        spawn_local(async move {
            let mut reader = Reader { client: &client, target: &mut buffer };
            Box::pin(reader.stream(&listed, rank)).await?;
            Ok(buffer)
        })
    }
}

/// All lines of one stream.
pub(super) struct Buffer {
    lines: String,
    messages: Vec<String>,
    totals: Totals,
    budget: Arc<Semaphore>,
    permits: Vec<OwnedSemaphorePermit>,
}

impl Buffer {
    fn new(budget: Arc<Semaphore>) -> Buffer {
        Buffer { lines: String::new(), messages: Vec::new(), totals: Totals::default(), budget, permits: Vec::new() }
    }

    pub(super) async fn write_to(self, target: &mut impl Target) -> Result<(), Failure> {
        for message in &self.messages {
            target.say(message);
        }
        let totals = target.totals();
        totals.streams += self.totals.streams;
        totals.records += self.totals.records;
        totals.snapshots += self.totals.snapshots;
        totals.gaps += self.totals.gaps;
        target.write(self.lines).await
    }
}

impl Target for Buffer {
    /// Does not wait, because later streams may hold the budget until this one is printed.
    fn reserve(&mut self, bytes: u64) -> Result<(), Failure> {
        let permit = self.budget.clone().try_acquire_many_owned(u32::try_from(bytes).unwrap_or(u32::MAX));
        self.permits.push(permit.map_err(|_| Failure::refused("there is no room to read ahead"))?);
        Ok(())
    }

    async fn write(&mut self, lines: String) -> Result<(), Failure> {
        self.reserve(lines.len() as u64)?;
        self.lines += &lines;
        Ok(())
    }

    fn say(&mut self, text: &str) {
        self.messages.push(text.to_owned());
    }

    fn totals(&mut self) -> &mut Totals {
        &mut self.totals
    }
}
