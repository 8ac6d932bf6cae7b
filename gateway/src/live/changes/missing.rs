//! Changes that a reader needs from before the feed of a group: recent ones from the memory of a storage node, older ones
//! from the streams themselves.

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use ursula_common::error::Retry;
use ursula_common::name::is_internal;
use ursula_common::{CommitPosition, ContentType, Error, Millis, NodeId, Offset, Selection};
use ursula_proto::{from_status, v1};
use ursula_protocol::follow::Search;
use ursula_protocol::follow::events::{Events, Skipped, StreamChange};
use ursula_protocol::records::Items;
use ursula_protocol::sse::DataKind;

use super::ChangeHub;
use super::feeds::group_id;
use super::search::StreamSearch;
use crate::backoff::Backoff;
use crate::cluster::link::record_ends;
use crate::cluster::{Tail, WantedChanges};

/// Changes of a group between the position of a reader and the feed.
#[derive(Debug, Clone)]
pub(crate) struct Missing {
    /// The index of the group, from 0.
    pub(crate) group: usize,
    pub(crate) from: CommitPosition,
    pub(crate) until: CommitPosition,
    /// A search that ends at `from`, and must be finished first.
    pub(crate) search: Option<Search>,
}

/// A part of the missing changes, and what the client has received of the group after it.
#[derive(Debug)]
pub(crate) struct MissingPart {
    pub(crate) events: Events,
    pub(crate) at: CommitPosition,
    pub(crate) search: Option<Search>,
}

/// The missing changes, part by part.
pub(crate) type MissingChanges = BoxStream<'static, Result<MissingPart, Error>>;

/// The state of a [`MissingChanges`].
struct Source {
    hub: ChangeHub,
    selection: Selection,
    group: usize,
    /// The position after the last part, or after the search.
    at: CommitPosition,
    until: CommitPosition,
    search: Option<StreamSearch>,
    /// Recent changes from a storage node.
    recent: Option<Tail<v1::FollowEvent>>,
    /// A storage node that did not remember enough.
    avoid: Option<NodeId>,
}

impl ChangeHub {
    /// Reads missing changes. Failed calls are repeated for as long as that can help.
    pub(crate) fn read_missing(&self, selection: &Selection, missing: &Missing) -> MissingChanges {
        let Missing { group, from, until, search } = missing.clone();
        let (hub, selection, search) = (self.clone(), selection.clone(), search.map(StreamSearch::new));
        let source = Source { hub, selection, group, at: from, until, search, recent: None, avoid: None };
        let next = async |mut source: Source| {
            let mut backoff = Backoff::NODES;
            loop {
                match source.next().await {
                    Ok(part) => return Ok(part.map(|part| (part, source))),
                    Err(error) if error.retry() == Retry::Later => source.recent = None,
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
            if let Some(events) = search.next(&self.hub, &self.selection, self.at.time).await? {
                return Ok(Some(MissingPart { events, at: self.at, search: Some(search.progress()) }));
            }
            self.search = None;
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
            let event = recent.next().await.ok_or(Error::Unavailable)?;
            let v1::FollowEvent { start, changes, next } = event.map_err(|status| from_status(&status))?;
            if start.is_some_and(|start| !self.at.reaches(&start.into())) {
                if self.avoid.is_none() && cluster.is_replicated(group) {
                    // This node may have been restarted, so another one can remember more.
                    (self.avoid, self.recent) = (Some(source.node), None);
                    continue;
                }
                self.hub.0.metrics.selection_searches.increment(1);
                let since = self.at.time;
                if since > Millis(0) {
                    events.skip(Skipped::Removals);
                }
                self.search = Some(StreamSearch::new(Search { group: self.group, since, ..Search::default() }));
                (self.at, self.recent) = (self.until, None);
                return Ok(events);
            }
            let visible = changes.into_iter().filter(|change| !is_internal(&change.name));
            visible.for_each(|change| events.extend(&frame(change)));
            if let Some(next) = next {
                self.at = next.into();
                return Ok(events);
            }
        }
    }
}

/// The events for a change.
pub(super) fn frame(change: v1::StreamChange) -> Events {
    let v1::StreamChange { name, created, trimmed, content_type, start, data, records, closed, deleted, .. } = change;
    let records = (!data.is_empty()).then(|| {
        let kind = DataKind::of(&ContentType::parse(&content_type));
        (kind, Items::new(kind, Offset(start), data, record_ends(records)))
    });
    let mut events = Events::default();
    events.add(StreamChange {
        stream: &name,
        created: created.map(Offset),
        trimmed: trimmed.map(Offset),
        records,
        closed: closed.map(Offset),
        deleted: deleted.map(Offset),
    });
    events
}
