//! Turns changes into events. A filter or a large append can make that any amount of work and memory, so it is done in quanta of time and in
//! parts, and never by the feed of a group. The first reader that needs such a frame computes its beginning for all readers of its
//! selection. Each reader computes the rest as its client takes it.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use ursula_common::budget::Reservation;
use ursula_common::{Attributes, BucketName, ContentType, Error, Lineage, Offset, json};
use ursula_proto::v1;
use ursula_protocol::follow::events::{EventChoice, Events, StreamChange, Unframed};
use ursula_protocol::records::Items;
use ursula_protocol::sse::DataKind;

use super::ChangeHub;
use super::selected::SelectedChanges;
use crate::cluster::link::record_ends;
use crate::platform::FilterScheduler;

/// The shared beginning of a frame ends with the part that reaches this size, or that exceeds the budget.
const SHARED_BYTES_MAX: usize = 1 << 20;
/// About what an event adds to its message and the name of its stream.
const EVENT_BYTES: usize = 192;

/// Makes the events of one selection. Must not own the hub or the selection, which own frames.
#[derive(Clone)]
pub(super) struct Framer {
    scheduler: FilterScheduler,
    bucket: BucketName,
    choice: EventChoice,
}

/// What a page of a group has for one selection.
pub(super) enum PageEvents {
    Framed(Events),
    Deferred(Vec<Arc<v1::StreamChange>>),
}

/// The events of a frame.
#[derive(Debug)]
pub(super) enum FrameEvents {
    Ready(Framed),
    Deferred {
        events: Shared<Framing>,
        /// The memory of the changes.
        bytes: usize,
    },
}

/// Computes events, and reserves their memory.
type Framing = BoxFuture<'static, Result<(Framed, Arc<Reservation>), Error>>;

/// Events as they are sent.
#[derive(Debug, Clone)]
pub(super) struct Framed {
    pub(super) events: Bytes,
    /// The length of `events` up to the id: 0 if nothing was chosen.
    pub(super) id_at: usize,
    /// The changes after these events. If there are any, the events have no id.
    pub(super) rest: Unframed,
}

impl Framer {
    pub(super) fn new(hub: &ChangeHub, selected: &SelectedChanges) -> Framer {
        let bucket = selected.selection.bucket().clone();
        Framer { scheduler: hub.0.scheduler.clone(), bucket, choice: selected.choice.clone() }
    }

    /// Adds the next part of the events without keeping a thread for long, and returns the changes that are left.
    ///
    /// # Errors
    /// Those of [`FilterScheduler::filter`].
    pub(super) async fn add_part(&self, mut events: Events, mut rest: Unframed) -> Result<(Events, Unframed), Error> {
        let (bytes, choice) = (rest.stored_bytes(), self.choice.clone());
        let framing = async move {
            events.add_part(&mut rest, &choice).await;
            (events, rest)
        };

        match self.choice.filter.is_empty() {
            true => Ok(FilterScheduler::here(framing).await),
            false => self.scheduler.filter(&self.bucket, bytes, framing).await,
        }
    }
}

impl PageEvents {
    /// `token` is the id of the last event.
    pub(super) fn finish(self, hub: &ChangeHub, selected: &SelectedChanges, token: Option<&str>) -> FrameEvents {
        let changes = match self {
            PageEvents::Framed(events) => return FrameEvents::Ready(Framed::new(events, Unframed::default(), token)),
            PageEvents::Deferred(changes) => changes,
        };
        let bytes = changes.iter().map(|change| memory_bytes(change)).sum();
        let (framer, metrics, token) = (Framer::new(hub, selected), hub.0.metrics.clone(), token.map(str::to_owned));
        let mut reserved = hub.0.budget.share(&framer.bucket).open();

        let frame = async move {
            metrics.tail_frames.increment(changes.len() as u64);
            let mut rest: Unframed = changes.into_iter().map(Arc::unwrap_or_clone).map(stream_change).collect();
            let mut events = Events::default();
            while !rest.is_empty() && events.len() < SHARED_BYTES_MAX && reserved.grow_to(events.len()) {
                (events, rest) = framer.add_part(events, rest).await?;
            }

            reserved.force_resize(events.len());
            Ok::<_, Error>((Framed::new(events, rest, token.as_deref()), Arc::new(reserved)))
        };
        FrameEvents::Deferred { events: frame.boxed().shared(), bytes }
    }
}

impl FrameEvents {
    /// Cancel-safe.
    ///
    /// # Errors
    /// Those of [`FilterScheduler::filter`].
    pub(super) async fn get(&self) -> Result<Framed, Error> {
        match self {
            FrameEvents::Ready(framed) => Ok(framed.clone()),
            FrameEvents::Deferred { events, .. } => events.clone().await.map(|(framed, _)| framed),
        }
    }

    /// The memory that the buffer of a selection counts.
    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            FrameEvents::Ready(framed) => framed.events.len(),
            FrameEvents::Deferred { bytes, .. } => *bytes,
        }
    }
}

impl Framed {
    fn new(events: Events, rest: Unframed, token: Option<&str>) -> Framed {
        Framed { id_at: events.len(), events: events.finish(token.filter(|_| rest.is_empty())), rest }
    }
}

/// All events of a small change at once.
pub(super) fn frame_whole(change: v1::StreamChange, choice: &EventChoice) -> Events {
    let (mut events, mut rest) = (Events::default(), Unframed::from_iter([stream_change(change)]));
    while !rest.is_empty() {
        ursula_common::work::finish(events.add_part(&mut rest, choice));
    }
    events
}

/// A change as a storage node reports it.
pub(super) fn stream_change(change: v1::StreamChange) -> StreamChange {
    let v1::StreamChange { name, created, trimmed, content_type, start, data, records, closed, deleted, .. } = change;
    let lineage = Lineage::from(change.lineage.unwrap_or_default());
    let show = |at| lineage.show(Offset(at));
    let records = (!data.is_empty()).then(|| {
        let kind = DataKind::of(&ContentType::parse(&content_type));
        (kind, Items::new(kind, lineage.clone(), Offset(start), data, record_ends(records)))
    });

    StreamChange {
        stream: name,
        is_damaged: change.is_damaged,
        // A node sends only recent records, whose loss nobody can have accepted yet.
        is_lost: false,
        created: created.map(show),
        attributes: change.attributes.and_then(|text| Attributes::from_stored(&text).ok()),
        trimmed: trimmed.map(show),
        records,
        closed: closed.map(show),
        deleted: deleted.map(show),
    }
}

/// About the size of all events of a change. Passes over its data once.
pub(super) fn event_bytes(change: &v1::StreamChange) -> usize {
    let items = match ContentType::parse(&change.content_type).is_json() {
        true => json::message_ends(&change.data).count(),
        false => change.records.len(),
    };
    memory_bytes(change) + items * (EVENT_BYTES + change.name.len())
}

/// The memory of a change.
pub(super) fn memory_bytes(change: &v1::StreamChange) -> usize {
    let texts = change.name.len() + change.attributes.as_ref().map_or(0, String::len);
    size_of_val(change) + texts + change.data.len() + size_of_val(&*change.records)
}
