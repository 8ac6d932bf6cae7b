//! Changes of many streams, for gateways: from the recent changes of the group, with the bytes of new records. Every
//! replica can answer, because what it has applied is committed.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, timeout_at};
use tracing::debug;
use ursula_common::budget::Reservation;
use ursula_common::verb::Op;
use ursula_common::{Attributes, CommitPosition, Error, Lineage, Millis, Selection, pieces};

use crate::groups::changes::{RecentChanges, Selected, StreamChanges};
use crate::groups::hot::Ends;
use crate::groups::replica::Group;

/// How long even a busy group goes on to remember changes after a gateway has asked for them.
const KEEP: Duration = Duration::from_secs(60);
/// A page ends with the entry that reaches this size.
const PAGE_BYTES: u64 = 256 << 10;
/// Only a large append makes a page larger.
const USUAL_BYTES_MAX: u64 = 2 * PAGE_BYTES;
/// How long a request waits for a change before it reports the position of the group.
const WAIT: Duration = Duration::from_secs(1);

/// Selected changes up to a position, with their bytes.
#[derive(Debug)]
pub(crate) struct ChangesPage {
    pub(crate) changes: Vec<(StreamChanges, Content)>,
    pub(crate) next: CommitPosition,
    /// Must be kept until the page is sent.
    pub(crate) memory: Option<Reservation>,
}

/// The type of a stream, and the bytes of its new records. Empty if the stream has ended meanwhile.
#[derive(Debug, Default)]
pub(crate) struct Content {
    pub(crate) content_type: String,
    pub(crate) bytes: Bytes,
    pub(crate) lineage: Option<Lineage>,
    /// Those of now, if they are new.
    pub(crate) attributes: Option<Attributes>,
    /// Whether later records are left out because they cannot be read.
    pub(crate) is_damaged: bool,
}

impl Group {
    /// Remembers recent changes for a while. The leader also moves the time of the group forward if it is before `time`:
    /// then followers need not search for older changes after a reconnect.
    pub(crate) fn follow_until(&self, time: Millis) {
        let mut state = self.state.borrow_mut();
        state.keep_changes(Instant::now() + KEEP);
        let is_late = state.streams().now() < time || state.changes().is_none_or(|changes| changes.range().is_none());
        drop(state);

        if is_late && let Some(leader) = self.leader().filter(|leader| !leader.expiring.get()) {
            leader.expiring.set(leader.enqueue(Op::Expire));
        }
    }

    /// Where a feed begins that should continue after `wanted`, or without it now. A later position means that changes in
    /// between are not known. `None` if the position of the group is not known yet.
    pub(crate) async fn changes_from(&self, wanted: Option<CommitPosition>) -> Result<Option<CommitPosition>, Error> {
        let begins = |changes: &RecentChanges| {
            let (start, end) = changes.range()?;
            Some(wanted.map_or(end, |wanted| if wanted.reaches(&start) { wanted } else { start }))
        };
        self.await_changes(|changes| begins(changes).map(Some), |_| None).await
    }

    /// The changes after a position, as soon as there is a selected one, or else after a while. None is after the entry
    /// `until`. A replica that has not applied that entry reports no changes yet: it could send records of a stream whose deletion
    /// has kept the earlier ones from the reader.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if they are no longer known, or if the bytes cannot be read. [`Error::Overloaded`] if there is
    /// no memory for a large page.
    pub(crate) async fn changes_after(
        &self,
        after: CommitPosition,
        selections: &[Selection],
        until: u64,
    ) -> Result<ChangesPage, Error> {
        let has_applied = |changes: &RecentChanges| changes.range().filter(|(_, end)| end.index >= until).map(|_| true);
        if until != u64::MAX && self.state.borrow().changes().and_then(has_applied).is_none() {
            debug!(situation = "lagging_feeds", group = %self.id, until, "a reader waits for this replica");
        }
        if until != u64::MAX && !self.await_changes(has_applied, |_| false).await? {
            return Ok(ChangesPage { changes: Vec::new(), next: after, memory: None });
        }
        let selected = self.selected_after(after, selections, until).await?;
        // A gateway has one feed without an end, which serves all buckets. It has a further call for each reader that catches up.
        let memory = if until == u64::MAX { None } else { self.reserve_if_large(&selected.streams).await? };

        let mut changes = Vec::with_capacity(selected.streams.len());
        for mut stream in selected.streams {
            let content = self.content(&mut stream).await?;
            changes.push((stream, content));
        }
        Ok(ChangesPage { changes, next: selected.next, memory })
    }

    /// Waits for the memory of a large page and of its encoding.
    async fn reserve_if_large(&self, streams: &[StreamChanges]) -> Result<Option<Reservation>, Error> {
        let bytes_of = |stream: &StreamChanges| stream.records.last().map_or(0, |(end, _)| end.0 - stream.start.0);
        let bytes: u64 = streams.iter().map(bytes_of).sum();

        match streams.first().filter(|_| bytes > USUAL_BYTES_MAX) {
            Some(first) => self.reserve_read_memory(&first.key, 2 * bytes as usize).await.map(Some),
            None => Ok(None),
        }
    }

    /// The same without the bytes.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the changes are no longer known.
    pub(crate) async fn changed_after(
        &self,
        after: CommitPosition,
        selections: &[Selection],
        until: u64,
    ) -> Result<ChangesPage, Error> {
        let selected = self.selected_after(after, selections, until).await?;
        let changes = selected.streams.into_iter().map(|stream| (stream, Content::default())).collect();
        Ok(ChangesPage { changes, next: selected.next, memory: None })
    }

    async fn selected_after(
        &self,
        after: CommitPosition,
        selections: &[Selection],
        until: u64,
    ) -> Result<Selected, Error> {
        // Moves on over other changes, so that none is compared twice.
        let after = Cell::new(after);
        let select = |changes: &RecentChanges| changes.after(&after.get(), selections, PAGE_BYTES, until);
        let has_news = |changes: &RecentChanges| match select(changes) {
            Some(selected) if selected.streams.is_empty() && selected.next.index < until => {
                after.set(selected.next);
                None
            }
            selected => Some(selected),
        };
        self.await_changes(has_news, select).await?.ok_or(Error::Unavailable)
    }

    /// Returns what `find` finds in the recent changes, now or after an entry, or in the end what `otherwise` returns.
    async fn await_changes<T>(
        &self,
        find: impl Fn(&RecentChanges) -> Option<T>,
        otherwise: impl Fn(&RecentChanges) -> T,
    ) -> Result<T, Error> {
        let deadline = Instant::now() + WAIT;
        loop {
            if self.closed.get() {
                return Err(Error::NOT_HERE);
            }
            let news = {
                let mut state = self.state.borrow_mut();
                state.keep_changes(Instant::now() + KEEP);
                let changes = state.changes().ok_or(Error::Unavailable)?;
                let found = find(changes).or_else(|| (Instant::now() >= deadline).then(|| otherwise(changes)));
                if let Some(found) = found {
                    return Ok(found);
                }
                changes.news()
            };
            if self.stalled.get() {
                return Err(Error::Unavailable);
            }
            // No entry is applied before this waits, because both happen on the same thread.
            let _ = timeout_at(deadline, news.notified()).await;
        }
    }

    /// Reads the new records of a stream. Removes those that are trimmed already.
    async fn content(&self, changes: &mut StreamChanges) -> Result<Content, Error> {
        let info = self.ask(|streams| streams.info(&changes.key, self.now()).ok()).await?;
        let Some(info) = info.filter(|info| info.id == changes.stream) else {
            changes.records.clear();
            return Ok(Content::default());
        };
        let content_type = info.content_type.to_string();
        changes.trim(info.show(info.earliest));
        let end = changes.records.last().map_or(changes.start, |(end, _)| *end);
        let (mut next, mut found, mut is_damaged) = (changes.start, Vec::new(), false);
        while next < end {
            let range = match self.bytes(&changes.key, &info, next, Some(end), usize::MAX, Ends::Last).await {
                // An error would stop the feed for the other streams, too.
                Err(Error::HistoryDamaged { .. }) => {
                    is_damaged = true;
                    break;
                }
                range => range?,
            };
            if range.next == next {
                // Unless the stream has ended meanwhile, it was trimmed. The next page says so.
                match self.ask(|streams| streams.info(&changes.key, self.now())).await? {
                    Ok(now) if now.id == info.id => return Err(Error::Unavailable),
                    Ok(_) | Err(_) => break,
                }
            }
            next = range.next;
            found.extend(range.pieces);
        }
        changes.records.retain(|(end, _)| *end <= next);
        let whole = changes.records.last().map_or(0, |(end, _)| end.0 - changes.start.0);
        let mut bytes = pieces::join(&found);
        bytes.truncate(whole as usize);
        let attributes = info.attributes.filter(|_| changes.created.is_some() || changes.has_new_attributes);
        Ok(Content { content_type, bytes, lineage: Some(info.lineage), attributes, is_damaged })
    }
}
