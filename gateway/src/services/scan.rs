//! Scans a span of a stream for the messages or records that match a filter, forwards or backwards, one page at a time.
//!
//! There is no index. A request has a budget, and says how far it came. Storage nodes only return pages. Filters run in turns on
//! the threads with a low priority.
//!
//! An index would cost every append, and would have to follow forks, trims, restores and erasures. A scan on a storage node would
//! delay the appends of its core.

mod select;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use ursula_common::budget::{Budget, Limits, Reservation};
use ursula_common::limits::PAGE_BYTES_MAX;
use ursula_common::work::Meter;
use ursula_common::{Error, Offset};
use ursula_protocol::records::{Item, Items};
use ursula_protocol::respond::Coverage;
use ursula_protocol::{Filter, JOINED_BYTES_MAX, Joined};

use crate::cluster::pages::{LISTED_BYTES_MAX, Page, PageReader, Span};
use crate::config::GatewayConfig;
use crate::metrics::Metrics;
use crate::platform::FilterScheduler;
use crate::timing::{Phase, waiting};
pub(crate) use select::{Direction, Room};
use select::{Selected, Selector};

/// The memory of the pages that are read or filtered at the same time. A part is a stream.
const PLACES: Limits = Limits::fixed(64 * PAGE_BYTES_MAX, 16 * PAGE_BYTES_MAX).with_part(8 * PAGE_BYTES_MAX);
/// The least that a page counts there, which bounds the calls to storage nodes.
const PLACE_BYTES_MIN: usize = PAGE_BYTES_MAX / 16;
/// What one search takes of that at most, so that other scans of its bucket go on.
const AHEAD_BYTES_MAX: usize = 12 * PAGE_BYTES_MAX;
/// The [work](ursula_common::work) that a byte of a budget pays for: enough for a few conditions on ordinary messages.
const WORK_PER_BYTE: usize = 8;
/// The least that a page costs of a budget, because each is a call to a storage node.
const PAGE_COST_MIN: usize = 16 << 10;
/// The expected size of a message or record, before any is known. In an old chat each message can be in another object.
/// The objects of one page are fetched concurrently, so a second page costs more than a first one that is too large.
const ITEM_BYTES: u64 = 512;
/// The least that a scan for the last messages reads.
const LAST_BYTES_MIN: u64 = 4 << 10;
/// What a scan first reads before a page that begins within a streamed text: about a hundred deltas.
const EARLIER_BYTES_MIN: u64 = 8 << 10;

/// Scans streams for all requests of a gateway.
pub(crate) struct Scanner {
    pages: PageReader,
    scheduler: FilterScheduler,
    places: Budget,
    ahead_bytes_max: usize,
    bytes_max: usize,
    timeout: Duration,
    metrics: Arc<Metrics>,
}

/// What one request may still scan. A page costs its size, or its work if the filter needs more than [`WORK_PER_BYTE`].
#[derive(Debug)]
pub(crate) struct ScanBudget {
    bytes_max: usize,
    used: usize,
    deadline: Instant,
}

/// What the scan of one page may take.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PageLimits {
    /// The size of the page.
    bytes: u64,
    /// What it may cost, unless its size is more.
    cost: usize,
    deadline: Instant,
}

/// What a scan has found.
#[derive(Debug)]
pub(crate) struct Matches {
    /// In the order of the stream.
    pub(crate) items: Vec<Item>,
    pub(crate) coverage: Coverage,
    /// Their memory.
    pub(crate) reserved: Reservation,
}

/// What a scan has found in one page.
#[derive(Debug)]
pub(crate) struct Step {
    /// In the direction of the scan.
    pub(crate) items: Vec<Item>,
    /// Where the scan continues.
    pub(crate) position: Offset,
    /// What the page costs of a budget.
    pub(crate) cost: usize,
}

impl Step {
    pub(crate) fn memory_bytes(&self) -> usize {
        self.items.iter().map(select::memory_bytes).sum()
    }
}

impl ScanBudget {
    pub(crate) fn deadline(&self) -> Instant {
        self.deadline
    }

    pub(crate) fn left(&self) -> usize {
        self.bytes_max.saturating_sub(self.used)
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.used >= self.bytes_max || Instant::now() >= self.deadline
    }

    /// The cost of what was scanned, in bytes.
    pub(crate) fn used(&self) -> usize {
        self.used
    }

    /// The limits of the next page, if so many pages are scanned at the same time.
    pub(crate) fn next_page(&self, concurrent: usize) -> PageLimits {
        let left = self.left();
        PageLimits { bytes: left.clamp(1, LISTED_BYTES_MAX) as u64, cost: left / concurrent, deadline: self.deadline }
    }

    pub(crate) fn spend(&mut self, bytes: usize) {
        self.used = self.used.saturating_add(self.cost_of(bytes));
    }

    /// What a page of this size costs.
    pub(crate) fn cost_of(&self, bytes: usize) -> usize {
        bytes.max(PAGE_COST_MIN.min(self.bytes_max / 16)).max(1)
    }

    /// At most this many bytes.
    pub(crate) fn at_most(self, bytes: usize) -> ScanBudget {
        ScanBudget { bytes_max: self.bytes_max.min(bytes), ..self }
    }
}

impl Scanner {
    pub(crate) fn new(
        config: &GatewayConfig,
        pages: PageReader,
        scheduler: FilterScheduler,
        metrics: Arc<Metrics>,
    ) -> Scanner {
        let (bytes_max, timeout) = (config.scan_bytes_max, config.scan_timeout());
        let ahead_bytes_max = AHEAD_BYTES_MAX.min(config.page_bytes_max / 2);
        Scanner { pages, scheduler, places: Budget::with_limits(PLACES), ahead_bytes_max, bytes_max, timeout, metrics }
    }

    /// The limit for the sum of the [`place_bytes`] of the streams that a search reads ahead.
    pub(crate) fn ahead_bytes_max(&self) -> usize {
        self.ahead_bytes_max
    }

    /// Waits until a page of a span may be read.
    pub(crate) async fn place(&self, span: &Span) -> Reservation {
        let place = self.places.share(&span.key.bucket).part(&span.key.name).reserve(place_bytes(span));
        waiting(Phase::Memory, place).await
    }

    /// Updates the metric of scans.
    pub(crate) fn report(&self) {
        self.metrics.scans.set(self.places.used().div_ceil(PAGE_BYTES_MAX) as f64);
    }

    /// The budget of a request that begins now.
    pub(crate) fn budget(&self) -> ScanBudget {
        ScanBudget { bytes_max: self.bytes_max, used: 0, deadline: Instant::now() + self.timeout }
    }

    /// Scans until `count` matches are found, they fill a response, the span ends or the budget is spent; at least one page.
    ///
    /// # Errors
    /// Those of reading the first page. A later one ends the scan, and the next request reports its error.
    pub(crate) async fn scan(
        &self,
        span: &Span,
        filter: &Filter,
        direction: Direction,
        count: u64,
        budget: &mut ScanBudget,
    ) -> Result<Matches, Error> {
        let (mut span, mut room) = (span.clone(), Room::of_response(count));
        let (mut items, mut reserved) = (Vec::<Item>::new(), self.pages.reservation(&span.key.bucket));
        let mut origin = direction.first(&span);
        while !span.is_empty() && !room.is_full() {
            let position = direction.first(&span);
            let is_first = position == origin;
            // Without a filter the response bounds the work, and a slow store must not shorten it.
            let is_spent = if filter.is_empty() { budget.left() == 0 } else { budget.is_spent() };
            if !is_first && is_spent {
                break;
            }
            // Without a filter, the messages so far tell how much the others need.
            let average = position.0.abs_diff(origin.0).checked_div(items.len() as u64);
            let needed = room.count.saturating_mul(average.map_or(ITEM_BYTES, |average| average + average / 4));
            let bytes = if filter.is_empty() { needed.max(LAST_BYTES_MIN) } else { u64::MAX };
            let limits = budget.next_page(1);
            let limits = PageLimits { bytes: bytes.min(limits.bytes), ..limits };
            let step = match self.step(&span, filter, direction, room, limits).await {
                Ok(step) => step,
                // A trim may move the start, unless the scan has come from there.
                Err(Error::OffsetGone { earliest, .. })
                    if span.follows_trims
                        && (is_first || direction == Direction::Backward)
                        && span.trim(earliest.at) =>
                {
                    origin = if is_first { direction.first(&span) } else { origin };
                    continue;
                }
                Err(error) if is_first => return Err(error),
                Err(_) => break,
            };
            budget.spend(step.cost);
            direction.advance(&mut span, step.position);
            for item in step.items {
                reserved.force_grow(room.take(&item));
                items.push(item);
            }
            if step.position == position {
                break;
            }
        }
        let (position, has_more) = (direction.first(&span), !span.is_empty());
        let coverage = match direction {
            Direction::Forward => Coverage {
                start: items.first().map_or(origin, |first| first.offset.at.min(origin)),
                next: position,
                has_more,
            },
            Direction::Backward => {
                items.reverse();
                Coverage { start: position, next: origin, has_more }
            }
        };
        Ok(Matches { items, coverage, reserved })
    }

    /// Scans a page at one end of a span that is not empty, or as much of it as the limits allow, and at least one message. Stays where
    /// it is only if the first match does not fit into the room.
    ///
    /// # Errors
    /// Those of reading a page.
    pub(crate) async fn step(
        &self,
        span: &Span,
        filter: &Filter,
        direction: Direction,
        room: Room,
        PageLimits { bytes, cost, deadline }: PageLimits,
    ) -> Result<Step, Error> {
        let _place = match filter.is_empty() {
            true => None,
            false => Some(self.place(span).await),
        };
        let (mut page, start) = match direction {
            Direction::Forward => (self.pages.first_records(span, bytes as usize).await?, span.start),
            Direction::Backward => self.last_page(span, bytes).await?,
        };
        let (range, bytes) = (start..page.next, page.next.0 - page.start.0);
        self.metrics.scanned_bytes.increment(bytes);
        let bytes = bytes as usize;
        let work_max = cost.max(bytes).saturating_mul(WORK_PER_BYTE);
        let selector =
            Selector { kind: span.kind(), filter: filter.clone(), direction, room, range, work_max, deadline };
        let items = page.take_items();
        let (joined, earlier_cost) = self.joined_before(span, filter, &items).await?;
        // The page keeps its memory reserved until it is scanned.
        let select = async move {
            let _page = page;
            selector.select(items, joined).await
        };
        let Selected { items, position, work } = match filter.is_empty() {
            true => FilterScheduler::here(select).await,
            false => self.scheduler.filter(&span.key.bucket, bytes, select).await?,
        };
        Ok(Step { items, position, cost: bytes.max(work / WORK_PER_BYTE) + earlier_cost })
    }

    /// The messages before a page in which its matches can begin, and their cost. `None` if the filter joins nothing in the page.
    async fn joined_before(
        &self,
        span: &Span,
        filter: &Filter,
        page: &Items,
    ) -> Result<(Option<Joined>, usize), Error> {
        if !Joined::applies(filter, span.kind(), page.stored()) {
            return Ok((None, 0));
        }
        let end = page.position();
        let mut floor = Offset(end.0.saturating_sub(JOINED_BYTES_MAX)).max(span.info.earliest);
        let (mut bytes, mut cost) = (EARLIER_BYTES_MIN, 0);
        while floor < end && Joined::may_begin_before(filter, page) {
            let from = Offset(end.0.saturating_sub(bytes)).max(floor);
            let mut earlier = match self.pages.last_records(&Span { start: from, end, ..span.clone() }, from).await {
                Err(Error::OffsetGone { earliest: next, .. } | Error::HistoryDamaged { until: next, .. })
                    if next.at > floor =>
                {
                    floor = next.at;
                    continue;
                }
                earlier => earlier?,
            };
            let (size, mut joined) = (end.0 - earlier.start.0, Joined::new(filter));
            self.metrics.scanned_bytes.increment(size);
            cost += size as usize;
            let join = async move {
                joined.extend(earlier.take_items(), &mut Meter::default()).await;
                joined
            };
            let joined = self.scheduler.filter(&span.key.bucket, size as usize, join).await?;
            if from == floor || joined.is_enough() {
                return Ok((Some(joined), cost));
            }
            bytes *= 8;
        }
        Ok((Some(Joined::new(filter)), cost))
    }

    /// A page that ends with a span, and the start of its first whole record within the span.
    async fn last_page(&self, span: &Span, mut bytes: u64) -> Result<(Page, Offset), Error> {
        let mut floor = span.start;
        loop {
            let from = Offset(span.end.0.saturating_sub(bytes)).max(floor);
            let page = match self.pages.last_records(span, from).await {
                // The records after the damage come first.
                Err(Error::HistoryDamaged { until, .. }) if floor < until.at && until.at < span.end => {
                    floor = until.at;
                    continue;
                }
                page => page?,
            };
            // Only text begins where it was asked for, which can be within a record.
            let start = match page.records.first() {
                Some(first) if span.kind().is_text() && from > floor => first.end,
                _ => page.start.max(span.start),
            };
            if start < span.end {
                return Ok((page, start));
            }
            bytes = bytes.saturating_mul(4);
        }
    }
}

/// What a page of a span counts in [`PLACES`].
pub(crate) fn place_bytes(span: &Span) -> usize {
    span.page_memory_bytes().max(PLACE_BYTES_MIN)
}
