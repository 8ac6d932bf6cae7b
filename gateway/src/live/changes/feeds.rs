//! The feeds of all groups, while there are readers.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::debug;
use ursula_common::metrics::OpenGauge;
use ursula_common::{ClusterId, CommitPosition, Error, GroupId, NodeId};
use ursula_proto::v1;
use ursula_protocol::follow::events::Events;

use super::selected::SelectedChanges;
use super::table::FeedId;
use super::{ChangeHub, KEEP_INTERVAL, missing};
use crate::cluster::{AfterFeed, Cluster, FeedConsumer, FeedEvents, Tail, WantedChanges};

/// Feeds are opened again this time after a new selection, with all selections that came meanwhile.
const SELECT_PAUSE: Duration = Duration::from_millis(20);

/// Runs the feeds until no reader is left.
pub(super) async fn run(hub: ChangeHub, groups: usize, run: u64) {
    let mut feeds = JoinSet::new();
    for group in 0..groups {
        let (cluster, id) = (hub.0.cluster.clone(), FeedId { run, group });
        let mut feed = GroupFeed { hub: hub.clone(), id, version: 0 };
        feeds.spawn(async move { cluster.keep_open(&mut feed).await });
    }
    loop {
        let newest = hub.table().newest();
        // A node that does not answer must not delay the others.
        let _ = timeout(KEEP_INTERVAL, hub.0.cluster.keep_changes(newest)).await;
        sleep(KEEP_INTERVAL).await;
        let mut table = hub.table();
        if !table.sweep() {
            // Under the lock: the next reader starts the feeds again.
            table.stop();
            return;
        }
    }
}

/// The group with this index.
pub(super) fn group_id(index: usize) -> GroupId {
    GroupId(index as u32 + 1)
}

/// Passes the changes of one group to the selections.
struct GroupFeed {
    hub: ChangeHub,
    id: FeedId,
    /// The version of the selections with which the feed was last opened.
    version: u64,
}

impl FeedConsumer for GroupFeed {
    type Event = v1::FollowEvent;

    async fn open(&mut self, cluster: &Cluster, avoid: Option<NodeId>) -> Result<Tail<v1::FollowEvent>, Error> {
        let (version, selections, after) = self.hub.table().wanted(self.id.group);
        self.version = version;
        let wanted = WantedChanges { selections, after, until: 0, without_data: false };
        cluster.follow(group_id(self.id.group), &wanted, avoid).await
    }

    async fn consume(&mut self, mut events: FeedEvents<v1::FollowEvent>) -> Result<AfterFeed, Error> {
        let (hub, feed, version) = (&self.hub, self.id, self.version);
        let _open = OpenGauge::new(hub.0.metrics.change_feeds.clone());
        let mut news = hub.0.news.subscribe();
        let selected = async {
            drop(news.wait_for(|_| hub.table().version() > version).await);
            sleep(SELECT_PAUSE).await;
        };
        tokio::pin!(selected);
        let (cluster, mut changes) = (hub.0.cluster.id(), Vec::new());
        loop {
            let v1::FollowEvent { start, changes: more, next } = tokio::select! {
                biased;
                () = &mut selected => return Ok(AfterFeed::Reopen),
                event = events.next() => event?,
            };
            if let Some(start) = start {
                hub.table().begin(feed, version, start.into(), &hub.0.budget);
                hub.notify();
            }
            changes.extend(more);
            if let Some(next) = next {
                publish(hub, feed, cluster, std::mem::take(&mut changes), next.into());
            }
        }
    }

    fn on_error(&mut self, error: Error) -> Option<AfterFeed> {
        debug!(group = %group_id(self.id.group), %error, "changes of a group lost");
        if error == Error::UpgradePending {
            self.hub.table().refuse(self.id);
            self.hub.notify();
        }
        None
    }
}

/// Frames the changes of a page, once for each choice of events, and passes them to the selections that contain them.
fn publish(
    hub: &ChangeHub,
    feed: FeedId,
    cluster: Option<ClusterId>,
    changes: Vec<v1::StreamChange>,
    next: CommitPosition,
) {
    let selecting: Vec<Vec<Arc<SelectedChanges>>> = {
        let table = hub.table();
        changes.iter().map(|change| table.selecting(&change.bucket, &change.name)).collect()
    };
    // Not under the lock, since large records take a while.
    let mut framed: Vec<(Arc<SelectedChanges>, Events)> = Vec::new();
    for (change, selecting) in changes.into_iter().zip(selecting) {
        let mut by_choice = HashMap::new();
        for selected in selecting {
            let events = by_choice.entry(selected.choice.clone()).or_insert_with(|| {
                hub.0.metrics.tail_frames.increment(1);
                missing::frame(change.clone(), &selected.choice)
            });
            if events.is_empty() {
                continue;
            }
            match framed.iter_mut().find(|(other, _)| Arc::ptr_eq(other, &selected)) {
                Some((_, all)) => all.extend(events),
                None => framed.push((selected, events.clone())),
            }
        }
    }
    hub.table().publish(feed, next, framed, cluster, &hub.0.budget);
}
