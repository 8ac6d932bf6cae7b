//! Searches the streams of a prefix, beginning with the one that has the latest append. A request scans as many as its budget allows,
//! and returns a cursor with its place in the list of streams and in the current stream.

mod ahead;
mod streams;

use std::sync::Arc;

use tokio::time::timeout_at;
use ursula_common::budget::Reservation;
use ursula_common::verb::ListOrder;
use ursula_common::{Error, Offset, Selection};
use ursula_protocol::list::{Cursor, StreamRest};
use ursula_protocol::search::{Finding, Line, SearchParts};

use super::scan::{Direction, Room, ScanBudget, Scanner, Step};
use crate::cluster::Cluster;
use crate::cluster::listing::Listing;
use crate::cluster::pages::{PageReader, Span};
use ahead::{Entry, ReadAhead};
use streams::{StreamScan, Streams, is_gone};

/// The streams that are read at the same time: at first, and at most.
const WIDTH_MIN: usize = 8;
const WIDTH_MAX: usize = 192;
/// By how many streams the window can grow with each scanned one.
const WIDTH_GROWTH: usize = 16;

/// A search during one request.
pub(crate) struct Search<'a> {
    streams: Streams<'a>,
    direction: Direction,
    room: Room,
    pub(crate) budget: ScanBudget,
    pub(crate) lines: Vec<Line>,
    /// The memory of the lines.
    pub(crate) reserved: Reservation,
    /// The finished streams that had to be read, and the others.
    scanned: usize,
    skipped: usize,
}

impl<'a> Search<'a> {
    /// `selection` has the streams of the request that the client may read.
    pub(crate) fn new(
        cluster: &'a Cluster,
        pages: &'a PageReader,
        scanner: &'a Scanner,
        parts: &'a SearchParts,
        selection: &'a Selection,
    ) -> Search<'a> {
        let streams = Streams { cluster, pages, scanner, parts, selection };
        Search {
            streams,
            direction: streams.direction(),
            room: Room::of_response(parts.limit),
            budget: scanner.budget(),
            lines: Vec::new(),
            reserved: pages.reservation(selection.bucket()),
            scanned: 0,
            skipped: 0,
        }
    }

    /// The streams that this request has finished.
    pub(crate) fn searched(&self) -> usize {
        self.scanned + self.skipped
    }

    /// Searches from a cursor on, and returns the next one unless the search is complete.
    ///
    /// # Errors
    /// Those of listing and reading. The same cursor can be used again.
    pub(crate) async fn run(&mut self, mut cursor: Cursor) -> Result<Option<Cursor>, Error> {
        let Streams { cluster, parts, selection, .. } = self.streams;
        let rest = cursor.rest.take();
        let listing = Listing::new(cluster, selection.clone(), &parts.having, ListOrder::Recent, cursor.clone());
        let mut ahead = ReadAhead::new(self.streams, listing.since(parts.at.unwrap_or_default()));
        if let (Some(rest), Some(after)) = (rest, &cursor.after)
            && let Some(scan) = self.streams.resume(after, rest).await?
            && let Some(rest) = self.finish(scan, &mut ahead).await?
        {
            return Ok(Some(Cursor { rest: Some(rest), ..cursor }));
        }
        loop {
            cursor = match ahead.next_entry().await? {
                Entry::Stream(_) if self.is_over() => return Ok(Some(cursor)),
                Entry::Stream(after) => {
                    let scan = ahead.next_scan(self.width(), self.room, &self.budget);
                    let Some(scan) = self.in_time(scan).await else { return Ok(Some(cursor)) };
                    if let Some(rest) = self.finish(scan?, &mut ahead).await? {
                        return Ok(Some(Cursor { rest: Some(rest), ..after }));
                    }
                    after
                }
                Entry::Skipped(after) => {
                    self.skipped += 1;
                    after
                }
                Entry::BatchEnd(next) => {
                    // Lists without a stream to scan take work, too.
                    self.budget.spend(0);
                    match next {
                        Some(next) if !self.is_over() => next,
                        next => return Ok(next),
                    }
                }
            };
        }
    }

    /// How many streams to read at the same time: as many as fill the response if matches stay as frequent.
    fn width(&self) -> usize {
        let needed = self.room.count as usize * self.scanned / (self.lines.len() + 1);
        needed.min(self.scanned * WIDTH_GROWTH).clamp(WIDTH_MIN, WIDTH_MAX)
    }

    /// Waits for a page. `None` if the time is over first, and the request has some progress to report.
    async fn in_time<T>(&self, page: impl Future<Output = T>) -> Option<T> {
        if self.budget.used() == 0 {
            return Some(page.await);
        }
        timeout_at(self.budget.deadline(), page).await.ok()
    }

    /// Scans a stream to its end. Returns what is left of it if the request is over first.
    async fn finish(&mut self, mut scan: StreamScan, ahead: &mut ReadAhead<'a>) -> Result<Option<StreamRest>, Error> {
        if scan.span.is_empty() {
            // It took a call to find that out.
            self.budget.spend(0);
        }
        let stream: Arc<str> = scan.span.key.name.as_str().into();
        while !scan.span.is_empty() && scan.wanted > 0 {
            if self.is_over() {
                let StreamScan { span: Span { info, start, end, .. }, wanted, maybe_repeated, .. } = scan;
                return Ok(Some(StreamRest { stream: info.id, start, end, wanted, maybe_repeated }));
            }
            let step = match scan.ahead.take() {
                Some((step, _reserved)) => Some(step),
                None => {
                    let step = Box::pin(self.streams.step(&scan, self.room, self.budget.next_page(1)));
                    self.in_time(ahead.during(step)).await
                }
            };
            let Some(step) = step else { continue };
            let findings = match step {
                Ok(step) => self.take(&mut scan, step),
                Err(Error::OffsetGone { earliest, .. }) if scan.span.trim(earliest.at) => continue,
                Err(Error::HistoryDamaged { until, .. }) => vec![self.skip_damage(&mut scan.span, until.at)],
                Err(error) if is_gone(&error) => break,
                Err(error) => return Err(error),
            };
            let line = |finding| Line { stream: stream.clone(), maybe_repeated: scan.maybe_repeated, finding };
            self.lines.extend(findings.into_iter().map(line));
        }
        self.scanned += 1;
        Ok(None)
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
        Finding::Damage(span.info.show(damaged.start)..span.info.show(damaged.end))
    }

    fn is_over(&self) -> bool {
        // A request that has scanned nothing goes on, so that each one makes progress.
        self.room.is_full() || (self.budget.used() > 0 && self.budget.is_spent())
    }
}
