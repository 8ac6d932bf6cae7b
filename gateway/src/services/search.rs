//! Searches the streams of a prefix, beginning with the one that has the latest append. A request scans as many as its budget allows,
//! and returns a cursor with its place in the list of streams and in the current stream.

use std::sync::Arc;

use futures_util::future::join_all;
use ursula_common::verb::{ListOrder, ListPosition, ReadFrom};
use ursula_common::{Error, Offset, Selection, StreamKey};
use ursula_protocol::Until;
use ursula_protocol::list::{Cursor, Listed, StreamRest};
use ursula_protocol::search::{Finding, Line, SearchParts};

use super::scan::{Direction, Room, ScanBudget, Scanner, Step};
use crate::budget::Reservation;
use crate::cluster::Cluster;
use crate::cluster::listing::{Batch, Listing};
use crate::cluster::pages::{PageReader, Span, SpanError};

/// Streams that are listed at a time.
const BATCH: usize = 64;
/// Streams whose first pages are read at the same time. Most runs are short, and the object store takes long to answer.
const CONCURRENT: usize = 8;

/// A search during one request.
pub(crate) struct Search<'a> {
    cluster: &'a Cluster,
    pages: &'a PageReader,
    scanner: &'a Scanner,
    parts: &'a SearchParts,
    selection: Selection,
    direction: Direction,
    room: Room,
    pub(crate) budget: ScanBudget,
    pub(crate) lines: Vec<Line>,
    /// The memory of the lines.
    pub(crate) reserved: Reservation,
}

/// What is left to scan of one stream.
struct StreamScan {
    span: Span,
    /// How many more of its matches are wanted.
    wanted: u64,
    maybe_repeated: bool,
    /// The result for its next page, if that was read ahead.
    ahead: Option<Result<Step, Error>>,
}

impl<'a> Search<'a> {
    /// `selection` has the streams of the request that the client may read.
    pub(crate) fn new(
        cluster: &'a Cluster,
        pages: &'a PageReader,
        scanner: &'a Scanner,
        parts: &'a SearchParts,
        selection: Selection,
    ) -> Search<'a> {
        Search {
            cluster,
            pages,
            scanner,
            parts,
            selection,
            direction: if parts.last.is_some() { Direction::Backward } else { Direction::Forward },
            room: Room::of_response(parts.limit),
            budget: scanner.budget(),
            lines: Vec::new(),
            reserved: pages.reservation(),
        }
    }

    /// Searches from a cursor on, and returns the next one unless the search is complete.
    ///
    /// # Errors
    /// Those of listing and reading. The same cursor can be used again.
    pub(crate) async fn run(&mut self, mut cursor: Cursor) -> Result<Option<Cursor>, Error> {
        if let (Some(rest), Some(after)) = (cursor.rest.take(), &cursor.after)
            && let Some(scan) = self.resume(after, rest).await?
            && let Some(rest) = self.finish(scan).await?
        {
            return Ok(Some(Cursor { rest: Some(rest), ..cursor }));
        }
        let listing = Listing::new(self.cluster, self.selection.clone(), &self.parts.having, ListOrder::Recent, cursor);
        let mut listing = listing.since(self.parts.at.unwrap_or_default());
        while let Some(batch) = listing.next(BATCH).await? {
            if let Some(stopped) = self.search_batch(batch).await? {
                return Ok(Some(stopped));
            }
            // Lists without a stream to scan take work, too.
            self.budget.spend(0);
            if self.is_over() {
                break;
            }
        }
        Ok(listing.cursor().cloned())
    }

    /// Returns where the search continues if it stops within the batch.
    async fn search_batch(&mut self, Batch { entries, cursor }: Batch) -> Result<Option<Cursor>, Error> {
        for chunk in entries.chunks(CONCURRENT) {
            let scans = join_all(chunk.iter().map(|listed| self.begin(listed))).await;
            for (listed, scan) in chunk.iter().zip(scans) {
                let Some(scan) = scan? else { continue };
                if let Some(rest) = self.finish(scan).await? {
                    return Ok(Some(Cursor { after: Some(listed.entry.position.clone()), rest: Some(rest), ..cursor }));
                }
            }
        }
        Ok(None)
    }

    /// Begins to scan a stream. `None` if nothing in it can match.
    async fn begin(&self, Listed { entry, maybe_repeated }: &Listed) -> Result<Option<StreamScan>, Error> {
        let SearchParts { filter, at, until, last, .. } = self.parts;
        let (Some(info), Some(key)) = (&entry.info, self.key(&entry.position)) else { return Ok(None) };
        let mut span = Span { key, info: info.clone(), start: info.earliest, end: info.tail, follows_trims: true };
        // Inherited records have the times of another group.
        let is_too_old = info.fork.is_none() && at.is_some_and(|at| info.appended.time() < at);
        if span.is_empty() || !filter.applies_to(span.kind()) || is_too_old {
            return Ok(None);
        }
        if at.is_some() || until.is_some() {
            let (from, until) = (at.map_or(ReadFrom::Start, ReadFrom::Time), until.map(Until::Time));
            span = match self.pages.span(&span.key, from, until, false).await {
                Ok(found) if found.info.id == info.id => found,
                Err(SpanError::Cluster(Error::HistoryDamaged { .. })) => {
                    let ahead = Some(Err(Error::HistoryDamaged { from: span.start, until: span.end }));
                    return Ok(Some(StreamScan { span, wanted: 1, maybe_repeated: *maybe_repeated, ahead }));
                }
                Err(SpanError::Cluster(Error::StreamNotFound | Error::StreamGone)) => return Ok(None),
                Err(SpanError::Cluster(error)) => return Err(error),
                Ok(_) | Err(SpanError::Refused(_)) => return Ok(None),
            };
        }
        let mut scan =
            StreamScan { span, wanted: last.unwrap_or(u64::MAX), maybe_repeated: *maybe_repeated, ahead: None };
        if !scan.span.is_empty() && !self.is_over() {
            scan.ahead = Some(self.step(&scan, CONCURRENT).await);
        }
        Ok(Some(scan))
    }

    /// Continues the scan of an earlier request. `None` if the stream is gone. A client can forge a cursor, so nothing in it may give
    /// access.
    async fn resume(&self, position: &ListPosition, rest: StreamRest) -> Result<Option<StreamScan>, Error> {
        let Some(key) = self.key(position) else { return Ok(None) };
        let info = match self.cluster.describe(&key).await {
            Ok(info) if info.id == rest.stream => info,
            Err(error) if !is_gone(&error) => return Err(error),
            Ok(_) | Err(_) => return Ok(None),
        };
        let [start, end] = [rest.start, rest.end].map(|at| at.max(info.earliest).min(info.tail));
        let span = Span { key, info, start, end: end.max(start), follows_trims: true };
        Ok(Some(StreamScan { span, wanted: rest.wanted, maybe_repeated: rest.maybe_repeated, ahead: None }))
    }

    /// Scans a stream to its end. Returns what is left of it if the request is over first.
    async fn finish(&mut self, mut scan: StreamScan) -> Result<Option<StreamRest>, Error> {
        let stream: Arc<str> = scan.span.key.name.as_str().into();
        while !scan.span.is_empty() && scan.wanted > 0 {
            if self.is_over() {
                let StreamScan { span: Span { info, start, end, .. }, wanted, maybe_repeated, .. } = scan;
                return Ok(Some(StreamRest { stream: info.id, start, end, wanted, maybe_repeated }));
            }
            let step = match scan.ahead.take() {
                Some(step) => step,
                None => self.step(&scan, 1).await,
            };
            let findings = match step {
                Ok(step) => self.take(&mut scan, step),
                Err(Error::OffsetGone { earliest, .. }) if scan.span.trim(earliest) => continue,
                Err(Error::HistoryDamaged { until, .. }) => vec![self.skip_damage(&mut scan.span, until)],
                Err(error) if is_gone(&error) => break,
                Err(error) => return Err(error),
            };
            let line = |finding| Line { stream: stream.clone(), maybe_repeated: scan.maybe_repeated, finding };
            self.lines.extend(findings.into_iter().map(line));
        }
        Ok(None)
    }

    /// Scans the next page, as one of so many that share the budget.
    async fn step(&self, StreamScan { span, wanted, .. }: &StreamScan, concurrent: usize) -> Result<Step, Error> {
        let (room, limits) = (self.room.at_most(*wanted), self.budget.next_page(concurrent));
        self.scanner.step(span, &self.parts.filter, self.direction, room, limits).await
    }

    /// Takes the matches of a page. A page that was read ahead can have more than fit by now.
    fn take(&mut self, scan: &mut StreamScan, Step { items, position, cost }: Step) -> Vec<Finding> {
        self.budget.spend(cost);
        let (mut findings, mut is_blocked) = (Vec::new(), position == self.direction.first(&scan.span));
        for item in items {
            is_blocked = !self.room.fits(&item);
            if is_blocked {
                break;
            }
            self.reserved.force_grow(self.room.take(&item));
            self.direction.advance(&mut scan.span, self.direction.after(&item));
            scan.wanted -= 1;
            findings.push(Finding::Match(scan.span.kind(), item));
        }
        match is_blocked {
            true => self.room = self.room.at_most(0),
            false => self.direction.advance(&mut scan.span, position),
        }
        findings
    }

    /// Passes over damaged records that end at `until`. Backwards it is not known where they begin.
    fn skip_damage(&mut self, span: &mut Span, until: Offset) -> Finding {
        self.budget.spend(0);
        let is_known = self.direction == Direction::Forward && until > span.start;
        let damaged = span.start..if is_known { until.min(span.end) } else { span.end };
        span.start = damaged.end;
        Finding::Damage(damaged)
    }

    fn is_over(&self) -> bool {
        // A request that has scanned nothing goes on, so that each one makes progress.
        self.room.is_full() || (self.budget.used() > 0 && self.budget.is_spent())
    }

    fn key(&self, position: &ListPosition) -> Option<StreamKey> {
        let key = StreamKey::parse(self.parts.bucket.as_str(), &position.name).ok();
        key.filter(|_| self.selection.contains(&position.name))
    }
}

/// Whether a stream was deleted or replaced since it was listed.
fn is_gone(error: &Error) -> bool {
    matches!(error, Error::StreamNotFound | Error::StreamGone | Error::OffsetGone { .. })
}
