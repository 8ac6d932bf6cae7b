//! A part of a stream with a known start and end, for reads that end before the tail or go backwards.

use ursula_common::budget::Reservation;
use ursula_common::limits::PAGE_BYTES_MAX;
use ursula_common::verb::{ReadFrom, StreamInfo};
use ursula_common::{ClientOffset, Error, GroupId, Millis, Offset, RecordEnd, StreamId, StreamKey};
use ursula_protocol::sse::DataKind;
use ursula_protocol::{Format, ProtocolError, Until};

use super::{Extent, Page, PageReader, assemble, assemble_records};
use crate::cluster::link::ReportedInfo;

/// A part of one incarnation of a stream. It ends between messages, records of binary streams, or bytes of text.
#[derive(Debug, Clone)]
pub(crate) struct Span {
    pub(crate) key: StreamKey,
    /// As its leader described it.
    pub(crate) info: StreamInfo,
    pub(crate) start: Offset,
    /// Not before `start`.
    pub(crate) end: Offset,
    /// Whether the client has named no offset for the start, so that a trim moves it instead of failing the read.
    pub(crate) follows_trims: bool,
}

/// Why a request has no span.
#[derive(Debug)]
pub(crate) enum SpanError {
    Cluster(Error),
    Refused(ProtocolError),
}

impl From<Error> for SpanError {
    fn from(error: Error) -> SpanError {
        SpanError::Cluster(error)
    }
}

impl Span {
    pub(crate) fn is_empty(&self) -> bool {
        self.start >= self.end
    }

    /// Leaves out what was trimmed meanwhile. Returns `false` if `earliest` is not later, or belongs to another incarnation.
    pub(crate) fn trim(&mut self, earliest: Offset) -> bool {
        let is_later = earliest > self.start && earliest.first() == self.start.first();
        if is_later {
            self.start = earliest.min(self.end);
        }
        is_later
    }

    /// The memory to reserve for a page with its list of records. A short stream needs less than the largest page.
    pub(crate) fn page_memory_bytes(&self) -> usize {
        // The first record can begin before the span.
        let bytes = self.end.0.saturating_sub(self.info.earliest.0).min(PAGE_BYTES_MAX as u64) as usize;
        // A message is stored with its separator.
        let records_max = if self.info.content_type.is_json() { bytes / 2 } else { bytes };
        (bytes + records_max * size_of::<RecordEnd>()).min(PAGE_BYTES_MAX)
    }

    pub(crate) fn kind(&self) -> DataKind {
        DataKind::of(&self.info.content_type)
    }
}

impl PageReader {
    /// Finds the part of a stream that a request means; counts as an access if `touch`.
    ///
    /// # Errors
    /// Those of a read, or [`ProtocolError::InvalidOffset`].
    pub(crate) async fn span(
        &self,
        key: &StreamKey,
        from: ReadFrom,
        until: Option<Until>,
        touch: bool,
    ) -> Result<Span, SpanError> {
        let mut found = [None, None];
        let until_time =
            until.and_then(|until| if let Until::Time(time) = until { Some(ReadFrom::Time(time)) } else { None });
        for (found, position) in found.iter_mut().zip([Some(from), until_time]) {
            if let Some(time @ ReadFrom::Time(_)) = position {
                *found = Some(self.locate(key, time, None).await?);
            }
        }
        // Afterwards, so that the tail is not before these positions.
        let info = self.cluster.describe_with_touch(key, touch).await?;
        if found.iter().flatten().any(|(stream, _)| *stream != info.id) {
            return Err(Error::Unavailable.into());
        }
        let [start, end] = found.map(|found| found.map(|(_, at)| at.max(info.earliest)));
        let start = start.map_or_else(|| info.start_of(from), Ok)?.min(info.tail);
        let end = match until {
            Some(Until::Offset(name, at)) => self.check_end(key, &info, name, at).await?,
            Some(Until::Time(_)) | None => end.unwrap_or(info.tail).min(info.tail),
        };
        Ok(Span { key: key.clone(), info, start, end: end.max(start), follows_trims: !matches!(from, ReadFrom::At(_)) })
    }

    /// What the offset in a parameter means, if a read can end there.
    async fn check_end(
        &self,
        key: &StreamKey,
        info: &StreamInfo,
        name: &'static str,
        offset: ClientOffset,
    ) -> Result<Offset, SpanError> {
        let refuse = |problem| Err(SpanError::Refused(ProtocolError::InvalidOffset { name, problem }));
        let at = info.start_of(ReadFrom::At(info.accept(offset)?))?;
        if at > info.tail {
            return refuse("is beyond the tail");
        }
        if at == info.earliest || at == info.tail || DataKind::of(&info.content_type).is_text() {
            return Ok(at);
        }
        match self.locate(key, ReadFrom::At(at), Some(Offset(at.0 + 1))).await {
            Ok((_, start)) if start != at => refuse("is within a message or record"),
            // What lies before damaged bytes must stay readable.
            Ok(_) | Err(Error::HistoryDamaged { .. }) => Ok(at),
            Err(error) => Err(error.into()),
        }
    }

    /// The start of the message or record at a position.
    async fn locate(&self, key: &StreamKey, at: ReadFrom, until: Option<Offset>) -> Result<(StreamId, Offset), Error> {
        let extent = Extent { bytes_max: 1, until, ..Extent::of(Format::Content) };
        let page =
            assemble(&self.cluster, key, at, false, extent, self.reserve(&key.bucket, PAGE_BYTES_MAX).await?).await?;
        Ok((page.info.id(), page.start))
    }

    /// The start of the first record of a span at or after a commit time, or the end of the span.
    ///
    /// # Errors
    /// Those of [`PageReader::read`].
    pub(crate) async fn find_time(&self, span: &Span, time: Millis) -> Result<Offset, Error> {
        let extent = Extent { bytes_max: 1, ..Extent::of(Format::Content) };
        let reserved = self.reserve(&span.key.bucket, span.page_memory_bytes()).await?;
        let page = assemble(&self.cluster, &span.key, ReadFrom::Time(time), false, extent, reserved).await?;
        Ok(same_stream(span, page)?.start.clamp(span.start, span.end))
    }

    /// The first page of a span.
    ///
    /// # Errors
    /// Those of [`PageReader::read`].
    pub(crate) async fn read_span(&self, span: &mut Span, extent: Extent) -> Result<Page, Error> {
        let extent = Extent { until: Some(span.end), ..extent };
        let mut trimmed = span.info.earliest;
        while !span.is_empty() {
            match self.read_within(&span.key, ReadFrom::At(span.start), false, extent).await {
                Err(Error::OffsetGone { earliest, .. }) if span.follows_trims && span.trim(earliest.at) => {
                    trimmed = earliest.at
                }
                page => {
                    let mut page = same_stream(span, page?)?;
                    page.info.keep_trim(trimmed);
                    return Ok(page);
                }
            }
        }
        Ok(self.empty_page(self.cluster.group_of(&span.key).await?, span, extent.format))
    }

    /// About `bytes` of the first records of a span that is not empty, and perhaps less. Except in text, the page begins with a whole
    /// record, also before the span.
    ///
    /// # Errors
    /// Those of [`PageReader::read`].
    pub(crate) async fn first_records(&self, span: &Span, bytes: usize) -> Result<Page, Error> {
        let read = |reserved| self.records(span, span.start, bytes, reserved);
        self.read_in_share(&span.key.bucket, span.page_memory_bytes(), read).await
    }

    /// The same for all records from the one that contains `from` to the end of the span.
    ///
    /// # Errors
    /// Those of [`PageReader::read`].
    pub(crate) async fn last_records(&self, span: &Span, from: Offset) -> Result<Page, Error> {
        let read = |reserved| self.records_to_end(span, from, reserved);
        self.read_in_share(&span.key.bucket, span.page_memory_bytes(), read).await
    }

    async fn records_to_end(&self, span: &Span, from: Offset, reserved: Reservation) -> Result<Page, Error> {
        let mut page = self.records(span, from, PAGE_BYTES_MAX, reserved).await?;
        while page.next < span.end {
            let more = self.records(span, page.next, PAGE_BYTES_MAX, self.reservation(&span.key.bucket)).await?;
            if more.start != page.next {
                return Err(Error::Unavailable);
            }
            page.append(more);
        }
        Ok(page)
    }

    async fn records(&self, span: &Span, from: Offset, bytes_max: usize, reserved: Reservation) -> Result<Page, Error> {
        let extent = Extent { bytes_max, until: Some(span.end), ..Extent::of(Format::Records) };
        let page = assemble_records(&self.cluster, &span.key, ReadFrom::At(from), false, extent, reserved).await?;
        let page = same_stream(span, page)?;
        if page.next > from { Ok(page) } else { Err(Error::Unavailable) }
    }

    fn empty_page(&self, group: GroupId, span: &Span, format: Format) -> Page {
        Page {
            group,
            info: ReportedInfo::new(span.info.clone(), true),
            start: span.start,
            next: span.start,
            pieces: Vec::new(),
            format,
            has_raw_bytes: false,
            records: Vec::new(),
            used: 0,
            reserved: self.reservation(&span.key.bucket),
        }
    }
}

/// The name may belong to another incarnation by now.
fn same_stream(span: &Span, page: Page) -> Result<Page, Error> {
    if page.info.id() == span.info.id { Ok(page) } else { Err(Error::StreamNotFound) }
}
