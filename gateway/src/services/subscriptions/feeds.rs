//! Follows the names of changed streams in each group, for the gateway that wakes workers.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tracing::debug;
use ursula_common::name::is_internal;
use ursula_common::{CommitPosition, Error, GroupId, Offset, Selection};
use ursula_proto::v1;

use crate::cluster::{AfterFeed, Cluster, FeedConsumer, FeedEvents, Tail, TailSource, WantedChanges};

/// The streams to follow.
#[derive(Debug, Clone, Default)]
pub(super) struct Followed {
    /// Increases with each change.
    pub(super) version: u64,
    pub(super) selections: Arc<[Selection]>,
}

/// A stream that has changed.
#[derive(Debug)]
pub(super) struct Change {
    pub(super) bucket: String,
    pub(super) name: String,
    /// Where its new records end, if they are the only change.
    pub(super) end: Option<Offset>,
    /// Whether it was created or has new records. A trim or a deletion makes no work.
    pub(super) has_grown: bool,
}

impl From<v1::StreamChange> for Change {
    fn from(change: v1::StreamChange) -> Change {
        let is_append = change.created.is_none() && change.deleted.is_none();
        let end = change.records.last().filter(|_| is_append).map(|record| Offset(record.end));
        let has_grown = change.created.is_some() || !change.records.is_empty();

        Change { bucket: change.bucket, name: change.name, end, has_grown }
    }
}

/// What a feed reports.
#[derive(Debug)]
pub(super) enum FeedEvent {
    /// These streams changed.
    Changed(Vec<Change>),
    /// The feed of a group has all changes of the streams of this version from now on. With a gap, changes of others may
    /// have been missed.
    Opened { group: GroupId, version: u64, has_gap: bool },
}

/// Reports changes of a group until the receiver is gone.
pub(super) async fn follow(
    cluster: Cluster,
    group: GroupId,
    followed: watch::Receiver<Followed>,
    reports: mpsc::Sender<FeedEvent>,
) {
    let mut feed = GroupFeed { group, followed, version: 0, at: None, reports: reports.clone() };
    tokio::select! {
        () = cluster.keep_open(&mut feed) => {}
        () = reports.closed() => {}
    }
}

/// Reports the changed streams of one group.
struct GroupFeed {
    group: GroupId,
    followed: watch::Receiver<Followed>,
    /// The version of the streams with which the feed was last opened.
    version: u64,
    /// Everything before this position was reported.
    at: Option<CommitPosition>,
    reports: mpsc::Sender<FeedEvent>,
}

impl FeedConsumer for GroupFeed {
    type Event = v1::FollowEvent;

    async fn open(&mut self, cluster: &Cluster, avoid: Option<TailSource>) -> Result<Tail<v1::FollowEvent>, Error> {
        let Followed { version, selections } = self.followed.borrow_and_update().clone();
        self.version = version;
        let wanted = WantedChanges { selections, after: self.at, until: 0, without_data: true };
        cluster.follow(self.group, &wanted, avoid).await
    }

    /// The position moves only after a report, because the future may be dropped while it waits for room.
    async fn consume(&mut self, mut events: FeedEvents<v1::FollowEvent>) -> Result<AfterFeed, Error> {
        loop {
            let v1::FollowEvent { start, changes, next } = tokio::select! {
                biased;
                changed = self.followed.changed() => return Ok(changed.map_or(AfterFeed::Stop, |()| AfterFeed::Reopen)),
                event = events.next() => event?,
            };
            if let Some(start) = start.map(CommitPosition::from) {
                let has_gap = self.at.is_none_or(|at| !at.reaches(&start));
                let opened = FeedEvent::Opened { group: self.group, version: self.version, has_gap };
                if self.reports.send(opened).await.is_err() {
                    return Ok(AfterFeed::Stop);
                }
                self.at = Some(start);
            }
            if !changes.is_empty() {
                let names = changes.into_iter().filter(is_relevant).map(Change::from);
                if self.reports.send(FeedEvent::Changed(names.collect())).await.is_err() {
                    return Ok(AfterFeed::Stop);
                }
            }
            if let Some(next) = next {
                self.at = Some(next.into());
            }
        }
    }

    fn on_error(&mut self, error: Error) -> Option<AfterFeed> {
        debug!(group = %self.group, %error, "changes for subscriptions cannot be followed");
        None
    }
}

/// A close or new attributes neither make work nor remove it.
fn is_relevant(change: &v1::StreamChange) -> bool {
    let may_shrink = change.trimmed.is_some() || change.deleted.is_some() || change.has_new_limits;
    change.created.is_some() || !change.records.is_empty() || may_shrink || is_internal(&change.name)
}
