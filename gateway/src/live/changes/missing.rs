//! Changes that a reader needs from before the feed of a group: recent ones from the memory of a storage node, older ones
//! from the streams themselves.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use tokio::time::timeout;
use ursula_common::backoff::{Backoff, Temporary as _};
use ursula_common::name::is_internal;
use ursula_common::{CommitPosition, Error, Millis, Selection};
use ursula_proto::{from_status, v1};
use ursula_protocol::follow::SearchProgress;
use ursula_protocol::follow::events::{EventChoice, Events, Skipped};

use super::ChangeHub;
use super::feeds::group_id;
use super::framing::Change;
use super::search::StreamSearch;
use crate::cluster::{Tail, TailSource, WantedChanges};

/// How long a node may be silent at first before another one is asked: a replica may lag, or be cut off from its group. The time
/// doubles with each silence, since the bytes may also be slow to read.
const SILENCE: Range<Duration> = Duration::from_secs(2)..Duration::from_secs(32);
/// How long a search waits for the time of its group to move on. That takes longer only if the leader's clock is behind.
const NEW_TIME_WAIT: Duration = Duration::from_secs(2);

/// Changes of a group between the position of a reader and the feed.
#[derive(Debug, Clone)]
pub(super) struct Missing {
    /// The index of the group, from 0.
    pub(super) group: usize,
    pub(super) from: CommitPosition,
    pub(super) until: CommitPosition,
    /// A search that ends at `from`, and must be finished first.
    pub(super) search: Option<SearchProgress>,
}

/// A part of the missing changes, and what the client has received of the group after it.
#[derive(Debug)]
pub(super) struct MissingPart {
    pub(super) events: Events,
    pub(super) at: CommitPosition,
    pub(super) search: Option<SearchProgress>,
}

/// The missing changes, part by part.
pub(super) type MissingChanges = BoxStream<'static, Result<MissingPart, Error>>;

/// The state of a [`MissingChanges`].
struct Source {
    hub: ChangeHub,
    selection: Selection,
    choice: EventChoice,
    group: usize,
    /// The position after the last part, or after the search.
    at: CommitPosition,
    until: CommitPosition,
    search: Option<StreamSearch>,
    /// Whether the client lacks records that were deleted or trimmed, and may not know that yet. Frames of the feed that were
    /// made before the removal would continue after the gap, so the changes are read up to the present.
    may_have_gap: bool,
    /// Recent changes from a storage node.
    recent: Option<Tail<v1::FollowEvent>>,
    /// A storage node that did not remember enough, failed or was silent.
    avoid: Option<TailSource>,
    /// Whether a node has said that it does not remember enough.
    was_forgotten: bool,
    silence_max: Duration,
}

impl ChangeHub {
    /// Reads missing changes. Failed calls are repeated for as long as that can help.
    pub(super) fn read_missing(&self, selection: &Selection, choice: &EventChoice, missing: Missing) -> MissingChanges {
        let Missing { group, from, until, search } = missing;
        let (hub, selection, search) = (self.clone(), selection.clone(), search.map(StreamSearch::new));
        let source = Source {
            hub,
            selection,
            choice: choice.clone(),
            group,
            at: from,
            until,
            search,
            may_have_gap: false,
            recent: None,
            avoid: None,
            was_forgotten: false,
            silence_max: SILENCE.start,
        };
        let next = async |mut source: Source| {
            let mut backoff = Backoff::NODES;
            loop {
                match source.next().await {
                    Ok(part) => return Ok(part.map(|part| (part, source))),
                    Err(error) if error.is_temporary() => source.recent = None,
                    Err(error) => return Err(error),
                }
                backoff.wait().await;
            }
        };
        stream::try_unfold(source, next).boxed()
    }
}

impl Source {
    /// The next part; `None` at the end.
    async fn next(&mut self) -> Result<Option<MissingPart>, Error> {
        if let Some(search) = &mut self.search {
            if let Some(events) = search.next(&self.hub, &self.selection, &self.choice, self.at).await? {
                return Ok(Some(MissingPart { events, at: self.at, search: Some(search.progress()) }));
            }
            (self.search, self.may_have_gap) = (None, true);
        }
        // A new feed may come from a replica that lags, and must wait until it knows of the removal, too.
        if self.may_have_gap && (self.recent.is_none() || self.at.reaches(&self.until)) {
            // The node may have been restarted while it answered, and then reports an earlier position.
            let index = self.hub.read_index(self.group).await?;
            self.until = if self.until.reaches(&index) { self.until } else { index };
            (self.may_have_gap, self.recent) = (false, None);
        }
        if self.at.reaches(&self.until) {
            return Ok(None);
        }
        let events = self.recent().await?;
        let search = self.search.as_ref().map(StreamSearch::progress);
        Ok(Some(MissingPart { events, at: self.at, search }))
    }

    /// The next page of recent changes. Starts a search instead if the storage nodes do not remember them.
    async fn recent(&mut self) -> Result<Events, Error> {
        let (cluster, group) = (&self.hub.0.cluster, group_id(self.group));
        let mut events = Events::default();
        loop {
            if self.recent.is_none() {
                let selections = Arc::new([self.selection.clone()]);
                let (after, until) = (Some(self.at), self.until.index);
                let wanted = WantedChanges { selections, after, until, without_data: false };
                self.recent = Some(cluster.follow(group, &wanted, self.avoid).await?);
            }
            let Some(Tail { events: recent, source }) = &mut self.recent else { continue };
            let Ok(event) = timeout(self.silence_max, recent.next()).await else {
                (self.avoid, self.silence_max) = (Some(*source), (2 * self.silence_max).min(SILENCE.end));
                return Err(Error::Unavailable);
            };
            let event = event.map_or(Err(Error::Unavailable), |event| event.map_err(|status| from_status(&status)));
            // A node without a replica accepts the call and then fails it, so the next attempt must go elsewhere.
            let v1::FollowEvent { start, changes, next } = event.inspect_err(|_| self.avoid = Some(*source))?;
            if let Some(start) = start.map(CommitPosition::from).filter(|start| !self.at.reaches(start)) {
                if !std::mem::replace(&mut self.was_forgotten, true) && cluster.is_replicated(group) {
                    // This node may have been restarted, so another one can remember more.
                    (self.avoid, self.recent) = (Some(*source), None);
                    continue;
                }
                return self.begin_search(start).await;
            }
            for change in changes.into_iter().filter(|change| !is_internal(&change.name)) {
                // A stream that is gone has no type.
                let is_removed = change.content_type.is_empty() || change.trimmed.is_some();
                self.may_have_gap |= is_removed && change.data.is_empty() && change.deleted.is_none();
                events = Change::from(change)
                    .add_in_turns(events, &self.hub.0.turns, self.selection.bucket(), &self.choice)
                    .await?;
            }
            if let Some(next) = next {
                self.at = next.into();
                return Ok(events);
            }
        }
    }

    /// Searches the streams for the changes up to `remembered` at least, after which a storage node has them.
    async fn begin_search(&mut self, remembered: CommitPosition) -> Result<Events, Error> {
        let passed = if self.until.reaches(&remembered) { self.until } else { remembered };
        let end = end_of_search(&self.hub, self.group, passed).await?;
        self.hub.0.metrics.selection_searches.increment(1);
        let mut events = Events::default();
        // A token may have lost the time of a group, but not its index.
        if self.at != CommitPosition::at(Millis(0)) {
            events.skip(Skipped::Removals);
        }
        self.search = Some(StreamSearch::new(SearchProgress {
            group: self.group,
            since: self.at.time,
            ..SearchProgress::default()
        }));
        (self.at, self.recent) = (end, None);
        Ok(events)
    }
}

/// Where a search ends that must include `passed`. A search knows only the times of records, and several entries can have the
/// same time. So it ends before the next millisecond, once the group has reached that. Failing that it ends at `passed`, and later
/// records of that millisecond are repeated.
async fn end_of_search(hub: &ChangeHub, group: usize, passed: CommitPosition) -> Result<CommitPosition, Error> {
    let end = Millis(passed.time.0 + 1);
    let reached = hub.0.cluster.advance_time(&[group_id(group)], end, NEW_TIME_WAIT).await?;

    Ok(if reached >= end { CommitPosition::at(end) } else { passed })
}
