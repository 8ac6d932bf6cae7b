//! The changes of a fake group: one for each entry of its log.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::watch;
use ursula_common::{CommitPosition, Millis, Selection};
use ursula_proto::in_process::Messages;
use ursula_proto::v1;

use super::fake::broken;
use super::stored::Stored;

/// The log of group 1, which several nodes can share.
#[derive(Default)]
pub(crate) struct FakeChanges {
    log: watch::Sender<Log>,
    /// All requests for feeds.
    pub(crate) requests: Mutex<Vec<v1::FollowRequest>>,
    /// The times up to which gateways wanted to move the group.
    pub(crate) kept: Mutex<Vec<u64>>,
}

#[derive(Debug, Clone, Default)]
struct Log {
    /// Entry `i` is at `i - 1`, and has the time `10 * i`.
    entries: Vec<v1::StreamChange>,
    /// Entries that are not remembered.
    forgotten: u64,
    /// How often feeds were broken.
    breaks: u64,
}

fn position(index: u64) -> CommitPosition {
    CommitPosition { index, time: Millis(10 * index) }
}

impl FakeChanges {
    /// Appends a record to a text stream. Returns the index of the entry.
    pub(crate) fn append(&self, bucket: &str, name: &str, start: u64, text: &str) -> u64 {
        let index = self.log.borrow().entries.len() as u64 + 1;
        let end = start + text.len() as u64;
        self.push(v1::StreamChange {
            bucket: bucket.to_owned(),
            name: name.to_owned(),
            content_type: "text/plain".to_owned(),
            start,
            data: text.to_owned().into(),
            records: vec![v1::Record { end, time_ms: 10 * index }],
            ..Default::default()
        });
        index
    }

    pub(crate) fn push(&self, change: v1::StreamChange) {
        self.log.send_modify(|log| log.entries.push(change));
    }

    /// Ends all feeds with an error.
    pub(crate) fn break_feeds(&self) {
        self.log.send_modify(|log| log.breaks += 1);
    }

    /// Forgets the entries so far, as a node that was restarted.
    pub(crate) fn forget(&self) {
        self.log.send_modify(|log| log.forgotten = log.entries.len() as u64);
    }

    /// Requests for feeds that have no end.
    pub(crate) fn feeds(&self) -> Vec<v1::FollowRequest> {
        let requests = self.requests.lock();
        requests.iter().filter(|request| request.until == 0).cloned().collect()
    }

    pub(super) fn follow(self: &Arc<Self>, request: v1::FollowRequest) -> Messages<v1::FollowEvent> {
        let log = self.log.subscribe();
        self.requests.lock().push(request.clone());
        let selections: Vec<Selection> =
            request.selections.into_iter().map(|selection| selection.try_into().expect("a selection")).collect();
        let (end, forgotten) = (log.borrow().entries.len() as u64, log.borrow().forgotten);
        let start = match request.after.map(CommitPosition::from) {
            None => position(end),
            Some(after) if after.reaches(&position(forgotten)) => after,
            Some(_) => position(forgotten),
        };
        let breaks = log.borrow().breaks;
        // The first entry at or after a time.
        let first = if start.index > 0 { start.index } else { start.time.0.div_ceil(10).saturating_sub(1) };
        let begin = v1::FollowEvent { start: Some(start.into()), ..Default::default() };
        let feed = (log, first, Some(begin));
        let next = move |(mut log, mut at, mut begin): (watch::Receiver<Log>, u64, Option<v1::FollowEvent>)| {
            let selections = selections.clone();
            async move {
                if let Some(begin) = begin.take() {
                    return Some((Ok(begin), (log, at, None)));
                }
                if request.until > 0 && at >= request.until {
                    return None;
                }
                let news = log.wait_for(|log| log.breaks > breaks || log.entries.len() as u64 > at).await.ok()?;
                if news.breaks > breaks {
                    drop(news);
                    return Some((Err(broken()), (log, u64::MAX, None)));
                }
                let change = news.entries[at as usize].clone();
                drop(news);
                at += 1;
                let is_selected = |selection: &Selection| {
                    selection.bucket().as_str() == change.bucket && selection.contains(&change.name)
                };
                let changes = if selections.iter().any(is_selected) { vec![change] } else { vec![] };
                let event = v1::FollowEvent { start: None, changes, next: Some(position(at).into()) };
                Some((Ok(event), (log, at, None)))
            }
        };
        stream::unfold(feed, next).boxed()
    }

    /// The last entry.
    pub(super) fn end(&self) -> CommitPosition {
        position(self.log.borrow().entries.len() as u64)
    }

    pub(super) fn keep(&self, request: &v1::KeepChangesRequest) {
        self.kept.lock().push(request.time_ms);
        if self.end().time.0 < request.time_ms {
            self.push(v1::StreamChange::default());
        }
    }
}

/// Lists one selected stream at a time, to show that the search continues.
pub(super) fn list(streams: &BTreeMap<String, Arc<Stored>>, request: v1::ListChangedRequest) -> v1::ListChangedReply {
    let selection: Selection = request.selection.expect("a selection").try_into().expect("a selection");
    let found = streams.iter().filter(|(name, _)| **name >= request.from && selection.contains(name));
    let mut items = found.map(|(name, stored)| v1::ListItem { name: name.clone(), info: Some(stored.info()) });
    let (first, next) = (items.next(), items.next());
    v1::ListChangedReply { items: first.into_iter().collect(), next: next.map(|item| item.name) }
}
