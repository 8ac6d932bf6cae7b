//! The streams of a fake node.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::Status;
use ursula_common::{Error, Millis, Offset, Stamp};
use ursula_proto::in_process::Messages;
use ursula_proto::{to_status, v1};

use super::fake::{Role, broken};

/// More reads than this are an endless loop.
const READS_MAX: usize = 1000;

/// A stream: its own bytes in records.
pub(crate) struct Stored {
    content_type: String,
    fork: Option<v1::Fork>,
    state: watch::Sender<State>,
    /// The start of each tail that was opened.
    pub(crate) tails: Mutex<Vec<u64>>,
    /// Whether its tails have the credit and the largest change of a real node.
    pub(crate) has_tail_limits: AtomicBool,
    /// The start of each read of own bytes.
    pub(crate) reads: Mutex<Vec<u64>>,
    /// How often it was described by a request that counts as an access.
    pub(crate) visits: AtomicUsize,
    /// If set, the response to all reads.
    pub(crate) scripted: Mutex<Option<Vec<v1::ReadChunk>>>,
}

#[derive(Clone, Default)]
struct State {
    id: u64,
    bytes: Vec<u8>,
    /// Where records end, after the first own byte.
    ends: Vec<usize>,
    /// Earlier bytes are gone.
    earliest: u64,
    closed: bool,
    /// Oldest first. Only the newest one counts unless the stream retains several.
    snapshots: Vec<v1::Snapshot>,
    retained_snapshots: Option<u32>,
    deleted: bool,
    /// How often the connections of tails were broken.
    breaks: u64,
    /// While set, no tail can be opened.
    unreachable: bool,
    /// While set, the node does not answer requests for it.
    silent: bool,
    /// Set if the node cannot read its bytes.
    damaged: Option<Error>,
    /// How long a read takes.
    delay: Duration,
}

impl Stored {
    pub(super) fn new(content_type: &str, fork: Option<v1::Fork>) -> Stored {
        Stored {
            content_type: content_type.to_owned(),
            fork,
            state: watch::channel(State { id: 1, ..State::default() }).0,
            tails: Mutex::default(),
            has_tail_limits: AtomicBool::new(false),
            reads: Mutex::default(),
            visits: AtomicUsize::default(),
            scripted: Mutex::default(),
        }
    }

    /// The first offset of its own bytes.
    fn base(&self) -> u64 {
        self.fork.as_ref().map_or(0, |fork| fork.at)
    }

    pub(crate) fn append(&self, record: &[u8]) {
        self.state.send_modify(|state| {
            state.bytes.extend_from_slice(record);
            state.ends.push(state.bytes.len());
        });
    }

    /// The records that end in a range of own bytes. The first one of the stream was committed after a second, and so on.
    fn records(&self, state: &State, range: Range<usize>, is_wanted: bool) -> Vec<v1::Record> {
        if !is_wanted {
            return Vec::new();
        }
        let starts = [0].into_iter().chain(state.ends.iter().copied());
        let records =
            starts.zip(&state.ends).zip(1..).filter(|((start, end), _)| *start < range.end && **end > range.start);
        let end = |end: usize| self.base() + end.min(range.end) as u64;
        records.map(|((_, last), number)| v1::Record { end: end(*last), time_ms: number * 1000 }).collect()
    }

    pub(crate) fn close(&self) {
        self.state.send_modify(|state| state.closed = true);
    }

    /// Removes the bytes before `earliest`.
    pub(crate) fn trim(&self, earliest: u64) {
        self.state.send_modify(|state| state.earliest = earliest);
    }

    /// Sets the newest snapshot.
    pub(crate) fn publish(&self, snapshot: v1::Snapshot) {
        self.state.send_modify(|state| state.snapshots.push(snapshot));
    }

    /// Retains this many snapshots.
    pub(crate) fn retain_snapshots(&self, number: u32) {
        self.state.send_modify(|state| state.retained_snapshots = Some(number));
    }

    /// Its snapshots, each a second after the one before: that of upload 1 is from second 1.
    pub(super) fn snapshots(&self) -> Vec<v1::ListedSnapshot> {
        let state = self.state.borrow();
        let retained = state.retained_snapshots.unwrap_or(1) as usize;
        let listed = state.snapshots.iter().rev().take(retained).rev().filter(|known| known.at >= state.earliest);
        let listed =
            listed.map(|known| v1::ListedSnapshot { snapshot: Some(known.clone()), time_ms: 1000 * known.upload });
        listed.collect()
    }

    pub(crate) fn delete(&self) {
        self.state.send_modify(|state| state.deleted = true);
    }

    /// Becomes another incarnation under the same name.
    pub(crate) fn replace(&self) {
        self.state.send_modify(|state| *state = State { id: state.id + 1, ..State::default() });
    }

    pub(crate) fn fall_silent(&self, silent: bool) {
        self.state.send_modify(|state| state.silent = silent);
    }

    /// Makes each read wait this long for an object store that works.
    pub(crate) fn slow_down(&self, delay: Duration) {
        self.state.send_modify(|state| state.delay = delay);
    }

    /// The signs of progress before the answer to a read, if it is slow.
    pub(super) fn signs(&self) -> Option<Messages<v1::ReadChunk>> {
        let delay = self.state.borrow().delay;
        let count = delay.as_millis().div_ceil(100) as u32;
        let sign = move |_| async move {
            sleep(delay / count).await;
            Ok(v1::ReadChunk::default())
        };
        (count > 0).then(|| stream::iter(0..count).then(sign).boxed())
    }

    /// Makes the leader answer reads with this error.
    pub(crate) fn damage(&self, error: Error) {
        self.state.send_modify(|state| state.damaged = Some(error));
    }

    /// Breaks the connections of all tails; new ones can be opened if `reachable`.
    pub(crate) fn break_tails(&self, reachable: bool) {
        self.state.send_modify(|state| {
            state.breaks += 1;
            state.unreachable = !reachable;
        });
    }

    /// All appended bytes.
    pub(crate) fn content(&self) -> Vec<u8> {
        self.state.borrow().bytes.clone()
    }

    pub(crate) fn info(&self) -> v1::StreamInfo {
        let state = self.state.borrow();
        v1::StreamInfo {
            id: state.id,
            content_type: self.content_type.clone(),
            tail: self.base() + state.bytes.len() as u64,
            closed: state.closed,
            earliest: state.earliest,
            snapshot: state.snapshots.last().cloned(),
            retention_max_snapshots: state.retained_snapshots,
            fork: self.fork.clone(),
            ..v1::StreamInfo::default()
        }
    }

    /// Waits until the node answers requests for this stream.
    pub(super) async fn speaks(&self) {
        drop(self.state.subscribe().wait_for(|state| !state.silent).await);
    }

    /// The response of a node in this role. Without an error, the refusal depends on the role.
    pub(super) fn read(&self, request: &v1::ReadRequest, role: Role) -> Result<Vec<v1::ReadChunk>, Option<Error>> {
        if let Some(chunks) = self.scripted.lock().clone() {
            return Ok(chunks);
        }
        if role == Role::Leads {
            let damaged = self.state.borrow().damaged.clone();
            return damaged.map_or_else(|| Ok(vec![self.range(request)?]), |error| Err(Some(error)));
        }
        let from = request.from.and_then(|from| from.position);
        let says_which = matches!(from, Some(v1::position::Position::Offset(1..))) && self.fork.is_none();
        let says_which = says_which || request.target.as_ref().is_some_and(|target| target.inherited_id.is_some());
        if !request.applied_is_enough || !says_which {
            return Err(None);
        }
        let mut chunk = self.range(request).map_err(|_| None)?;
        let head = chunk.head.as_mut().expect("a head");
        head.proven = false;
        let says_something = head.next > head.start || head.start < self.base();
        if says_something { Ok(vec![chunk]) } else { Err(None) }
    }

    /// The first record at or after a time. In searches, the first offset of a record is its commit time.
    fn found(&self, time: u64) -> u64 {
        let state = self.state.borrow();
        let starts = [0].into_iter().chain(state.ends.iter().copied()).map(|start| self.base() + start as u64);
        let found = starts.into_iter().find(|start| *start >= time).unwrap_or(self.info().tail);
        if found == self.base() { state.earliest } else { found }
    }

    fn range(&self, request: &v1::ReadRequest) -> Result<v1::ReadChunk, Error> {
        use v1::position::Position;
        let info = self.info();
        let position = request.from.and_then(|from| from.position).ok_or(Error::Malformed)?;
        let is_search = matches!(position, Position::AtMs(_)) && request.bytes_max == 0;
        let from = match position {
            Position::Start(_) if self.fork.is_some() => info.earliest,
            Position::Start(_) => 0,
            Position::Now(_) => info.tail,
            Position::Offset(at) => at.min(info.tail),
            Position::AtMs(time) => self.found(time),
        };
        let state = self.state.borrow();
        if state.deleted
            || request.target.as_ref().is_some_and(|target| target.inherited_id.is_some_and(|id| id != state.id))
        {
            return Err(Error::StreamNotFound);
        }
        if self.fork.is_some() && from < info.earliest && matches!(position, Position::Offset(_)) {
            return Err(Error::OffsetGone { earliest: Offset(info.earliest).into(), snapshot: None });
        }
        if from < self.base() || from == info.tail || is_search {
            return Ok(v1::ReadChunk { head: Some(head(info, from, from)), ..Default::default() });
        }
        let mut reads = self.reads.lock();
        assert!(reads.len() < READS_MAX, "endless reads");
        reads.push(from);
        let mut first = (from - self.base()) as usize;
        let is_json = self.content_type == "application/json";
        if is_json {
            first = state.ends.iter().copied().filter(|end| *end <= first).max().unwrap_or(0);
        }
        let wanted = first.saturating_add(usize::try_from(request.bytes_max).unwrap_or(usize::MAX));
        let mut end = *state.ends.iter().find(|end| **end >= wanted).unwrap_or(&state.bytes.len());
        if let Some(within) = request.within_bytes.filter(|_| !is_json) {
            let most = first.saturating_add(usize::try_from(within).unwrap_or(usize::MAX));
            let after = || state.ends.iter().copied().filter(move |end| *end > first);
            end = end.min(after().filter(|end| *end <= most).max().or(after().min()).unwrap_or(end));
        }
        let until = request.until.map_or(usize::MAX, |until| (until - self.base()) as usize);
        let end = end.min(until);
        let data = Bytes::copy_from_slice(&state.bytes[first..end]);
        let head = head(info, self.base() + first as u64, self.base() + end as u64);
        let records = self.records(&state, first..end, request.with_records);
        Ok(v1::ReadChunk { head: Some(head), pieces: vec![data], records })
    }
}

fn head(info: v1::StreamInfo, start: u64, next: u64) -> v1::ReadHead {
    v1::ReadHead { info: Some(info), start, next, proven: true, store_us: 0 }
}

/// A tail of a stored stream.
pub(super) struct Tail {
    stored: Arc<Stored>,
    proven: bool,
    state: watch::Receiver<State>,
    id: u64,
    breaks: u64,
    at: Offset,
    tells: bool,
    with_records: bool,
    ended: bool,
}

impl Tail {
    pub(super) fn open(stored: Arc<Stored>, request: &v1::TailRequest, role: Role) -> Result<Tail, Status> {
        let v1::TailRequest { from, stream_id: id, tell_up_to_date: tells, with_records, .. } = *request;
        let state = stored.state.subscribe();
        let (breaks, unreachable) = (state.borrow().breaks, state.borrow().unreachable);
        if unreachable {
            return Err(broken());
        }
        stored.tails.lock().push(from);
        let proven = role == Role::Leads;
        Ok(Tail {
            stored,
            proven,
            state,
            id,
            breaks,
            at: Offset(from),
            tells: tells && proven,
            with_records,
            ended: false,
        })
    }

    pub(super) async fn next(mut self) -> Option<(Result<v1::TailEvent, Status>, Tail)> {
        if self.ended {
            return None;
        }
        let base = self.stored.base();
        let (id, breaks, at) = (self.id, self.breaks, (self.at.0 - base) as usize);
        let tells = std::mem::take(&mut self.tells);
        let changed = |state: &State| {
            tells || state.breaks > breaks || state.deleted || state.id != id || state.bytes.len() > at || state.closed
        };
        let state = self.state.wait_for(changed).await.ok()?.clone();
        if state.breaks > breaks {
            self.ended = true;
            return Some((Err(broken()), self));
        }
        if state.deleted || state.id != id {
            self.ended = true;
            return Some((Err(to_status(Error::StreamNotFound)), self));
        }
        let data = Bytes::copy_from_slice(&state.bytes[at..]);
        let event = v1::TailEvent {
            start: self.at.0,
            data,
            closed: state.closed,
            up_to_date: self.proven || state.closed,
            records: self.stored.records(&state, at..state.bytes.len(), self.with_records),
        };
        self.at = Offset(base + state.bytes.len() as u64);
        self.ended = state.closed;
        Some((Ok(event), self))
    }
}

/// A list by recent appends, in which each stream is a second older than the one with the name before it.
pub(super) fn find(streams: &BTreeMap<String, Arc<Stored>>, request: v1::FindRequest) -> v1::FindReply {
    let after = request.after.unwrap_or_default().name;
    let seconds = (1..=streams.len() as u64).rev();
    let listed = streams.iter().zip(seconds).filter(|((name, _), _)| **name > after);
    let mut listed = listed.map(|((name, stored), second)| v1::ListEntry {
        position: Some(v1::ListPosition { stamp: Stamp::at(Millis(second * 1000)).0, name: name.clone() }),
        info: Some(stored.info()),
    });
    let entries: Vec<_> = listed.by_ref().take(request.limit as usize).collect();
    let next = listed.next().and(entries.last()).and_then(|last| last.position.clone());
    v1::FindReply { entries, next, last_stamp: 0 }
}
