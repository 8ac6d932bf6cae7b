//! The progress of one read: stored batches up to the tail, then the frames of the feed, and stored batches again whenever a frame
//! does not fit. Plain reads, long polls and event streams only render what they get from here.

use std::sync::Arc;

use ursula_common::limits::PAGE_BYTES_MAX;
use ursula_common::verb::ReadFrom;
use ursula_common::{ContentType, Error, Lineage, Offset, StreamId};
use ursula_protocol::respond::Coverage;
use ursula_protocol::sse::{self, DataKind};
use ursula_protocol::{Live, ProtocolError, ReadParts, Until, cursor};

use crate::app::App;
use crate::cluster::pages::{Extent, Pace, Page, Span, SpanError};
use crate::http::quotas::{self, RequestQuotas};
use crate::live::hub::{Followed, Form, Frame, Reader, Step};
use crate::services::scan::{Direction, Matches};

/// What a limited event stream reads if the next records end within a character: that has at most four bytes.
const CHARACTER_BYTES: usize = 4;

/// One read of one stream.
pub(super) struct ReadSession {
    pub(super) gateway: Arc<App>,
    pub(super) parts: ReadParts,
    quotas: Option<RequestQuotas>,
    /// The incarnation that is read, from the first batch on. The name may belong to another one by now.
    stream: Option<StreamId>,
    /// Text until the first batch.
    pub(super) form: Form,
    /// Without checks until the first batch.
    pub(super) lineage: Lineage,
    /// The offset after the last batch or frame. A reader that passes on less moves it back.
    pub(super) position: Offset,
    /// What is left of the limit.
    pub(super) left: Option<u64>,
    /// Where a read with `until` ends.
    pub(super) end: Option<Offset>,
    /// Whether the last page ended before the end of its first character.
    pub(super) is_within_character: bool,
    /// How fast the client has received the last page.
    pace: Option<Pace>,
}

/// A stored part of the stream.
pub(super) enum Batch {
    /// Everything in it. An event stream with `last` begins with a page, and with what the scan for its start has covered.
    Page(Page, Option<Coverage>),
    /// What was to be scanned, and what matches in it.
    Matches(Span, Matches),
}

impl Batch {
    pub(super) fn stream(&self) -> StreamId {
        match self {
            Batch::Page(page, _) => page.info.id(),
            Batch::Matches(span, _) => span.info.id,
        }
    }

    pub(super) fn lineage(&self) -> &Lineage {
        match self {
            Batch::Page(page, _) => page.info.lineage(),
            Batch::Matches(span, _) => &span.info.lineage,
        }
    }

    pub(super) fn content_type(&self) -> &ContentType {
        match self {
            Batch::Page(page, _) => page.info.content_type(),
            Batch::Matches(span, _) => &span.info.content_type,
        }
    }
}

impl ReadSession {
    pub(super) fn new(gateway: &Arc<App>, parts: ReadParts, quotas: Option<RequestQuotas>) -> ReadSession {
        ReadSession {
            gateway: gateway.clone(),
            quotas,
            stream: None,
            form: Form { kind: DataKind::Text, format: parts.format },
            lineage: Lineage::default(),
            position: Offset::ZERO,
            left: parts.limit,
            end: None,
            is_within_character: false,
            pace: None,
            parts,
        }
    }

    /// Whether its batches have matches instead of pages.
    pub(super) fn scans(&self) -> bool {
        !self.parts.filter.is_empty() || (self.parts.last.is_some() && self.parts.live != Live::Sse)
    }

    /// Whether the next batch counts as an access. Only the first can.
    fn is_access(&self) -> bool {
        self.parts.renews_ttl && self.stream.is_none()
    }

    /// Reads the next batch.
    pub(super) async fn read(&mut self) -> Result<Batch, SpanError> {
        let ReadParts { key, from, last, until, .. } = &self.parts;
        // Boxed, because most reads are plain ones, and their future would be larger.
        let batch = if self.scans() || (self.stream.is_none() && (last.is_some() || until.is_some())) {
            Box::pin(self.read_span()).await?
        } else {
            let from = self.stream.map_or(*from, |_| ReadFrom::At(self.position));
            Batch::Page(self.gateway.pages.read_within(key, from, self.is_access(), self.extent()).await?, None)
        };
        if self.stream.is_none() {
            self.lineage = batch.lineage().clone();
            if !self.lineage.accepts_start(self.parts.from, self.parts.check) {
                drop(batch);
                return Err(Box::pin(self.refuse_start()).await.into());
            }
        }
        if *self.stream.get_or_insert(batch.stream()) != batch.stream() {
            return Err(Error::StreamNotFound.into());
        }
        self.form.kind = DataKind::of(batch.content_type());
        if let Batch::Page(page, _) = &batch {
            self.pace = Some(Pace::of(page));
        }
        self.position = match &batch {
            Batch::Page(page, _) => page.next,
            Batch::Matches(_, matches) => matches.coverage.next,
        };
        Ok(batch)
    }

    /// The error for an offset that is not of the stream of the first batch. Only the leader can tell, because the batch can
    /// come from a follower that still has an earlier stream of this name.
    async fn refuse_start(&mut self) -> Error {
        let ReadParts { key, from, check, .. } = &self.parts;
        let checked = self.gateway.cluster.describe(key).await.and_then(|info| info.check_start(*from, *check));

        checked.err().unwrap_or(Error::Unavailable)
    }

    /// Reads a batch that needs to know both ends first.
    async fn read_span(&mut self) -> Result<Batch, SpanError> {
        let (ReadParts { key, filter, live, .. }, pages) = (&self.parts, &self.gateway.pages);
        let (from, last, until) = match self.stream {
            None => (self.parts.from, self.parts.last, self.parts.until),
            Some(_) => (ReadFrom::At(self.position), None, self.end.map(|end| Until::Offset("until", end.into()))),
        };
        let mut span = pages.span(key, from, until, self.is_access()).await?;
        if !filter.applies_to(span.kind()) {
            return Err(SpanError::Refused(ProtocolError::NotJson));
        }
        let (scanner, end) = (&self.gateway.scanner, until.map(|_| span.end));
        let (direction, count, mut budget) = match last {
            Some(last) => (Direction::Backward, last, scanner.budget()),
            // Only for a moment, so that the client gets matches and positions early.
            None if *live == Live::Sse => {
                (Direction::Forward, self.left.unwrap_or(u64::MAX), scanner.budget().at_most(PAGE_BYTES_MAX))
            }
            None => (Direction::Forward, self.left.unwrap_or(u64::MAX), scanner.budget()),
        };
        let batch = if self.scans() {
            let matches = scanner.scan(&span, filter, direction, count, &mut budget).await;
            quotas::count_scan(self.quotas.as_ref(), budget.used());
            Batch::Matches(span, matches?)
        } else {
            let mut coverage = None;
            if last.is_some() {
                span.start =
                    coverage.insert(scanner.scan(&span, filter, direction, count, &mut budget).await?.coverage).start;
            }
            Batch::Page(pages.read_span(&mut span, self.extent()).await?, coverage)
        };
        self.end = end;
        Ok(batch)
    }

    /// The page to read next.
    fn extent(&self) -> Extent {
        let format = self.form.format;
        // Pages of event streams are small, so that no event is longer than clients accept, unless a single record is.
        let small = |bytes_max, limit| Extent { bytes_max, limit, ..Extent::of(format) };
        let extent = match self.left {
            left if self.parts.live != Live::Sse => Extent::within(left, format),
            // Long text is divided into several events.
            None if let Some(pace) = self.pace.filter(|_| self.form.divides_text()) => Extent::of(format).at_pace(pace),
            Some(_) if self.is_within_character => small(CHARACTER_BYTES, None),
            left => small(sse::LINE_BYTES, left),
        };
        Extent { until: self.end, ..extent }
    }

    /// Joins the feed at the end of a batch that has reached the tail.
    pub(super) fn join(&self, stream: StreamId, content_type: &ContentType, from: Offset) -> Reader {
        let ReadParts { key, format, filter, .. } = &self.parts;
        let stream = Followed { id: stream, content_type, lineage: &self.lineage };
        self.gateway.hub.follow_matches(key, stream, *format, filter, from)
    }

    /// The frame of a step. `None` if the read must fall back to a stored batch. `was_ahead` says that the reader of the feed
    /// had passed bytes that the client lacks: the beginning of a character.
    pub(super) fn frame(&self, step: Step, was_ahead: bool) -> Result<Option<Arc<Frame>>, Error> {
        let frame = match step {
            Step::Frame(frame) => frame,
            Step::CatchUp => return Ok(None),
            Step::Ended(error) => return Err(error),
        };
        // A batch can end at the limit. A scan can also begin within a frame.
        let fits = match self.parts.filter.is_empty() {
            true => !was_ahead && ((self.left.is_none() && self.form.is_shared()) || frame.data.is_empty()),
            false => frame.events.is_empty() || (frame.start == self.position && self.left.is_none()),
        };
        Ok(fits.then_some(frame))
    }

    /// The cursor for the next response or event.
    pub(super) fn cursor(&self) -> u64 {
        let jitter = rand::random_range(1..=cursor::JITTER_SECONDS_MAX);
        cursor::next(self.gateway.clock.now(), self.parts.cursor, jitter)
    }
}
