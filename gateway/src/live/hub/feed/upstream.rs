//! Passes the tail at a storage node to a feed. Work that would delay the other feeds of the thread runs elsewhere.

use tracing::debug;
use ursula_common::metrics::OpenGauge;
use ursula_common::{Clock, Error, Offset};
use ursula_proto::v1;
use ursula_protocol::{Format, cursor};

use super::{FILTERED_BYTES_MAX, Feed};
use crate::cluster::link::record_ends;
use crate::cluster::{AfterFeed, Cluster, FeedConsumer, FeedEvents, Tail, TailSource};
use crate::live::hub::{Content, FeedKey, Form, Frame};
use crate::platform::FilterScheduler;

/// The frame for a larger event takes more than a millisecond.
const FRAMED_HERE_BYTES_MAX: usize = 1 << 20;

/// What is made of an event before its feed takes it.
pub(super) enum Prepared {
    Nothing,
    /// The events for what passes the filter.
    Matches(Vec<u8>),
    Frame(Box<Frame>),
}

/// See the documentation of the module.
pub(super) struct Upstream<'a> {
    pub(super) feed: &'a Feed,
    pub(super) key: &'a FeedKey,
    pub(super) scheduler: &'a FilterScheduler,
    pub(super) clock: &'a dyn Clock,
}

impl Upstream<'_> {
    /// Changes nothing, because the tail can move meanwhile.
    async fn prepare(&self, event: &v1::TailEvent, cursor: u64) -> Result<Prepared, Error> {
        let (form, bucket, bytes) = (self.feed.form, &self.key.0.bucket, event.data.len());
        let lineage = self.feed.lineage.clone();

        match self.feed.filter.clone() {
            Some(_) if bytes > FILTERED_BYTES_MAX => Ok(Prepared::Matches(Vec::new())),
            Some((filter, format)) => {
                let matching = content_of(event).matches(Form { format, ..form }, lineage, filter, cursor);
                self.scheduler.filter(bucket, bytes, matching).await.map(Prepared::Matches)
            }
            None if bytes > FRAMED_HERE_BYTES_MAX && self.is_one_frame(event) => {
                let (content, up_to_date, closed) = (content_of(event), event.up_to_date, event.closed);
                let framing = async move {
                    if form.has_too_many_items(&content) {
                        return Prepared::Nothing;
                    }
                    Prepared::Frame(Box::new(Frame::new(form, &lineage, content, cursor, up_to_date, closed)))
                };
                self.scheduler.filter(bucket, bytes, framing).await
            }
            None => Ok(Prepared::Nothing),
        }
    }

    /// Whether an event begins and ends between characters.
    fn is_one_frame(&self, event: &v1::TailEvent) -> bool {
        let form = self.feed.form;
        let begins_whole = self.feed.lock().rest.is_empty();

        begins_whole && form.is_shared() && form.frameable(&event.data, event.closed) == event.data.len()
    }
}

fn content_of(event: &v1::TailEvent) -> Content {
    Content { start: Offset(event.start), data: event.data.clone(), records: record_ends(event.records.clone()) }
}

impl FeedConsumer for Upstream<'_> {
    type Event = v1::TailEvent;

    async fn open(&mut self, cluster: &Cluster, avoid: Option<TailSource>) -> Result<Tail, Error> {
        let ((key, stream, ..), with_records) = (self.key, self.feed.form.format == Format::Records);
        let needs_status = !self.feed.lock().sent_up_to_date;
        let tail = cluster.tail(key, *stream, self.feed.next(), needs_status, with_records, avoid).await?;
        self.feed.metrics.tail_upstreams_opened.increment(1);
        Ok(tail)
    }

    async fn consume(&mut self, mut events: FeedEvents<v1::TailEvent>) -> Result<AfterFeed, Error> {
        let _open = OpenGauge::new(self.feed.metrics.tail_upstreams.clone());
        loop {
            let event = events.next().await?;
            // Whichever node serves the tail, it must continue without a gap or a repetition.
            if event.start != self.feed.next().0 {
                return Err(Error::Unavailable);
            }
            let cursor = cursor::next(self.clock.now(), None, 1);
            let prepared = self.prepare(&event, cursor).await?;
            if self.feed.take(event, prepared, cursor) {
                return Ok(AfterFeed::Stop);
            }
        }
    }

    fn on_error(&mut self, error: Error) -> Option<AfterFeed> {
        let after = match error {
            Error::Unavailable | Error::NotLeader { .. } | Error::Overloaded => {
                debug!(%error, "tail lost");
                return None;
            }
            // The next bytes were trimmed. Readers that need them get the error with a page; the others continue.
            Error::OffsetGone { earliest, .. } if earliest.at > self.feed.next() => {
                let mut buffer = self.feed.lock();
                buffer.next = earliest.at;
                buffer.rest.clear();
                AfterFeed::Reopen
            }
            error => {
                self.feed.lock().ended = Some(error);
                AfterFeed::Stop
            }
        };
        self.feed.notify();
        Some(after)
    }

    fn on_move(&mut self) {
        self.feed.metrics.tails_moved.increment(1);
    }
}
