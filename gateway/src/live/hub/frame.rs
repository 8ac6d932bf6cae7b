//! An event, framed once for all readers.

use bytes::Bytes;
use ursula_common::work::Meter;
use ursula_common::{ContentType, Lineage, Offset, RecordEnd, json};
use ursula_protocol::records::{self, Items};
use ursula_protocol::sse::{self, DataKind};
use ursula_protocol::{Filter, Format};

/// The most messages or records in a frame with an event for each. The events of more would need many times the memory of
/// their data.
const ITEMS_MAX: usize = 16 << 10;
/// About what a data event and its control event add to the data.
const FRAMING_BYTES: usize = 224;

/// How events present a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Form {
    pub(crate) kind: DataKind,
    pub(crate) format: Format,
}

/// Stored bytes for an event.
#[derive(Debug, Clone)]
pub(crate) struct Content {
    pub(crate) start: Offset,
    pub(crate) data: Bytes,
    /// The records that end in `data`, for [`Format::Records`].
    pub(crate) records: Vec<RecordEnd>,
}

/// The stored bytes of one event, and their form as server-sent events.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) start: Offset,
    pub(crate) next: Offset,
    /// As stored.
    pub(crate) data: Bytes,
    pub(crate) records: Vec<RecordEnd>,
    /// Whether the frame reached the tail when it was made.
    pub(crate) up_to_date: bool,
    /// Whether the stream ends here.
    pub(crate) closed: bool,
    /// The data event and its control event in one piece; several pairs if the text is long. With [`Format::Records`], a
    /// data event for each item and one control event.
    pub(crate) events: Bytes,
}

impl Form {
    pub(crate) fn new(content_type: &ContentType, format: Format) -> Form {
        Form { kind: DataKind::of(content_type), format }
    }

    /// Whether events may end between any two characters of a text.
    pub(crate) fn divides_text(self) -> bool {
        self.format == Format::Content && self.kind.is_text()
    }

    /// Whether readers can share events. A feed may begin within a character, and in charsets such as UTF-16 the bytes do not show
    /// where the next one begins. Frames then only tell readers that they can read a page.
    pub(crate) fn is_shared(self) -> bool {
        self.format == Format::Records || !matches!(self.kind, DataKind::Converted(it) if !it.is_single_byte())
    }

    /// How many of `bytes` can be framed now: an incomplete character waits for its remaining bytes, but a record does not.
    pub(crate) fn frameable(self, bytes: &[u8], closed: bool) -> usize {
        match self.format {
            Format::Content if !closed => sse::boundary(self.kind, bytes),
            Format::Content | Format::Records => bytes.len(),
        }
    }

    /// Whether readers should read pages instead of a frame.
    pub(crate) fn has_too_many_items(self, content: &Content) -> bool {
        match (self.format, self.kind) {
            (Format::Content, _) => false,
            // A message has at least two bytes.
            (Format::Records, DataKind::Json) => {
                content.data.len() > 2 * ITEMS_MAX && json::message_ends(&content.data).nth(ITEMS_MAX).is_some()
            }
            (Format::Records, _) => content.records.len() > ITEMS_MAX,
        }
    }
}

impl Content {
    /// No bytes.
    pub(crate) fn none(at: Offset) -> Content {
        Content { start: at, data: Bytes::new(), records: Vec::new() }
    }

    /// The offset after the last byte.
    pub(crate) fn next(&self) -> Offset {
        Offset(self.start.0 + self.data.len() as u64)
    }

    /// The events for the messages or records that match, in [slices](ursula_common::work). The content lists its records.
    pub(crate) async fn matches(self, form: Form, lineage: Lineage, filter: Filter, cursor: u64) -> Vec<u8> {
        let (mut matches, mut meter) = (Vec::new(), Meter::default());
        for item in Items::new(form.kind, lineage, self.start, self.data, self.records) {
            if filter.matches(form.kind, &item.data, &mut meter).await {
                meter.spend(records::EVENT_WORK).await;
                matches.push(item);
            }
        }
        records::separate_events(form.kind, form.format, matches.into_iter(), cursor)
    }
}

impl Frame {
    /// Frames stored bytes.
    pub(crate) fn new(
        form: Form,
        lineage: &Lineage,
        content: Content,
        cursor: u64,
        up_to_date: bool,
        closed: bool,
    ) -> Frame {
        let next = content.next();
        let Content { start, data, records } = content;
        let mut events = match form.format {
            _ if data.is_empty() => sse::control(lineage.show(next), Some(cursor), up_to_date, closed).into(),
            Format::Content => {
                let mut events = String::with_capacity(data.len() + FRAMING_BYTES);
                let mut at = 0;
                while at < data.len() {
                    let from = at;
                    at += sse::event_bytes(form.kind, &data[from..]);
                    let next = lineage.show(Offset(start.0 + at as u64));
                    let is_last = at == data.len();
                    sse::push_data(&mut events, form.kind, &data[from..at], next);
                    sse::push_control(&mut events, next, Some(cursor), up_to_date && is_last, closed && is_last);
                }
                events.into_bytes()
            }
            Format::Records => {
                let items = Items::new(form.kind, lineage.clone(), start, data.clone(), records.clone());
                let mut events = records::events(form.kind, items);
                sse::push_control(&mut events, lineage.show(next), Some(cursor), up_to_date, closed);
                events.into_bytes()
            }
        };
        // The budget counts only the length.
        events.shrink_to_fit();
        Frame { start, next, data, records, up_to_date, closed, events: events.into() }
    }

    /// Frames the result of [`Content::matches`].
    pub(crate) fn of_matches(
        lineage: &Lineage,
        content: Content,
        mut events: Vec<u8>,
        cursor: u64,
        up_to_date: bool,
        closed: bool,
    ) -> Frame {
        let next = content.next();
        let Content { start, data, records } = content;
        if !events.is_empty() || closed {
            events.extend_from_slice(&sse::control(lineage.show(next), Some(cursor), up_to_date, closed));
        }
        Frame { start, next, data, records, up_to_date, closed, events: events.into() }
    }

    /// The content after `from`, an offset within the frame.
    pub(crate) fn unread(&self, from: Offset) -> Content {
        let read = from.0.saturating_sub(self.start.0).min(self.data.len() as u64);
        let start = Offset(self.start.0 + read);
        Content { start, data: self.data.slice(read as usize..), records: self.records.clone() }
    }

    /// The memory that the frame uses.
    pub(crate) fn memory_bytes(&self) -> usize {
        let records = self.records.len() * size_of::<RecordEnd>();
        self.data.len() + self.events.len() + records + size_of::<Frame>()
    }
}
