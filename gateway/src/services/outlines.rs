//! Keeps the attributes of traces up to date. They are computed from the stream and never added up, so spans can come
//! late, twice or through several gateways. A cache of outlines only saves reading a stream again.

use std::sync::Arc;

use quick_cache::Weighter;
use quick_cache::sync::Cache;
use tracing::debug;
use ursula_common::budget::Budget;
use ursula_common::resources::Resources;
use ursula_common::verb::{Lifetime, ReadFrom, StreamInfo};
use ursula_common::{Error, Offset, StreamId, StreamKey, pieces};
use ursula_protocol::otlp::{Labels, Outline};

use crate::cluster::Cluster;
use crate::cluster::pages::PageReader;
use crate::platform::compute;

/// The most memory for outlines; a sixteenth of that of the gateway if that is less.
const CACHE_BYTES_MAX: usize = 64 << 20;
/// The memory of the largest outline.
const OUTLINE_BYTES_MAX: u64 = 25 << 20;
/// What a request reads of one trace. The next request goes on from there.
const READ_BYTES_MAX: u64 = 512 << 20;
/// After so many rounds, other requests are still changing the trace, and the last of them completes the attributes.
const ROUNDS_MAX: usize = 16;

/// The outlines of the traces that have lately got spans.
pub(crate) struct Outlines {
    cluster: Cluster,
    pages: PageReader,
    cache: Cache<(StreamKey, StreamId), Arc<Progress>, ByMemory>,
    /// The memory for the copies that requests work on.
    copies: Budget,
    /// The setting `otlp_abandon_after_ms`.
    abandon_after_ms: u64,
}

/// The outline of a stream up to an offset.
#[derive(Clone)]
struct Progress {
    outline: Outline,
    next: Offset,
}

#[derive(Clone)]
struct ByMemory;

impl<K> Weighter<K, Arc<Progress>> for ByMemory {
    fn weight(&self, _: &K, progress: &Arc<Progress>) -> u64 {
        progress.outline.bytes() as u64
    }
}

impl Outlines {
    pub(crate) fn new(cluster: Cluster, pages: PageReader, abandon_after_ms: u64) -> Outlines {
        // So few expected items give one shard, into which the largest outline fits.
        let cache_bytes = Resources::of_process().memory_part(16).min(CACHE_BYTES_MAX);
        let cache = Cache::with_weighter(32, cache_bytes as u64, ByMemory);

        Outlines { cluster, pages, cache, copies: Budget::new(cache_bytes), abandon_after_ms }
    }

    /// The memory of the cache, and of the copies.
    pub(crate) fn bytes(&self) -> u64 {
        self.cache.weight() + self.copies.used() as u64
    }

    /// Makes the attributes of a stream agree with its events, after a request has appended some.
    ///
    /// Each change is followed by another round: a request with later spans may have found nothing to change just
    /// before it.
    pub(crate) async fn update(&self, labels: Labels) -> Result<(), Error> {
        let labels = Arc::new(labels);
        let mut bytes_left = if labels.is_trace { READ_BYTES_MAX } else { 0 };
        let mut was_running = true;

        for _ in 0..ROUNDS_MAX {
            let info = self.cluster.describe(&labels.key).await?;
            let copies = self.copies.share(&labels.key.bucket).reserve(self.copy_bytes(&labels, &info)).await;
            let whole = self.outline(&labels, &info, &mut bytes_left).await?;

            let present = info.attributes.clone().unwrap_or_default();
            let is_running = labels.may_be_abandoned(&present);
            was_running &= is_running;
            let shared = labels.clone();
            let patch = compute(whole.bytes(), move || shared.patch(&whole, &present)).await;
            drop(copies);

            let Some(patch) = patch else {
                if is_running && (!was_running || info.timers == 0) {
                    self.set_timer(&labels, &info).await;
                }
                break;
            };

            match self.cluster.submit(&patch).await {
                Ok(_) | Err(Error::AttributesMismatch) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Sets the timer of a run that was created as running.
    pub(crate) async fn watch_new(&self, labels: &Labels) {
        // Only the stream knows the default lifetime of its bucket.
        if self.sets_timers()
            && let Ok(info) = self.cluster.describe(&labels.key).await
        {
            self.set_timer(labels, &info).await;
        }
    }

    /// Lets a run fail if its exporter falls silent. The events are stored, so an error must not make the exporter repeat
    /// them. Its next request sets a missing timer.
    async fn set_timer(&self, labels: &Labels, info: &StreamInfo) {
        // A pending timer would keep the stream beyond its time to live.
        let expires_first =
            matches!(info.lifetime, Lifetime::Ttl(seconds) if seconds.saturating_mul(1000) <= self.abandon_after_ms);
        if expires_first || !self.sets_timers() {
            return;
        }

        if let Err(error) = self.cluster.submit(&labels.abandon_timer(self.abandon_after_ms)).await {
            debug!(%error, "a running trace has got no timer");
        }
    }

    fn sets_timers(&self) -> bool {
        self.abandon_after_ms > 0
    }

    /// Estimates the memory of a round, which extends one copy of the outline and patches with another. Events take more memory
    /// in the stream than in an outline.
    fn copy_bytes(&self, labels: &Labels, info: &StreamInfo) -> usize {
        let (known, next) = match self.cache.peek(&(labels.key.clone(), info.id)) {
            Some(known) => (known.outline.bytes(), known.next),
            None => (0, info.tail.first()),
        };
        let unread = if labels.is_trace { info.tail.0.saturating_sub(next.0) } else { 0 };
        let outline = unread.saturating_add((known + labels.sent.bytes()) as u64);

        2 * outline.min(OUTLINE_BYTES_MAX) as usize
    }

    async fn outline(&self, labels: &Labels, info: &StreamInfo, bytes_left: &mut u64) -> Result<Outline, Error> {
        let key = (labels.key.clone(), info.id);
        // A restore renumbers the offsets, and may have lost events.
        let mut progress = match self.cache.get(&key).filter(|known| known.next.first() == info.tail.first()) {
            Some(known) => Arc::unwrap_or_clone(known),
            None => Progress { outline: Outline::default(), next: info.tail.first() },
        };
        progress.outline.merge(&labels.sent);
        while progress.next < info.tail && *bytes_left > 0 {
            let from = progress.next;
            progress = self.read_page(&labels.key, info.id, progress).await?;
            if progress.next <= from {
                return Err(Error::Unavailable);
            }
            *bytes_left = bytes_left.saturating_sub(progress.next.0 - from.0);
        }
        let mut outline = progress.outline.clone();
        if progress.next < info.tail {
            outline.set_partial();
        }
        self.cache.insert(key, Arc::new(progress));
        Ok(outline)
    }

    async fn read_page(&self, key: &StreamKey, id: StreamId, progress: Progress) -> Result<Progress, Error> {
        let Progress { mut outline, next } = progress;
        let page = match self.pages.read(key, ReadFrom::At(next), false).await {
            Ok(page) if page.info.id() == id => page,
            Ok(_) => return Err(Error::StreamNotFound),
            Err(Error::OffsetGone { earliest: next, .. } | Error::HistoryDamaged { until: next, .. }) => {
                outline.set_partial();
                return Ok(Progress { outline, next: next.at });
            }
            Err(error) => return Err(error),
        };
        let stored = pieces::join(&page.pieces);
        let next = page.next;
        let added = compute(stored.len(), move || {
            outline.add_stored(&stored);
            Progress { outline, next }
        });
        Ok(added.await)
    }
}
