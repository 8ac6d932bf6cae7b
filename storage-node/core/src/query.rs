//! Queries: they read the state and do not change it.

use std::ops::Bound;

use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::selection::Part;
use ursula_common::verb::{Ack, BucketSettings, BucketUsage, Lifetime, Sieve, SnapshotInfo, StreamInfo};
use ursula_common::{BucketName, Error, Millis, Offset, Selection, StreamId, StreamKey, StreamName};

use crate::entries::{LARGE_BYTES, Term};
use crate::quota::PerQuota;
use crate::retained::Retained;
use crate::scan::{Among, Page, Scan};
use crate::skew::Skew;
use crate::state::Bucket;
use crate::stream::{Presence, Stream};
use crate::streams::Streams;
use crate::{State, View};

/// A read renews a sliding time to live only after 1/16 of it, or after [`TOUCH_MS_MAX`] if that is shorter.
const TOUCH_PART: u64 = 16;
const TOUCH_MS_MAX: u64 = 1000;
/// The same for a reader that waits at the tail. It renews the time once more when it leaves.
const TAILED_TOUCH_MS_MAX: u64 = 60_000;

/// A range of bytes of one stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamRange {
    /// The stream.
    pub stream: StreamId,
    /// The first offset.
    pub start: Offset,
    /// The offset after the last byte; greater than `start`.
    pub end: Offset,
}

/// A question for the streams that changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedQuery {
    /// The names.
    pub selection: Selection,
    /// The streams were created, appended to or closed at or after this time. Some were only read since then.
    pub since: Millis,
    /// The first name of the answer.
    pub from: String,
    /// The streams that are needed.
    pub sieve: Sieve,
}

/// What a group holds, in numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Stats {
    /// Streams, including hidden ones that only forks need.
    pub streams: usize,
    /// Those among them that were deleted and are kept.
    pub kept: usize,
    /// Buckets.
    pub buckets: usize,
    /// Gateway sessions.
    pub sessions: usize,
    /// Running sagas.
    pub sagas: usize,
    /// Jobs in batches that are not finished.
    pub maintenance_jobs: usize,
    /// Pending timers.
    pub timers: usize,
}

impl View<'_> {
    /// Everything about a stream but its bytes.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`]; [`Error::StreamNotFound`], also for an expired stream; [`Error::StreamGone`]
    /// for a deleted or expired stream that forks still need; [`Error::Restoring`].
    pub fn info(&self, key: &StreamKey, now: Millis) -> Result<StreamInfo, Error> {
        self.check_open()?;
        let now = self.now.max(now);
        let stream = self.streams_of(&key.bucket)?.get(key).ok_or(Error::StreamNotFound)?;
        let stream = self.as_rescheduled(&key.bucket, stream);
        match stream.presence {
            Presence::Deleted | Presence::Expired => Err(Error::StreamGone),
            Presence::Live if !stream.due(now, self.skew) => Ok(stream.info(stream.earliest(now))),
            Presence::Live if stream.has_forks() => Err(Error::StreamGone),
            Presence::Live => Err(Error::StreamNotFound),
        }
    }

    /// The source of a fork: this incarnation, even if it was deleted or has expired. It begins at the first
    /// offset that any fork needs.
    ///
    /// # Errors
    /// [`Error::StreamNotFound`] if this incarnation does not exist any more; [`Error::Restoring`].
    pub fn info_for_fork(&self, key: &StreamKey, id: StreamId) -> Result<StreamInfo, Error> {
        self.check_open()?;
        let (_, stream) = self.incarnation(key, id).ok_or(Error::StreamNotFound)?;
        Ok(stream.info(stream.retained().map_or(stream.tail.first(), Retained::floor)))
    }

    /// The snapshots from which readers of a stream can continue, oldest first. Each has the time at which its upload was
    /// complete: it covers nothing that was appended later.
    ///
    /// # Errors
    /// Those of [`View::info`].
    pub fn snapshots(&self, key: &StreamKey, now: Millis) -> Result<Vec<(SnapshotInfo, Millis)>, Error> {
        let earliest = self.info(key, now)?.earliest;
        let stream = self.stream(key);
        let visible = stream.as_deref().and_then(Stream::snapshots).into_iter().flat_map(|all| all.visible());
        let time =
            |upload| self.stream(&key.companion(upload)).map_or(Millis::default(), |companion| companion.touched);
        let usable = visible.filter(|known| known.info.at >= earliest);
        Ok(usable.map(|known| (known.info.clone(), time(known.info.upload))).collect())
    }

    /// The retired snapshot at the beginning of a stream. A retention by snapshot keeps the stream from there until a restore
    /// finds a later one.
    pub fn retired_base(&self, key: &StreamKey, now: Millis) -> Option<SnapshotInfo> {
        let stream = self.stream(key)?;
        let base = stream.snapshots()?.iter().rfind(|known| known.info.at == stream.earliest(now))?;
        base.is_retired.then(|| base.info.clone())
    }

    /// The first forks of a stream, also of a deleted one, in order.
    pub fn forks(&self, key: &StreamKey, count: usize) -> Vec<StreamKey> {
        self.stream(key).iter().flat_map(|stream| stream.forks()).take(count).map(|(key, _)| key.clone()).collect()
    }

    /// The first of an incarnation's own offsets that readers or forks need; `None` if the incarnation does not
    /// exist.
    pub fn floor(&self, key: &StreamKey, id: StreamId) -> Option<Offset> {
        self.incarnation(key, id).map(|(_, stream)| stream.floor())
    }

    /// Whether a read should renew the sliding time to live with `Op::Touch`.
    pub fn needs_touch(&self, key: &StreamKey, now: Millis) -> bool {
        self.is_touch_due(key, now, TOUCH_MS_MAX)
    }

    /// The same for a reader that still waits at the tail.
    pub fn needs_touch_while_tailed(&self, key: &StreamKey, now: Millis) -> bool {
        self.is_touch_due(key, now, TAILED_TOUCH_MS_MAX)
    }

    fn is_touch_due(&self, key: &StreamKey, now: Millis, step_ms_max: u64) -> bool {
        let Some(stream) = self.stream(key) else { return false };
        let Lifetime::Ttl(seconds) = stream.lifetime() else { return false };
        let step = (seconds * 1000 / TOUCH_PART).min(step_ms_max);
        let age = now.0.saturating_sub(stream.touched.0);
        stream.is_live(self.now.max(now), self.skew) && age >= step
    }

    /// The live streams of clients and gateways in a bucket, in the order of their names: those after `after` that start with
    /// `prefix`.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`]; [`Error::Restoring`].
    pub fn list(
        &self,
        bucket: &BucketName,
        prefix: &str,
        after: &str,
        limit: usize,
        now: Millis,
    ) -> Result<Page<(StreamName, StreamInfo)>, Error> {
        let selection = Selection::new(bucket.clone(), vec![Part::prefix(prefix)]);
        let scan = Scan::new(&selection, Bound::Excluded(after), limit);

        self.scan(&scan, |name, stream| self.listed(name, stream, now))
    }

    /// The selected streams that changed. Looks at a limited number of streams.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`]; [`Error::Restoring`].
    pub fn changed(&self, query: &ChangedQuery, now: Millis) -> Result<Page<(StreamName, StreamInfo)>, Error> {
        let ChangedQuery { ref selection, since, ref from, sieve } = *query;
        let among = match (since, sieve) {
            (Millis(0), Sieve::Large(LARGE_BYTES..)) => Among::WithTerm(Term::Large),
            (Millis(0), Sieve::Open) => Among::WithTerm(Term::Open),
            _ => Among::Current,
        };
        let scan = Scan { among, since, ..Scan::new(selection, Bound::Included(from), LIST_ITEMS_MAX as usize) };

        self.scan(&scan, |name, stream| {
            let passes_sieve = match sieve {
                Sieve::All => true,
                Sieve::Large(bytes_min) => name.kind().is_visible() && stream.is_large(bytes_min),
                Sieve::Open => name.kind().is_visible() && !stream.closed,
            };
            if !passes_sieve || stream.touched < since {
                return None;
            }

            self.listed(name, stream, now)
        })
    }

    /// The entry of a stream in a list for gateways, if it is live.
    fn listed(&self, name: &StreamName, stream: &Stream, now: Millis) -> Option<(StreamName, StreamInfo)> {
        let now = self.now.max(now);
        if !name.kind().is_announced() || !stream.is_live(now, self.skew) {
            return None;
        }

        Some((name.clone(), stream.info(stream.earliest(now))))
    }
}

impl State {
    /// The settings of a bucket. Groups other than the meta group know neither its limits nor whether it is public.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`]; [`Error::BucketBusy`] while a saga creates or removes the bucket, which only
    /// the meta group knows.
    pub fn bucket(&self, name: &BucketName) -> Result<BucketSettings, Error> {
        match self.buckets.get(name) {
            None => Err(Error::BucketNotFound),
            Some(bucket) if bucket.busy => Err(Error::BucketBusy),
            Some(bucket) => Ok(bucket.settings),
        }
    }

    /// This group's share of the usage of a bucket. Reads no stream.
    ///
    /// # Errors
    /// [`Error::Overloaded`] until the streams of the bucket are counted; [`Error::Restoring`].
    pub fn usage(&self, name: &BucketName) -> Result<BucketUsage, Error> {
        self.check_open()?;
        let Some(Bucket { usage, traffic, traffic_since, .. }) = self.buckets.get(name) else {
            return Ok(BucketUsage::default());
        };
        if self.stream_count > 0 && !self.maintenance.has_counted_all(name) {
            return Err(Error::Overloaded);
        }

        let PerQuota { streams, bytes } = usage.used;
        Ok(BucketUsage { streams, bytes, traffic: *traffic, traffic_since: *traffic_since })
    }

    /// The buckets in the order of their names, without those that a saga creates or removes.
    pub fn settled_buckets(&self) -> impl Iterator<Item = (&BucketName, BucketSettings)> {
        self.buckets.iter().filter(|(_, bucket)| !bucket.busy).map(|(name, bucket)| (name, bucket.settings))
    }

    /// When ops in a bucket are acknowledged, and whether this group has an allotment of its quotas.
    pub fn bucket_rules(&self, name: &BucketName) -> (Ack, bool) {
        let Some(Bucket { settings, shares, .. }) = self.buckets.find(name) else { return Default::default() };
        (settings.ack, shares.streams.is_some() || shares.bytes.is_some())
    }

    /// The streams, if a bucket exists.
    pub(crate) fn streams_of(&self, bucket: &BucketName) -> Result<&Streams, Error> {
        self.buckets.get(bucket).map(|_| &self.streams).ok_or(Error::BucketNotFound)
    }

    /// The time of the last command. It never goes back.
    pub fn now(&self) -> Millis {
        self.now
    }

    /// What the group holds, in numbers.
    pub fn stats(&self) -> Stats {
        Stats {
            streams: self.stream_count,
            kept: self.kept.count,
            buckets: self.buckets.len(),
            sessions: self.sessions.known.len(),
            sagas: self.sagas.running.len(),
            timers: self.timers.pending,
            maintenance_jobs: self.maintenance.jobs(),
        }
    }
}

impl Stream {
    /// Whether it is neither deleted nor past its lifetime.
    pub(crate) fn is_live(&self, now: Millis, skew: Skew) -> bool {
        self.presence == Presence::Live && !self.due(now, skew)
    }
}
