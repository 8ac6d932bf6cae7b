//! The load: streams, and concurrent tasks that write and read them. Every response is checked as it arrives.
//!
//! A slot holds the current stream of some writers. When the stream is long enough, its first writer replaces it and
//! closes it. The old stream is read completely and then deleted, or kept until the end. So memory is bounded here
//! and in the server.

mod caller;
mod deletions;
mod features;
mod finale;
mod finding;
mod follow;
mod forks;
mod found;
mod keep;
mod life;
mod lifetimes;
mod lines;
mod loss;
mod options;
mod probe;
mod publish;
mod read;
mod sequences;
mod timers;
mod write;

pub use features::{FOLD_SNAPSHOT_AFTER_BYTES, Listener};
pub use found::Found;
pub use loss::{Ended, Packed};
pub use options::{DeletionOptions, FeatureOptions, LoadOptions, OFFLOADED, TimerOptions};

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::acks::Acks;
use crate::client::{Client, Gateways, Request};
use crate::ledger::{Ledger, Limits, Since};
use crate::model::Runs;
use crate::record::{Format, Record, Tag, offset};
use crate::violation::{Findings, Violation, ViolationKind};
use crate::{answer::Answer, answer::Done};

/// Counters of the run.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) acked: AtomicU64,
    /// Appends with an unknown outcome.
    pub(crate) unknown: AtomicU64,
    /// Appends that a gateway has refused temporarily.
    pub(crate) refused: AtomicU64,
    /// Records that readers received.
    pub(crate) shown: AtomicU64,
    /// Tails from HEAD and long polls.
    pub(crate) tails: AtomicU64,
    /// Streams that were read completely after their end.
    pub(crate) whole: AtomicU64,
    /// Live connections that ended and were resumed.
    pub(crate) resumed: AtomicU64,
    /// Creates, forks, closes and deletes.
    pub(crate) lifecycle: AtomicU64,
    /// Trims, publications and removals of snapshots.
    pub(crate) kept: AtomicU64,
}

pub(crate) fn count(counter: &AtomicU64, by: u64) {
    counter.fetch_add(by, Ordering::Relaxed);
}

/// One incarnation of a stream.
pub(crate) struct Stream {
    pub(crate) path: String,
    format: Format,
    tag: Tag,
    ledger: Mutex<Ledger>,
    /// The incarnation number in its offsets, known after the creation.
    number: AtomicU64,
    /// Whether its deletion has begun.
    gone: AtomicBool,
}

impl Stream {
    fn new(path: String, ledger: Ledger) -> Arc<Stream> {
        let (format, tag) = (ledger.format(), ledger.tag());
        Arc::new(Stream {
            path,
            format,
            tag,
            ledger: Mutex::new(ledger),
            number: AtomicU64::new(0),
            gone: AtomicBool::new(false),
        })
    }

    fn offset(&self, at: u64) -> String {
        offset(self.number.load(Ordering::SeqCst), at)
    }

    /// Checks the incarnation number of an offset.
    fn is_own(&self, number: u64) -> Result<(), Violation> {
        let own = self.number.load(Ordering::SeqCst);
        let text = || format!("an offset with the number {number}, but that of the stream is {own}");
        if number == own { Ok(()) } else { Err(Violation::new(ViolationKind::Invented, text())) }
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether it is in the bucket with `Bucket-Ack: offloaded`.
    fn is_offloaded(&self) -> bool {
        self.path[1..].starts_with(OFFLOADED)
    }

    fn is_gone(&self) -> bool {
        self.gone.load(Ordering::SeqCst)
    }
}

/// A slot.
struct Slot {
    index: u32,
    format: Format,
    current: Mutex<Arc<Stream>>,
}

impl Slot {
    fn current(&self) -> Arc<Stream> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Shared state of all tasks.
pub(crate) struct Shared {
    pub(crate) options: LoadOptions,
    pub(crate) gateways: Arc<Gateways>,
    pub(crate) findings: Findings,
    pub(crate) acks: Acks,
    pub(crate) counters: Counters,
    pub(crate) checked: features::Checked,
    slots: Vec<Slot>,
    census: Mutex<loss::Census>,
    mail: Mutex<loss::Mail>,
    persons: Mutex<deletions::Persons>,
    families: Mutex<forks::Families>,
    /// The prefix and the streams that each seeker had at the end of the load.
    sought: Mutex<Vec<(String, Runs)>>,
    /// The streams with timers, by name.
    timed: Mutex<BTreeMap<String, timers::Run>>,
    /// Closed streams that are read again at the end of the run.
    kept: Mutex<Vec<Arc<Stream>>>,
    retiring: Mutex<JoinSet<()>>,
    /// Streams that expire during the run.
    ending: Mutex<Vec<(Arc<Stream>, lifetimes::Lifetime)>>,
    began: Instant,
    /// When the load was told to end.
    stopped: OnceLock<Instant>,
}

/// The timeout of a response. It is longer than an election and shorter than the timeout of a gateway, so some
/// requests are abandoned while the server still works on them.
const PATIENCE: Duration = Duration::from_secs(5);
/// The pause after a failed request.
const PAUSE: Duration = Duration::from_millis(20);
/// The longest accepted outage, beside a planned one.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

impl Shared {
    pub(crate) fn stops(&self) -> bool {
        self.stopped.get().is_some()
    }

    /// Whether the faults ended so long ago that every task should have finished.
    fn is_overdue(&self) -> bool {
        self.stopped.get().is_some_and(|stopped| stopped.elapsed() > OUTAGE_MAX * 3 / 2)
    }

    fn client(&self, at: usize) -> Client {
        Client::new(self.gateways.clone(), at)
    }

    /// Repeats a change until its outcome is known. Also returns whether all earlier copies were certainly not
    /// applied.
    async fn settle(&self, client: &mut Client, request: &Request<'_>) -> (Answer, bool) {
        let (mut clean, outage_max) = (true, self.options.outage_max());
        let settled = timeout(outage_max, async {
            loop {
                let answer = Answer::of(client.request(request, PATIENCE).await);
                match answer {
                    Answer::Refused(_) => {}
                    Answer::Unknown => clean = false,
                    answer => return answer,
                }
                client.turn();
                sleep(PAUSE).await;
            }
        });
        let answer = settled.await.unwrap_or(Answer::Other(format!("nothing for {outage_max:?}")));
        (answer, clean)
    }

    /// Appends as a producer until the record is stored once. Also returns whether no earlier copy can have been
    /// applied.
    async fn produce(
        &self,
        client: &mut Client,
        stream: &Stream,
        id: &str,
        writer: u16,
        seq: u32,
    ) -> (Answer, bool, Since) {
        let body = Record { tag: stream.tag, writer, seq }.body(stream.format);
        let number = seq.to_string();
        let headers = [
            ("Content-Type", stream.format.content_type()),
            ("Producer-Id", id),
            ("Producer-Epoch", "0"),
            ("Producer-Seq", number.as_str()),
        ];
        let request = Request { headers: &headers, body: &body, ..Request::new("POST", &stream.path) };
        let since = stream.ledger().sent(writer, seq);
        let (answer, clean) = self.settle(client, &request).await;
        (answer, clean, since)
    }

    async fn create(&self, client: &mut Client, stream: &Arc<Stream>) -> bool {
        self.created_again(&stream.path);
        let Limits { bytes, seconds, snapshot } = stream.ledger().limits();
        let [bytes, seconds] = [bytes, seconds].map(|limit| limit.map(|limit| limit.to_string()));
        let mut headers = vec![("Content-Type", stream.format.content_type())];
        headers.extend(bytes.iter().map(|bytes| ("Stream-Retention-Max-Bytes", bytes.as_str())));
        headers.extend(seconds.iter().map(|seconds| ("Stream-Retention-Max-Age", seconds.as_str())));
        headers.extend(snapshot.then_some(("Stream-Retention-Snapshot", "true")));
        let request = Request { headers: &headers, ..Request::new("PUT", &stream.path) };
        let (answer, clean) = self.settle(client, &request).await;
        count(&self.counters.lifecycle, 1);
        match answer {
            // 200: an earlier copy created it.
            Answer::Done(Done { status, tail: Some(0), number }) if status == 201 || (status == 200 && !clean) => {
                stream.number.store(number, Ordering::SeqCst);
                self.born(stream);
                true
            }
            answer => {
                self.findings.add(answer.unexpected(ViolationKind::Unexpected).seen(format!("create {}", stream.path)));
                false
            }
        }
    }

    async fn create_offloaded(&self, client: &mut Client) {
        let (path, headers) = (format!("/{OFFLOADED}"), [("Bucket-Ack", "offloaded")]);
        let request = Request { headers: &headers, ..Request::new("PUT", &path) };
        let (answer, _) = self.settle(client, &request).await;
        if !matches!(answer, Answer::Done(_)) {
            self.findings.add(answer.unexpected(ViolationKind::Unexpected).seen(format!("create {path}")));
        }
    }

    /// Closes a stream and deletes it, unless `keep`.
    async fn retire(self: Arc<Self>, stream: Arc<Stream>, keep: bool) {
        let mut client = self.client(stream.tag.stream as usize);
        let since = {
            let mut ledger = stream.ledger();
            ledger.close_sent();
            ledger.since()
        };
        let close = [("Stream-Closed", "true")];
        let request = Request { headers: &close, ..Request::new("POST", &stream.path) };
        let result = match self.settle(&mut client, &request).await.0 {
            Answer::Done(Done { tail: Some(tail), .. }) => stream.ledger().closed(since, tail),
            answer => Err(answer.unexpected(ViolationKind::Unexpected)),
        };
        self.findings.check(format!("close {}", stream.path), result);
        self.read_whole(&mut client, &stream).await;
        if keep {
            self.kept.lock().unwrap_or_else(PoisonError::into_inner).push(stream);
            return;
        }
        stream.gone.store(true, Ordering::SeqCst);
        self.delete(&mut client, &stream.path).await;
    }

    /// Deletes a stream and checks that it is gone. Returns whether the first copy of the request did it.
    async fn delete(&self, client: &mut Client, path: &str) -> bool {
        let stream = self.dying(path);
        let (answer, clean) = self.settle(client, &Request::new("DELETE", path)).await;
        count(&self.counters.lifecycle, 1);
        let done = matches!(answer, Answer::Done(Done { status: 204, .. }));
        if !done && (clean || answer != Answer::Missing) {
            self.findings.add(answer.unexpected(ViolationKind::Vanished).seen(format!("delete {path}")));
        }
        client.turn();
        match self.settle(client, &Request::new("HEAD", path)).await.0 {
            Answer::Missing => {}
            answer => {
                self.findings.add(answer.unexpected(ViolationKind::Vanished).seen(format!("{path} after its delete")))
            }
        }
        stream.into_iter().for_each(|stream| self.deleted(stream));
        done && clean
    }
}

/// Load on its own runtime.
pub(crate) struct Load {
    pub(crate) shared: Arc<Shared>,
    runtime: Runtime,
    tasks: Tasks,
}

impl Load {
    /// Creates the streams and starts all tasks.
    pub(crate) fn start(options: LoadOptions, gateways: Arc<Gateways>) -> std::io::Result<Load> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let listener = runtime.block_on(Listener::on_loopback())?;
        let tasks = runtime.block_on(Tasks::start(options, gateways, listener));
        Ok(Load { shared: tasks.shared.clone(), runtime, tasks })
    }

    /// Ends all tasks, then reads every stream whole by way of every gateway.
    pub(crate) fn finish(self) {
        drop(self.runtime.block_on(self.tasks.finish()));
        self.runtime.shutdown_background();
    }
}

/// Load on the current runtime.
pub struct Tasks {
    shared: Arc<Shared>,
    writers: JoinSet<()>,
    readers: JoinSet<()>,
}

impl Tasks {
    /// Creates the streams and starts all tasks.
    pub async fn start(options: LoadOptions, gateways: Arc<Gateways>, listener: Listener) -> Tasks {
        // Only streams of JSON have lines.
        let first = if options.parallel { Format::Json } else { Format::Text };
        let formats = [first, Format::Json, Format::Text, Format::Binary];
        let slot = |index: usize| {
            let (format, index) = (formats[index % formats.len()], index as u32);
            let tag = Tag { stream: index, incarnation: 0 }.with_larger_records(options.doublings);
            let ledger = Ledger::new(tag, format).with_limits(options.limits(index));
            Slot { index, format, current: Mutex::new(Stream::new(options.path(index, 0), ledger)) }
        };
        let shared = Arc::new(Shared {
            slots: (0..options.slots).map(slot).collect(),
            acks: Acks::new(options.writers, options.slots),
            options,
            gateways,
            findings: Findings::default(),
            counters: Counters::default(),
            census: Mutex::default(),
            mail: Mutex::default(),
            persons: Mutex::default(),
            families: Mutex::default(),
            sought: Mutex::default(),
            timed: Mutex::default(),
            kept: Mutex::default(),
            retiring: Mutex::default(),
            ending: Mutex::default(),
            checked: features::Checked::default(),
            began: Instant::now(),
            stopped: OnceLock::new(),
        });
        let (writers, readers) = start_tasks(&shared, listener).await;
        Tasks { shared, writers, readers }
    }

    /// The findings so far and from now on.
    pub fn found(&self) -> Found {
        Found(self.shared.clone())
    }

    /// Aborts all tasks without waiting for responses.
    pub async fn halt(mut self) -> Ended {
        self.writers.shutdown().await;
        self.readers.shutdown().await;
        let mut retiring = std::mem::take(&mut *self.shared.retiring.lock().unwrap_or_else(PoisonError::into_inner));
        retiring.shutdown().await;
        Ended(self.shared)
    }

    /// Ends all tasks, then reads every stream whole by way of every gateway.
    pub async fn finish(mut self) -> Ended {
        let shared = self.shared;
        shared.stopped.get_or_init(Instant::now);
        let ended = async { while self.writers.join_next().await.is_some() {} };
        let ended = timeout(2 * OUTAGE_MAX, ended).await;
        // Live readers would wait for events that never come.
        self.readers.shutdown().await;
        if ended.is_err() {
            shared.findings.add(Violation::new(ViolationKind::Unexpected, "tasks of the load do not end"));
        }
        let mut retiring = std::mem::take(&mut *shared.retiring.lock().unwrap_or_else(PoisonError::into_inner));
        while retiring.join_next().await.is_some() {}
        shared.read_all_whole().await;
        shared.see_off().await;
        Ended(shared)
    }
}

async fn start_tasks(shared: &Arc<Shared>, listener: Listener) -> (JoinSet<()>, JoinSet<()>) {
    let (mut writers, mut readers) = (JoinSet::new(), JoinSet::new());
    if shared.options.features.is_some() {
        writers.spawn(shared.clone().run_features(listener));
    }
    if shared.options.deletions.is_some() {
        writers.spawn(shared.clone().run_deletions());
    }
    for index in 0..shared.options.seekers {
        writers.spawn(shared.clone().run_finding(index));
    }
    if shared.options.parallel {
        writers.spawn(shared.clone().run_sequences());
    }
    if shared.options.times {
        writers.spawn(shared.clone().run_times());
    }
    if shared.options.chats {
        writers.spawn(shared.clone().run_chats());
    }
    if let Some(options) = shared.options.timers {
        writers.spawn(shared.clone().run_timers(options));
    }
    if shared.options.forks {
        writers.spawn(shared.clone().run_forks());
    }
    if shared.options.mail {
        writers.spawn(shared.clone().run_mail());
    }
    let mut client = shared.client(0);
    if shared.options.offloaded {
        shared.create_offloaded(&mut client).await;
    }
    for slot in &shared.slots {
        shared.create(&mut client, &slot.current()).await;
    }
    for index in 0..shared.options.writers {
        writers.spawn(shared.clone().write(index));
    }
    for index in 0..shared.options.lives {
        writers.spawn(shared.clone().live(index));
    }
    for index in 0..shared.options.keepers {
        writers.spawn(shared.clone().keep(index));
    }
    for index in 0..shared.options.lifetimes {
        writers.spawn(shared.clone().outlast(index));
    }
    for index in 0..shared.options.followers {
        readers.spawn(shared.clone().follow(index));
    }
    for index in 0..shared.options.auditors {
        readers.spawn(shared.clone().audit(index));
    }
    for index in 0..shared.options.probes {
        readers.spawn(shared.clone().probe(index));
    }
    (writers, readers)
}

#[cfg(test)]
mod tests;
