//! The state of a subscription: what the records in its log add up to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use ursula_common::{Millis, Offset};

use crate::config::{Config, Kind};
use crate::cursors::{Cursor, CursorMap, Cursors};
use crate::error::SubscriptionError;
use crate::event::{Event, Note};
use crate::leases::StreamLease;
use crate::linked::Linked;
use crate::pattern::Pattern;
use crate::stalls::Stalls;
use crate::tails::{LINKS_MAX, NAME_BYTES_MAX, Tail, Tails};
use crate::token::Secret;
use crate::work::SHORT_LIST_MAX;

/// Cursors of a subscription, including those of finished streams that have not left yet.
const CURSORS_MAX: usize = 2 * LINKS_MAX;

/// The configuration, the cursors and the current wake of a subscription. A clone shares everything that can be large.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// What the subscription was created with.
    pub config: Arc<Config>,
    /// When it was created, in milliseconds since 1970.
    pub created_at: u64,
    /// Signs the tokens.
    pub(crate) secret: Secret,
    /// Streams that are linked by name.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) explicit: Arc<BTreeSet<Arc<str>>>,
    /// How far streams were processed. Work on streams without a cursor begins before their first byte, unless they are finished.
    #[serde(default, skip_serializing_if = "Cursors::is_empty")]
    pub(crate) cursors: Cursors,
    /// A closed stream without a cursor is finished if its last record has an earlier commit time.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub horizon: u64,
    /// Counts the finished streams whose cursors were removed.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) retired: u64,
    /// Counts wakes.
    pub generation: u64,
    /// The wake of the whole subscription that is under way. It has the latest generation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wake: Option<Wake>,
    /// The wakes of single streams, by generation.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) leases: BTreeMap<u64, Arc<StreamLease>>,
    /// The last deliveries, if they failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<FailedDeliveries>,
    #[serde(default, skip_serializing_if = "Stalls::is_empty")]
    pub(crate) stalls: Stalls,
    /// The length of the short list, if webhooks have that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) short_list: Option<usize>,
    /// The limit that the subscription exceeds, as a sentence. No wake begins meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exceeded: Option<String>,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// A wake that is under way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wake {
    /// Its id.
    pub id: String,
    /// When it began, in milliseconds since 1970.
    pub since: u64,
    /// The stream that caused it.
    pub stream: Arc<str>,
    /// Whether the receiver has the request, or the wake stream the event.
    pub is_delivered: bool,
    /// The worker that has the lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<Arc<str>>,
    /// When the lease ends by the clock of the gateway that renewed it, in milliseconds since 1970; `None` while no worker has
    /// it. Only earlier versions compare it with their clocks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<u64>,
    /// The ends of the streams with work that were handed out, in the claim or the webhook.
    #[serde(default, skip_serializing_if = "CursorMap::is_empty")]
    pub(crate) snapshot: Arc<CursorMap>,
    /// Whether a cursor moved during the lease.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_progress: bool,
    /// Whether an erasure has removed streams from the snapshot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_erased: bool,
}

impl Wake {
    /// Whether the wake handed out an earlier stream of this name with the same offsets, as forks of one source have.
    pub(crate) fn has_earlier(&self, name: &str, tail: &Tail) -> bool {
        let mut tails = tail.former.iter().map(|former| former.tail).chain([tail.tail]);
        let similar = self.snapshot.get(name).filter(|end| tails.any(|tail| tail.number() == end.offset().number()));
        similar.is_some_and(|handed_out| handed_out.in_stream(tail).is_none())
    }
}

/// Deliveries that failed one after the other, perhaps of several wakes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedDeliveries {
    /// Their number.
    pub attempts: u32,
    /// Why the last one failed.
    pub reason: String,
    /// When the next one is due, in milliseconds since 1970.
    pub retry_at: u64,
    /// Whether the receiver has asked for that time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_asked: bool,
}

/// Whether the work of a subscription gets done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// It does.
    Active,
    /// Deliveries fail, workers make no progress, or a limit is exceeded.
    Failed,
}

impl State {
    /// A new subscription. Work begins at the end of the streams that exist; `tails` may lack closed ones before the horizon.
    ///
    /// # Errors
    /// [`SubscriptionError::TooManyStreams`], [`SubscriptionError::NamesTooLong`].
    pub fn create(
        config: Config,
        tails: &Tails,
        horizon: Millis,
        now: Millis,
        secret: &[u8; 32],
    ) -> Result<State, SubscriptionError> {
        let mut cursors = Cursors::default();
        let written = tails.iter().filter(|(_, tail)| tail.tail > tail.start);
        cursors.extend(written.map(|(name, tail)| (name.clone(), tail.cursor(tail.tail))));
        let state = State {
            explicit: Arc::new(config.streams.clone()),
            short_list: config.pending_only.then_some(SHORT_LIST_MAX),
            config: Arc::new(Config { pending_only: false, ..config }),
            created_at: now.0,
            secret: Secret::new(secret),
            cursors,
            horizon: horizon.0,
            retired: 0,
            generation: 0,
            wake: None,
            leases: BTreeMap::new(),
            failure: None,
            stalls: Stalls::default(),
            exceeded: None,
        };
        state.check_growth(tails)?;
        Ok(state)
    }

    /// The state after the records of a log that begins with a whole state.
    pub fn fold(state: Option<State>, events: Vec<Event>) -> Option<State> {
        events.into_iter().fold(state, |state, event| match (state, event) {
            (_, Event::State(state) | Event::StateV2(state) | Event::StateV3(state)) => Some(*state),
            (Some(mut state), event) => {
                state.apply(event);
                Some(state)
            }
            (None, _) => None,
        })
    }

    /// Whether the work gets done.
    pub fn status(&self) -> Status {
        if self.failure_reason().is_some() { Status::Failed } else { Status::Active }
    }

    /// Why the status is [`Status::Failed`].
    pub fn failure_reason(&self) -> Option<String> {
        let undelivered = || self.failures().next().map(|failure| failure.reason.clone());
        self.exceeded.clone().or_else(undelivered).or_else(|| self.stalls.reason())
    }

    /// The pattern, if there is one.
    pub fn pattern(&self) -> Option<Pattern> {
        self.config.pattern.as_deref().and_then(|text| Pattern::parse(text).ok())
    }

    /// The names that are linked.
    pub fn linked(&self) -> Linked {
        Linked::new(&self.config, self.explicit.clone())
    }

    /// Whether both are states of one subscription, and not of two with the same id.
    pub fn is_same(&self, other: &State) -> bool {
        self.secret == other.secret
    }

    /// The number of cursors.
    pub fn cursor_count(&self) -> usize {
        self.cursors.len()
    }

    /// The names with a cursor, in no order.
    pub fn cursor_names(&self) -> impl Iterator<Item = &str> {
        self.cursors.iter().map(|(name, _)| &**name)
    }

    /// Whether a name has a cursor, perhaps of an earlier stream.
    pub fn has_cursor(&self, name: &str) -> bool {
        self.cursors.get(name).is_some()
    }

    /// Whether only the time of its last record tells if a stream is new or finished.
    pub fn needs_date(&self, name: &str, tail: &Tail) -> bool {
        self.horizon > 0 && tail.is_closed && tail.has_bytes() && self.cursor(name, tail).is_none()
    }

    /// Whether a stream has messages that were not processed.
    pub fn has_work(&self, name: &str, tail: &Tail) -> bool {
        tail.has_after(self.position(name, tail))
    }

    pub(crate) fn is_explicit(&self, name: &str) -> bool {
        self.explicit.contains(name)
    }

    /// The cursor of this incarnation.
    pub(crate) fn cursor(&self, name: &str, tail: &Tail) -> Option<Cursor> {
        self.cursors.get(name)?.in_stream(tail)
    }

    /// Where processing goes on.
    pub(crate) fn position(&self, name: &str, tail: &Tail) -> Offset {
        match self.cursor(name, tail) {
            Some(cursor) => cursor.offset().min(tail.tail),
            None if tail.is_closed && tail.written.is_some_and(|written| written.0 < self.horizon) => tail.tail,
            None => tail.start,
        }
    }

    /// Where the next message begins that can be read.
    pub(crate) fn next_message(&self, name: &str, tail: &Tail) -> Offset {
        self.position(name, tail).max(tail.earliest)
    }

    /// Whether the cursor is after the end of its stream.
    pub(crate) fn is_beyond(&self, name: &str, tail: &Tail) -> bool {
        self.cursor(name, tail).is_some_and(|cursor| cursor.offset() > tail.tail)
    }

    /// Checks the limits beyond which no wake begins.
    pub(crate) fn check_size(&self, tails: &Tails) -> Result<(), SubscriptionError> {
        tails.check_size()?;
        if self.cursors.len() > CURSORS_MAX {
            Err(SubscriptionError::TooManyStreams(CURSORS_MAX))
        } else if self.cursors.name_bytes() > 2 * NAME_BYTES_MAX {
            Err(SubscriptionError::NamesTooLong)
        } else {
            Ok(())
        }
    }

    /// Checks the limits after streams were linked by name.
    pub(crate) fn check_growth(&self, tails: &Tails) -> Result<(), SubscriptionError> {
        self.check_size(tails)?;
        if self.explicit.len() > LINKS_MAX {
            return Err(SubscriptionError::TooManyStreams(LINKS_MAX));
        }
        let bytes = self.explicit.iter().map(|name| name.len()).sum::<usize>() + self.cursors.name_bytes();
        if bytes > NAME_BYTES_MAX { Err(SubscriptionError::NamesTooLong) } else { Ok(()) }
    }

    pub(crate) fn apply(&mut self, event: Event) {
        match event {
            Event::State(state) | Event::StateV2(state) | Event::StateV3(state) => *self = *state,
            Event::Lease { generation, event } => self.apply_to_lease(generation, *event),
            Event::Linked { streams, cursors } => {
                Arc::make_mut(&mut self.explicit).extend(streams);
                self.cursors.extend(cursors);
            }
            Event::Unlinked { stream, is_matched } => {
                Arc::make_mut(&mut self.explicit).remove(&stream);
                if !is_matched {
                    self.cursors.remove(&stream);
                }
            }
            Event::Woken { id, at, stream, snapshot } => {
                self.generation += 1;
                let (is_delivered, holder, until, has_progress, has_erased) = Default::default();
                let snapshot = Arc::new(snapshot);
                self.wake = Some(Wake {
                    id,
                    since: at,
                    stream,
                    is_delivered,
                    holder,
                    until,
                    snapshot,
                    has_progress,
                    has_erased,
                });
            }
            Event::Delivered { until } => {
                self.failure = None;
                if let Some(wake) = &mut self.wake {
                    (wake.is_delivered, wake.until) = (true, until);
                }
            }
            Event::Failed { reason, retry_at, is_asked } => {
                let attempts = self.failure.as_ref().map_or(0, |failure| failure.attempts) + 1;
                self.failure = Some(FailedDeliveries { attempts, reason, retry_at, is_asked });
            }
            Event::Retried => {
                let of_streams = self.leases.values_mut().flat_map(|lease| &mut Arc::make_mut(lease).failure);
                of_streams.chain(&mut self.failure).for_each(|failure| failure.retry_at = 0);
                self.stalls.retry_at = 0;
                self.stalls.streams.values_mut().for_each(|stalled| stalled.retry_at = 0);
            }
            Event::Claimed { worker, until, snapshot } => {
                if let Some(wake) = &mut self.wake {
                    (wake.is_delivered, wake.holder, wake.until) = (true, Some(worker), Some(until));
                    wake.snapshot = Arc::new(snapshot);
                }
            }
            Event::Acked { cursors, until, note } => {
                if let (Some(wake), Some(until)) = (&mut self.wake, until) {
                    (wake.is_delivered, wake.until) = (true, Some(until));
                    wake.has_progress |= !cursors.is_empty();
                    cursors.keys().for_each(|name| self.stalls.progress(name));
                    if let Kind::Webhook(_) = self.config.kind {
                        self.failure = None;
                    }
                }
                self.cursors.extend(cursors);
                if let Some(note) = note {
                    self.apply_note(note);
                }
            }
            Event::Ended => self.wake = None,
            Event::Forgotten { streams } => streams.iter().for_each(|stream| self.cursors.remove(stream)),
            Event::Retired { horizon, streams, cursors } => {
                self.horizon = horizon;
                self.retired += streams.len() as u64;
                streams.iter().for_each(|stream| self.cursors.remove(stream));
                self.cursors.extend(cursors);
            }
        }
    }

    fn apply_note(&mut self, note: Note) {
        match note {
            Note::Stalled { stream, stalled, .. } if self.has_stream_leases() => self.stalls.remember(stream, stalled),
            Note::Stalled { stream, stalled, retry_at } => self.stalls.add(stream, stalled, retry_at),
            Note::Vanished(streams) => streams.iter().for_each(|stream| self.stalls.remove(stream)),
            Note::DeadLettered(stream) => self.stalls.progress(&stream),
            Note::DeadLetterFailed { stream, reason, retry_at } => {
                if let Some(stalled) = self.stalls.streams.get_mut(&stream) {
                    (stalled.error, stalled.retry_at) = (Some(reason), retry_at);
                }
            }
            Note::ShortList(streams) => self.short_list = Some(streams),
            Note::Exceeded(limit) => self.exceeded = limit,
        }
    }
}
