//! Several fake groups with logs and streams that agree with each other, for randomised tests of readers of many streams. Answers
//! arrive after random delays, so they can be outdated by then.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng};
use tokio::sync::watch;
use tokio::time::sleep;
use ursula_common::placement::SlotTable;
use ursula_common::{CommitPosition, Error, Millis, Offset, Selection, StreamKey};
use ursula_proto::in_process::Messages;
use ursula_proto::v1;

use super::fake::broken;

/// The size of every record. Its text is the number of its stream incarnation, and its own number.
pub(crate) const RECORD_BYTES: u64 = 8;
const CONTENT_TYPE: &str = "text/plain";

/// The groups of a cluster, all for the default bucket.
pub(crate) struct FakeGroups {
    state: watch::Sender<State>,
    random: Mutex<StdRng>,
}

struct State {
    logs: Vec<Log>,
    /// All that ever existed, by number.
    streams: Vec<Incarnation>,
    now: u64,
}

#[derive(Clone)]
struct Log {
    /// The time and the change of each entry. Entry `i` is at `i - 1`.
    entries: Vec<(u64, Option<(usize, Change)>)>,
    /// Changes up to this entry are not remembered.
    forgotten: u64,
    /// How often feeds were broken.
    breaks: u64,
}

#[derive(Clone, Copy)]
enum Change {
    Created,
    Appended(u64),
    Trimmed(u64),
    Deleted,
}

/// A stream. All begin at offset 0, so offsets repeat after a deletion, as those of forks do.
#[derive(Debug, Clone)]
pub(crate) struct Incarnation {
    pub(crate) name: String,
    /// The commit time of each record.
    pub(crate) times: Vec<u64>,
    /// The first record that is not trimmed.
    pub(crate) earliest: u64,
    pub(crate) is_deleted: bool,
    group: usize,
    changed_at: u64,
}

impl FakeGroups {
    pub(crate) fn new(groups: usize, seed: u64) -> Arc<FakeGroups> {
        let log = Log { entries: vec![(1, None)], forgotten: 1, breaks: 0 };
        let state = watch::channel(State { logs: vec![log; groups], streams: Vec::new(), now: 1 }).0;
        Arc::new(FakeGroups { state, random: Mutex::new(StdRng::seed_from_u64(seed)) })
    }

    pub(crate) fn streams(&self) -> Vec<Incarnation> {
        self.state.borrow().streams.clone()
    }

    /// The time of the newest entry.
    pub(crate) fn now(&self) -> u64 {
        self.state.borrow().now
    }

    /// Appends a record to a stream, and creates the stream first if it is missing.
    pub(crate) fn append(&self, name: &str) {
        self.state.send_modify(|state| {
            // Many entries share their time.
            state.now += u64::from(self.below(3) == 0);
            let number = state.find(name).unwrap_or_else(|| {
                let key = StreamKey::parse("default", name).expect("a name");
                let group = SlotTable::spread(state.logs.len() as u32).group_of(&key).0 as usize - 1;
                let (name, times) = (name.to_owned(), Vec::new());
                state.streams.push(Incarnation { name, times, earliest: 0, is_deleted: false, group, changed_at: 0 });
                state.commit(state.streams.len() - 1, Change::Created);
                state.streams.len() - 1
            });
            state.commit(number, Change::Appended(state.streams[number].records()));
            state.streams[number].times.push(state.now);
        });
    }

    /// Trims a random part of a stream, if the stream exists.
    pub(crate) fn trim(&self, name: &str) {
        self.state.send_modify(|state| {
            let Some(number) = state.find(name) else { return };
            let earliest = self.below(state.streams[number].records() + 1);
            if earliest > state.streams[number].earliest {
                state.streams[number].earliest = earliest;
                state.commit(number, Change::Trimmed(earliest));
            }
        });
    }

    pub(crate) fn delete(&self, name: &str) {
        self.state.send_modify(|state| {
            let Some(number) = state.find(name) else { return };
            state.streams[number].is_deleted = true;
            state.commit(number, Change::Deleted);
        });
    }

    /// Ends the feeds of a group with an error. With `forget`, the group also forgets its changes.
    pub(crate) fn break_feeds(&self, group: usize, forget: bool) {
        self.state.send_modify(|state| {
            let log = &mut state.logs[group];
            log.breaks += 1;
            if forget {
                log.forgotten = log.entries.len() as u64;
            }
        });
    }

    /// Commits an empty entry in each group that is behind this time.
    pub(super) fn move_time(&self, time: u64) {
        self.state.send_modify(|state| {
            state.now = state.now.max(time);
            for log in state.logs.iter_mut().filter(|log| log.end().time.0 < time) {
                log.entries.push((state.now, None));
            }
        });
    }

    pub(super) fn follow(self: &Arc<Self>, request: v1::FollowRequest) -> Messages<v1::FollowEvent> {
        let selections: Vec<Selection> = request.selections.into_iter().map(selection).collect();
        let (group, until) = (request.group as usize - 1, if request.until == 0 { u64::MAX } else { request.until });
        let (start, breaks) = {
            let log = &self.state.borrow().logs[group];
            let (wanted, oldest) = (request.after.map_or(log.end(), Into::into), log.position(log.forgotten));
            (if wanted.reaches(&oldest) { wanted } else { oldest }, log.breaks)
        };
        let feed = Feed { groups: self.clone(), selections, group, at: start, until, breaks };
        let first = v1::FollowEvent { start: Some(start.into()), ..Default::default() };
        let pages = stream::try_unfold(feed, async |mut feed| Ok(feed.page().await?.map(|page| (page, feed))));
        stream::iter([Ok(first)]).chain(pages).boxed()
    }

    /// The last entry of a group.
    pub(super) async fn position(&self, group: u32) -> CommitPosition {
        self.delay().await;
        let end = self.state.borrow().logs[group as usize - 1].end();

        self.delay().await;
        end
    }

    /// Lists up to two streams at a time.
    pub(super) async fn list(&self, request: v1::ListChangedRequest) -> v1::ListChangedReply {
        let selection = selection(request.selection.expect("a selection"));
        let is_found = |stream: &Incarnation| {
            let is_changed = !stream.is_deleted && stream.changed_at >= request.since_ms;
            let is_selected = selection.contains(&stream.name) && stream.name >= request.from;
            stream.group + 1 == request.group as usize && is_changed && is_selected
        };
        let found = self.streams().into_iter().enumerate().filter(|(_, stream)| is_found(stream));
        let mut items: Vec<_> =
            found.map(|(number, stream)| v1::ListItem { info: Some(stream.info(number)), name: stream.name }).collect();
        items.sort_by(|one, other| one.name.cmp(&other.name));
        let next = items.get(2).map(|item| item.name.clone());
        items.truncate(2);
        self.delay().await;
        v1::ListChangedReply { items, next }
    }

    /// Reads up to three records.
    pub(super) async fn read(&self, request: &v1::ReadRequest) -> Result<v1::ReadChunk, Error> {
        self.delay().await;
        let state = self.state.borrow();
        let number = state.find(&request.target.as_ref().expect("a target").name).ok_or(Error::StreamNotFound)?;
        let stream = &state.streams[number];
        let first = match request.from.and_then(|from| from.position).expect("a position") {
            v1::position::Position::Offset(at) => (at / RECORD_BYTES).min(stream.records()),
            v1::position::Position::AtMs(time) => stream.first_since(time).max(stream.earliest),
            other => panic!("a search does not read from {other:?}"),
        };
        if first < stream.earliest {
            return Err(Error::OffsetGone { earliest: Offset(stream.earliest * RECORD_BYTES).into(), snapshot: None });
        }
        let records = first..stream.records().min(first + 3);
        let (start, next) = (records.start * RECORD_BYTES, records.end * RECORD_BYTES);
        Ok(v1::ReadChunk {
            head: Some(v1::ReadHead { info: Some(stream.info(number)), start, next, proven: true, store_us: 0 }),
            pieces: records.clone().map(|record| text(number, record).into()).collect(),
            records: records.map(|record| stream.record(record)).collect(),
        })
    }

    fn below(&self, end: u64) -> u64 {
        self.random.lock().random_range(0..end)
    }

    /// Mostly short, and sometimes long.
    async fn delay(&self) {
        let most = if self.below(10) == 0 { 60 } else { 3 };
        sleep(Duration::from_millis(self.below(most))).await;
    }
}

/// An open feed.
struct Feed {
    groups: Arc<FakeGroups>,
    selections: Vec<Selection>,
    group: usize,
    at: CommitPosition,
    until: u64,
    breaks: u64,
}

impl Feed {
    /// The changes of the next few entries.
    async fn page(&mut self) -> Result<Option<v1::FollowEvent>, tonic::Status> {
        if self.at.index >= self.until {
            return Ok(None);
        }
        let mut news = self.groups.state.subscribe();
        let has_news = |log: &Log| log.breaks > self.breaks || !self.at.reaches(&log.end());
        drop(news.wait_for(|state| has_news(&state.logs[self.group])).await);
        self.groups.delay().await;
        let changes = {
            let state = news.borrow();
            let log = &state.logs[self.group];
            if log.breaks > self.breaks {
                return Err(broken());
            }
            let before = (1..).take_while(|index| self.at.reaches(&log.position(*index))).count() as u64;
            let last = (before + 1 + self.groups.below(12)).min(log.end().index).min(self.until);
            self.at = log.position(last);
            let changes = log.entries[before as usize..last as usize].iter().filter_map(|(_, change)| *change);
            let changes = changes.map(|(number, change)| state.streams[number].change(number, change));
            changes.filter(|change| self.selections.iter().any(|wanted| wanted.contains(&change.name))).collect()
        };
        self.groups.delay().await;
        Ok(Some(v1::FollowEvent { start: None, changes, next: Some(self.at.into()) }))
    }
}

impl State {
    fn find(&self, name: &str) -> Option<usize> {
        self.streams.iter().position(|stream| stream.name == name && !stream.is_deleted)
    }

    fn commit(&mut self, number: usize, change: Change) {
        self.streams[number].changed_at = self.now;
        self.logs[self.streams[number].group].entries.push((self.now, Some((number, change))));
    }
}

impl Log {
    fn position(&self, index: u64) -> CommitPosition {
        CommitPosition { index, time: Millis(self.entries[index as usize - 1].0) }
    }

    fn end(&self) -> CommitPosition {
        self.position(self.entries.len() as u64)
    }
}

impl Incarnation {
    pub(crate) fn records(&self) -> u64 {
        self.times.len() as u64
    }

    /// The number of the first record at or after a time.
    pub(crate) fn first_since(&self, time: u64) -> u64 {
        self.times.partition_point(|committed| *committed < time) as u64
    }

    fn record(&self, record: u64) -> v1::Record {
        v1::Record { end: (record + 1) * RECORD_BYTES, time_ms: self.times[record as usize] }
    }

    fn info(&self, number: usize) -> v1::StreamInfo {
        v1::StreamInfo {
            id: number as u64 + 1,
            content_type: CONTENT_TYPE.to_owned(),
            earliest: self.earliest * RECORD_BYTES,
            tail: self.records() * RECORD_BYTES,
            ..Default::default()
        }
    }

    /// A change as a node reports it now: without records that are gone.
    fn change(&self, number: usize, change: Change) -> v1::StreamChange {
        let content_type = if self.is_deleted { String::new() } else { CONTENT_TYPE.to_owned() };
        let (bucket, name) = ("default".to_owned(), self.name.clone());
        let mut sent = v1::StreamChange { bucket, name, content_type, ..Default::default() };
        match change {
            Change::Created => sent.created = Some(0),
            Change::Appended(_) if self.is_deleted => {}
            Change::Appended(record) if record < self.earliest => sent.trimmed = Some(self.earliest * RECORD_BYTES),
            Change::Appended(record) => {
                (sent.start, sent.data) = (record * RECORD_BYTES, text(number, record).into());
                sent.records = vec![self.record(record)];
            }
            Change::Trimmed(earliest) => sent.trimmed = Some(earliest * RECORD_BYTES),
            Change::Deleted => sent.deleted = Some(self.records() * RECORD_BYTES),
        }
        sent
    }
}

fn selection(selection: v1::Selection) -> Selection {
    selection.try_into().expect("a selection")
}

fn text(stream: usize, record: u64) -> String {
    format!("{stream:03} {record:04}")
}
