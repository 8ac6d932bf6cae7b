//! Writers: each appends to several streams in turn, with one append in flight, like one of three kinds of clients.

use std::ops::RangeInclusive;
use std::sync::{Arc, PoisonError};

use serde_json::{Value, json};
use tokio::time::{Duration, Instant, sleep, sleep_until};

use crate::answer::{Answer, Done, NOT_SENT};
use crate::client::{Client, Request};
use crate::ledger::{Ledger, Since};
use crate::load::{PATIENCE, PAUSE, Shared, Slot, Stream, count, lines};
use crate::record::{Format, Record, Tag};
use crate::violation::{Violation, ViolationKind};

/// The most writers of a stream.
const WRITERS_MAX: usize = 3;
/// The number of appends after which a writer changes the gateway, so that all gateways have load.
const TURN_EVERY: usize = 100;
/// One of this many streams is kept until the end of the run...
const KEEP_EVERY: u32 = 8;
/// ...up to this number.
const KEPT_MAX: usize = 64;
/// The time limits that requests with lines take in turn. The shortest one often ends before a commit.
const WAITS_MS: [Option<u64>; 5] = [None, Some(100), Some(1000), Some(100), Some(3)];

/// The reaction to an unknown outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Continue with the next record.
    Plain,
    /// Retry as a producer until the outcome is known.
    Producer,
    /// Send the expected tail, so that a second copy fails.
    Guarded {
        /// With `If-Match` instead of `Stream-Expected-Offset`.
        if_match: bool,
    },
}

/// The state of a writer in one stream.
struct Pen {
    slot: usize,
    stream: Arc<Stream>,
    /// Its number among the writers of the stream.
    writer: u16,
    mode: Mode,
    seq: u32,
    /// Whether the outcome of the current record is unknown.
    pending: bool,
    /// The expected tail of a conditional append.
    expected: u64,
}

impl Mode {
    /// The mode of a writer in a slot.
    fn of(slot: usize, writer: usize) -> Mode {
        match (slot / WRITERS_MAX + writer) % 4 {
            0 | 1 => Mode::Plain,
            2 => Mode::Producer,
            _ => Mode::Guarded { if_match: slot.is_multiple_of(2) },
        }
    }
}

/// The writers of the stream in a slot.
fn writers_of(slot: usize) -> RangeInclusive<usize> {
    0..=slot % WRITERS_MAX
}

/// The writers of a slot that are producers; each uses its number as its id.
pub(super) fn producers_of(slot: usize) -> impl Iterator<Item = u16> {
    writers_of(slot).filter(move |writer| Mode::of(slot, *writer) == Mode::Producer).map(|writer| writer as u16)
}

impl Pen {
    fn new(shared: &Shared, slot: usize, writer: usize) -> Pen {
        let mode = Mode::of(slot, writer);
        let stream = shared.slots[slot].current();
        Pen { slot, stream, writer: writer as u16, mode, seq: 0, pending: false, expected: 0 }
    }

    /// Switches to the current stream of the slot.
    fn move_on(&mut self, slot: &Slot) {
        let stream = slot.current();
        if !Arc::ptr_eq(&stream, &self.stream) {
            self.give_up();
            *self = Pen { stream, seq: 0, expected: 0, ..*self };
        }
    }

    /// Records that the outcome of a pending record stays unknown.
    fn give_up(&mut self) {
        if self.pending {
            self.stream.ledger().unknown(self.writer, self.seq);
            self.pending = false;
            self.seq += 1;
        }
    }

    async fn send(&self, client: &mut Client) -> Answer {
        let (body, epoch, id) = (self.record().body(self.stream.format), "0", self.writer.to_string());
        let (seq, expected) = (self.seq.to_string(), self.stream.offset(self.expected));
        let quoted = format!("\"{expected}\"");
        let mut headers = vec![("Content-Type", self.stream.format.content_type())];
        match self.mode {
            Mode::Plain => {}
            Mode::Producer => {
                headers.extend([("Producer-Id", id.as_str()), ("Producer-Epoch", epoch), ("Producer-Seq", &seq)]);
            }
            Mode::Guarded { if_match: true } => headers.push(("If-Match", &quoted)),
            Mode::Guarded { if_match: false } => headers.push(("Stream-Expected-Offset", &expected)),
        }
        let request = Request { headers: &headers, body: &body, ..Request::new("POST", &self.stream.path) };
        Answer::of(client.request(&request, PATIENCE).await)
    }

    /// The line for the current record.
    fn line(&self, root: &str) -> Value {
        let data: Value = serde_json::from_slice(&self.record().body(Format::Json)).expect("a record is a string");
        let mut line = json!({ "stream": self.stream.path[root.len() + 1..], "data": data });
        match self.mode {
            Mode::Plain => {}
            Mode::Producer => line["producer"] = json!({ "id": self.writer.to_string(), "epoch": 0, "seq": self.seq }),
            Mode::Guarded { .. } => line["if_match"] = self.stream.offset(self.expected).into(),
        }
        line
    }

    fn record(&self) -> Record {
        Record { tag: self.stream.tag, writer: self.writer, seq: self.seq }
    }

    /// Notes that the current record is about to be sent.
    fn begin(&mut self) -> Since {
        let since = self.stream.ledger().sent(self.writer, self.seq);
        if matches!(self.mode, Mode::Guarded { .. }) && !self.pending {
            self.expected = since.tail;
        }
        since
    }

    /// Checks the answer. Returns whether the record was acknowledged.
    fn end(&mut self, shared: &Shared, since: Since, answer: &Answer) -> bool {
        let record = self.record();
        let stream = self.stream.clone();
        let (result, acked) = self.take(&mut stream.ledger(), stream.is_gone(), since, record, answer);
        shared.findings.check(format!("append to {}", stream.path), result);
        acked
    }

    fn take(
        &mut self,
        ledger: &mut Ledger,
        gone: bool,
        since: Since,
        record: Record,
        answer: &Answer,
    ) -> (Result<(), Violation>, bool) {
        let next = |pen: &mut Pen| {
            pen.pending = false;
            pen.seq += 1;
        };
        let result = match answer {
            Answer::Done(Done { status, tail: Some(tail), number }) => {
                let result = match self.mode {
                    Mode::Producer if *status == 204 => ledger.acked_again(since, record, *tail),
                    Mode::Guarded { .. } => ledger.acked(since, record, *tail, Some(self.expected)),
                    Mode::Plain | Mode::Producer => ledger.acked(since, record, *tail, None),
                };
                next(self);
                return (result.and(self.stream.is_own(*number)), true);
            }
            Answer::Refused(reason) => {
                ledger.refused(self.writer, self.seq, reason);
                Ok(())
            }
            Answer::Unknown => {
                if self.mode == Mode::Plain {
                    ledger.unknown(self.writer, self.seq);
                    next(self);
                } else {
                    self.pending = true;
                }
                Ok(())
            }
            // The request took so long that the stream was closed or deleted.
            Answer::Missing | Answer::Closed if !ledger.is_open() && (gone || *answer == Answer::Closed) => {
                if self.pending {
                    ledger.unknown(self.writer, self.seq);
                    next(self);
                }
                Ok(())
            }
            Answer::Mismatch { tail } if matches!(self.mode, Mode::Guarded { .. }) => {
                if self.pending {
                    // An earlier copy may have been applied.
                    ledger.unknown(self.writer, self.seq);
                    next(self);
                }
                ledger.told_tail(since, *tail)
            }
            Answer::Missing => Err(answer.unexpected(ViolationKind::Vanished)),
            _ => Err(answer.unexpected(ViolationKind::Unexpected)),
        };
        if result.is_err() {
            ledger.unknown(self.writer, self.seq);
            next(self);
        }
        (result, false)
    }
}

impl Client {
    /// Pauses after a failed append, longer after repeated refusals.
    async fn pause_after(&mut self, answer: &Answer) {
        match answer {
            Answer::Mismatch { .. } | Answer::Closed => {}
            Answer::Refused(_) => {
                self.turn();
                sleep(PAUSE).await;
            }
            _ => sleep(PAUSE).await,
        }
    }
}

impl Shared {
    /// The streams of a writer. A stream has one to three writers on different connections.
    fn pens(&self, index: usize) -> Vec<Pen> {
        let writers = self.options.writers;
        let places = (0..self.slots.len()).flat_map(|slot| writers_of(slot).map(move |writer| (slot, writer)));
        let own = places.filter(|(slot, writer)| (slot + writer * (writers / WRITERS_MAX).max(1)) % writers == index);
        own.map(|(slot, writer)| Pen::new(self, slot, writer)).collect()
    }

    pub(crate) async fn write(self: Arc<Self>, index: usize) {
        let mut pens = self.pens(index);
        let mut client = self.client(index);
        let pause = self.options.rate.map(|rate| Duration::from_secs_f64(self.options.writers as f64 / rate));
        let mut due = Instant::now();
        // Staggered.
        let mut turn = index * TURN_EVERY / self.options.writers;
        while !self.stops() && !pens.is_empty() {
            let first = turn % pens.len();
            turn += 1;
            if turn.is_multiple_of(TURN_EVERY) {
                client.turn();
            }
            let count_pens = pens.len();
            // All streams are written both ways, in turn.
            let chosen = self.choose(&mut pens, first, (turn / count_pens).is_multiple_of(2));
            let count_sent = chosen.len() as u32;
            self.step(&mut client, index, chosen, WAITS_MS[turn % WAITS_MS.len()]).await;
            if let Some(pause) = pause {
                due = (due + pause * count_sent).max(Instant::now() - pause * 10);
                sleep_until(due).await;
            }
        }
        self.acks.rest(index);
        for pen in &mut pens {
            pen.give_up();
        }
    }

    /// One pen; or also all others that can share a request with it, if it `may_share`.
    fn choose<'a>(&self, pens: &'a mut [Pen], first: usize, may_share: bool) -> Vec<&'a mut Pen> {
        let kind = |pen: &Pen| (pen.stream.format, pen.stream.is_offloaded());
        let wanted = Some(kind(&pens[first])).filter(|(format, _)| *format == Format::Json);
        let wanted = wanted.filter(|_| may_share && self.options.parallel);
        let mut chosen: Vec<_> = pens.iter_mut().enumerate().collect();
        chosen.retain(|(at, pen)| *at == first || Some(kind(pen)) == wanted);
        chosen.dedup_by_key(|(_, pen)| pen.slot);
        chosen.iter_mut().for_each(|(_, pen)| pen.move_on(&self.slots[pen.slot]));
        chosen.into_iter().map(|(_, pen)| pen).collect()
    }

    /// Sends the current record of each pen once: as a plain append, or as lines if there are several.
    async fn step(self: &Arc<Self>, client: &mut Client, index: usize, mut pens: Vec<&mut Pen>, wait_ms: Option<u64>) {
        let sent: Vec<Since> = pens.iter_mut().map(|pen| pen.begin()).collect();
        let answers = if let [pen] = &pens[..] {
            vec![Some(pen.send(client).await)]
        } else {
            let root = pens[0].stream.path.rsplitn(3, '/').last().expect("a path");
            let lines: Vec<Value> = pens.iter().map(|pen| pen.line(root)).collect();
            let answers = lines::send(client, root, &lines, wait_ms).await;
            answers.iter().for_each(|answer| self.checked.count(if answer.is_some() { "lines" } else { "late_lines" }));
            answers
        };
        // A line that is late for the limit of its own request has not failed, although its outcome is unknown.
        for answer in answers.iter().flatten() {
            match answer {
                Answer::Unknown => count(&self.counters.unknown, 1),
                Answer::Refused(reason) if reason != NOT_SENT => count(&self.counters.refused, 1),
                _ => {}
            }
        }
        let answers: Vec<Answer> = answers.into_iter().map(|answer| answer.unwrap_or(Answer::Unknown)).collect();
        let mut failed = None;
        for ((pen, since), answer) in pens.iter_mut().zip(sent).zip(&answers) {
            if pen.end(self, since, answer) {
                self.acks.ack(index, pen.slot);
                count(&self.counters.acked, 1);
            } else {
                failed = Some(answer);
            }
        }
        if let Some(answer) = failed {
            client.pause_after(answer).await;
        }
        for pen in pens {
            if pen.writer == 0 && pen.stream.ledger().records() >= self.options.records_max {
                self.renew(client, pen).await;
            }
        }
    }

    /// Puts a new stream into the slot and retires the old one.
    async fn renew(self: &Arc<Self>, client: &mut Client, pen: &Pen) {
        let (slot, old) = (&self.slots[pen.slot], pen.stream.clone());
        let tag = Tag { incarnation: old.tag.incarnation + 1, ..old.tag };
        let ledger = Ledger::new(tag, slot.format).with_limits(self.options.limits(slot.index));
        let next = Stream::new(self.options.path(slot.index, tag.incarnation), ledger);
        if !self.create(client, &next).await {
            return;
        }
        *slot.current.lock().unwrap_or_else(PoisonError::into_inner) = next;
        let kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner).len();
        let keep = kept < KEPT_MAX && (slot.index + tag.incarnation).is_multiple_of(KEEP_EVERY);
        let mut retiring = self.retiring.lock().unwrap_or_else(PoisonError::into_inner);
        while retiring.try_join_next().is_some() {}
        retiring.spawn(self.clone().retire(old, keep));
    }
}
