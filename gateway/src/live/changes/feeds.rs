//! The feeds of all groups, while there are readers.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::debug;
use ursula_common::metrics::OpenGauge;
use ursula_common::{ClusterId, CommitPosition, Error, GroupId, Selection};
use ursula_proto::v1;

use super::framing::{PageEvents, event_bytes, frame_whole};
use super::selected::SelectedChanges;
use super::table::FeedId;
use super::{ChangeHub, KEEP_INTERVAL};
use crate::cluster::{AfterFeed, Cluster, FeedConsumer, FeedEvents, Tail, TailSource, WantedChanges};

/// A feed takes a new selection after this time, with all that came meanwhile. It is opened again if it lacks their streams.
const SELECT_PAUSE: Duration = Duration::from_millis(20);
/// The most bytes of a page that a feed frames itself. Only a large append makes a page larger.
const FRAMED_BYTES_MAX: usize = 512 << 10;
/// The most bytes of events that a feed makes of a page, for all selections together.
const FRAMED_EVENT_BYTES_MAX: usize = 4 << 20;

/// Runs the feeds until no reader is left.
pub(super) async fn run(hub: ChangeHub, groups: usize, run: u64) {
    let mut feeds = JoinSet::new();
    for group in 0..groups {
        let (cluster, id) = (hub.0.cluster.clone(), FeedId { run, group });
        let mut feed = GroupFeed { hub: hub.clone(), id, version: 0, selections: Arc::default() };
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
    /// The selections with which the feed was last opened, and their version.
    selections: Arc<[Selection]>,
    version: u64,
}

impl FeedConsumer for GroupFeed {
    type Event = v1::FollowEvent;

    async fn open(&mut self, cluster: &Cluster, avoid: Option<TailSource>) -> Result<Tail<v1::FollowEvent>, Error> {
        let (version, selections, after) = self.hub.table().wanted(self.id.group, &cluster.known());
        (self.version, self.selections) = (version, selections.clone());
        let wanted = WantedChanges { selections, after, until: 0, without_data: false };
        cluster.follow(group_id(self.id.group), &wanted, avoid).await
    }

    async fn consume(&mut self, mut events: FeedEvents<v1::FollowEvent>) -> Result<AfterFeed, Error> {
        let (hub, feed, version) = (&self.hub, self.id, self.version);
        let _open = OpenGauge::new(hub.0.metrics.change_feeds.clone());
        let selected_after = |version| async move {
            drop(hub.0.news.subscribe().wait_for(|_| hub.table().version() > version).await);
            sleep(SELECT_PAUSE).await;
        };
        let mut selected = pin!(selected_after(version));
        let (cluster, mut changes, mut has_begun) = (hub.0.cluster.id(), Vec::new(), false);
        loop {
            let v1::FollowEvent { start, changes: more, next } = tokio::select! {
                biased;
                () = &mut selected => {
                    let extend = || hub.table().extend(feed, &self.selections, &hub.0.cluster.known());
                    let Some(version) = has_begun.then(extend).flatten() else { return Ok(AfterFeed::Reopen) };
                    hub.notify();
                    selected.set(selected_after(version));
                    continue;
                }
                event = events.next() => event?,
            };
            if let Some(start) = start {
                hub.table().begin(feed, version, start.into());
                hub.notify();
                has_begun = true;
            }
            changes.extend(more);
            if let Some(next) = next {
                publish(hub, feed, cluster, std::mem::take(&mut changes), next.into());
            }
        }
    }

    fn on_error(&mut self, error: Error) -> Option<AfterFeed> {
        debug!(group = %group_id(self.id.group), %error, "changes of a group lost");
        None
    }
}

/// Passes the changes of a page to the selections that contain them. The feed serves all buckets, so it frames only what takes little
/// work, once for each choice of events. The rest is left to the readers.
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
    let copies = changes.iter().zip(&selecting).map(|(change, selecting)| event_bytes(change) * selecting.len());
    let is_small = changes.iter().map(|change| change.data.len()).sum::<usize>() <= FRAMED_BYTES_MAX
        && copies.sum::<usize>() <= FRAMED_EVENT_BYTES_MAX;
    // Not under the lock, since large records take a while.
    let (mut pages, mut places) = (Vec::<(Arc<SelectedChanges>, PageEvents)>::new(), HashMap::new());
    for (change, selecting) in changes.into_iter().zip(selecting) {
        let (change, mut by_choice) = (Arc::new(change), HashMap::new());
        for selected in selecting {
            let place = *places.entry(Arc::as_ptr(&selected)).or_insert_with(|| {
                let events = match is_small && selected.choice.filter.is_empty() {
                    true => PageEvents::Framed(Default::default()),
                    false => PageEvents::Deferred(Vec::new()),
                };
                pages.push((selected.clone(), events));
                pages.len() - 1
            });
            match &mut pages[place].1 {
                PageEvents::Deferred(changes) => changes.push(change.clone()),
                PageEvents::Framed(events) => {
                    events.extend(by_choice.entry(selected.choice.clone()).or_insert_with(|| {
                        hub.0.metrics.tail_frames.increment(1);
                        frame_whole((*change).clone(), &selected.choice)
                    }))
                }
            }
        }
    }
    pages.retain(|(_, events)| !matches!(events, PageEvents::Framed(events) if events.is_empty()));
    hub.table().publish(feed, next, pages, cluster, hub);
}
