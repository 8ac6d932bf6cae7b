//! Answers which streams of a group have changed since a position.
//!
//! The leader remembers its last changes, so the cost of an answer follows the changes and not the streams. For older ones the
//! caller gets a search through the streams, which cannot find those that were deleted.
//!
//! A cursor is a value. A caller stores the next one only after it has handled the changes, so a cancelled caller gets them
//! again.

use std::collections::BTreeMap;

use futures_util::future::{join_all, try_join_all};
use parking_lot::Mutex;
use ursula_common::verb::{Sieve, StreamInfo};
use ursula_common::{ClusterId, CommitPosition, Error, GroupId, Millis, Selection, StreamName};

use super::link::{RecentQuery, RecentStreams, SharedAnswer, SharedCall};
use super::{Cluster, ReadCandidate};

/// A position in the changes of one group.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ChangeCursor {
    group: GroupId,
    /// `None` before the first step.
    position: Option<CommitPosition>,
    /// A position means nothing in another cluster.
    cluster: Option<ClusterId>,
}

/// What has changed during one step of a cursor.
pub(crate) enum Changes {
    /// The cursor had no position in this cluster. The caller must list the streams that it needs.
    Began,
    /// The selected streams that changed, as they are now. Those that no longer exist have no details.
    Known(Vec<(StreamName, Option<StreamInfo>)>),
    /// The leader has forgotten the changes, or they are too many. The search finds the changed streams that still exist.
    DeletionsUnknown(ChangeSearch),
}

/// A search through the streams of one group for those that changed since a time, in the order of their names.
#[derive(Debug, Clone)]
pub(crate) struct ChangeSearch {
    group: GroupId,
    since: Millis,
    sieve: Sieve,
    /// Where the next page begins; `None` at the end.
    from: Option<String>,
}

impl ChangeCursor {
    pub(crate) fn new(group: GroupId) -> ChangeCursor {
        ChangeCursor { group, position: None, cluster: None }
    }

    /// The time of the group at the last step. No later change has an earlier time.
    pub(crate) fn time(&self) -> Millis {
        self.position.unwrap_or_default().time
    }

    /// Returns the changes after this cursor, and the cursor after them. They include every change that was acknowledged before
    /// the call. A caller that fails to handle them keeps the old cursor, and gets them again.
    pub(crate) async fn step(self, cluster: &Cluster, selection: &Selection) -> Result<(Changes, ChangeCursor), Error> {
        let id = cluster.id();
        let query = self.query(id, selection);

        ChangeCursor::answer(cluster, id, query, None).await
    }

    /// Makes a [step](ChangeCursor::step) with each cursor, with one call to each leader. The results are in the order of `steps`.
    pub(crate) async fn step_all(
        cluster: &Cluster,
        steps: &[(ChangeCursor, &Selection)],
    ) -> Result<Vec<(Changes, ChangeCursor)>, Error> {
        let id = cluster.id();
        let view = cluster.known();

        let mut calls = BTreeMap::new();
        let mut answers = Vec::new();
        for (cursor, selection) in steps {
            let query = cursor.query(id, selection);
            let leader = view.placement(cursor.group).and_then(|placement| placement.leader);
            let shared = leader.and_then(|node| {
                let link = view.link(node)?;
                let call = calls.entry(node).or_insert_with(|| SharedCall::new(link.clone()));
                Some(call.add(query))
            });
            answers.push(ChangeCursor::answer(cluster, id, query, shared));
        }

        // The call to a node that hangs never ends, so only the answers decide when the steps are over.
        let calls = async {
            join_all(calls.into_values().map(SharedCall::run)).await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            never = calls => never,
            results = try_join_all(answers) => results,
        }
    }

    fn query(self, id: Option<ClusterId>, selection: &Selection) -> RecentQuery<'_> {
        let after = self.position.filter(|_| self.cluster == id);
        RecentQuery { group: self.group, selection, after }
    }

    /// A shared call only replaces the first attempt of the hedged read, so retries and hedging are those of any read.
    async fn answer(
        cluster: &Cluster,
        id: Option<ClusterId>,
        query: RecentQuery<'_>,
        shared: Option<SharedAnswer>,
    ) -> Result<(Changes, ChangeCursor), Error> {
        let RecentQuery { group, after, .. } = query;
        let shared = Mutex::new(shared);

        let ask = |ReadCandidate { link, .. }| {
            let shared = shared.lock().take().filter(|shared| shared.comes_from(&link));
            async move {
                match shared {
                    Some(shared) => shared.receive().await,
                    None => link.list_recent(query).await,
                }
            }
        };
        let RecentStreams { position, changed } = cluster.ask(group, ask).await?;

        let changes = match (after, changed) {
            (None, _) => Changes::Began,
            (Some(_), Some(changed)) => Changes::Known(changed),
            (Some(after), None) => Changes::DeletionsUnknown(ChangeSearch::new(group, after.time, Sieve::All)),
        };

        Ok((changes, ChangeCursor { group, position: Some(position), cluster: id }))
    }
}

impl ChangeSearch {
    /// With `Millis(0)` it finds all streams.
    pub(crate) fn new(group: GroupId, since: Millis, sieve: Sieve) -> ChangeSearch {
        ChangeSearch { group, since, sieve, from: Some(String::new()) }
    }

    /// The same search without the names before this one.
    pub(crate) fn starting_at(self, name: &str) -> ChangeSearch {
        ChangeSearch { from: Some(name.to_owned()), ..self }
    }

    pub(crate) fn group(&self) -> GroupId {
        self.group
    }

    /// No later page has an earlier name; `None` at the end.
    pub(crate) fn next_name(&self) -> Option<&str> {
        self.from.as_deref()
    }

    /// The next selected streams, perhaps none; `None` at the end. Cancel-safe.
    pub(crate) async fn next_page(
        &mut self,
        cluster: &Cluster,
        selection: &Selection,
    ) -> Result<Option<Vec<(StreamName, StreamInfo)>>, Error> {
        let ChangeSearch { group, since, sieve, .. } = *self;
        let Some(from) = self.next_name() else { return Ok(None) };

        let ask =
            |ReadCandidate { link, .. }| async move { link.list_changed(group, selection, since, sieve, from).await };
        let page = cluster.ask(group, ask).await?;

        self.from = page.next;
        Ok(Some(page.streams))
    }
}
