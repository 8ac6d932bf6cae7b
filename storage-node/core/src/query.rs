//! Queries: they read the state and do not change it.

use std::ops::Bound;

use ursula_common::limits::{LIST_ITEMS_MAX, SEARCHED_STREAMS_MAX};
use ursula_common::selection::Part;
use ursula_common::verb::{Ack, BucketSettings, Lifetime, SnapshotInfo, StreamInfo};
use ursula_common::{BucketName, Error, Millis, Offset, Selection, StreamId, StreamKey, StreamName};

use crate::State;
use crate::retained::Retained;
use crate::state::Bucket;
use crate::stream::{Presence, Stream};

/// A read renews a sliding time to live only after 1/16 of it, or after [`TOUCH_MS_MAX`] if that is shorter.
const TOUCH_PART: u64 = 16;
const TOUCH_MS_MAX: u64 = 1000;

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

/// A part of the streams that changed, in the order of their names.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ChangedStreams {
    /// The streams.
    pub streams: Vec<(StreamName, StreamInfo)>,
    /// Where the search continues: at the first name that is not before this one. `None` at the end.
    pub next: Option<StreamName>,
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
}

impl State {
    /// Everything about a stream but its bytes.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`]; [`Error::StreamNotFound`], also for an expired stream; [`Error::StreamGone`]
    /// for a deleted or expired stream that forks still need; [`Error::Restoring`].
    pub fn info(&self, key: &StreamKey, now: Millis) -> Result<StreamInfo, Error> {
        self.check_open()?;
        let now = self.now.max(now);
        let bucket = self.buckets.get(&key.bucket).ok_or(Error::BucketNotFound)?;
        let stream = bucket.streams.get(&key.name).ok_or(Error::StreamNotFound)?;
        match stream.presence {
            Presence::Deleted | Presence::Expired => Err(Error::StreamGone),
            Presence::Live if !stream.due(now) => Ok(stream.info(stream.earliest(now))),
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
    /// Those of [`State::info`].
    pub fn snapshots(&self, key: &StreamKey, now: Millis) -> Result<Vec<(SnapshotInfo, Millis)>, Error> {
        let earliest = self.info(key, now)?.earliest;
        let visible = self.stream(key).and_then(Stream::snapshots).into_iter().flat_map(|all| all.visible());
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

    /// The forks of a stream, also of a deleted one, in order.
    pub fn forks(&self, key: &StreamKey) -> impl Iterator<Item = &StreamKey> {
        self.stream(key).into_iter().flat_map(Stream::forks).map(|(key, _)| key)
    }

    /// The first of an incarnation's own offsets that readers or forks need; `None` if the incarnation does not
    /// exist.
    pub fn floor(&self, key: &StreamKey, id: StreamId) -> Option<Offset> {
        self.incarnation(key, id).map(|(_, stream)| stream.floor())
    }

    /// The floors of at most `count` streams with names after `after`, and the last of these names unless the list is complete.
    pub fn floors(&self, after: Option<&StreamKey>, count: usize) -> (Vec<(StreamId, Offset)>, Option<StreamKey>) {
        self.offsets_after(after, count, Stream::floor)
    }

    /// Whether a read should renew the sliding time to live with `Op::Touch`.
    pub fn needs_touch(&self, key: &StreamKey, now: Millis) -> bool {
        let Some(stream) = self.stream(key) else { return false };
        let Lifetime::Ttl(seconds) = stream.lifetime() else { return false };
        let step = (seconds * 1000 / TOUCH_PART).min(TOUCH_MS_MAX);
        let age = now.0.saturating_sub(stream.touched.0);
        stream.presence == Presence::Live && !stream.due(self.now.max(now)) && age >= step
    }

    /// The settings of a bucket. Groups other than the meta group know only the acknowledgement and `keep_deleted`.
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

    /// The buckets in the order of their names, without those that a saga creates or removes.
    pub fn settled_buckets(&self) -> impl Iterator<Item = (&BucketName, BucketSettings)> {
        self.buckets.iter().filter(|(_, bucket)| !bucket.busy).map(|(name, bucket)| (name, bucket.settings))
    }

    /// When ops in a bucket are acknowledged, and whether this group has an allotment of its quotas.
    pub fn bucket_rules(&self, name: &BucketName) -> (Ack, bool) {
        let Some(Bucket { settings, shares, .. }) = self.buckets.get(name) else { return Default::default() };
        (settings.ack, shares.streams.is_some() || shares.bytes.is_some())
    }

    /// Whether the meta group accepts [`Op::ConfigureBucket`](ursula_common::verb::Op::ConfigureBucket).
    pub fn bucket_settings_enabled(&self) -> bool {
        self.bucket_settings_enabled
    }

    /// Whether every node knows [`Retention::max_snapshots`](ursula_common::verb::Retention::max_snapshots). Only the
    /// meta group can tell.
    pub fn max_snapshots_enabled(&self) -> bool {
        self.max_snapshots_enabled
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
    ) -> Result<Vec<(StreamName, StreamInfo)>, Error> {
        self.check_open()?;
        let streams = &self.buckets.get(bucket).ok_or(Error::BucketNotFound)?.streams;
        let now = self.now.max(now);
        let part = Part::prefix(prefix);
        let live = streams.walk(&part, Bound::Excluded(after)).filter(|(name, stream)| is_listed(name, stream, now));
        Ok(live.take(limit).map(|(name, stream)| (name.clone(), stream.info(stream.earliest(now)))).collect())
    }

    /// The selected streams that were created, appended to or closed at or after `since`, and some that were only read
    /// since then. Begins at the name `from`, and looks at a limited number of streams.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`]; [`Error::Restoring`].
    pub fn changed(
        &self,
        selection: &Selection,
        since: Millis,
        from: &str,
        now: Millis,
    ) -> Result<ChangedStreams, Error> {
        self.check_open()?;
        let streams = &self.buckets.get(selection.bucket()).ok_or(Error::BucketNotFound)?.streams;
        let now = self.now.max(now);
        let mut found = ChangedStreams::default();
        let mut searched = 0;
        for part in selection.parts() {
            for (name, stream) in streams.walk(part, Bound::Included(from)) {
                if searched == SEARCHED_STREAMS_MAX || found.streams.len() == LIST_ITEMS_MAX as usize {
                    found.next = Some(name.clone());
                    return Ok(found);
                }
                searched += 1;
                if is_listed(name, stream, now) && stream.touched >= since {
                    found.streams.push((name.clone(), stream.info(stream.earliest(now))));
                }
            }
        }
        Ok(found)
    }

    /// The time of the last command. It never goes back.
    pub fn now(&self) -> Millis {
        self.now
    }

    /// The streams' own bytes that readers or forks need and that are not offloaded.
    pub fn unoffloaded_ranges(&self) -> impl Iterator<Item = StreamRange> {
        let streams = self.buckets.values().flat_map(|bucket| bucket.streams.all());
        let ranges = streams.map(|(_, stream)| StreamRange {
            stream: stream.id,
            start: stream.offload_start(),
            end: stream.tail,
        });
        ranges.filter(|range| range.start < range.end)
    }

    /// What the group holds, in numbers.
    pub fn stats(&self) -> Stats {
        Stats {
            streams: self.stream_count,
            kept: self.kept.count,
            buckets: self.buckets.len(),
            sessions: self.sessions.known.len(),
            sagas: self.sagas.running.len(),
        }
    }
}

fn is_listed(name: &StreamName, stream: &Stream, now: Millis) -> bool {
    name.kind().is_announced() && stream.presence == Presence::Live && !stream.due(now)
}
