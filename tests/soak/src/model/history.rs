//! Everything that the owners of streams have sent, and when it was acknowledged.
//!
//! A stream has one owner, which repeats each change until it is applied. So the content of a stream is known exactly, and only
//! the time of a change is not. Every message is unique and has the same size: forks that replace each other have equal offsets.

use serde_json::Value;

use super::fail;
use crate::record::place;
use crate::violation::{Violation, ViolationKind};

/// The stored size of a message.
pub(crate) const MESSAGE_BYTES: u64 = 39;
/// The most messages of an append. Retention removes whole appends.
const BATCH_MAX: usize = 3;

/// Orders what clients send and receive.
pub(crate) type Tick = u64;
/// One incarnation of a stream, numbered in the order of creation.
pub(crate) type StreamId = usize;

/// An offset: the number of the incarnation, and the messages before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) number: u64,
    pub(crate) index: usize,
}

impl Position {
    pub(crate) fn parse(offset: Option<&str>) -> Result<Position, Violation> {
        match offset.and_then(place) {
            Some((number, bytes)) if bytes % MESSAGE_BYTES == 0 => {
                Ok(Position { number, index: (bytes / MESSAGE_BYTES) as usize })
            }
            _ => fail(ViolationKind::Gap, format!("{offset:?} is not an offset between two messages")),
        }
    }

    pub(crate) fn offset(self) -> String {
        crate::record::offset(self.number, self.index as u64 * MESSAGE_BYTES)
    }
}

/// When a change was sent, and when it was acknowledged.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Span {
    pub(super) sent: Tick,
    done: Option<Tick>,
}

impl Span {
    pub(super) fn is_done_before(self, tick: Tick) -> bool {
        self.done.is_some_and(|done| done < tick)
    }
}

#[derive(Debug)]
pub(super) struct Message {
    stream: StreamId,
    index: usize,
    pub(super) span: Span,
    /// Its commit time in milliseconds, once a reader has seen it.
    pub(super) time: Option<u64>,
}

/// What the server trims by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Retention {
    #[default]
    None,
    /// All but the bytes of this number of messages.
    Messages(usize),
    Snapshot,
}

/// The configuration of a new stream.
#[derive(Debug, Clone, Default)]
pub(crate) struct NewStream {
    pub(crate) name: String,
    /// Ignored for a fork, which has that of its source.
    pub(crate) retention: Retention,
    /// The source, and the number of inherited messages.
    pub(crate) fork: Option<(StreamId, usize)>,
    /// Whether its fold gets new versions.
    pub(crate) has_versions: bool,
}

/// One incarnation of a stream.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) name: String,
    /// The first incarnation of this name.
    pub(super) first: StreamId,
    /// The number in its offsets, known after the creation.
    pub(crate) number: Option<u64>,
    /// The numbers of its messages, including inherited ones and those in flight.
    pub(super) messages: Vec<usize>,
    pub(super) inherited: usize,
    retention: Retention,
    pub(super) created: Span,
    pub(super) closed: Option<Span>,
    pub(super) deleted: Option<Span>,
    /// Trims by hand, with the beginning that the response named.
    pub(super) trims: Vec<(Span, usize)>,
    /// Trims by hand and of the source reach at most up to here.
    cut: usize,
    /// Whether a part of the history may be gone without a state that replaces it.
    may_lack_base: bool,
    /// Whether it is a fork at the tail of a stream with a complete state.
    has_base_in_source: bool,
    /// Since when each stored position has a complete state: only snapshots of folds have trimmed the stream and its sources.
    all_bases_since: Option<Tick>,
    /// Whether it is a fork of such a stream.
    inherits_all_bases: bool,
    /// Whether a published state may be that of another program.
    pub(super) may_be_foreign: bool,
    /// The latest beginning that the server has named.
    pub(crate) earliest: usize,
    /// A model has accepted that the messages before this one are missing, because they may have been trimmed.
    pub(crate) excused: usize,
}

impl Stream {
    pub(crate) fn len(&self) -> usize {
        self.messages.len()
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.deleted.is_some()
    }

    /// The latest possible beginning.
    pub(crate) fn earliest_max(&self) -> usize {
        self.cut.max(match self.retention {
            Retention::None => 0,
            Retention::Messages(kept) if self.len() <= kept => 0,
            Retention::Messages(kept) => (self.len() - kept + BATCH_MAX).min(self.len()),
            Retention::Snapshot => self.len(),
        })
    }

    /// Whether the state at the tail, or that at any earlier position, must cover the stream from its start.
    pub(super) fn is_promised(&self, is_at_tail: bool) -> bool {
        let is_lossy = self.may_lack_base || self.may_be_foreign || matches!(self.retention, Retention::Messages(_));
        self.earliest_max() == 0 || !is_lossy && (is_at_tail || self.cut == 0)
    }

    /// Whether every state for a request from `since` must cover the stream from its start, whichever version has computed it.
    pub(crate) fn has_all_bases(&self, since: Tick) -> bool {
        self.all_bases_since.is_some_and(|tick| tick <= since)
    }

    pub(crate) fn is_fork(&self) -> bool {
        self.inherited > 0
    }

    /// Whether the offset is one of this stream.
    pub(super) fn has(&self, at: Position) -> bool {
        let is_start = at == Position { number: 0, index: 0 };
        is_start || self.number.is_none_or(|number| number == at.number) && at.index <= self.len()
    }

    /// The offset after this number of messages.
    pub(crate) fn position(&self, index: usize) -> Position {
        Position { number: self.number.unwrap_or_default(), index }
    }
}

/// A message as a reader gets it with `format=records`.
#[derive(Debug, Clone)]
pub(crate) struct Record {
    pub(crate) offset: Position,
    pub(crate) next: Position,
    pub(crate) time: Option<u64>,
    pub(crate) data: Value,
}

/// The streams of a bucket, including deleted ones.
#[derive(Debug, Default)]
pub(crate) struct History {
    now: Tick,
    pub(crate) streams: Vec<Stream>,
    pub(super) messages: Vec<Message>,
    /// Whether a gateway of the last release has run, which publishes states that are no base for earlier ones.
    pub(crate) has_met_old_gateway: bool,
}

impl History {
    /// A tick after all earlier ones.
    pub(crate) fn tick(&mut self) -> Tick {
        self.now += 1;
        self.now
    }

    fn sent(&mut self) -> Span {
        Span { sent: self.tick(), done: None }
    }

    /// The JSON text of a message.
    pub(crate) fn text(message: usize) -> String {
        format!(r#"{{"a":"a{message:05};","b":"b{message:05};","k":"k{}"}}"#, message % 4)
    }

    pub(crate) fn create_sent(&mut self, new: NewStream) -> StreamId {
        let NewStream { name, retention, fork, has_versions } = new;
        let id = self.streams.len();
        let mut stream = Stream {
            first: self.streams.iter().position(|stream| stream.name == name).unwrap_or(id),
            name,
            number: None,
            messages: Vec::new(),
            inherited: 0,
            retention,
            created: self.sent(),
            closed: None,
            deleted: None,
            trims: Vec::new(),
            cut: 0,
            may_lack_base: false,
            has_base_in_source: false,
            all_bases_since: (retention == Retention::Snapshot && fork.is_none()).then_some(0),
            inherits_all_bases: false,
            may_be_foreign: has_versions,
            earliest: 0,
            excused: 0,
        };
        if let Some((source, inherited)) = fork {
            let source = &self.streams[source];
            (stream.messages, stream.inherited) = (source.messages[..inherited].to_vec(), inherited);
            (stream.number, stream.retention) = (source.number, source.retention);
            stream.cut = source.earliest_max().min(inherited);
            stream.may_lack_base = stream.cut > 0;
            stream.has_base_in_source = source.is_promised(true) && inherited == source.len();
            stream.inherits_all_bases = source.all_bases_since.is_some();
            stream.may_be_foreign |= source.may_be_foreign;
        }
        self.streams.push(stream);
        id
    }

    /// A new fork begins at `earliest`. `is_copied`: whether the gateway has certainly given it the state of its source.
    pub(crate) fn forked(&mut self, stream: StreamId, earliest: usize, is_copied: bool) {
        let now = self.tick();
        let stream = &mut self.streams[stream];
        stream.all_bases_since = (stream.inherits_all_bases && (is_copied || earliest == 0)).then_some(now);
        stream.cut = stream.cut.min(earliest);
        stream.may_lack_base = earliest > 0 && !(is_copied && stream.has_base_in_source);
    }

    /// Adds a message. Returns its number.
    pub(crate) fn append_sent(&mut self, stream: StreamId) -> usize {
        let (span, message) = (self.sent(), self.messages.len());
        self.messages.push(Message { stream, index: self.streams[stream].len(), span, time: None });
        self.streams[stream].messages.push(message);
        message
    }

    pub(crate) fn close_sent(&mut self, stream: StreamId) {
        self.streams[stream].closed = Some(self.sent());
    }

    pub(crate) fn delete_sent(&mut self, stream: StreamId) {
        self.streams[stream].deleted = Some(self.sent());
    }

    pub(crate) fn trim_sent(&mut self, stream: StreamId, before: usize, publishes_state: bool) {
        let span = self.sent();
        let stream = &mut self.streams[stream];
        stream.trims.push((span, 0));
        stream.cut = stream.cut.max(before);
        stream.may_lack_base |= !publishes_state;
        stream.all_bases_since = None;
    }

    /// A client publishes a snapshot, which is no base for a fold, or insists on a trim without a saved state.
    pub(crate) fn loses_base(&mut self, stream: StreamId) {
        self.streams[stream].may_lack_base = true;
        self.streams[stream].all_bases_since = None;
    }

    /// Everything that was sent to the stream is acknowledged, by a response with this tail if it has one.
    pub(crate) fn done(&mut self, id: StreamId, tail: Option<Position>) -> Result<(), Violation> {
        let now = self.tick();
        let stream = &mut self.streams[id];
        let earliest = stream.earliest;
        let trim = stream.trims.last_mut().filter(|(span, _)| span.done.is_none()).map(|(span, to)| {
            *to = earliest;
            span
        });
        for span in
            [Some(&mut stream.created), stream.closed.as_mut(), stream.deleted.as_mut(), trim].into_iter().flatten()
        {
            span.done.get_or_insert(now);
        }
        for message in stream.messages.iter().rev().take(BATCH_MAX) {
            self.messages[*message].span.done.get_or_insert(now);
        }
        let Some(tail) = tail else { return Ok(()) };
        if *stream.number.get_or_insert(tail.number) != tail.number || tail.index != stream.len() {
            return fail(ViolationKind::Gap, format!("the tail is {tail:?} after {} messages", stream.len()));
        }
        Ok(())
    }

    /// The server says that the stream begins here.
    pub(crate) fn begins(&mut self, stream: StreamId, earliest: usize) -> Result<(), Violation> {
        let stream = &mut self.streams[stream];
        if earliest > stream.earliest_max() {
            let text = format!("it begins at message {earliest}, but no trim goes beyond {}", stream.earliest_max());
            return fail(ViolationKind::Lost, text);
        }
        stream.earliest = stream.earliest.max(earliest);
        Ok(())
    }

    /// Accepts that the messages before `end` are missing, if they may have been trimmed. The owner checks later that they were.
    pub(super) fn excuse(&mut self, stream: StreamId, end: usize) -> bool {
        let stream = &mut self.streams[stream];
        let may = end <= stream.earliest_max();
        if may {
            stream.excused = stream.excused.max(end);
        }
        may
    }

    /// The incarnations of a name that may have existed at some time since a tick.
    pub(crate) fn candidates(&self, name: &str, since: Tick) -> Vec<StreamId> {
        let existed =
            |stream: &Stream| stream.name == name && !stream.deleted.is_some_and(|span| span.is_done_before(since));
        (0..self.streams.len()).filter(|id| existed(&self.streams[*id])).collect()
    }

    /// The incarnation of a name, if the same one has certainly existed all the time since a tick.
    pub(crate) fn only(&self, name: &str, since: Tick) -> Option<StreamId> {
        let [id] = self.candidates(name, since)[..] else { return None };
        (self.streams[id].created.is_done_before(since) && !self.streams[id].is_deleted()).then_some(id)
    }

    /// The messages that a stream certainly had at a tick.
    pub(super) fn acknowledged(&self, stream: StreamId, since: Tick) -> usize {
        let messages = &self.streams[stream].messages;
        messages.partition_point(|message| self.messages[*message].span.is_done_before(since))
    }

    pub(super) fn message(&self, stream: StreamId, index: usize) -> Option<&Message> {
        self.streams[stream].messages.get(index).map(|message| &self.messages[*message])
    }

    /// The commit time of a message, if a reader has seen it.
    pub(crate) fn time(&self, stream: StreamId, index: usize) -> Option<u64> {
        self.message(stream, index)?.time
    }

    /// Checks a record, and notes its time. Returns the stream that it was appended to, which may be the source of a fork.
    pub(crate) fn identify(&mut self, record: &Record) -> Result<StreamId, Violation> {
        let Record { offset, next, time, data } = record;
        let number = data["a"].as_str().and_then(|text| text.get(1..6)?.parse::<usize>().ok());
        let is_intact =
            |number: &usize| serde_json::from_str::<Value>(&History::text(*number)).is_ok_and(|sent| sent == *data);
        let Some(message) = number.filter(is_intact).and_then(|number| self.messages.get_mut(number)) else {
            return fail(ViolationKind::Invented, format!("no client has sent {data}"));
        };
        let is_at = |at: &Position, index| at.index == index && self.streams[message.stream].has(*at);
        if !is_at(offset, message.index) || !is_at(next, message.index + 1) {
            return fail(
                ViolationKind::Gap,
                format!("{data} is message {}, not {offset:?} to {next:?}", message.index),
            );
        }
        if message.time.zip(*time).is_some_and(|(known, time)| known != time) {
            return fail(ViolationKind::Damaged, format!("{data} has the times {:?} and {time:?}", message.time));
        }
        message.time = message.time.or(*time);
        Ok(message.stream)
    }

    /// Names an incarnation in a violation.
    pub(crate) fn describe(&self, stream: StreamId) -> String {
        format!("{} (incarnation {stream})", self.streams[stream].name)
    }
}
