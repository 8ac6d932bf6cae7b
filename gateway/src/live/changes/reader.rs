//! One reader of a selection: its position in each group, and the changes that it still has to read from storage nodes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use ursula_common::{CommitPosition, Error, Millis};
use ursula_protocol::follow::{FollowPosition, Origin, Search};

use super::missing::Missing;
use super::selected::{Dropped, Entry, Frame, Positions, SelectedChanges};
use super::table::Joined;
use super::{ChangeHub, table};

/// The clocks of gateways and storage nodes may differ by this much.
const CLOCKS_DIFFER: Duration = Duration::from_secs(5);

/// Where a reader begins.
#[derive(Debug, Clone)]
pub(crate) enum Start {
    /// With new changes.
    Now,
    /// After this position.
    After(FollowPosition),
}

/// What a reader does next.
#[derive(Debug)]
pub(crate) enum Step {
    /// Send these events.
    Events(Bytes),
    /// Read and send changes from before the feed. Note each part with [`Reader::reached`], and the end with
    /// [`Reader::caught_up`].
    Missing(Missing),
}

/// What one client has received of a selection, and what it gets next.
pub(crate) struct Reader {
    hub: ChangeHub,
    changes: Arc<SelectedChanges>,
    news: watch::Receiver<u64>,
    /// The next entry of `changes`.
    next: u64,
    /// What the client has of each group. `None` where it begins with the feed.
    at: Positions,
    /// Groups in which the client has more than the feed: it comes from a gateway that was faster.
    ahead: BTreeMap<usize, CommitPosition>,
    missing: VecDeque<Missing>,
    /// Whether missing changes are being read.
    is_behind: bool,
    /// A search that is not finished, perhaps from an earlier connection.
    search: Option<Search>,
    started_at: Millis,
}

impl Reader {
    pub(super) fn new(hub: ChangeHub, joined: Joined, start: Start) -> Reader {
        let Joined { changes, next, positions } = joined;
        let (at, search) = match start {
            Start::Now => (vec![None; positions.len()], None),
            Start::After(FollowPosition { mut groups, search }) => {
                groups.resize(positions.len(), CommitPosition::default());
                (groups.into_iter().map(Some).collect(), search)
            }
        };
        hub.0.metrics.selection_readers.increment(1.0);
        let mut reader = Reader {
            news: changes.enter(),
            started_at: hub.0.clock.now(),
            hub,
            changes,
            next,
            at: Arc::new(at),
            ahead: BTreeMap::new(),
            missing: VecDeque::new(),
            is_behind: false,
            search,
        };
        // A token has room for one search, so that one ends before any other group catches up.
        reader.resume_search();
        reader.meet_all(&positions);
        reader
    }

    /// Waits until the feeds of all groups have the selection: from then on no change is missed.
    ///
    /// # Errors
    /// [`Error::UpgradePending`] if a storage node does not know how to follow many streams.
    pub(crate) async fn wait_for_feeds(&self) -> Result<(), Error> {
        let mut news = self.hub.0.news.subscribe();
        loop {
            news.mark_unchanged();
            match self.hub.table().has(self.changes.version) {
                Some(true) => return Ok(()),
                Some(false) => {}
                None => return Err(Error::UpgradePending),
            }
            if news.changed().await.is_err() {
                return Err(Error::Unavailable);
            }
        }
    }

    /// Misses nothing from now on, even of groups whose feed comes later.
    pub(crate) fn begin_now(&mut self) {
        let started_at = Millis(self.started_at.0.saturating_sub(CLOCKS_DIFFER.as_millis() as u64));
        for at in Arc::make_mut(&mut self.at) {
            at.get_or_insert(CommitPosition::at(started_at));
        }
    }

    /// Waits for the next step.
    pub(crate) async fn step(&mut self) -> Step {
        loop {
            if let Some(missing) = self.missing.pop_front() {
                self.is_behind = true;
                return Step::Missing(missing);
            }
            self.news.mark_unchanged();
            match self.changes.get(self.next) {
                Ok(Some(entry)) => {
                    self.next += 1;
                    if let Some(events) = self.take(entry) {
                        return Step::Events(events);
                    }
                }
                Ok(None) => {
                    // The sender lives as long as this reader.
                    let _ = self.news.changed().await;
                }
                Err(Dropped) => self.join_again(),
            }
        }
    }

    /// Whether the client has everything that the gateway knows.
    pub(crate) fn is_up_to_date(&mut self) -> bool {
        if self.is_behind || !self.missing.is_empty() {
            return false;
        }
        // Entries without events need no step.
        while let Ok(Some(Entry::Begins(group, at))) = self.changes.get(self.next) {
            self.next += 1;
            self.meet(group, at);
        }
        let has_all = self.missing.is_empty() && self.changes.end() == self.next;
        has_all && self.hub.table().has(self.changes.version) == Some(true)
    }

    /// Notes what the client has received of a group. `search` is the rest of a search, which ends at this position.
    pub(crate) fn reached(&mut self, group: usize, at: CommitPosition, search: Option<Search>) {
        self.set(group, at);
        self.search = search;
    }

    /// Notes that the client has everything up to the feed of a group.
    pub(crate) fn caught_up(&mut self, missing: &Missing) {
        self.reached(missing.group, missing.until, None);
        self.is_behind = false;
    }

    /// The resume token of the client. `None` if the position in some group is not known yet.
    pub(crate) fn token(&mut self) -> Option<String> {
        if self.is_up_to_date()
            && self.ahead.is_empty()
            && self.search.is_none()
            && let Some(newest) = self.hub.table().positions(&self.changes, self.next)
        {
            self.at = newest;
        }
        let origin = Origin { cluster: self.hub.0.cluster.id(), bucket: self.changes.selection.bucket() };
        match &self.search {
            None => table::token(&self.at, &origin),
            search => {
                let groups = self.at.iter().copied().collect::<Option<Vec<_>>>()?;
                Some(FollowPosition { groups, search: search.clone() }.text(&origin))
            }
        }
    }

    fn set(&mut self, group: usize, at: CommitPosition) {
        if let Some(known) = Arc::make_mut(&mut self.at).get_mut(group) {
            *known = Some(at);
        }
    }

    fn take(&mut self, entry: Entry) -> Option<Bytes> {
        let frame = match entry {
            Entry::Events(frame) => frame,
            Entry::Begins(group, at) => {
                self.meet(group, at);
                return None;
            }
        };
        let Frame { group, next, positions, events } = &*frame;
        if let Some(ahead) = self.ahead.get(group) {
            if ahead.reaches(next) {
                return None;
            }
            self.ahead.remove(group);
        }
        match positions {
            Some(positions) if self.ahead.is_empty() => self.at = positions.clone(),
            _ => self.set(*group, *next),
        }
        self.hub.0.metrics.tail_deliveries.increment(1);
        self.hub.0.metrics.delivered_bytes.increment(events.len() as u64);
        Some(events.clone())
    }

    /// Continues the search of an earlier connection.
    fn resume_search(&mut self) {
        let Some(group) = self.search.as_ref().map(|search| search.group) else { return };
        if let Some(own) = self.at.get(group).copied().flatten() {
            self.missing.push_back(Missing { group, from: own, until: own, search: self.search.clone() });
        }
    }

    /// Compares the position of the client with that of each group whose feed has the selection.
    fn meet_all(&mut self, positions: &[Option<CommitPosition>]) {
        for (group, feed) in positions.iter().enumerate() {
            if let Some(feed) = feed {
                self.meet(group, *feed);
            }
        }
    }

    /// From `feed` on the entries have the changes of a group.
    fn meet(&mut self, group: usize, feed: CommitPosition) {
        match self.at.get(group).copied().flatten() {
            None => self.set(group, feed),
            Some(own) if own.reaches(&feed) => {
                if own != feed {
                    self.ahead.insert(group, own);
                }
            }
            Some(own) => self.missing.push_back(Missing { group, from: own, until: feed, search: None }),
        }
    }

    /// Continues with the newest entry. What was dropped is read from the storage nodes.
    fn join_again(&mut self) {
        self.hub.0.metrics.tail_lagged.increment(1);
        let joined = self.hub.table().join(&self.changes.selection, &self.hub.0.budget);
        self.begin_now();
        self.next = joined.next;
        self.ahead.clear();
        self.meet_all(&joined.positions);
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.hub.0.metrics.selection_readers.decrement(1.0);
        self.changes.leave();
    }
}
