//! The write-ahead log of one core. Its groups append records, and a task writes them in batches with one sync each.
//!
//! A batch is not delayed to fill it: it holds what was appended while the previous batch was written. A failed write
//! is final: every waiter gets the error, and nothing more is written.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use metrics::Histogram;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, timeout_at};
use tracing::error;
use ursula_common::task::spawn_local;
use ursula_common::{GroupId, Offset, StreamId};
use ursula_wal::{Appender, Location, LogDir, Metadata, ReadError, SegmentId};

use crate::disk::syncs::RecentSyncs;
use crate::runtime::{LogWriter, Runtime, Work, next_flush};

/// New entries wait for the current batch only until it has taken this long: other replicas may commit them meanwhile.
const IDLE_WAIT_MAX: Duration = Duration::from_millis(20);
/// They wait longer if this many bytes are pending already.
const IDLE_PENDING_MAX: usize = 64 << 20;
/// The process ends when a batch takes this long: a restart or another machine may help, waiting does not.
pub(crate) const SYNC_MAX: Duration = Duration::from_secs(180);

/// The log of one core. Clones share it.
#[derive(Clone)]
pub(crate) struct Journal {
    inner: Rc<Inner>,
    /// The number of removals when this handle was [pinned](Journal::pinned).
    pinned_at: Option<u64>,
}

struct Inner {
    appender: RefCell<Appender>,
    dir: LogDir,
    runtime: Runtime,
    waiting: RefCell<Vec<OnSynced>>,
    wake: Notify,
    /// When the write of the current batch began.
    writing: Cell<Option<Instant>>,
    idle: Notify,
    recent_syncs: RefCell<RecentSyncs>,
    /// The first and last record that this process appended, and the last that is on disk.
    first: Cell<Option<Location>>,
    last: Cell<Option<Location>>,
    synced: Cell<Option<Location>>,
    /// Whether anything was appended after the last mark.
    unmarked: Cell<bool>,
    /// Set once, when a write fails.
    failed: watch::Sender<bool>,
    on_damage: OnDamage,
    /// Counts the removals of replicas.
    removals: Cell<u64>,
    /// That count after the last removal in each group.
    removed_at: RefCell<BTreeMap<GroupId, u64>>,
    sync_seconds: Histogram,
}

/// Called when damage is found in the records of a group.
pub(crate) type OnDamage = Box<dyn Fn(GroupId, &io::Error)>;

/// Called when everything appended before is on disk, or with the error if the log has failed.
type OnSynced = Box<dyn FnOnce(io::Result<()>)>;

impl Journal {
    /// Starts the log writer of the core `index`. `failed` is set when the log has failed, `on_damage` is called when
    /// a read finds damage, `sync_seconds` records the duration of each batch. Needs the local task set of the core.
    ///
    /// # Errors
    /// If the thread of the writer cannot be started.
    pub(crate) fn start(
        runtime: Runtime,
        dir: LogDir,
        index: u32,
        failed: watch::Sender<bool>,
        on_damage: OnDamage,
        sync_seconds: Histogram,
    ) -> io::Result<Journal> {
        let (appender, writer) = dir.writer(index);
        let writer = runtime.spawn_log_writer(format!("log-{index}"), writer)?;
        let inner = Rc::new(Inner {
            appender: RefCell::new(appender),
            dir,
            runtime,
            waiting: RefCell::default(),
            wake: Notify::new(),
            writing: Cell::default(),
            idle: Notify::new(),
            recent_syncs: RefCell::default(),
            first: Cell::default(),
            last: Cell::default(),
            synced: Cell::default(),
            unmarked: Cell::new(false),
            failed,
            on_damage,
            removals: Cell::new(0),
            removed_at: RefCell::default(),
            sync_seconds,
        });
        let journal = Journal { inner, pinned_at: None };
        spawn_local(journal.clone().run(writer));
        Ok(journal)
    }

    /// A handle whose reports of damage concern the replicas that exist now. Work can outlast its replica, and must not
    /// blame the next one of its group.
    #[must_use]
    pub(crate) fn pinned(&self) -> Journal {
        Journal { inner: self.inner.clone(), pinned_at: self.pinned_at.or(Some(self.inner.removals.get())) }
    }

    /// Appends an entry of a group to the next batch.
    pub(crate) fn append(&self, group: GroupId, index: u64, payload: &[&[u8]]) -> Location {
        self.appended(self.inner.appender.borrow_mut().append_parts(group, index, payload))
    }

    /// Appends bytes of a stream that arrived with a snapshot.
    pub(crate) fn slice(&self, group: GroupId, stream: StreamId, at: Offset, bytes: &[u8]) -> Location {
        self.appended(self.inner.appender.borrow_mut().slice(group, stream, at, bytes))
    }

    /// Appends the newest value of a fact about a group, such as its vote, to the next batch.
    pub(crate) fn put(&self, group: GroupId, fact: Metadata, payload: &[u8]) {
        self.inner.appender.borrow_mut().put(group, fact, payload);
        self.inner.unmarked.set(true);
    }

    /// Voids the entries of a group after `index`. Entries appended later are valid.
    pub(crate) fn truncate_after(&self, group: GroupId, index: Option<u64>) {
        self.inner.appender.borrow_mut().truncate_after(group, index);
        self.inner.unmarked.set(true);
    }

    /// Voids all records of a group, and later reports about their replica.
    pub(crate) fn forget_group(&self, group: GroupId) {
        let removals = self.inner.removals.get() + 1;
        self.inner.removals.set(removals);
        self.inner.removed_at.borrow_mut().insert(group, removals);
        self.inner.appender.borrow_mut().forget_group(group);
        self.inner.unmarked.set(true);
    }

    /// Makes later records go to a segment from this one on, and waits until the earlier ones are complete.
    ///
    /// # Errors
    /// If the log has failed.
    pub(crate) async fn seal_before(&self, segment: SegmentId) -> io::Result<()> {
        self.inner.appender.borrow_mut().seal_before(segment);
        self.inner.unmarked.set(true);
        self.sync().await
    }

    /// Calls `done` when everything appended so far is on disk.
    pub(crate) fn when_synced(&self, done: impl FnOnce(io::Result<()>) + 'static) {
        if *self.inner.failed.borrow() {
            return done(Err(failed()));
        }
        self.inner.waiting.borrow_mut().push(Box::new(done));
        self.inner.wake.notify_one();
    }

    /// Waits until no batch is being written: an entry appended earlier would be in the next batch anyway. If other
    /// replicas can commit the entry, a slow disk ends the wait; see [`IDLE_WAIT_MAX`].
    pub(crate) async fn wait_idle(&self, is_replicated: bool) {
        while let Some(began) = self.inner.writing.get() {
            if !is_replicated || self.pending_bytes() >= IDLE_PENDING_MAX {
                self.inner.idle.notified().await;
            } else if began.elapsed() >= IDLE_WAIT_MAX {
                return;
            } else {
                // The next round finds out which came first.
                let _ = timeout_at(began + IDLE_WAIT_MAX, self.inner.idle.notified()).await;
            }
        }
    }

    /// Waits until everything appended so far is on disk.
    ///
    /// # Errors
    /// If the log has failed.
    pub(crate) async fn sync(&self) -> io::Result<()> {
        let (done, synced) = oneshot::channel();
        self.when_synced(|result| drop(done.send(result)));
        synced.await.unwrap_or_else(|_| Err(failed()))
    }

    /// Waits until the record at `at` can be read.
    ///
    /// # Errors
    /// If the log has failed.
    pub(crate) async fn wait_readable(&self, at: Location) -> io::Result<()> {
        let place = |at: Location| (at.segment, at.at);
        let old = self.inner.first.get().is_none_or(|first| place(at) < place(first));
        let synced = self.inner.synced.get().is_some_and(|synced| place(at) <= place(synced));
        if old || synced { Ok(()) } else { self.sync().await }
    }

    /// Reads the payloads of records of a group; `places` are in log order.
    ///
    /// # Errors
    /// If a record cannot be read or is damaged.
    pub(crate) async fn read_all(&self, group: GroupId, places: Vec<Location>) -> io::Result<Vec<Bytes>> {
        let Some(last) = places.last() else { return Ok(Vec::new()) };
        self.wait_readable(*last).await?;
        let dir = self.inner.dir.clone();
        let read = move || places.into_iter().map(|at| dir.read(at).map_err(io::Error::other)).collect();
        self.blocking_read(group, read).await
    }

    /// Runs `read` for a group on a thread that may block. Damage is reported to the node.
    ///
    /// # Errors
    /// Those of `read`.
    pub(crate) async fn blocking_read<T: Send + 'static>(
        &self,
        group: GroupId,
        read: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let journal = self.pinned();
        self.inner.runtime.blocking_as(Work::Read, read).await.inspect_err(|error| journal.report_damage(group, error))
    }

    /// Tells the node if an error means that files of a group are damaged.
    pub(crate) fn report_damage(&self, group: GroupId, error: &io::Error) {
        let removed_at = self.inner.removed_at.borrow().get(&group).copied().unwrap_or_default();
        let is_outdated = self.pinned_at.is_some_and(|pinned_at| pinned_at < removed_at);
        if is_damage(error) && !is_outdated {
            (self.inner.on_damage)(group, error);
        }
    }

    /// Runs blocking calls.
    pub(crate) fn runtime(&self) -> &Runtime {
        &self.inner.runtime
    }

    /// Runs `work` on a thread that may block.
    ///
    /// # Errors
    /// Those of `work`.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.inner.runtime.blocking(work).await
    }

    /// The directory of the log.
    pub(crate) fn dir(&self) -> &LogDir {
        &self.inner.dir
    }

    /// The oldest segment that can still get new records.
    pub(crate) fn current_segment(&self) -> SegmentId {
        self.inner.appender.borrow().current_segment()
    }

    /// How long the write of the current batch has taken so far. The only sign of a disk that hangs.
    pub(crate) fn sync_age(&self) -> Duration {
        self.inner.writing.get().map_or(Duration::ZERO, |begin| begin.elapsed())
    }

    /// How long the write of a batch usually takes now; `None` while the log is idle.
    pub(crate) fn usual_sync(&self) -> Option<Duration> {
        self.inner.recent_syncs.borrow().usual(Instant::now())
    }

    /// Bytes that are appended and not written yet.
    pub(crate) fn pending_bytes(&self) -> usize {
        self.inner.appender.borrow().pending_bytes()
    }

    /// Writes a mark if the log is idle. The mark proves to a later reader that everything before it was on disk.
    pub(crate) fn mark_if_idle(&self) {
        let idle = self.inner.waiting.borrow().is_empty() && !*self.inner.failed.borrow();
        if idle && self.inner.unmarked.get() {
            let marked = self.inner.appender.borrow_mut().mark_idle();
            self.inner.unmarked.set(!marked && self.pending_bytes() > 0);
            self.when_synced(drop);
        }
    }

    fn appended(&self, at: Location) -> Location {
        if self.inner.first.get().is_none() {
            self.inner.first.set(Some(at));
        }
        self.inner.last.set(Some(at));
        self.inner.unmarked.set(true);
        at
    }

    /// Writes batches until the log fails or the core ends.
    async fn run(self, mut writer: LogWriter) {
        loop {
            // Lets other tasks of this core append to this batch first.
            next_flush().await;
            let waiting = std::mem::take(&mut *self.inner.waiting.borrow_mut());
            if waiting.is_empty() {
                // Records without a waiter go with the next batch: a write of their own would only delay that.
                self.inner.wake.notified().await;
                continue;
            }
            let (last, batch) = (self.inner.last.get(), self.inner.appender.borrow_mut().take());
            if let Some(batch) = batch {
                let begin = Instant::now();
                self.inner.writing.set(Some(begin));
                let written = writer.write(batch).await;
                self.inner.sync_seconds.record(begin.elapsed().as_secs_f64());
                self.inner.recent_syncs.borrow_mut().record(begin, Instant::now());
                self.inner.writing.set(None);
                self.inner.idle.notify_waiters();
                if let Err(error) = written {
                    error!(%error, "the log cannot be written: this node stops");
                    self.inner.failed.send_replace(true);
                }
                self.inner.synced.set(last.filter(|_| !*self.inner.failed.borrow()).or(self.inner.synced.get()));
            }
            let result = || if *self.inner.failed.borrow() { Err(failed()) } else { Ok(()) };
            waiting.into_iter().for_each(|done| done(result()));
            if *self.inner.failed.borrow() {
                return self.fail_waiting();
            }
        }
    }

    fn fail_waiting(&self) {
        let waiting = std::mem::take(&mut *self.inner.waiting.borrow_mut());
        waiting.into_iter().for_each(|done| done(Err(failed())));
    }
}

/// Whether an error means that a file has wrong bytes, unreadable ones or too few.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    match read_error(error) {
        Some(ReadError::Damaged { .. }) => true,
        Some(ReadError::Gone(_)) => false,
        Some(ReadError::Io { error, .. }) => is_damage(error),
        None => matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof),
    }
}

/// The reason if a segment could not be read.
pub(crate) fn read_error(error: &io::Error) -> Option<&ReadError> {
    error.get_ref()?.downcast_ref()
}

fn failed() -> io::Error {
    io::Error::other("the log of this node has failed; see its messages")
}

#[cfg(test)]
mod tests;
