//! Calls about the changes of many streams.

use std::sync::Arc;

use futures_util::future::join_all;
use ursula_common::verb::Sieve;
use ursula_common::{BucketName, ClusterId, CommitPosition, Error, GroupId, Millis, NodeId, Selection};
use ursula_proto::v1;

use super::{Cluster, FeedEvents, ReadCandidate, Tail};
use crate::cluster::link::{ChangedPage, NodeLink};
use crate::cluster::view::View;

/// What a feed with changes of a group should have.
pub(crate) struct WantedChanges {
    pub(crate) selections: Arc<[Selection]>,
    /// `None` for new changes only.
    pub(crate) after: Option<CommitPosition>,
    /// The last entry; 0 for a feed without end.
    pub(crate) until: u64,
    /// Whether the changes have no bytes of records.
    pub(crate) without_data: bool,
}

impl Cluster {
    /// The number of groups with streams, which are numbered from 1; waits for the first topology.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if there is none in time.
    pub(crate) async fn data_groups(&self) -> Result<usize, Error> {
        let view = self.view(self.deadline()).await?;
        view.groups().max().map(|last| last.0 as usize).filter(|groups| *groups > 0).ok_or(Error::Unavailable)
    }

    /// The id of the cluster, if it is known.
    pub(crate) fn id(&self) -> Option<ClusterId> {
        self.0.views.get().cluster()
    }

    /// Whether a group has more than one replica.
    pub(crate) fn is_replicated(&self, group: GroupId) -> bool {
        self.0.views.get().placement(group).is_some_and(|placement| placement.replicas.len() > 1)
    }

    /// Opens a feed with changes of many streams of a group. Every replica can serve it.
    pub(crate) async fn follow(
        &self,
        group: GroupId,
        wanted: &WantedChanges,
        avoid: Option<NodeId>,
    ) -> Result<Tail<v1::FollowEvent>, Error> {
        let WantedChanges { selections, after, until, without_data } = wanted;
        let open = |link: NodeLink| {
            let request = v1::FollowRequest {
                group: group.0,
                selections: selections.iter().map(Into::into).collect(),
                after: after.map(Into::into),
                until: *until,
                without_data: *without_data,
            };
            async move { link.follow(request).await }
        };
        self.open(group, avoid, open).await
    }

    /// The read index of a group: a position after every change that was acknowledged before the call.
    pub(crate) async fn read_index(&self, group: GroupId) -> Result<CommitPosition, Error> {
        let ask = |ReadCandidate { link, .. }| async move {
            // Only a confirmed leader answers a search, and this one has nothing to look at.
            let nothing = Selection::new(BucketName::default_bucket(), Vec::new());
            let search =
                v1::ListChangedRequest { group: group.0, selection: Some((&nothing).into()), ..Default::default() };
            match link.list_changed(search).await {
                Ok(_) | Err(Error::BucketNotFound) => {}
                Err(error) => return Err(error),
            }
            // A feed without a position begins after the last entry that the node has applied.
            let feed = v1::FollowRequest { group: group.0, until: 1, without_data: true, ..Default::default() };
            let first = FeedEvents(link.follow(feed).await?).next().await?;
            first.start.map(CommitPosition::from).ok_or(Error::Malformed)
        };
        self.ask(group, ask).await
    }

    /// Lists selected streams of a group that changed since a time, from the name `from` on.
    pub(crate) async fn list_changed(
        &self,
        group: GroupId,
        selection: &Selection,
        (since, sieve): (Millis, Sieve),
        from: &str,
    ) -> Result<ChangedPage, Error> {
        let list = |candidate: ReadCandidate| {
            let mut request = v1::ListChangedRequest {
                group: group.0,
                selection: Some(selection.into()),
                since_ms: since.0,
                from: from.to_owned(),
                sieve: None,
            };
            request.set_sieve(sieve);
            async move { candidate.link.list_changed(request).await }
        };
        self.ask(group, list).await
    }

    /// Makes every node remember recent changes, and moves the time of all groups up to `time`. Nodes that cannot be reached
    /// are asked again with the next call.
    pub(crate) async fn keep_changes(&self, time: Millis) {
        let view: Arc<View> = self.0.views.get();
        let asked = view.links().map(|(_, link)| link.keep_changes(time));
        drop(join_all(asked).await);
    }
}
