//! Turns changes into events. A filter or a large append can make that any amount of work, so it is done in turns, and never by the
//! feed of a group: the first reader that needs such a frame computes it for all readers of its selection.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use ursula_common::budget::Reservation;
use ursula_common::{Attributes, BucketName, ContentType, Error, Offset};
use ursula_proto::v1;
use ursula_protocol::follow::events::{EventChoice, Events, StreamChange};
use ursula_protocol::records::Items;
use ursula_protocol::sse::DataKind;

use super::ChangeHub;
use super::selected::SelectedChanges;
use crate::cluster::link::record_ends;
use crate::platform::Turns;

/// What happened to one stream.
pub(super) struct Change {
    change: StreamChange,
    /// Whether records are left out.
    is_damaged: bool,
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
}

impl Change {
    /// Adds the chosen events, in [slices](ursula_common::work).
    pub(super) async fn add(self, mut events: Events, choice: &EventChoice) -> Events {
        if self.is_damaged {
            events.skip_damaged(&self.change.stream);
        }
        events.add(self.change, choice).await;
        events
    }

    /// The same, without keeping a thread for long.
    ///
    /// # Errors
    /// Those of [`Turns::filter`].
    pub(super) async fn add_in_turns(
        self,
        events: Events,
        turns: &Turns,
        bucket: &BucketName,
        choice: &EventChoice,
    ) -> Result<Events, Error> {
        if choice.filter.is_empty() {
            return Ok(Turns::here(self.add(events, choice)).await);
        }
        let (bytes, choice) =
            (self.change.records.as_ref().map_or(0, |(_, items)| items.stored().len()), choice.clone());
        turns.filter(bucket, bytes, async move { self.add(events, &choice).await }).await
    }
}

impl From<StreamChange> for Change {
    fn from(change: StreamChange) -> Change {
        Change { change, is_damaged: false }
    }
}

impl From<v1::StreamChange> for Change {
    fn from(change: v1::StreamChange) -> Change {
        let v1::StreamChange { name, created, trimmed, content_type, start, data, records, closed, deleted, .. } =
            change;
        let records = (!data.is_empty()).then(|| {
            let kind = DataKind::of(&ContentType::parse(&content_type));
            (kind, Items::new(kind, Offset(start), data, record_ends(records)))
        });
        let is_damaged = change.is_damaged;
        let change = StreamChange {
            stream: name,
            created: created.map(Offset),
            attributes: change.attributes.and_then(|text| Attributes::from_stored(&text).ok()),
            trimmed: trimmed.map(Offset),
            records,
            closed: closed.map(Offset),
            deleted: deleted.map(Offset),
        };
        Change { change, is_damaged }
    }
}

impl PageEvents {
    /// `token` is the id of the last event.
    pub(super) fn finish(self, hub: &ChangeHub, selected: &SelectedChanges, token: Option<&str>) -> FrameEvents {
        let changes = match self {
            PageEvents::Framed(events) => return FrameEvents::Ready(Framed::new(events, token)),
            PageEvents::Deferred(changes) => changes,
        };
        let bytes = changes.iter().map(|change| memory_bytes(change)).sum();
        // Not the hub and the selection themselves, which own this frame.
        let (turns, budget, metrics) = (hub.0.turns.clone(), hub.0.budget.clone(), hub.0.metrics.clone());
        let (bucket, choice) = (selected.selection.bucket().clone(), selected.choice.clone());
        let token = token.map(str::to_owned);
        let frame = async move {
            let (mut events, mut reserved) = (Events::default(), budget.share(&bucket).open());
            for change in changes {
                metrics.tail_frames.increment(1);
                let change = Change::from(Arc::unwrap_or_clone(change));
                events = change.add_in_turns(events, &turns, &bucket, &choice).await?;
            }
            reserved.force_grow(events.len());
            Ok::<_, Error>((Framed::new(events, token.as_deref()), Arc::new(reserved)))
        };
        FrameEvents::Deferred { events: frame.boxed().shared(), bytes }
    }
}

impl FrameEvents {
    /// Cancel-safe.
    ///
    /// # Errors
    /// Those of [`Turns::filter`].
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
    fn new(events: Events, token: Option<&str>) -> Framed {
        Framed { id_at: events.len(), events: events.finish(token) }
    }
}

fn memory_bytes(change: &v1::StreamChange) -> usize {
    let texts = change.name.len() + change.attributes.as_ref().map_or(0, String::len);
    size_of_val(change) + texts + change.data.len() + size_of_val(&*change.records)
}
