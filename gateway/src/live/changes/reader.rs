//! One reader of a selection: its position in each group, and the changes that it still has to read from storage nodes.
//!
//! The reader takes a frame of the feed only if the frame begins where the client is. Everything else it reads from storage nodes,
//! one group at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use tokio::sync::watch;
use ursula_common::{CommitPosition, Error, Millis};
use ursula_protocol::follow::events::Events;
use ursula_protocol::follow::{FollowPosition, Origin, SearchProgress};
use ursula_protocol::sse;

use super::ChangeHub;
use super::framing::{Framed, Framer};
use super::missing::Missing;
use super::piece::{Part, Parts, Piece, Progress};
use super::read_index::IndexRequests;
use super::selected::{Dropped, Entry, Frame, Positions, SelectedChanges};
use super::table::Joined;

/// The clocks of gateways and storage nodes may differ by this much.
pub(crate) const CLOCKS_DIFFER: Duration = Duration::from_secs(5);

/// Where a reader begins.
#[derive(Debug, Clone)]
pub(crate) enum Start {
    /// With new changes.
    Now,
    /// After this position.
    After(FollowPosition),
}

/// What one client has received of a selection, and what it gets next.
pub(crate) struct Reader {
    hub: ChangeHub,
    changes: Arc<SelectedChanges>,
    news: watch::Receiver<u64>,
    /// The next entry of `changes`.
    next: u64,
    /// That entry, while its events are being framed. The buffer may drop it meanwhile.
    awaited: Option<Arc<Frame>>,
    /// What the client has of each group. `None` where it begins with the feed.
    at: Positions,
    /// Groups in which the client may have more than the feed: it has read from storage nodes, or comes from a faster gateway.
    ahead: BTreeSet<usize>,
    /// Groups that have to be read from storage nodes before the next entry, and how far.
    missing: BTreeMap<usize, CommitPosition>,
    /// The group that is being read from storage nodes, or of which the rest of a frame is being sent.
    catch_up: Option<(usize, Parts)>,
    /// Whether the client has received events after its last id.
    is_within_piece: bool,
    /// The rest of a search in that group.
    search: Option<SearchProgress>,
    /// `None` once every group has said how far the client must come to be up to date.
    read_indexes: Option<IndexRequests>,
    /// Groups that have not reached the time at which the client begins: that time, and the read index of each.
    unreached: BTreeMap<usize, (CommitPosition, CommitPosition)>,
    sent_up_to_date: bool,
    started_at: Millis,
}

impl Reader {
    pub(super) fn new(hub: ChangeHub, joined: Joined, start: Start) -> Reader {
        let Joined { changes, next, positions } = joined;
        let (at, search, read_indexes) = match start {
            Start::Now => (vec![None; positions.len()], None, None),
            Start::After(FollowPosition { mut groups, search }) => {
                groups.resize(positions.len(), CommitPosition::default());
                (groups.into_iter().map(Some).collect(), search, Some(IndexRequests::new(&hub, 0..positions.len())))
            }
        };
        hub.0.metrics.selection_readers.increment(1.0);
        let mut reader = Reader {
            news: changes.enter(),
            started_at: hub.0.clock.now(),
            hub,
            changes,
            next,
            awaited: None,
            at: Arc::new(at),
            ahead: BTreeSet::new(),
            missing: BTreeMap::new(),
            catch_up: None,
            is_within_piece: false,
            search,
            read_indexes,
            unreached: BTreeMap::new(),
            sent_up_to_date: false,
        };
        // A resume token holds only one search, so the interrupted search must finish before another group catches up.
        reader.resume_search();
        reader.meet_all(&positions);
        reader
    }

    /// Waits until the feeds of all groups have the selection, so that no change is missed from then on, and until all groups have
    /// reported their read index, so that each catches up in one go. Cancel-safe.
    pub(crate) async fn wait_for_groups(&mut self) -> Result<(), Error> {
        let mut news = self.hub.0.news.subscribe();
        loop {
            news.mark_unchanged();
            let has_feeds = self.hub.table().has(self.changes.version);
            if has_feeds && self.read_indexes.is_none() {
                self.begin_now();
                return Ok(());
            }
            tokio::select! {
                changed = news.changed() => changed.map_err(|_| Error::Unavailable)?,
                index = next_index(&mut self.read_indexes) => index.map(|(group, index)| self.meet_index(group, index))?,
            }
        }
    }

    /// Gives a client without a position one in every group, so that each event has an id and nothing is missed from now on. That is
    /// where the feed of the group begins, or the time of the request if the feed comes later.
    pub(crate) fn begin_now(&mut self) {
        if self.at.iter().all(Option::is_some) {
            return;
        }
        for entry in self.next..self.changes.end() {
            if let Ok(Some(Entry::Begins(group, at))) = self.changes.get(entry)
                && self.own(group).is_none()
            {
                self.set(group, at);
            }
        }

        // The clock of this gateway may be ahead of those groups.
        let late: Vec<usize> = (0..self.at.len()).filter(|group| self.own(*group).is_none()).collect();
        if !late.is_empty() {
            self.read_indexes = Some(IndexRequests::new(&self.hub, late));
        }

        let started_at = Millis(self.started_at.0.saturating_sub(CLOCKS_DIFFER.as_millis() as u64));
        for at in Arc::make_mut(&mut self.at) {
            at.get_or_insert(CommitPosition::at(started_at));
        }
    }

    /// Waits for the next events. Cancel-safe.
    ///
    /// # Errors
    /// If missing changes cannot be read, and trying again does not help.
    pub(crate) async fn next(&mut self) -> Result<Bytes, Error> {
        loop {
            if let Some(events) = self.next_missing().await? {
                return Ok(events);
            }
            self.news.mark_unchanged();
            if !self.sent_up_to_date
                && let Some(event) = self.up_to_date()
            {
                self.sent_up_to_date = true;
                return Ok(event);
            }
            if !self.missing.is_empty() {
                continue;
            }
            let awaited = self.awaited.take().map(Entry::Events);
            match awaited.map_or_else(|| self.changes.get(self.next), |entry| Ok(Some(entry))) {
                Ok(Some(Entry::Begins(group, at))) => {
                    self.next += 1;
                    self.meet(group, at);
                }
                Ok(Some(Entry::Events(frame))) => {
                    if let Some(events) = self.take(frame).await? {
                        return Ok(events);
                    }
                }
                Ok(None) if self.read_indexes.is_none() => {
                    // The sender lives as long as this reader.
                    let _ = self.news.changed().await;
                }
                Ok(None) => tokio::select! {
                    _ = self.news.changed() => {}
                    index = next_index(&mut self.read_indexes) => index.map(|(group, index)| self.meet_index(group, index))?,
                },
                Err(Dropped) => self.join_again(),
            }
        }
    }

    /// Whether the last events had no id, and further ones belong to them. A client that reconnects now gets all of them again.
    pub(crate) fn is_within_piece(&self) -> bool {
        self.is_within_piece
    }

    /// The event that the client is up to date, with its position. `None` if it is not. Unlike [`Reader::next`], this repeats
    /// the event.
    pub(crate) fn up_to_date(&mut self) -> Option<Bytes> {
        self.meet_new_feeds();
        if self.has_read_missing() {
            self.begin_unreached_groups();
        }
        if !self.has_read_missing() {
            return None;
        }

        let newest = self.hub.table().positions(&self.changes, self.next)?;
        self.advance(&newest);
        let mut events = Events::default();
        events.up_to_date();
        Some(events.finish(self.token().as_deref()))
    }

    /// What replaces a heartbeat: [`Reader::up_to_date`], or while a filter passes over changes, only the position.
    pub(crate) fn progress(&mut self) -> Option<Bytes> {
        self.up_to_date().or_else(|| {
            let has_filter = !self.changes.choice.filter.is_empty() || self.changes.choice.omits_data;
            self.token().filter(|_| has_filter).map(|token| Events::default().finish(Some(&token)))
        })
    }

    /// The resume token of the client. `None` if the position in some group is not known yet.
    pub(crate) fn token(&mut self) -> Option<String> {
        self.meet_new_feeds();
        let origin = Origin { cluster: self.hub.0.cluster.id(), bucket: self.changes.selection.bucket() };
        let groups = self.at.iter().copied().collect::<Option<Vec<_>>>()?;
        Some(FollowPosition { groups, search: self.search.clone() }.text(&origin))
    }

    /// The next events that are not shared with other readers; `None` if nothing is missing.
    async fn next_missing(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            let Some((group, parts)) = &mut self.catch_up else {
                let Some((group, until)) = self.missing.pop_first() else { return Ok(None) };
                if let Some(from) = self.own(group).filter(|own| !own.reaches(&until)) {
                    self.read(Missing { group, from, until, search: None });
                }
                continue;
            };
            let group = *group;
            match parts.next().await.transpose()? {
                None => (self.catch_up, self.search) = (None, None),
                Some(Part { events, end: Some(Progress { at, search }) }) => {
                    self.set(group, at);
                    self.search = search;
                    if std::mem::take(&mut self.is_within_piece) || !events.is_empty() {
                        self.sent_up_to_date = false;
                        return Ok(Some(events.finish(self.token().as_deref())));
                    }
                }
                Some(Part { events, end: None }) if !events.is_empty() => {
                    self.is_within_piece = true;
                    return Ok(Some(events.finish(None)));
                }
                Some(Part { end: None, .. }) if self.is_within_piece => return Ok(Some(sse::HEARTBEAT)),
                Some(Part { end: None, .. }) => {}
            }
        }
    }

    /// Continues the search of an earlier connection.
    fn resume_search(&mut self) {
        let Some(group) = self.search.as_ref().map(|search| search.group) else { return };
        if let Some(own) = self.own(group) {
            self.read(Missing { group, from: own, until: own, search: self.search.clone() });
        }
    }

    fn read(&mut self, missing: Missing) {
        self.ahead.insert(missing.group);
        self.catch_up = Some((missing.group, self.hub.read_missing(&self.changes, missing)));
    }

    /// The events of the next entry, unless the client has some of them, or there are none. Cancel-safe.
    async fn take(&mut self, frame: Arc<Frame>) -> Result<Option<Bytes>, Error> {
        let Frame { group, after, next, positions, events } = &*frame;
        if self.ahead.contains(group) && self.own(*group).is_some_and(|own| !after.reaches(&own)) {
            self.next += 1;
            self.require(*group, *next);
            return Ok(None);
        }
        self.awaited = Some(frame.clone());
        let Framed { events, id_at, rest } = events.get().await?;
        (self.next, self.awaited) = (self.next + 1, None);
        match positions {
            _ if !rest.is_empty() => {
                let piece = Piece { changes: rest, end: Progress { at: *next, search: None }, ..Piece::default() };
                self.catch_up = Some((*group, piece.parts(Framer::new(&self.hub, &self.changes))));
                self.is_within_piece = true;
            }
            Some(positions) => self.advance(positions),
            None => self.set(*group, *next),
        }
        if id_at == 0 {
            return Ok(None);
        }
        self.hub.0.metrics.tail_deliveries.increment(1);
        self.hub.0.metrics.delivered_bytes.increment(events.len() as u64);
        let has_own_id = !self.is_within_piece && (positions.is_none() || !self.ahead.is_empty());
        Ok(Some(if has_own_id { Events::refinish(&events, id_at, self.token().as_deref()) } else { events }))
    }

    /// Moves the client to the positions of the feeds, except where it is further.
    fn advance(&mut self, feeds: &Positions) {
        let own = std::mem::replace(&mut self.at, feeds.clone());
        for group in std::mem::take(&mut self.ahead) {
            if let (Some(own), Some(feed)) = (own[group], feeds[group])
                && !feed.reaches(&own)
            {
                self.set(group, own);
                self.ahead.insert(group);
            }
        }
    }

    /// Takes the next entries that have no events.
    fn meet_new_feeds(&mut self) {
        while let Ok(Some(Entry::Begins(group, at))) = self.changes.get(self.next) {
            self.next += 1;
            self.meet(group, at);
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
        if self.own(group).is_none() {
            return self.set(group, feed);
        }
        self.ahead.insert(group);
        self.require(group, feed);
    }

    /// Takes the read index of a group.
    fn meet_index(&mut self, group: usize, index: CommitPosition) {
        if let Some(own) = self.own(group).filter(|own| own.index == 0 && own.time > index.time) {
            self.unreached.insert(group, (own, index));
        }

        self.require(group, index);
    }

    /// Whether the client has everything up to the read indexes, and up to the next entry.
    fn has_read_missing(&self) -> bool {
        self.catch_up.is_none() && self.missing.is_empty() && self.read_indexes.is_none()
    }

    /// Moves the client to the read index of each group that is behind its time. A wrong clock can keep a group there for long, and
    /// the client must get all changes from now on, also those that only a search by time finds.
    ///
    /// This must wait until all other groups are read. A token has the lowest time of all groups, and the last entry of an idle
    /// group can be hours old. After a reconnect, the unread groups would begin there.
    fn begin_unreached_groups(&mut self) {
        for (group, (time, index)) in std::mem::take(&mut self.unreached) {
            if self.own(group) != Some(time) {
                continue;
            }

            self.set(group, index);
            // The frames that the feed has had meanwhile were passed over.
            let feed = self.hub.table().position(group);
            self.meet(group, feed.unwrap_or(index));
        }
    }

    /// The client needs the changes of a group up to a position before the next entry.
    fn require(&mut self, group: usize, until: CommitPosition) {
        let known = [self.own(group), self.missing.get(&group).copied()];
        if !known.iter().flatten().any(|known| known.reaches(&until)) {
            self.missing.insert(group, until);
        }
    }

    /// Continues with the newest entry. What was dropped is read from the storage nodes.
    fn join_again(&mut self) {
        self.hub.0.metrics.tail_lagged.increment(1);
        let joined = self.hub.table().join(&self.changes.selection, &self.changes.choice, &self.hub.0.budget);
        self.next = joined.next;
        self.meet_all(&joined.positions);
    }

    fn own(&self, group: usize) -> Option<CommitPosition> {
        self.at.get(group).copied().flatten()
    }

    fn set(&mut self, group: usize, at: CommitPosition) {
        if let Some(known) = Arc::make_mut(&mut self.at).get_mut(group) {
            *known = Some(at);
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.hub.0.metrics.selection_readers.decrement(1.0);
        self.changes.leave();
    }
}

/// The next read index that arrives. Removes the requests after the last one, and then waits for ever. Cancel-safe.
async fn next_index(requests: &mut Option<IndexRequests>) -> Result<(usize, CommitPosition), Error> {
    let Some(open) = requests else { return std::future::pending().await };
    let answer = open.next().await;
    requests.take_if(|open| open.is_done());
    answer
}
