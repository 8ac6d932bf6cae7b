//! The scan of one stream in a search: which part of it counts, and its pages. Knows no other stream and no response.

use ursula_common::budget::Reservation;
use ursula_common::verb::ListPosition;
use ursula_common::{Error, Selection, StreamKey};
use ursula_protocol::list::{Listed, StreamRest};
use ursula_protocol::search::SearchParts;

use crate::cluster::Cluster;
use crate::cluster::pages::{LISTED_BYTES_MAX, PageReader, Span};
use crate::services::scan::{Direction, PageLimits, Room, Scanner, Step};

/// The most matches that are kept of a page that is read ahead.
const AHEAD_MATCHES_MAX: u64 = 1000;

/// The streams of a search.
#[derive(Clone, Copy)]
pub(super) struct Streams<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) pages: &'a PageReader,
    pub(super) scanner: &'a Scanner,
    pub(super) parts: &'a SearchParts,
    pub(super) selection: &'a Selection,
}

/// What is left to scan of one stream.
pub(super) struct StreamScan {
    pub(super) span: Span,
    /// How many more of its matches are wanted.
    pub(super) wanted: u64,
    pub(super) maybe_repeated: bool,
    /// The result for its next page, if that was read ahead, and the memory of the matches.
    pub(super) ahead: Option<(Result<Step, Error>, Reservation)>,
}

impl Streams<'_> {
    pub(super) fn direction(self) -> Direction {
        if self.parts.last.is_some() { Direction::Backward } else { Direction::Forward }
    }

    /// The scan of a whole stream. `None` if the list shows that nothing in it can match.
    pub(super) fn plan(self, Listed { entry, maybe_repeated }: &Listed) -> Option<StreamScan> {
        let SearchParts { filter, at, last, .. } = self.parts;
        let info = entry.info.as_ref()?;
        let key = self.key(&entry.position)?;
        let span = Span { key, info: info.clone(), start: info.earliest, end: info.tail, follows_trims: true };
        // Inherited records have the times of another group.
        let is_too_old = info.fork.is_none() && at.is_some_and(|at| info.appended.time() < at);
        if span.is_empty() || !filter.applies_to(span.kind()) || is_too_old {
            return None;
        }
        Some(StreamScan { span, wanted: last.unwrap_or(u64::MAX), maybe_repeated: *maybe_repeated, ahead: None })
    }

    /// The bytes that a planned scan is expected to read.
    pub(super) fn expected_bytes(self, StreamScan { span, .. }: &StreamScan) -> usize {
        let bytes = (span.end.0 - span.start.0) as usize;
        let is_partial = self.parts.last.is_some() || self.parts.at.is_some() || self.parts.until.is_some();
        if is_partial { bytes.min(LISTED_BYTES_MAX) } else { bytes }
    }

    /// Narrows a planned scan to the times of the search, and scans its first page.
    pub(super) async fn begin(self, mut scan: StreamScan, room: Room, limits: PageLimits) -> Result<StreamScan, Error> {
        let step = match self.narrow(&mut scan.span).await {
            Ok(()) if scan.span.is_empty() => return Ok(scan),
            Ok(()) => self.step(&scan, room.at_most(AHEAD_MATCHES_MAX), limits).await,
            Err(Error::HistoryDamaged { .. }) => Err(Error::HistoryDamaged {
                from: scan.span.info.show(scan.span.start),
                until: scan.span.info.show(scan.span.end),
                is_lost: false,
            }),
            Err(error @ (Error::StreamNotFound | Error::StreamGone)) => Err(error),
            Err(error) => return Err(error),
        };
        let mut reserved = self.pages.reservation(&scan.span.key.bucket);
        reserved.force_grow(step.as_ref().map_or(0, Step::memory_bytes));
        scan.ahead = Some((step, reserved));
        Ok(scan)
    }

    async fn narrow(self, span: &mut Span) -> Result<(), Error> {
        let SearchParts { at, until, .. } = *self.parts;
        if at.is_none() && until.is_none() {
            return Ok(());
        }
        let _place = self.scanner.place(span).await;
        if let Some(at) = at {
            span.start = self.pages.find_time(span, at).await?;
        }
        if let Some(until) = until.filter(|_| !span.is_empty()) {
            span.end = self.pages.find_time(span, until).await?;
        }
        Ok(())
    }

    /// Continues the scan of an earlier request. `None` if the stream is gone. A client can forge a cursor, so nothing
    /// in it may give access.
    pub(super) async fn resume(self, position: &ListPosition, rest: StreamRest) -> Result<Option<StreamScan>, Error> {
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

    /// Scans the next page.
    pub(super) async fn step(self, scan: &StreamScan, room: Room, limits: PageLimits) -> Result<Step, Error> {
        self.scanner.step(&scan.span, &self.parts.filter, self.direction(), room.at_most(scan.wanted), limits).await
    }

    fn key(self, position: &ListPosition) -> Option<StreamKey> {
        let key = StreamKey::parse(self.parts.bucket.as_str(), &position.name).ok();
        key.filter(|_| self.selection.contains(&position.name))
    }
}

/// Whether a stream was deleted or replaced since it was listed.
pub(super) fn is_gone(error: &Error) -> bool {
    matches!(error, Error::StreamNotFound | Error::StreamGone | Error::OffsetGone { .. })
}
