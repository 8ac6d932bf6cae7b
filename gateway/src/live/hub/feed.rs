//! The live tail of one stream, for all its readers in this gateway that want the same events.

mod upstream;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};
use ursula_common::budget::{Budget, Reservation};
use ursula_common::{Clock, Error, Lineage, Offset};
use ursula_proto::v1;
use ursula_protocol::{Filter, Format};

use super::frame::{Content, Form, Frame};
use super::relay::{Action, Relay, Relays};
use super::{FeedKey, Followed};
use crate::cluster::Cluster;
use crate::cluster::link::record_ends;
use crate::live::outlet::{EncodedChunk, Outlet};
use crate::metrics::Metrics;
use crate::platform::FilterScheduler;
use upstream::{Prepared, Upstream};

/// Frames that a feed buffers for readers that are slightly behind.
const BUFFER_BYTES_MAX: usize = 1 << 20;
/// Few readers catch up cheaply with pages. Without this limit, some hundred runs of tokens would fill the budget.
const FRAMES_PER_READER_MAX: usize = 64;
/// The most bytes that a feed filters at a time. Readers scan more than that themselves, within their budgets.
const FILTERED_BYTES_MAX: usize = 64 << 10;
/// How long a feed without readers keeps its tail open.
const LINGER: Duration = Duration::from_secs(1);

/// The state that all readers of one stream share.
pub(crate) struct Feed {
    form: Form,
    lineage: Lineage,
    /// With a filter, `form` lists records, and events have this format.
    filter: Option<(Filter, Format)>,
    buffer: Mutex<FrameBuffer>,
    /// Counts changes of `buffer`.
    news: watch::Sender<u64>,
    readers: AtomicUsize,
    relays: Relays,
    unused: Notify,
    budget: Budget,
    metrics: Arc<Metrics>,
}

/// Frames for readers, and what comes after them.
struct FrameBuffer {
    frames: VecDeque<Arc<Frame>>,
    /// The memory of the frames.
    reserved: Reservation,
    /// The offset of the next frame.
    next: Offset,
    /// Bytes after `next` that cannot be framed yet: a part of a character.
    rest: BytesMut,
    /// Whether the last event said that the feed is up to date. A lagging replica cannot say so; the leader is asked
    /// when the tail is back there.
    sent_up_to_date: bool,
    /// The event that says so, for readers that already have the last frame.
    up_to_date: Option<Arc<Frame>>,
    /// Why there are no more frames.
    ended: Option<Error>,
}

/// What a reader does next.
pub(crate) enum Step {
    /// Send this frame. It may begin before the reader's position.
    Frame(Arc<Frame>),
    /// Read pages: the next frame is no longer buffered.
    CatchUp,
    /// The stream is gone.
    Ended(Error),
}

/// The position of one reader in a feed.
pub(crate) struct Reader {
    feed: Arc<Feed>,
    news: watch::Receiver<u64>,
    next: Offset,
    /// Whether the reader knows that it is up to date, from the last frame or the page before it.
    sent_up_to_date: bool,
    /// Keeps the relay of this thread running between two waits.
    relay: Option<Arc<Relay>>,
}

/// The result of [`Reader::relay`].
#[derive(Default)]
pub(crate) struct Relayed {
    /// The time of the last write to the client.
    pub(crate) sent_at: Option<Instant>,
    pub(crate) is_interrupted: bool,
}

impl Feed {
    pub(super) fn new(
        stream: Followed<'_>,
        format: Format,
        from: Offset,
        budget: Budget,
        metrics: Arc<Metrics>,
    ) -> Feed {
        let buffer = FrameBuffer {
            frames: VecDeque::new(),
            reserved: budget.open(),
            next: from,
            rest: BytesMut::new(),
            sent_up_to_date: true,
            up_to_date: None,
            ended: None,
        };
        Feed {
            form: Form::new(stream.content_type, format),
            lineage: stream.lineage.clone(),
            filter: None,
            buffer: Mutex::new(buffer),
            news: watch::channel(0).0,
            readers: AtomicUsize::new(0),
            relays: Relays::default(),
            unused: Notify::new(),
            budget,
            metrics,
        }
    }

    /// The same feed for only what matches.
    pub(super) fn with_filter(self, filter: &Filter) -> Feed {
        match filter.is_empty() {
            true => self,
            false => Feed {
                filter: Some((filter.clone(), self.form.format)),
                form: Form { format: Format::Records, ..self.form },
                ..self
            },
        }
    }

    pub(crate) fn readers(&self) -> usize {
        self.readers.load(Ordering::SeqCst)
    }

    /// What a relay does for a reader at `from`. It releases one that needs more than whole frames up to the tail, or more than
    /// `bytes_max` of events.
    pub(super) fn relay_action(&self, from: Offset, bytes_max: usize) -> Action {
        let buffer = self.lock();
        let frames = buffer.frames.range(buffer.index_at(from)..);

        let (mut next, mut bytes, mut is_up_to_date) = (from, 0, true);
        for frame in frames.clone() {
            bytes += frame.events.len();
            if frame.start != next || frame.closed || bytes > bytes_max {
                return Action::Release;
            }
            next = frame.next;
            is_up_to_date = frame.up_to_date;
        }
        if next < buffer.next || !is_up_to_date || buffer.ended.is_some() {
            return Action::Release;
        }

        match EncodedChunk::new(frames.clone().map(|frame| &*frame.events)) {
            Some(chunk) => Action::Send { chunk, frames: frames.len() as u64, next },
            None => Action::Wait,
        }
    }

    /// Counts frames that a relay has written, and their stored bytes.
    pub(super) fn count_relayed(&self, deliveries: u64, bytes: u64) {
        self.metrics.tail_relayed.increment(deliveries);
        self.metrics.tail_deliveries.increment(deliveries);
        self.metrics.delivered_bytes.increment(bytes);
    }

    /// Frames the events of the node. Returns `true` when the stream has ended, `false` when the feed has had no
    /// readers for a while.
    pub(crate) async fn pump(
        &self,
        cluster: &Cluster,
        key: &FeedKey,
        scheduler: &FilterScheduler,
        clock: &dyn Clock,
    ) -> bool {
        let mut upstream = Upstream { feed: self, key, scheduler, clock };
        tokio::select! {
            () = cluster.keep_open(&mut upstream) => true,
            () = self.wait_until_unused() => false,
        }
    }

    /// The offset at which the tail continues.
    fn next(&self) -> Offset {
        let buffer = self.lock();
        Offset(buffer.next.0 + buffer.rest.len() as u64)
    }

    /// Frames one event; returns whether it was the last one.
    fn take(&self, event: v1::TailEvent, prepared: Prepared, cursor: u64) -> bool {
        let mut buffer = self.lock();
        let mut data = if buffer.rest.is_empty() {
            event.data
        } else {
            buffer.rest.extend_from_slice(&event.data);
            buffer.rest.split().freeze()
        };
        let whole = if self.form.is_shared() { self.form.frameable(&data, event.closed) } else { data.len() };
        if whole < data.len() {
            buffer.rest.extend_from_slice(&data.split_off(whole));
        }
        let records = record_ends(event.records);
        let mut content = Content { start: buffer.next, data, records };
        let was_up_to_date = std::mem::replace(&mut buffer.sent_up_to_date, event.up_to_date);
        if self.form.has_too_many_items(&content) || (self.filter.is_some() && whole > FILTERED_BYTES_MAX) {
            content = Content::none(content.next());
            buffer.next = content.start;
            if !event.closed {
                buffer.up_to_date = None;
                drop(buffer);
                self.notify();
                return false;
            }
        }
        let changes_status = event.closed || (event.up_to_date && !was_up_to_date);
        if content.data.is_empty() && !changes_status {
            return false;
        }
        let frame = match prepared {
            Prepared::Nothing => Frame::new(self.form, &self.lineage, content, cursor, event.up_to_date, event.closed),
            Prepared::Frame(frame) => *frame,
            Prepared::Matches(_) if content.data.is_empty() => {
                Frame::of_matches(&self.lineage, content, Vec::new(), cursor, event.up_to_date, event.closed)
            }
            Prepared::Matches(events) => {
                Frame::of_matches(&self.lineage, content, events, cursor, event.up_to_date, event.closed)
            }
        };
        buffer.up_to_date = None;
        if frame.data.is_empty() && !frame.closed {
            buffer.up_to_date = Some(Arc::new(frame));
            drop(buffer);
            self.notify();
            return false;
        }
        self.metrics.tail_frames.increment(1);
        buffer.next = frame.next;
        self.keep(&mut buffer, frame);
        drop(buffer);
        self.notify();
        event.closed
    }

    fn keep(&self, buffer: &mut FrameBuffer, frame: Frame) {
        // The end of a stream always stays buffered, since readers wait for it here. They can read everything else as
        // pages.
        let closed = frame.closed;
        let mut bytes = buffer.reserved.units() + frame.memory_bytes();
        buffer.frames.push_back(Arc::new(frame));

        let frames_max = FRAMES_PER_READER_MAX * self.readers().max(1);
        while buffer.frames.len() > 1 && (buffer.frames.len() > frames_max || bytes > BUFFER_BYTES_MAX) {
            bytes -= buffer.drop_oldest();
        }
        buffer.reserved.force_resize(bytes);

        while buffer.frames.len() > usize::from(closed) && self.budget.is_exceeded() {
            bytes -= buffer.drop_oldest();
            buffer.reserved.shrink_to(bytes);
        }
    }

    async fn wait_until_unused(&self) {
        loop {
            if self.readers() == 0 {
                sleep(LINGER).await;
                if self.readers() == 0 {
                    return;
                }
            }
            self.unused.notified().await;
        }
    }

    fn notify(&self) {
        self.news.send_modify(|count| *count = count.wrapping_add(1));
        self.relays.notify(self);
    }

    fn lock(&self) -> parking_lot::MutexGuard<'_, FrameBuffer> {
        self.buffer.lock()
    }
}

impl FrameBuffer {
    /// Returns the memory that the frame used.
    fn drop_oldest(&mut self) -> usize {
        self.frames.pop_front().map_or(0, |frame| frame.memory_bytes())
    }

    /// The index of the first buffered frame that a reader at `from` needs.
    fn index_at(&self, from: Offset) -> usize {
        // Readers usually lack only the last frame, and a search would miss the CPU's cache at each step.
        if self.frames.back().is_some_and(|last| last.start == from) {
            return self.frames.len() - 1;
        }
        self.frames.partition_point(|frame| frame.next <= from && !frame.closed)
    }
}

impl Reader {
    pub(super) fn new(feed: Arc<Feed>, from: Offset) -> Reader {
        feed.readers.fetch_add(1, Ordering::SeqCst);
        feed.metrics.tail_readers.increment(1.0);
        // Subscribed before the first check, so that no change is missed in between.
        Reader { news: feed.news.subscribe(), feed, next: from, sent_up_to_date: true, relay: None }
    }

    /// The offset after the last frame.
    pub(crate) fn next(&self) -> Offset {
        self.next
    }

    /// Lets the relay of this thread write frames to the client, and moves past them. Returns when the next step is for the
    /// caller, or when `interrupted` does. If the future is dropped, the response must end.
    pub(crate) async fn relay(&mut self, outlet: &Outlet, interrupted: impl Future<Output = ()>) -> Relayed {
        if !self.sent_up_to_date {
            return Relayed::default();
        }
        let relay = self.relay.get_or_insert_with(|| self.feed.relays.local(&self.feed));
        let (progress, is_interrupted) = relay.serve(&self.feed, outlet, self.next, interrupted).await;
        self.next = progress.next;
        Relayed { sent_at: progress.sent_at, is_interrupted }
    }

    /// Waits for the next step, and moves past its frame.
    pub(crate) async fn step(&mut self) -> Step {
        loop {
            self.news.mark_unchanged();
            if let Some(step) = self.try_step() {
                return step;
            }
            if self.news.changed().await.is_err() {
                return Step::Ended(Error::Unavailable);
            }
        }
    }

    fn try_step(&mut self) -> Option<Step> {
        let buffer = self.feed.lock();
        let frame = buffer.frames.get(buffer.index_at(self.next)).cloned();
        let (next, ended) = (buffer.next, buffer.ended.clone());
        let status = buffer.up_to_date.clone().filter(|status| !self.sent_up_to_date && status.next == self.next);
        drop(buffer);
        match frame.or(status) {
            Some(frame) if frame.start <= self.next => {
                self.feed.metrics.tail_deliveries.increment(1);
                self.feed.metrics.delivered_bytes.increment(frame.next.0.saturating_sub(self.next.0));
                self.next = frame.next;
                self.sent_up_to_date = frame.up_to_date;
                Some(Step::Frame(frame))
            }
            Some(_) => {
                self.feed.metrics.tail_lagged.increment(1);
                Some(Step::CatchUp)
            }
            None if self.next < next => Some(Step::CatchUp),
            None => ended.map(Step::Ended),
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.feed.metrics.tail_readers.decrement(1.0);
        if self.feed.readers.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.feed.unused.notify_one();
        }
    }
}
