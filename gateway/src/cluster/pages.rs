//! Pages of a stream. A page of a fork begins with the bytes that the fork inherited from its source.

mod body;
mod limited;
mod pace;
mod sources;
mod span;

use std::time::Duration;

use bytes::Bytes;
use metrics::Counter;
use tokio::time::timeout;
use ursula_common::budget::{Budget, Reservation};
use ursula_common::limits::PAGE_BYTES_MAX;
use ursula_common::verb::ReadFrom;
use ursula_common::{BucketName, Error, GroupId, Offset, RecordEnd, StreamKey, pieces};
use ursula_protocol::Format;
use ursula_protocol::records::{Items, Lines};
use ursula_protocol::respond::PageHead;
use ursula_protocol::sse::DataKind;

use crate::cluster::Cluster;
use crate::cluster::link::{RangeRequest, ReadRange, ReportedInfo};
use crate::timing::{Phase, waiting};
pub(crate) use body::{body, lazy_body};
pub(crate) use pace::Pace;
use sources::{inherited, inherited_start};
pub(crate) use span::{Span, SpanError};

/// The size of a page that lists its records, so that the list of the smallest records fits the memory of a page, too.
pub(crate) const LISTED_BYTES_MAX: usize = 256 << 10;

/// The size of a page for the slowest clients, and when memory is shortest.
const SMALL_PAGE_BYTES: usize = 64 << 10;

/// A range of a stream. It begins and ends at record boundaries or between messages, except that text can begin anywhere.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) group: GroupId,
    pub(crate) info: ReportedInfo,
    pub(crate) start: Offset,
    pub(crate) next: Offset,
    pub(crate) pieces: Vec<Bytes>,
    pub(crate) format: Format,
    /// Whether its records are sent with [raw bytes](Lines::with_raw_bytes).
    pub(crate) has_raw_bytes: bool,
    /// The records that end in the page, for [`Format::Records`].
    pub(crate) records: Vec<RecordEnd>,
    /// How much of the limit the page has used.
    pub(crate) used: u64,
    /// Its share of the memory for pages, kept until the client has received the bytes.
    pub(crate) reserved: Reservation,
}

impl Page {
    /// A lower bound of the tail. The stream may go on after it.
    pub(crate) fn tail_at_least(&self) -> Offset {
        // The bytes of a follower can be newer than the description that the leader gave for them.
        self.info.tail_at_least().max(self.next)
    }

    /// Whether the page reaches the tail.
    pub(crate) fn up_to_date(&self) -> bool {
        self.info.confirmed().is_some_and(|info| self.next >= info.tail)
    }

    /// Whether the page reaches the end of a closed stream.
    pub(crate) fn closed(&self) -> bool {
        self.info.confirmed().is_some_and(|info| info.closed && self.next >= info.tail)
    }

    /// The response head for this page.
    pub(crate) fn head(&self, from: ReadFrom, cursor: Option<u64>) -> PageHead {
        PageHead {
            group: self.group,
            stream: self.info.id(),
            lineage: self.info.lineage().clone(),
            content_type: self.info.content_type().clone(),
            format: self.format,
            has_raw_bytes: self.has_raw_bytes,
            from,
            start: self.start,
            next: self.next,
            up_to_date: self.up_to_date(),
            closed: self.closed(),
            earliest: self.info.earliest_at_least(),
            lifetime: self.info.lifetime().clone(),
            retention: self.info.retention(),
            is_continued: false,
            cursor,
        }
    }

    /// The response head for everything from the start of this page to `end`.
    pub(crate) fn whole_head(&self, from: ReadFrom, end: Offset) -> PageHead {
        let reached = self.info.confirmed().filter(|info| end >= info.tail);
        let closed = reached.is_some_and(|info| info.closed);
        PageHead { next: end, up_to_date: reached.is_some(), closed, ..self.head(from, None) }
    }

    /// The same page with other content, which begins at its start.
    pub(crate) fn with_content(self, next: Offset, data: Bytes, records: Vec<RecordEnd>) -> Page {
        Page { next, pieces: vec![data], records, ..self }
    }

    /// How its events present the data.
    pub(crate) fn kind(&self) -> DataKind {
        DataKind::of(self.info.content_type())
    }

    /// Takes its messages or records.
    pub(crate) fn take_items(&mut self) -> Items {
        let stored = pieces::join(&std::mem::take(&mut self.pieces));
        Items::new(self.kind(), self.info.lineage().clone(), self.start, stored, std::mem::take(&mut self.records))
    }

    /// Takes its messages or records as lines.
    pub(crate) fn take_lines(&mut self) -> Lines {
        let items = self.take_items();
        if self.has_raw_bytes { Lines::with_raw_bytes(items) } else { Lines::new(self.kind(), items) }
    }

    fn bytes(&self) -> usize {
        self.pieces.iter().map(Bytes::len).sum()
    }

    fn memory_bytes(&self) -> usize {
        self.bytes() + self.records.len() * size_of::<RecordEnd>()
    }

    fn extend(&mut self, range: ReadRange) {
        self.next = range.next;
        self.pieces.extend(range.pieces);
        self.records.extend(range.records);
    }
}

/// What a page lists, and where it ends at the latest.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Extent {
    /// The page ends with the record that reaches this size; at most [`PAGE_BYTES_MAX`].
    pub(crate) bytes_max: usize,
    /// A record boundary that the page does not cross.
    pub(crate) until: Option<Offset>,
    /// [`Format::Records`] needs a list of the records.
    pub(crate) format: Format,
    /// See [`ReadParts::limit`](ursula_protocol::ReadParts::limit).
    pub(crate) limit: Option<u64>,
}

impl Extent {
    /// The largest page.
    pub(crate) fn of(format: Format) -> Extent {
        let bytes_max = match format {
            Format::Content => PAGE_BYTES_MAX,
            Format::Records => LISTED_BYTES_MAX,
        };
        Extent { bytes_max, until: None, format, limit: None }
    }

    /// At most what the client is about to receive.
    #[must_use]
    pub(crate) fn at_pace(self, pace: Pace) -> Extent {
        Extent { bytes_max: self.bytes_max.min(pace.next_bytes()), ..self }
    }

    /// The largest page within a limit.
    pub(crate) fn within(limit: Option<u64>, format: Format) -> Extent {
        match limit {
            None => Extent::of(format),
            Some(_) => Extent { limit, bytes_max: PAGE_BYTES_MAX, ..Extent::of(format) },
        }
    }
}

/// Reads pages within a memory budget, of which each bucket has a share. Cheap to clone.
///
/// A page can end with a large record, so a read reserves the largest page while it waits for its node. Then it keeps only
/// what its page needs, until the client has received it. The more clients hold pages, the smaller further pages are.
#[derive(Clone)]
pub(crate) struct PageReader {
    cluster: Cluster,
    budget: Budget,
    budget_bytes: usize,
    /// How long a read waits for memory.
    timeout: Duration,
    delivered: Counter,
}

impl PageReader {
    /// `delivered` counts the bytes of the pages.
    pub(crate) fn new(cluster: Cluster, bytes_max: usize, timeout: Duration, delivered: Counter) -> PageReader {
        PageReader { cluster, budget: Budget::new(bytes_max), budget_bytes: bytes_max, timeout, delivered }
    }

    /// Memory that pages use.
    pub(crate) fn bytes(&self) -> usize {
        self.budget.used()
    }

    /// Reads about [`PAGE_BYTES_MAX`] from `from` on; counts as an access if `touch`.
    ///
    /// # Errors
    /// Those of the groups, or [`Error::Overloaded`] if there is no memory for a page.
    pub(crate) async fn read(&self, key: &StreamKey, from: ReadFrom, touch: bool) -> Result<Page, Error> {
        self.read_within(key, from, touch, Extent::of(Format::Content)).await
    }

    /// Like [`PageReader::read`], for another page.
    ///
    /// # Errors
    /// Those of [`PageReader::read`].
    pub(crate) async fn read_within(
        &self,
        key: &StreamKey,
        from: ReadFrom,
        touch: bool,
        extent: Extent,
    ) -> Result<Page, Error> {
        let read = |reserved| async move {
            match extent.limit {
                None => {
                    let extent = Extent { bytes_max: extent.bytes_max.min(self.fair_page_bytes()), ..extent };
                    assemble(&self.cluster, key, from, touch, extent, reserved).await
                }
                // Boxed, because most reads have no limit, and their future would be larger.
                Some(limit) => Box::pin(self.read_limited(key, from, touch, extent, limit, reserved)).await,
            }
        };
        let page = self.read_in_share(&key.bucket, PAGE_BYTES_MAX, read).await?;
        self.delivered.increment(page.bytes() as u64);
        Ok(page)
    }

    /// An empty reservation, for what remains of pages until a client has received it.
    pub(crate) fn reservation(&self, bucket: &BucketName) -> Reservation {
        self.budget.share(bucket).open()
    }

    /// Reads a page that is expected to need at most `bytes`. If a large record makes it exceed the share of its bucket,
    /// it is dropped, and read again when there is room. A slow client would otherwise keep the memory of other buckets.
    async fn read_in_share<F: Future<Output = Result<Page, Error>>>(
        &self,
        bucket: &BucketName,
        mut bytes: usize,
        read: impl Fn(Reservation) -> F,
    ) -> Result<Page, Error> {
        loop {
            let reserved = self.reserve(bucket, bytes).await?;
            let mut page = read(reserved).await?;

            bytes = page.memory_bytes();
            if page.reserved.grow_to(bytes) {
                page.reserved.shrink_to(bytes);
                return Ok(page);
            }
        }
    }

    /// Waits for memory in the share of a bucket.
    pub(crate) async fn reserve(&self, bucket: &BucketName, bytes: usize) -> Result<Reservation, Error> {
        let reserved = self.budget.share(bucket).reserve(bytes);
        waiting(Phase::Memory, timeout(self.timeout, reserved)).await.map_err(|_| Error::Overloaded)
    }

    /// The size of a further page. The nth of the pages in memory gets an nth of a sixteenth of the budget. So 300 clients
    /// that stall one after the other hold about half of it, and more need little.
    fn fair_page_bytes(&self) -> usize {
        let pages = self.budget.reservations().max(1);
        if pages == 1 {
            return PAGE_BYTES_MAX;
        }

        (self.budget_bytes / 16 / pages).max(SMALL_PAGE_BYTES)
    }
}

/// Reads a page from every stream that has a part of it. Of a JSON stream the page begins with the message that contains
/// the offset.
async fn assemble(
    cluster: &Cluster,
    key: &StreamKey,
    from: ReadFrom,
    touch: bool,
    extent: Extent,
    reserved: Reservation,
) -> Result<Page, Error> {
    let mut page = assemble_records(cluster, key, from, touch, extent, reserved).await?;
    if let ReadFrom::At(at) = from {
        page.skip_messages(page.info.resolve(at));
    }
    Ok(page)
}

/// Like [`assemble`], but the page begins with the record that contains the offset, except for text.
async fn assemble_records(
    cluster: &Cluster,
    key: &StreamKey,
    from: ReadFrom,
    touch: bool,
    extent: Extent,
    mut reserved: Reservation,
) -> Result<Page, Error> {
    // Without an offset the page begins where the stream does, also if a trim comes between the calls for a fork.
    let (follows_trims, mut gone_before) = (matches!(from, ReadFrom::Start | ReadFrom::Time(_)), None);
    loop {
        let (group, ReadRange { info, start, next, pieces, records }) =
            first_range(cluster, key, from, touch, extent).await?;
        let mut page = Page {
            group,
            info,
            start,
            next,
            pieces,
            format: extent.format,
            has_raw_bytes: false,
            records,
            used: 0,
            reserved,
        };
        match continue_fork(cluster, key, &mut page, extent).await {
            Err(Error::OffsetGone { earliest, .. }) if follows_trims && gone_before < Some(earliest.at) => {
                (gone_before, reserved) = (Some(earliest.at), page.reserved);
            }
            result => return result.map(|()| page),
        }
    }
}

/// Reads from the stream itself. Before the own records of a fork, the range is empty.
async fn own_range(
    cluster: &Cluster,
    key: &StreamKey,
    from: ReadFrom,
    touch: bool,
    extent: Extent,
    room: Room,
) -> Result<(GroupId, ReadRange), Error> {
    let Extent { until, format, .. } = extent;
    let request = move |target| RangeRequest {
        target,
        from,
        until,
        bytes_max: room.bytes_max,
        within_bytes: room.within_bytes,
        with_records: format == Format::Records,
        touch,
        // Only a leader knows the tail, and has all records of a time.
        applied_is_enough: !matches!(from, ReadFrom::Now | ReadFrom::Time(_)),
    };
    cluster.read(key, None, request).await
}

/// The range with which a page begins.
async fn first_range(
    cluster: &Cluster,
    key: &StreamKey,
    from: ReadFrom,
    touch: bool,
    extent: Extent,
) -> Result<(GroupId, ReadRange), Error> {
    let own = |from: ReadFrom, touch: bool| own_range(cluster, key, from, touch, extent, Room::new(&extent));
    let ReadFrom::Time(time) = from else { return own(from, touch).await };
    let (group, found) = own(from, touch).await?;
    // Inherited records may be of this time, too.
    let Some(fork) = found.info.fork().filter(|fork| found.start < fork.at) else { return Ok((group, found)) };
    let start = inherited_start(cluster, fork, time).await?.max(found.info.earliest_at_least());
    match own(ReadFrom::At(start), false).await {
        // It was trimmed meanwhile, so all that is left is of this time or later.
        Err(Error::OffsetGone { .. }) => match own(ReadFrom::Start, false).await? {
            (group, range) if range.info.id() == found.info.id() => Ok((group, range)),
            _ => Err(Error::Unavailable),
        },
        range => range,
    }
}

/// Fills a page that begins before the own records of a fork.
async fn continue_fork(cluster: &Cluster, key: &StreamKey, page: &mut Page, extent: Extent) -> Result<(), Error> {
    let Extent { until, format, .. } = extent;
    let Some(mut fork) = page.info.fork().filter(|fork| page.next < fork.at).cloned() else { return Ok(()) };
    fork.at = until.map_or(fork.at, |until| until.min(fork.at));
    while page.next < fork.at {
        let Some(room) = Room::after(page, &extent) else { return Ok(()) };
        let range = match inherited(cluster, &fork, page.next, room, format).await {
            // The next page reports the error.
            Err(Error::HistoryDamaged { .. }) if !page.pieces.is_empty() => return Ok(()),
            range => range?,
        };
        if range.next == page.next {
            // Inherited bytes exist as long as the fork does: it was deleted just now, or its source lost them.
            return Err(Error::Unavailable);
        }
        if page.pieces.is_empty() {
            page.start = range.start;
        } else if !room.has(&range) {
            return Ok(());
        }
        page.extend(range);
    }
    if page.next == fork.at
        && until != Some(page.next)
        && let Some(room) = Room::after(page, &extent)
    {
        let (_, range) = match own_range(cluster, key, ReadFrom::At(page.next), false, extent, room).await {
            Err(Error::HistoryDamaged { .. }) if !page.pieces.is_empty() => return Ok(()),
            range => range?,
        };
        if range.info.id() == page.info.id() {
            page.info = range.info.clone();
            if page.pieces.is_empty() || room.has(&range) {
                page.extend(range);
            }
        }
    }
    Ok(())
}

/// The size of the next range of a page.
#[derive(Debug, Clone, Copy)]
struct Room {
    bytes_max: usize,
    /// For a limit in bytes, which only the first record of a page may exceed.
    within_bytes: Option<u64>,
}

impl Room {
    fn new(extent: &Extent) -> Room {
        let within_bytes = extent.limit.filter(|_| extent.format == Format::Content);
        Room { bytes_max: extent.bytes_max, within_bytes }
    }

    /// What `page` has left. `None` if it is full.
    fn after(page: &Page, extent: &Extent) -> Option<Room> {
        let Room { bytes_max, within_bytes } = Room::new(extent);
        let bytes = page.bytes();
        let within_bytes = within_bytes.filter(|_| !page.info.content_type().is_json());
        let within_bytes = within_bytes.map(|most| most.saturating_sub(bytes as u64));
        (bytes < bytes_max && within_bytes != Some(0)).then(|| Room { bytes_max: bytes_max - bytes, within_bytes })
    }

    fn has(self, range: &ReadRange) -> bool {
        self.within_bytes.is_none_or(|most| range.next.0 - range.start.0 <= most)
    }
}

#[cfg(test)]
mod tests;
