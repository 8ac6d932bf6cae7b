//! Records with metadata: one JSON object for each message of a JSON stream, or for each record of another stream.
//!
//! `{"offset":"<position>","next":"<position after it>","time":"2030-01-31T12:00:00.000Z","data":<value>}`
//!
//! `data` is the message, or a string. Bytes that are not text have `base64` instead. An object has no line feed. Large
//! records are converted piece by piece, because escapes can make them six times as long.
//!
//! With raw bytes, an object has their number in `bytes`, and they follow its line.

use std::borrow::Cow;
use std::fmt::Write;
use std::iter::Peekable;
use std::vec;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ursula_common::{ClientOffset, Lineage, Millis, Offset, RecordEnd, json};

use crate::content::DataKind;
use crate::{Format, at, sse};

/// [`Lines`] returns the next chunk when it has at least this size.
const CHUNK_BYTES: usize = 64 << 10;
/// Bytes of a record that are converted at a time: a multiple of 3, so that base64 has no padding within a record.
const PIECE_BYTES: usize = 48 << 10;
/// Room for an object without its data.
const OBJECT_BYTES: usize = 160;

/// The [work](ursula_common::work) to write the event for an item, apart from its bytes.
pub const EVENT_WORK: usize = 512;

/// A message of a JSON stream, or a record of another stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Item {
    /// Its position.
    pub offset: ClientOffset,
    /// The position after it.
    pub next: ClientOffset,
    /// When its record was committed; 0 if that is not known.
    pub time: Millis,
    /// The bytes as stored, without the comma after a message.
    pub data: Bytes,
    /// Of a match: its string with those of its neighbours, if the filter has [joined](crate::Joined) them.
    pub joined: Option<Box<str>>,
}

/// The items in a range of stored bytes.
#[derive(Debug, Clone)]
pub struct Items {
    is_json: bool,
    lineage: Lineage,
    next: Offset,
    stored: Bytes,
    records: Peekable<vec::IntoIter<RecordEnd>>,
}

impl Items {
    /// `stored` begins at `start`, for JSON between messages. `records` lists the records that end in it, in order.
    /// Bytes after the last of them are one more record.
    pub fn new(kind: DataKind, lineage: Lineage, start: Offset, stored: Bytes, records: Vec<RecordEnd>) -> Items {
        let records = records.into_iter().peekable();
        Items { is_json: kind == DataKind::Json, lineage, next: start, stored, records }
    }

    /// The position of the next item.
    pub fn position(&self) -> Offset {
        self.next
    }

    /// The stored bytes of the items that are left.
    pub fn stored(&self) -> &[u8] {
        &self.stored
    }

    /// Takes the first items, up to the one that reaches `bytes`, which is not 0. Much faster than taking each of them.
    pub fn split_to(&mut self, bytes: usize) -> Items {
        let (start, all) = (self.next, self.stored.len());
        let message_end =
            self.is_json.then(|| json::message_ends(&self.stored).find(|end| *end >= bytes).unwrap_or(all));
        let wanted = Offset(start.0 + message_end.unwrap_or(bytes) as u64);
        let mut records: Vec<_> = std::iter::from_fn(|| self.records.next_if(|record| record.end < wanted)).collect();
        // The last record stays here, too, because it can have further messages.
        let last = self.records.peek().copied();
        records.extend(last);
        let record_end = last.and_then(|last| usize::try_from(last.end.0 - start.0).ok());
        let length = message_end.or(record_end).map_or(all, |length| length.min(all));
        self.next = Offset(start.0 + length as u64);
        Items {
            is_json: self.is_json,
            lineage: self.lineage.clone(),
            next: start,
            stored: self.stored.split_to(length),
            records: records.into_iter().peekable(),
        }
    }

    /// Whether no item is left.
    pub fn is_done(&self) -> bool {
        self.stored.is_empty()
    }
}

impl Iterator for Items {
    type Item = Item;

    fn next(&mut self) -> Option<Item> {
        if self.stored.is_empty() {
            return None;
        }
        let offset = self.next;
        while self.records.next_if(|record| record.end <= offset).is_some() {}
        let record = self.records.peek();
        let all = self.stored.len();
        let length = match (self.is_json, record) {
            (true, _) => json::message_ends(&self.stored).next().unwrap_or(all),
            (false, Some(record)) => usize::try_from(record.end.0 - offset.0).map_or(all, |length| length.min(all)),
            (false, None) => all,
        };
        let time = record.map_or(Millis(0), |record| record.time);
        let mut data = self.stored.split_to(length);
        if self.is_json && data.ends_with(b",") {
            data.truncate(length - 1);
        }
        self.next = Offset(offset.0 + length as u64);
        Some(Item { offset: self.lineage.show(offset), next: self.lineage.show(self.next), time, data, joined: None })
    }
}

/// Items as lines, in chunks for a response body.
#[derive(Debug)]
pub struct Lines {
    kind: DataKind,
    items: Items,
    /// The rest of the current item.
    value: Option<Value>,
    has_raw_bytes: bool,
    time: TimeMember,
}

impl Lines {
    /// One line for each item.
    pub fn new(kind: DataKind, items: Items) -> Lines {
        Lines { kind, items, value: None, has_raw_bytes: false, time: TimeMember::default() }
    }

    /// One line for each item, and then its bytes.
    pub fn with_raw_bytes(items: Items) -> Lines {
        Lines { has_raw_bytes: true, ..Lines::new(DataKind::Base64, items) }
    }

    fn next_raw(&mut self) -> Option<Bytes> {
        if let Some(large) = self.value.take() {
            return Some(large.rest);
        }

        let (mut chunk, mut line) = (Vec::new(), String::new());
        while chunk.len() < CHUNK_BYTES
            && let Some(item) = self.items.next()
        {
            line.clear();
            push_place(&item, None, &mut self.time, &mut line);
            writeln!(line, ",\"bytes\":{}}}", item.data.len()).expect("a string takes all");
            chunk.extend_from_slice(line.as_bytes());

            // A large record is not copied.
            if item.data.len() >= CHUNK_BYTES {
                self.value = Some(Value::new(self.kind, item.data));
                break;
            }
            chunk.extend_from_slice(&item.data);
        }
        (!chunk.is_empty()).then(|| chunk.into())
    }

    /// Whether nothing is left.
    pub fn is_done(&self) -> bool {
        self.value.is_none() && self.items.is_done()
    }
}

impl Iterator for Lines {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if self.has_raw_bytes {
            return self.next_raw();
        }

        let mut chunk = String::new();
        while chunk.len() < CHUNK_BYTES {
            match &mut self.value {
                Some(value) => {
                    if value.push_piece(&mut chunk) {
                        chunk.push('\n');
                        self.value = None;
                    }
                }
                None => {
                    let Some(item) = self.items.next() else { break };
                    self.value = Some(begin(self.kind, item, None, &mut self.time, &mut chunk));
                }
            }
        }
        (!chunk.is_empty()).then(|| chunk.into())
    }
}

/// The object for an item. `stream` becomes its first field, for responses with several streams.
pub fn object(kind: DataKind, item: Item, stream: Option<&str>) -> String {
    let mut object = String::with_capacity(OBJECT_BYTES + item.data.len() / 3 * 4);
    let mut value = begin(kind, item, stream, &mut TimeMember::default(), &mut object);
    while !value.push_piece(&mut object) {}
    object
}

/// A `data` event for each item, with the position after it as its id.
pub fn events(kind: DataKind, items: impl Iterator<Item = Item>) -> String {
    let mut events = String::new();
    for item in items {
        let next = item.next;
        events.push_str("event: data\ndata:");
        sse::push_messages(&mut events, &object(kind, item, None));
        write!(events, "\nid:{next}\n\n").expect("a string takes all");
    }
    events
}

/// The events for items that need not follow each other, without the `control` event after the last one.
pub fn separate_events(kind: DataKind, format: Format, items: impl Iterator<Item = Item>, cursor: u64) -> Vec<u8> {
    if format == Format::Records {
        return events(kind, items).into_bytes();
    }
    let (mut events, mut before) = (Vec::new(), None);
    for Item { next, data, .. } in items {
        if let Some(before) = before.replace(next) {
            events.extend_from_slice(&sse::control(before, Some(cursor), false, false));
        }
        events.extend_from_slice(&sse::data(kind, &data, next));
    }
    events
}

/// Begins an object with the stream, the offsets and the time of an item.
fn push_place(item: &Item, stream: Option<&str>, time: &mut TimeMember, object: &mut String) {
    object.push('{');
    if let Some(stream) = stream {
        object.push_str("\"stream\":\"");
        push_escaped(object, stream);
        object.push_str("\",");
    }

    for (member, offset) in [("\"offset\":\"", item.offset), ("\",\"next\":\"", item.next)] {
        object.push_str(member);
        offset.push_to(object);
    }
    object.push('"');
    object.push_str(time.member(item.time));
}

/// The member with the last time. Neighbours often have the same.
#[derive(Debug, Default)]
struct TimeMember(Millis, String);

impl TimeMember {
    /// Empty if the time is not known.
    fn member(&mut self, time: Millis) -> &str {
        if time != self.0 {
            *self = TimeMember(
                time,
                at::in_millis(time).map(|text| [",\"time\":\"", &text, "\""].concat()).unwrap_or_default(),
            );
        }
        &self.1
    }
}

/// Writes an object up to its value.
fn begin(kind: DataKind, item: Item, stream: Option<&str>, time: &mut TimeMember, object: &mut String) -> Value {
    push_place(&item, stream, time, object);

    let Item { data, joined, .. } = item;
    if let Some(joined) = joined {
        write!(object, ",\"joined\":{}", quoted(&joined)).expect("a string takes all");
    }
    let value = Value::new(kind, data);
    object.push_str(match value.form {
        Form::Json => ",\"data\":",
        Form::Text => ",\"data\":\"",
        Form::Base64 => ",\"base64\":\"",
    });
    value
}

/// The part of an item that is not converted yet.
#[derive(Debug)]
struct Value {
    form: Form,
    rest: Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    Json,
    Text,
    Base64,
}

impl Value {
    fn new(kind: DataKind, data: Bytes) -> Value {
        let (form, rest) = match kind {
            DataKind::Json => (Form::Json, data),
            DataKind::Text if std::str::from_utf8(&data).is_ok() => (Form::Text, data),
            // A record can end within a character. The client joins the bytes.
            DataKind::Text | DataKind::Base64 => (Form::Base64, data),
            DataKind::Converted(encoding) => {
                match encoding.decode_without_bom_handling_and_without_replacement(&data) {
                    Some(text) => (Form::Text, text.into_owned().into()),
                    None => (Form::Base64, data),
                }
            }
        };
        Value { form, rest }
    }

    /// Converts the next bytes. Returns whether they were the last, and then ends the object.
    fn push_piece(&mut self, object: &mut String) -> bool {
        let piece = match (self.form, self.rest.get(..PIECE_BYTES)) {
            (_, None) => self.rest.len(),
            (Form::Base64, Some(piece)) => piece.len(),
            (Form::Json | Form::Text, Some(piece)) => sse::boundary(DataKind::Text, piece),
        };
        let piece = self.rest.split_to(piece);
        match self.form {
            Form::Json => object.push_str(&sse::escape_separators(text_of(&piece))),
            Form::Text => push_escaped(object, &text_of(&piece)),
            Form::Base64 => STANDARD.encode_string(&piece, object),
        }
        let is_last = self.rest.is_empty();
        if is_last {
            object.push_str(if self.form == Form::Json { "}" } else { "\"}" });
        }
        is_last
    }
}

/// The strict check is several times faster, and nearly all text passes it.
fn text_of(bytes: &[u8]) -> Cow<'_, str> {
    str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed)
}

/// Text as a JSON string.
pub(crate) fn quoted(text: &str) -> String {
    let quoted = serde_json::to_string(text).expect("texts are always valid in JSON");
    sse::escape_separators(quoted.into()).into_owned()
}

/// Writes text as it stands within a JSON string.
fn push_escaped(object: &mut String, text: &str) {
    let quoted = quoted(text);
    object.push_str(&quoted[1..quoted.len() - 1]);
}

#[cfg(test)]
mod tests;
