//! One feed for each stream, form of events and filter that is read live, whatever the number of readers.
//!
//! A feed frames every event once, into bytes that its readers share. A reader that falls behind the buffered frames
//! reads pages until it has caught up, at its own speed.

mod feed;
mod frame;
mod relay;

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use ursula_common::budget::Budget;
use ursula_common::task::spawn;
use ursula_common::verb::StreamInfo;
use ursula_common::{Clock, ContentType, Lineage, Offset, StreamId, StreamKey};
use ursula_protocol::{Filter, Format};

use crate::cluster::Cluster;
use crate::metrics::Metrics;
use crate::platform::FilterScheduler;
use feed::Feed;
pub(crate) use feed::{Reader, Step};
pub(crate) use frame::{Content, Form, Frame};

type FeedKey = (StreamKey, StreamId, Format, Filter);

/// All feeds of a gateway. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Hub(Arc<Inner>);

struct Inner {
    feeds: Mutex<HashMap<FeedKey, Arc<Feed>>>,
    cluster: Cluster,
    budget: Budget,
    scheduler: FilterScheduler,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
}

/// What a feed needs to know of its stream.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Followed<'a> {
    pub(crate) id: StreamId,
    pub(crate) content_type: &'a ContentType,
    pub(crate) lineage: &'a Lineage,
}

impl Hub {
    /// `kept_bytes_max` limits the buffered frames of all feeds together.
    pub(crate) fn new(
        cluster: Cluster,
        kept_bytes_max: usize,
        scheduler: FilterScheduler,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
    ) -> Hub {
        let budget = Budget::new(kept_bytes_max);
        Hub(Arc::new(Inner { feeds: Mutex::default(), cluster, budget, scheduler, clock, metrics }))
    }

    /// Updates the metric of buffered frames.
    pub(crate) fn report(&self) {
        self.0.metrics.tail_frame_bytes.set(self.0.budget.used() as f64);
    }

    /// The memory for frames that readers have not taken.
    pub(crate) fn budget(&self) -> &Budget {
        &self.0.budget
    }

    /// Follows a stream from `from`, a position at or near its tail. The first reader opens the feed.
    pub(crate) fn follow(&self, key: &StreamKey, info: &StreamInfo, format: Format, from: Offset) -> Reader {
        let stream = Followed { id: info.id, content_type: &info.content_type, lineage: &info.lineage };
        self.follow_matches(key, stream, format, &Filter::default(), from)
    }

    /// Like [`Hub::follow`], with events only for what matches. A frame without a match has none, unless it ends the stream.
    pub(crate) fn follow_matches(
        &self,
        key: &StreamKey,
        stream: Followed<'_>,
        format: Format,
        filter: &Filter,
        from: Offset,
    ) -> Reader {
        let feed_key = (key.clone(), stream.id, format, filter.clone());
        let mut feeds = self.0.feeds.lock();
        let feed = feeds.entry(feed_key.clone()).or_insert_with(|| {
            let (budget, metrics) = (self.0.budget.share(&key.bucket), self.0.metrics.clone());
            let feed = Arc::new(Feed::new(stream, format, from, budget, metrics).with_filter(filter));
            spawn(run(self.clone(), feed_key, feed.clone()));
            feed
        });
        // Under the lock, since a feed without readers may be removed.
        Reader::new(feed.clone(), from)
    }

    /// Removes a feed if it has no readers. Returns whether it had none.
    fn remove_if_idle(&self, key: &FeedKey, feed: &Feed) -> bool {
        let mut feeds = self.0.feeds.lock();
        let idle = feed.readers() == 0;
        if idle {
            feeds.remove(key);
        }
        idle
    }

    /// Removes a feed that has ended. Its readers keep the buffered frames; new readers open a new feed.
    fn remove(&self, key: &FeedKey) {
        self.0.feeds.lock().remove(key);
    }
}

async fn run(hub: Hub, key: FeedKey, feed: Arc<Feed>) {
    let Inner { cluster, scheduler, clock, .. } = &*hub.0;
    loop {
        let ended = feed.pump(cluster, &key, scheduler, clock.as_ref()).await;
        if ended {
            return hub.remove(&key);
        }
        if hub.remove_if_idle(&key, &feed) {
            return;
        }
    }
}

#[cfg(test)]
mod tests;
