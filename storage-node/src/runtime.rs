//! Runs cores, log writers and blocking calls: on threads, or as tasks of a simulation. Other modules do not know the
//! difference.

mod flush;
mod slice;

use std::any::Any;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::sync::{RwLock, oneshot};
use tokio::task::LocalSet;
use tokio::time::sleep;
use ursula_common::GroupId;
use ursula_common::task::{self, spawn_local};
use ursula_wal::{Batch, Poisoned, Writer};

pub(crate) use flush::{next_flush, read_at_flush};

/// How a node runs its work. Cheap to clone.
#[derive(Clone)]
pub enum Runtime {
    /// On threads: one for each core, one for each log, and some for blocking calls.
    Threads(Blocking),
    /// As tasks of the local task set that starts the node. The function returns the simulated duration of a blocking
    /// call.
    Tasks(CallDuration),
}

/// Tracks blocking calls, so that a stop can wait for them: each holds a read lock.
#[derive(Debug, Clone, Default)]
pub struct Blocking(Arc<RwLock<()>>);

impl Default for Runtime {
    fn default() -> Runtime {
        Runtime::Threads(Blocking::default())
    }
}

/// Returns the simulated duration of a blocking call.
pub type CallDuration = Arc<dyn Fn(Work) -> Duration + Send + Sync>;

/// Kind of a blocking call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// A write and sync of the log.
    Log,
    /// A read of the log or of a checkpoint for a group.
    Read,
    /// Anything else.
    Other,
}

impl fmt::Debug for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Runtime::Threads(_) => "Threads",
            Runtime::Tasks(_) => "Tasks",
        })
    }
}

type BlockingCall = Box<dyn FnOnce() -> io::Result<Box<dyn Any + Send>> + Send>;

/// Resolves when a core has ended, even by a panic.
pub(crate) type Ended = oneshot::Receiver<()>;

impl Runtime {
    /// Creates the runtime of a core.
    ///
    /// # Errors
    /// If the system refuses it.
    pub(crate) fn place(&self) -> io::Result<CoreRuntime> {
        match self {
            Runtime::Threads(_) => Ok(CoreRuntime::Thread(task::runtime(&mut Builder::new_current_thread())?)),
            Runtime::Tasks(_) => Ok(CoreRuntime::Task),
        }
    }

    /// Starts a log writer, which ends when the handle is dropped.
    ///
    /// # Errors
    /// If the system refuses a thread.
    #[expect(clippy::disallowed_methods, reason = "the seam that starts threads")]
    pub(crate) fn spawn_log_writer(&self, name: String, mut writer: Writer) -> io::Result<LogWriter> {
        if let Runtime::Tasks(duration) = self {
            return Ok(LogWriter::Task { writer, duration: duration.clone() });
        }
        // The user sends one batch at a time, so the channel holds at most one.
        let (orders, batches) = std::sync::mpsc::channel::<Order>();
        let thread = std::thread::Builder::new().name(name).spawn(move || {
            slice::ask_for_short();
            for (batch, done) in batches {
                drop(done.send(writer.write(batch)));
            }
        })?;
        Ok(LogWriter::Thread(WriterThread { orders: Some(orders), thread: Some(thread) }))
    }

    /// Runs network requests outside of cores. Must be called where the node is started.
    pub(crate) fn network(&self) -> NetworkRuntime {
        match self {
            Runtime::Threads(_) => NetworkRuntime(Some(tokio::runtime::Handle::current())),
            Runtime::Tasks(_) => NetworkRuntime(None),
        }
    }

    /// Waits until no blocking call runs, including those that no task waits for.
    pub(crate) async fn finish(&self) {
        if let Runtime::Threads(blocking) = self {
            drop(blocking.0.write().await);
        }
    }

    /// Runs a blocking call outside of the calling core.
    ///
    /// # Errors
    /// Those of `work`, or if it panicked.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.blocking_as(Work::Other, work).await
    }

    /// Drops a value outside of the calling core, because that takes long.
    pub(crate) fn discard(&self, value: impl Send + 'static) {
        if let Runtime::Threads(_) = self {
            drop(tokio::task::spawn_blocking(move || drop(value)));
        }
    }

    /// Like [`Runtime::blocking`], for a kind of call that a simulation can tell from the others.
    ///
    /// # Errors
    /// Those of `work`, or if it panicked.
    pub(crate) async fn blocking_as<T: Send + 'static>(
        &self,
        kind: Work,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let output = self.run_blocking(kind, Box::new(move || Ok(Box::new(work()?)))).await?;
        Ok(*output.downcast().expect("invariant: a call returns the type of its work"))
    }

    /// Not generic, so that tokio's code for a task is compiled once instead of for each caller.
    async fn run_blocking(&self, kind: Work, work: BlockingCall) -> io::Result<Box<dyn Any + Send>> {
        match self {
            Runtime::Threads(blocking) => {
                let busy = blocking.0.clone().read_owned().await;
                let work = move || {
                    let done = work();
                    drop(busy);
                    done
                };
                tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
            }
            Runtime::Tasks(duration) => {
                sleep(duration(kind)).await;
                work()
            }
        }
    }
}

/// Where a core runs. Its thread also serves connections, so that a request to the core wakes no other thread.
pub(crate) enum CoreRuntime {
    Thread(tokio::runtime::Runtime),
    Task,
}

impl CoreRuntime {
    /// The runtime of the thread, if there is one.
    pub(crate) fn handle(&self) -> Option<tokio::runtime::Handle> {
        match self {
            CoreRuntime::Thread(runtime) => Some(runtime.handle().clone()),
            CoreRuntime::Task => None,
        }
    }

    /// Runs `work` to its end with a local task set. Remaining tasks end with it.
    ///
    /// # Errors
    /// If the system refuses a thread.
    #[expect(clippy::disallowed_methods, reason = "the seam that starts threads")]
    pub(crate) fn run<W, F>(self, name: String, work: W) -> io::Result<Ended>
    where
        W: FnOnce() -> F + Send + 'static,
        F: Future<Output = ()> + 'static,
    {
        let (ends, ended) = oneshot::channel();
        match self {
            CoreRuntime::Thread(runtime) => drop(std::thread::Builder::new().name(name).spawn(move || {
                slice::ask_for_short();
                runtime.block_on(with_tasks(work));
                drop((runtime, ends));
            })?),
            CoreRuntime::Task => drop(spawn_local(async move {
                with_tasks(work).await;
                drop(ends);
            })),
        }
        Ok(ended)
    }
}

/// Runs network requests: in the runtime that started the node, or in the calling task.
#[derive(Debug, Clone)]
pub(crate) struct NetworkRuntime(Option<tokio::runtime::Handle>);

impl NetworkRuntime {
    /// Runs `work` to its end, or until the caller is dropped.
    ///
    /// # Errors
    /// If it panicked.
    pub(crate) async fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> io::Result<T> {
        match &self.0 {
            None => Ok(work.await),
            Some(handle) => {
                let task = handle.spawn(work);
                let _ends = AbortOnDrop(task.abort_handle());
                task.await.map_err(io::Error::other)
            }
        }
    }
}

struct AbortOnDrop(tokio::task::AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn with_tasks<W, F>(work: W)
where
    W: FnOnce() -> F + 'static,
    F: Future<Output = ()> + 'static,
{
    let tasks = LocalSet::new();
    let (done, is_done) = oneshot::channel::<()>();
    tasks.spawn_local(async move {
        work().await;
        drop(done);
    });
    // Polling the set as a future is fair to its tasks; `LocalSet::block_on` is not.
    tokio::select! {
        () = flush::run_with_flushes(tasks) => {}
        _ = is_done => {}
    }
}

/// Writes the log of a core.
pub(crate) enum LogWriter {
    Thread(WriterThread),
    Task { writer: Writer, duration: CallDuration },
}

/// A drop waits for the current batch: the writer holds the lock of the log, which the next start of the node needs.
pub(crate) struct WriterThread {
    orders: Option<std::sync::mpsc::Sender<Order>>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Drop for WriterThread {
    fn drop(&mut self) {
        drop(self.orders.take());
        // A panic was already logged.
        drop(self.thread.take().map(std::thread::JoinHandle::join));
    }
}

/// A batch to write, and the receiver of the result.
type Order = (Batch, oneshot::Sender<Result<(), Poisoned>>);

impl LogWriter {
    /// Writes and syncs a batch.
    ///
    /// # Errors
    /// If this write or an earlier one failed, or the thread has ended. Then no further write can succeed.
    pub(crate) async fn write(&mut self, batch: Batch) -> io::Result<()> {
        let gone = || io::Error::other("the thread of the log writer has ended");
        let written = match self {
            LogWriter::Thread(WriterThread { orders, .. }) => {
                let (done, written) = oneshot::channel();
                orders.as_ref().and_then(|orders| orders.send((batch, done)).ok()).ok_or_else(gone)?;
                written.await.map_err(|_| gone())?
            }
            LogWriter::Task { writer, duration } => {
                sleep(duration(Work::Log)).await;
                writer.write(batch)
            }
        };
        written.map_err(io::Error::other)
    }
}

/// An unpredictable number.
pub(crate) fn random() -> u64 {
    rand::random()
}

/// The core that owns a group, of `cores` cores.
pub(crate) fn core_of(group: GroupId, cores: usize) -> usize {
    group.0 as usize % cores
}
