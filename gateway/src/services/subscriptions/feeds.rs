//! Follows the names of changed streams in each group, for the gateway that wakes workers.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use tracing::debug;
use ursula_common::name::is_internal;
use ursula_common::{CommitPosition, GroupId, Selection};
use ursula_proto::v1;

use crate::cluster::{Cluster, Tail, WantedChanges};

/// Pause before a lost feed is opened again.
const REOPEN_PAUSE: Duration = Duration::from_millis(100);
/// How long a replica serves a feed before the gateway tries the leader again.
const RETURN_TO_LEADER_AFTER: Duration = Duration::from_secs(5);

/// The streams to follow.
#[derive(Debug, Clone, Default)]
pub(super) struct Followed {
    /// Increases with each change.
    pub(super) version: u64,
    pub(super) selections: Arc<[Selection]>,
}

/// What a feed reports.
#[derive(Debug)]
pub(super) enum News {
    /// These streams of buckets changed.
    Changed(Vec<(String, String)>),
    /// The feed of a group has all changes of the streams of this version from now on. With a gap, changes of others may
    /// have been missed.
    Opened { group: GroupId, version: u64, has_gap: bool },
}

/// Reports changes of a group until the receiver is gone.
pub(super) async fn follow(
    cluster: Cluster,
    group: GroupId,
    mut followed: watch::Receiver<Followed>,
    news: mpsc::Sender<News>,
) {
    let (mut at, mut avoid) = (None, None);
    while !news.is_closed() {
        let Followed { version, selections } = followed.borrow_and_update().clone();
        let wanted = WantedChanges { selections, after: at, until: 0, without_data: true };
        match cluster.follow(group, &wanted, avoid.take()).await {
            Ok(tail) => {
                let node = tail.source.node;
                let feed = Feed { cluster: &cluster, group, version, news: &news };
                if feed.drain(tail, &mut at, &mut followed).await {
                    continue;
                }
                avoid = Some(node);
            }
            Err(error) => debug!(%group, %error, "changes for subscriptions cannot be followed"),
        }
        sleep(REOPEN_PAUSE).await;
    }
}

struct Feed<'a> {
    cluster: &'a Cluster,
    group: GroupId,
    version: u64,
    news: &'a mpsc::Sender<News>,
}

impl Feed<'_> {
    /// Reports changes, and moves the position on. Returns whether the feed should be opened again at once: at another node, or
    /// with other streams.
    async fn drain(
        &self,
        tail: Tail<v1::FollowEvent>,
        at: &mut Option<CommitPosition>,
        followed: &mut watch::Receiver<Followed>,
    ) -> bool {
        let Tail { mut events, source } = tail;
        let moved = self.cluster.leader_changed(&source);
        let back = async {
            match source.is_replica() {
                true => sleep(RETURN_TO_LEADER_AFTER).await,
                false => std::future::pending().await,
            }
        };
        tokio::pin!(moved, back);
        loop {
            let event = tokio::select! {
                biased;
                () = &mut moved => return true,
                () = &mut back => return true,
                _ = followed.changed() => return true,
                event = events.next() => event,
            };
            let Some(Ok(v1::FollowEvent { start, changes, next })) = event else { return false };
            if let Some(start) = start.map(CommitPosition::from) {
                let has_gap = at.is_none_or(|at| !at.reaches(&start));
                *at = Some(start);
                let opened = News::Opened { group: self.group, version: self.version, has_gap };
                if self.news.send(opened).await.is_err() {
                    return false;
                }
            }
            if !changes.is_empty() {
                let names = changes.into_iter().filter(is_relevant).map(|change| (change.bucket, change.name));
                if self.news.send(News::Changed(names.collect())).await.is_err() {
                    return false;
                }
            }
            if let Some(next) = next {
                *at = Some(next.into());
            }
        }
    }
}

/// A trim makes no work. The end of a stream only matters for logs of subscriptions.
fn is_relevant(change: &v1::StreamChange) -> bool {
    change.created.is_some() || !change.records.is_empty() || is_internal(&change.name)
}
