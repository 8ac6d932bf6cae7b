//! The read-ahead of a search: the next batch of its list, and a sliding window of streams whose first pages are read
//! concurrently. Results and errors come in the order of the list. Most runs are short, and the object store is slow.

use std::collections::VecDeque;
use std::future::pending;
use std::pin::pin;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Fuse, FuturesOrdered};
use futures_util::{FutureExt, StreamExt};
use ursula_common::Error;
use ursula_protocol::list::Cursor;

use super::streams::{StreamScan, Streams};
use crate::cluster::listing::{Batch, Listing};
use crate::services::scan::{Room, ScanBudget, place_bytes};

/// Streams that each group lists at a time.
const GROUP_BATCH: usize = 64;

/// A step through the list.
pub(super) enum Entry {
    /// A stream, and the cursor after it. [`ReadAhead::next_scan`] has its scan.
    Stream(Cursor),
    /// The same for a stream in which nothing can match. It has no scan.
    Skipped(Cursor),
    /// The end of a batch, and where the list continues.
    BatchEnd(Option<Cursor>),
}

/// A batch, and where the list continues.
type ListResult = Result<(Batch, Option<Cursor>), Error>;
/// See [`Streams::begin`].
type ScanResult = Result<StreamScan, Error>;

/// The work that a search has begun before it needs the results.
pub(super) struct ReadAhead<'a> {
    streams: Streams<'a>,
    batches: Fuse<BoxStream<'a, ListResult>>,
    entries: VecDeque<Result<Entry, Error>>,
    /// The most streams in the window.
    width: usize,
    /// Scans pass through these three queues. The last two are the window.
    planned: VecDeque<StreamScan>,
    running: FuturesOrdered<BoxFuture<'a, (Load, ScanResult)>>,
    ready: VecDeque<(Load, ScanResult)>,
    /// That of the whole window.
    load: Load,
}

/// What scans take of the memory for pages, and are expected to take of the budget.
#[derive(Debug, Clone, Copy, Default)]
struct Load {
    memory: usize,
    cost: usize,
}

impl<'a> ReadAhead<'a> {
    pub(super) fn new(streams: Streams<'a>, listing: Listing<'a>) -> ReadAhead<'a> {
        let batches = stream::try_unfold(listing, |mut listing| async move {
            let batch = listing.next_of_each_group(GROUP_BATCH).await?;
            Ok(batch.map(|batch| ((batch, listing.cursor().cloned()), listing)))
        });
        ReadAhead {
            streams,
            batches: batches.boxed().fuse(),
            entries: VecDeque::new(),
            width: 0,
            planned: VecDeque::new(),
            running: FuturesOrdered::new(),
            ready: VecDeque::new(),
            load: Load::default(),
        }
    }

    /// The next step through the list, which must not have ended or failed.
    pub(super) async fn next_entry(&mut self) -> Result<Entry, Error> {
        self.width = self.width.max(1);
        loop {
            if let Some(entry) = self.entries.pop_front() {
                return entry;
            }
            self.advance().await;
        }
    }

    /// The scan of the last [`Entry::Stream`]. Meanwhile up to `width` streams are read.
    pub(super) async fn next_scan(&mut self, width: usize, room: Room, budget: &ScanBudget) -> ScanResult {
        self.width = width;
        loop {
            self.fill_window(room, budget);
            if let Some((load, scan)) = self.ready.pop_front() {
                self.load.memory -= load.memory;
                self.load.cost -= load.cost;
                return scan;
            }
            self.advance().await;
        }
    }

    /// Waits for other work. The window must go on meanwhile: it holds places and memory that the work may need.
    pub(super) async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                biased;
                done = &mut work => return done,
                () = self.advance() => {}
            }
        }
    }

    fn fill_window(&mut self, room: Room, budget: &ScanBudget) {
        while let Some(scan) = self.planned.pop_front() {
            let cost = budget.cost_of(self.streams.expected_bytes(&scan));
            let load = Load { memory: place_bytes(&scan.span), cost };
            let count = self.running.len() + self.ready.len();
            let has_memory = self.load.memory + load.memory <= self.streams.scanner.ahead_bytes_max();
            let fits = count < self.width && has_memory && self.load.cost < budget.left();
            if count > 0 && !fits {
                self.planned.push_front(scan);
                return;
            }
            self.load.memory += load.memory;
            self.load.cost += load.cost;
            let begin = self.streams.begin(scan, room, budget.next_page(self.width));
            self.running.push_back(begin.map(move |scan| (load, scan)).boxed());
        }
    }

    /// Waits for a scan or a batch. Cancel-safe.
    async fn advance(&mut self) {
        let needs_batch = self.entries.len() < 2 * self.width;
        tokio::select! {
            biased;
            Some(scan) = self.running.next() => self.ready.push_back(scan),
            Some(batch) = self.batches.next(), if needs_batch => match batch {
                Ok((batch, next)) => self.plan(batch, next),
                Err(error) => self.entries.push_back(Err(error)),
            },
            else => pending().await,
        }
    }

    fn plan(&mut self, Batch { entries, cursor }: Batch, next: Option<Cursor>) {
        for listed in entries {
            let scan = self.streams.plan(&listed);
            let after = Cursor { after: Some(listed.entry.position), ..cursor.clone() };
            self.entries.push_back(Ok(if scan.is_some() { Entry::Stream(after) } else { Entry::Skipped(after) }));
            self.planned.extend(scan);
        }
        self.entries.push_back(Ok(Entry::BatchEnd(next)));
    }
}
