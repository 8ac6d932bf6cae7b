//! Threads for long computations, which must not delay connections. They start when there is work, run at a low priority, and
//! end when there was none for a while.

use std::collections::VecDeque;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::oneshot;
use tracing::warn;

/// How long a thread waits for work before it ends.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// Added to the nice value of a thread: connections get about ten times its share of a busy processor.
const NICE: i32 = 10;

/// A pool of threads with a low priority. Cheap to clone.
#[derive(Clone)]
pub struct BackgroundThreads(Arc<Inner>);

struct Inner {
    threads_max: usize,
    queue: Mutex<Queue>,
    news: Condvar,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    threads: usize,
    idle: usize,
}

type Job = Box<dyn FnOnce() + Send>;

impl BackgroundThreads {
    /// At most this number of threads, at least one.
    pub fn new(threads_max: usize) -> BackgroundThreads {
        let (threads_max, queue, news) = (threads_max.max(1), Mutex::default(), Condvar::new());
        BackgroundThreads(Arc::new(Inner { threads_max, queue, news }))
    }

    /// Runs a job when a thread is free; jobs begin in order. The caller limits their number. `None` if the job panicked, or the
    /// system refuses a thread.
    pub async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let (done, result) = oneshot::channel();
        self.push(Box::new(move || {
            // The caller may be gone.
            let _ = done.send(job());
        }));
        result.await.ok()
    }

    #[expect(clippy::disallowed_methods, reason = "threads of a server binary, which no simulation has")]
    fn push(&self, job: Job) {
        let mut queue = self.0.queue();
        queue.jobs.push_back(job);
        if queue.idle >= queue.jobs.len() || queue.threads >= self.0.threads_max {
            drop(queue);
            self.0.news.notify_one();
            return;
        }
        queue.threads += 1;
        drop(queue);
        let inner = self.0.clone();
        let started = std::thread::Builder::new().name("background".to_owned()).spawn(move || inner.work());
        if let Err(error) = started {
            warn!(%error, "the system refused a thread");
            let mut queue = self.0.queue();
            queue.threads -= 1;
            if queue.threads == 0 {
                // Otherwise the jobs would wait for ever.
                queue.jobs.clear();
            }
        }
    }
}

impl Inner {
    fn work(&self) {
        // Only on Linux does the priority belong to the thread. Elsewhere it would slow the whole process.
        if cfg!(target_os = "linux") {
            // Without it the work is done all the same.
            let _ = rustix::process::nice(NICE);
        }

        let mut queue = self.queue();
        loop {
            if let Some(job) = queue.jobs.pop_front() {
                drop(queue);
                // The caller notices that it gets no result.
                let _ = catch_unwind(AssertUnwindSafe(job));
                queue = self.queue();
                continue;
            }
            queue.idle += 1;
            let waited = self.news.wait_for(&mut queue, IDLE_MAX);
            queue.idle -= 1;
            if waited.timed_out() && queue.jobs.is_empty() {
                queue.threads -= 1;
                return;
            }
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }
}

impl fmt::Debug for BackgroundThreads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackgroundThreads").field("threads_max", &self.0.threads_max).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
