//! Changes that a reader needs from before the feed of a group: recent ones from the memory of a storage node, older ones
//! from the streams themselves.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::time::timeout;
use ursula_common::backoff::{Backoff, Temporary as _};
use ursula_common::limits::PAGE_BYTES_MAX;
use ursula_common::name::is_internal;
use ursula_common::{CommitPosition, Error, Millis, Selection};
use ursula_proto::{from_status, v1};
use ursula_protocol::follow::SearchProgress;
use ursula_protocol::follow::events::{Events, Skipped};

use super::ChangeHub;
use super::feeds::group_id;
use super::framing::{Framer, memory_bytes, stream_change};
use super::piece::{Parts, Piece, Progress};
use super::search::{Found, StreamSearch};
use super::selected::SelectedChanges;
use crate::cluster::{Tail, TailSource, WantedChanges};

/// How long a node may be silent at first before another one is asked: a replica may lag, or be cut off from its group. The time
/// doubles with each silence, since the bytes may also be slow to read.
const SILENCE: Range<Duration> = Duration::from_secs(2)..Duration::from_secs(32);
/// How long a search waits for the time of its group to move on. A group that is up to 5 s ahead of the clocks stands still until they
/// have reached it, and gives all its entries the same time.
const NEW_TIME_WAIT: Duration = Duration::from_secs(7);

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

/// Reads the missing changes, piece by piece.
struct Source {
    hub: ChangeHub,
    selection: Selection,
    group: usize,
    /// The position after the last piece, or after the search.
    at: CommitPosition,
    until: CommitPosition,
    search: Option<StreamSearch>,
    /// Whether the client lacks records that were deleted or trimmed, and may not know that yet. Frames of the feed that were
    /// made before the removal would continue after the gap, so the changes are read up to the present.
    may_have_gap: bool,
    /// A storage node that did not remember enough, failed or was silent.
    avoid: Option<TailSource>,
    /// Whether a node has said that it does not remember enough.
    was_forgotten: bool,
    silence_max: Duration,
    /// The memory to reserve for the next page of recent changes. More than usual once that page was dropped for lack of memory.
    page_bytes: usize,
}

/// The answer of a storage node.
enum Recent {
    Page(Piece),
    /// It has only the changes after a later position.
    Forgotten {
        remembered: CommitPosition,
        source: TailSource,
    },
}

impl ChangeHub {
    /// Reads missing changes. Failed calls are repeated for as long as that can help.
    pub(super) fn read_missing(&self, selected: &SelectedChanges, missing: Missing) -> Parts {
        let Missing { group, from, until, search } = missing;
        let (hub, selection, search) = (self.clone(), selected.selection.clone(), search.map(StreamSearch::new));
        let source = Source {
            hub,
            selection,
            group,
            at: from,
            until,
            search,
            may_have_gap: false,
            avoid: None,
            was_forgotten: false,
            silence_max: SILENCE.start,
            page_bytes: PAGE_BYTES_MAX,
        };
        let next = async |mut source: Source| {
            let mut backoff = Backoff::NODES;
            loop {
                match source.next().await {
                    Ok(piece) => return Ok(piece.map(|piece| (piece, source))),
                    Err(error) if error.is_temporary() => {}
                    Err(error) => return Err(error),
                }
                backoff.wait().await;
            }
        };

        let framer = Framer::new(self, selected);
        stream::try_unfold(source, next).map_ok(move |piece| piece.parts(framer.clone())).try_flatten().boxed()
    }
}

impl Source {
    /// The next piece; `None` at the end.
    async fn next(&mut self) -> Result<Option<Piece>, Error> {
        if let Some(search) = &mut self.search {
            if let Some(Found { change, reserved }) = search.next(&self.hub, &self.selection, self.at).await? {
                return Ok(Some(Piece { changes: change.into_iter().collect(), reserved, ..self.piece() }));
            }
            (self.search, self.may_have_gap) = (None, true);
        }
        // A new feed may come from a replica that lags, and must wait until it knows of the removal, too.
        if self.may_have_gap {
            // The node may have been restarted while it answered, and then reports an earlier position.
            let index = self.hub.read_index(self.group).await?;
            self.until = if self.until.reaches(&index) { self.until } else { index };
            self.may_have_gap = false;
        }
        if self.at.reaches(&self.until) {
            return Ok(None);
        }

        loop {
            let (remembered, source) = match self.recent().await? {
                Recent::Page(piece) => return Ok(Some(piece)),
                Recent::Forgotten { remembered, source } => (remembered, source),
            };
            let is_replicated = self.hub.0.cluster.is_replicated(group_id(self.group));
            if std::mem::replace(&mut self.was_forgotten, true) || !is_replicated {
                return self.begin_search(remembered).await.map(Some);
            }

            // This node may have been restarted, so another one can remember more.
            self.avoid = Some(source);
        }
    }

    /// An empty piece that ends at the current position.
    fn piece(&self) -> Piece {
        let search = self.search.as_ref().map(StreamSearch::progress);
        Piece { end: Progress { at: self.at, search }, ..Piece::default() }
    }

    /// Asks a storage node for the next page of recent changes. Each page has a call of its own. An open call that waits for a client
    /// would hold further pages, and with them the window of a connection that all readers share.
    async fn recent(&mut self) -> Result<Recent, Error> {
        let mut reserved = self.hub.0.pages.reserve(self.selection.bucket(), self.page_bytes).await?;
        let selections = Arc::new([self.selection.clone()]);
        let wanted = WantedChanges { selections, after: Some(self.at), until: self.until.index, without_data: false };
        let Tail { mut events, source } = self.hub.0.cluster.follow(group_id(self.group), &wanted, self.avoid).await?;

        let (mut page, mut bytes) = (Vec::new(), 0);
        loop {
            let Ok(event) = timeout(self.silence_max, events.next()).await else {
                (self.avoid, self.silence_max) = (Some(source), (2 * self.silence_max).min(SILENCE.end));
                return Err(Error::Unavailable);
            };
            let event = event.map_or(Err(Error::Unavailable), |event| event.map_err(|status| from_status(&status)));
            // A node without a replica accepts the call and then fails it, so the next attempt must go elsewhere.
            let v1::FollowEvent { start, changes, next } = event.inspect_err(|_| self.avoid = Some(source))?;
            if let Some(remembered) = start.map(CommitPosition::from).filter(|start| !self.at.reaches(start)) {
                return Ok(Recent::Forgotten { remembered, source });
            }

            bytes += changes.iter().map(memory_bytes).sum::<usize>();
            if !reserved.grow_to(bytes) {
                self.page_bytes = bytes;
                return Err(Error::Overloaded);
            }

            for change in changes.into_iter().filter(|change| !is_internal(&change.name)) {
                // A stream that is gone has no type.
                let is_removed = change.content_type.is_empty() || change.trimmed.is_some();
                self.may_have_gap |= is_removed && change.data.is_empty() && change.deleted.is_none();
                page.push(stream_change(change));
            }
            if let Some(next) = next {
                (self.at, self.page_bytes) = (next.into(), PAGE_BYTES_MAX);
                reserved.shrink_to(bytes);
                let piece = Piece { changes: page.into_iter().collect(), reserved: Some(reserved), ..self.piece() };
                return Ok(Recent::Page(piece));
            }
        }
    }

    /// Searches the streams for the changes up to `remembered` at least, after which a storage node has them.
    async fn begin_search(&mut self, remembered: CommitPosition) -> Result<Piece, Error> {
        let passed = if self.until.reaches(&remembered) { self.until } else { remembered };
        let end = end_of_search(&self.hub, self.group, passed).await?;
        self.hub.0.metrics.selection_searches.increment(1);
        let mut opening = Events::default();
        // A token may have lost the time of a group, but not its index.
        if self.at != CommitPosition::at(Millis(0)) {
            opening.skip(Skipped::Removals);
        }
        self.search = Some(StreamSearch::new(SearchProgress {
            group: self.group,
            since: self.at.time,
            ..SearchProgress::default()
        }));
        self.at = end;
        Ok(Piece { opening, ..self.piece() })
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
