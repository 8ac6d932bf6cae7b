//! The feeds of all groups, while there are readers.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::debug;
use ursula_common::metrics::OpenGauge;
use ursula_common::{ClusterId, CommitPosition, Error, GroupId};
use ursula_proto::{from_status, v1};
use ursula_protocol::follow::events::Events;

use super::board::FeedId;
use super::selected::SelectedChanges;
use super::{ChangeHub, KEEP_INTERVAL, missing};
use crate::cluster::{Tail, WantedChanges};

/// Pause before a lost feed is opened again.
const REOPEN_PAUSE: Duration = Duration::from_millis(100);
/// Feeds are opened again this time after a new selection, with all selections that came meanwhile.
const SELECT_PAUSE: Duration = Duration::from_millis(20);
/// How long a replica serves a feed before the gateway tries the leader again.
const RETURN_TO_LEADER_AFTER: Duration = Duration::from_secs(5);

/// Why a feed ended.
enum FeedEnd {
    /// The feed should be opened again at once: at another node, or with other selections.
    Changed,
    Failed(Error),
}

/// Runs the feeds until no reader is left.
pub(super) async fn run(hub: ChangeHub, groups: usize, run: u64) {
    let mut feeds = JoinSet::new();
    for group in 0..groups {
        feeds.spawn(follow_group(hub.clone(), FeedId { run, group }));
    }
    loop {
        let newest = hub.board().newest();
        // A node that does not answer must not delay the others.
        let _ = timeout(KEEP_INTERVAL, hub.0.cluster.keep_changes(newest)).await;
        sleep(KEEP_INTERVAL).await;
        let mut board = hub.board();
        if !board.sweep() {
            // Under the lock: the next reader starts the feeds again.
            board.stop();
            return;
        }
    }
}

async fn follow_group(hub: ChangeHub, feed: FeedId) {
    let id = group_id(feed.group);
    let cluster = &hub.0.cluster;
    let mut avoid = None;
    loop {
        let (version, selections, after) = hub.board().wanted(feed.group);
        let wanted = WantedChanges { selections, after, until: 0, without_data: false };
        let failed = match cluster.follow(id, &wanted, avoid.take()).await {
            Ok(tail) => {
                let _open = OpenGauge::new(hub.0.metrics.change_feeds.clone());
                let source = tail.source;
                match drain(&hub, feed, version, tail).await {
                    FeedEnd::Changed => continue,
                    FeedEnd::Failed(error) => {
                        avoid = Some(source.node);
                        error
                    }
                }
            }
            Err(error) => error,
        };
        debug!(group = %id, error = %failed, "changes of a group lost");
        if failed == Error::UpgradePending {
            hub.board().refuse(feed);
            hub.notify();
        }
        sleep(REOPEN_PAUSE).await;
    }
}

/// The group with this index.
pub(super) fn group_id(index: usize) -> GroupId {
    GroupId(index as u32 + 1)
}

/// Passes the changes of a feed on until it ends or should be replaced.
async fn drain(hub: &ChangeHub, feed: FeedId, version: u64, tail: Tail<v1::FollowEvent>) -> FeedEnd {
    let Tail { mut events, source } = tail;
    let cluster = &hub.0.cluster;
    let moved = cluster.leader_changed(&source);
    let back = async {
        match source.is_replica() {
            true => sleep(RETURN_TO_LEADER_AFTER).await,
            false => std::future::pending().await,
        }
    };
    let mut news = hub.0.news.subscribe();
    let selected = async {
        drop(news.wait_for(|_| hub.board().version() > version).await);
        sleep(SELECT_PAUSE).await;
    };
    tokio::pin!(moved, back, selected);
    let (id, mut changes) = (cluster.id(), Vec::new());
    loop {
        let event = tokio::select! {
            biased;
            () = &mut moved => return FeedEnd::Changed,
            () = &mut back => return FeedEnd::Changed,
            () = &mut selected => return FeedEnd::Changed,
            event = events.next() => event,
        };
        let v1::FollowEvent { start, changes: more, next } = match event {
            Some(Ok(event)) => event,
            Some(Err(status)) => return FeedEnd::Failed(from_status(&status)),
            None => return FeedEnd::Failed(Error::Unavailable),
        };
        if let Some(start) = start {
            hub.board().begin(feed, version, start.into(), &hub.0.budget);
            hub.notify();
        }
        changes.extend(more);
        if let Some(next) = next {
            publish(hub, feed, id, std::mem::take(&mut changes), next.into());
        }
    }
}

/// Frames the changes of a page, each once, and passes them to the selections that contain them.
fn publish(
    hub: &ChangeHub,
    feed: FeedId,
    cluster: Option<ClusterId>,
    changes: Vec<v1::StreamChange>,
    next: CommitPosition,
) {
    let selecting: Vec<Vec<Arc<SelectedChanges>>> = {
        let board = hub.board();
        changes.iter().map(|change| board.selecting(&change.bucket, &change.name)).collect()
    };
    // Not under the lock, since large records take a while.
    let mut framed: Vec<(Arc<SelectedChanges>, Events)> = Vec::new();
    for (change, selecting) in changes.into_iter().zip(selecting) {
        if selecting.is_empty() {
            continue;
        }
        hub.0.metrics.tail_frames.increment(1);
        let events = missing::frame(change);
        for selected in selecting {
            match framed.iter_mut().find(|(other, _)| Arc::ptr_eq(other, &selected)) {
                Some((_, all)) => all.extend(&events),
                None => framed.push((selected, events.clone())),
            }
        }
    }
    hub.board().publish(feed, next, framed, cluster, &hub.0.budget);
}
