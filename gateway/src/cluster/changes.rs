//! Calls about the changes of many streams.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use tokio::time::{Instant, timeout};
use ursula_common::backoff::Backoff;
use ursula_common::limits::SELECTED_MAX;
use ursula_common::selection::Part;
use ursula_common::{BucketName, ClusterId, CommitPosition, Error, GroupId, Millis, Selection, StreamKey, StreamName};
use ursula_proto::v1;

use super::link::RecentQuery;
use super::{Cluster, ReadCandidate, Tail, TailSource};
use crate::cluster::link::NodeLink;
use crate::cluster::view::View;

/// Pauses while a leader commits an entry that the gateway has asked for.
const ENTRY_BACKOFF: Backoff = Backoff::from_millis(2, 64);
/// How long the request to move the time may take. A node that does not answer must not delay the others.
const ADVANCE_TIMEOUT: Duration = Duration::from_millis(100);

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

    /// The same as ids.
    pub(crate) async fn data_group_ids(&self) -> Result<Vec<GroupId>, Error> {
        let count = self.data_groups().await? as u32;
        Ok((1..=count).map(GroupId).collect())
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
        avoid: Option<TailSource>,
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
        // A leader can tell that nothing has changed after the end of time, unless it does not know its own position.
        let nothing = &Selection::new(BucketName::default_bucket(), Vec::new());
        let end_of_time = Some(CommitPosition::at(Millis(u64::MAX)));
        let query = RecentQuery { group, selection: nothing, after: end_of_time };
        let ask = |ReadCandidate { link, .. }| async move { link.list_recent(query).await };

        let deadline = self.deadline();
        let mut backoff = ENTRY_BACKOFF;
        while Instant::now() < deadline {
            let answer = self.ask(group, ask).await?;
            if answer.changed.is_some() {
                return Ok(answer.position);
            }

            // It has started from a checkpoint, and now proposes an entry to learn its position.
            backoff.wait().await;
        }

        Err(Error::Unavailable)
    }

    /// The times of the read indexes of some groups.
    pub(crate) async fn times(&self, groups: &[GroupId]) -> Result<Vec<Millis>, Error> {
        let positions = try_join_all(groups.iter().map(|group| self.read_index(*group))).await?;
        Ok(positions.into_iter().map(|position| position.time).collect())
    }

    /// Moves the time of idle groups up to `wanted`, and returns a time that all these groups have reached. After `patience`
    /// that may be an earlier one, because the clock of a leader can be behind.
    pub(crate) async fn advance_time(
        &self,
        groups: &[GroupId],
        wanted: Millis,
        patience: Duration,
    ) -> Result<Millis, Error> {
        let deadline = Instant::now() + patience;
        let mut backoff = ENTRY_BACKOFF;
        loop {
            let reached = self.times(groups).await?.into_iter().min().unwrap_or_default();
            if reached >= wanted || Instant::now() >= deadline {
                return Ok(reached);
            }

            let _ = timeout(ADVANCE_TIMEOUT, self.keep_changes(wanted)).await;
            backoff.wait().await;
        }
    }

    /// Makes every node remember recent changes, and moves the time of all groups up to `time`. Nodes that cannot be reached
    /// are asked again with the next call.
    pub(crate) async fn keep_changes(&self, time: Millis) {
        let view: Arc<View> = self.0.views.get();
        let asked = view.links().map(|(_, link)| link.keep_changes(time));
        drop(join_all(asked).await);
    }

    /// The groups that can have selected streams, each with its share of the selection in pieces that fit into a request.
    pub(crate) async fn split(&self, selection: &Selection) -> Result<BTreeMap<GroupId, Vec<Selection>>, Error> {
        let view = self.view(self.deadline()).await?;

        let mut of_groups: BTreeMap<GroupId, Vec<Part>> = BTreeMap::new();
        for part in selection.parts() {
            if part.is_name {
                let name = StreamName::parse_stored(&part.text).map_err(|_| Error::Malformed)?;
                let key = StreamKey { bucket: selection.bucket().clone(), name };
                of_groups.entry(view.group_of(&key).ok_or(Error::Unavailable)?).or_default().push(part.clone());
            } else {
                for group in view.groups().filter(|group| *group != GroupId::META) {
                    of_groups.entry(group).or_default().push(part.clone());
                }
            }
        }

        let piece = |parts: &[Part]| Selection::new(selection.bucket().clone(), parts.to_vec());
        Ok(of_groups
            .into_iter()
            .map(|(group, parts)| (group, parts.chunks(SELECTED_MAX).map(piece).collect()))
            .collect())
    }
}
