//! The state of a subscription: what the records in its log add up to.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use ursula_common::Millis;

use crate::by_name::ByName;
use crate::config::{Config, Leases};
use crate::cursors::{Cursor, is_zero};
use crate::error::SubscriptionError;
use crate::limits::{LINKS_MAX, NAME_BYTES_MAX, SHORT_LIST_MAX, Sizes};
use crate::linked::Linked;
use crate::missed::Missed;
use crate::pattern::Pattern;
use crate::replay::Replay;
use crate::retry_order::Lane;
use crate::stalls::{Stalled, Stalls};
use crate::stream_leases::StreamLeases;
use crate::sweep::{Sweep, Window};
use crate::tail::Tail;
use crate::token::Secret;
use crate::wake::{FailedDeliveries, Wake};

/// The configuration, the cursors and the current wake of a subscription. A clone shares everything that can be large.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct State {
    /// The settings.
    pub config: Arc<Config>,
    /// When it was created, in milliseconds since 1970.
    pub created_at: u64,
    /// Signs the tokens.
    pub(crate) secret: Secret,
    /// Streams that are linked by name.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) explicit: Arc<BTreeSet<Arc<str>>>,
    /// Links by name whose streams an erasure with conditions is about to remove.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) erasing: Arc<BTreeSet<Arc<str>>>,
    /// Since when an erasure copies the dead letters. Until it is done, some are in their stream twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copying_letters_since: Option<u64>,
    /// How far streams were processed. For a stream without a cursor, the low watermarks tell.
    #[serde(default, skip_serializing_if = "ByName::is_empty")]
    pub(crate) cursors: ByName<Cursor>,
    /// The low watermark of closed streams that a record `retired` has left. It holds until the first sweep.
    #[serde(rename = "horizon", default, skip_serializing_if = "is_zero")]
    pub(crate) low_watermark: u64,
    /// Whether there are too many open streams to list the idle ones, and to keep a cursor for each.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub omits_idle: bool,
    /// Counts wakes.
    pub generation: u64,
    /// The wake of the whole subscription that is under way. It has the latest generation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wake: Option<Wake>,
    /// The wakes of single streams, by generation.
    #[serde(default, skip_serializing_if = "StreamLeases::is_empty")]
    pub leases: StreamLeases,
    /// The last deliveries, if they failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<FailedDeliveries>,
    #[serde(default, skip_serializing_if = "Stalls::is_empty")]
    pub(crate) stalls: Stalls,
    /// The length of the short list, if webhooks have that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) short_list: Option<usize>,
    /// The low watermarks, once one has moved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sweep: Option<Arc<Sweep>>,
    #[serde(default, skip_serializing_if = "ByName::is_empty")]
    pub(crate) replays: ByName<Replay>,
    /// The dead-letter stream that was last replayed, and how far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) replayed: Option<(Arc<str>, Cursor)>,
    #[serde(default, skip_serializing_if = "Missed::is_empty")]
    pub(crate) missed: Missed,
}

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        State::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for State {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<State, D::Error> {
        let mut state = State::deserialize(deserializer)?;
        state.index_stalls();

        Ok(state)
    }
}

/// Whether the work of a subscription gets done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// It does.
    Active,
    /// Deliveries fail, workers make no progress, or work was missed.
    Failed,
}

impl State {
    /// A new subscription, whose work begins at the start of each stream.
    pub fn new(config: Config, now: Millis, secret: &[u8; 32]) -> State {
        State {
            explicit: Arc::new(config.streams.clone()),
            short_list: config.pending_only.then_some(SHORT_LIST_MAX),
            config: Arc::new(config.stored()),
            created_at: now.0,
            secret: Secret::new(secret),
            cursors: ByName::default(),
            low_watermark: 0,
            omits_idle: false,
            generation: 0,
            wake: None,
            leases: StreamLeases::default(),
            failure: None,
            stalls: Stalls::default(),
            sweep: None,
            replays: ByName::default(),
            replayed: None,
            missed: Missed::default(),
            erasing: Arc::default(),
            copying_letters_since: None,
        }
    }

    /// Lets a new subscription begin at the ends of these streams.
    pub fn skip_streams<'a>(&mut self, streams: impl Iterator<Item = (&'a Arc<str>, &'a Tail)>) {
        for (name, tail) in streams.filter(|(_, tail)| tail.tail > tail.start) {
            self.cursors.insert(name.clone(), tail.cursor(tail.tail));
        }
    }

    /// Lets a new subscription begin at a commit time that all groups have reached, however many streams it has.
    pub fn skip_before(&mut self, time: Millis) {
        Arc::make_mut(self.sweep.get_or_insert_default()).advance(&Window::default(), time);
    }

    /// Leaves the idle streams out of lists from now on, and lets their cursors go.
    pub fn omit_idle(&mut self) {
        self.omits_idle = true;
        self.sweep.get_or_insert_default();
    }

    /// Whether the work gets done.
    pub fn status(&self) -> Status {
        if self.failure_reason().is_some() { Status::Failed } else { Status::Active }
    }

    /// Why the status is [`Status::Failed`].
    pub fn failure_reason(&self) -> Option<String> {
        let undelivered = self.failures().next().map(|failure| failure.reason.clone());
        undelivered.or_else(|| self.stalls.reason()).or_else(|| self.missed.reason())
    }

    /// Why the status is [`Status::Failed`] in a cluster with these sizes, whatever else is the case.
    pub fn overflow(&self, sizes: Sizes) -> Option<String> {
        let streams = self.stalls.streams.len();
        self.is_full(sizes).then(|| format!("{streams} streams wait for a retry, so no other stream is handed out"))
    }

    /// Whether the status is [`Status::Failed`] for another reason than the first retries of events. A busy subscription
    /// has those all the time.
    pub fn is_stuck(&self) -> bool {
        self.failures().next().is_some() || self.stalls.is_stuck()
    }

    /// Whether there is no room for the attempts on another stream. Those on streams with a lease are still remembered.
    pub(crate) fn is_full(&self, sizes: Sizes) -> bool {
        self.stalls.streams.tally().exceeds(sizes.stalled.saturating_sub(1))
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

    /// Whether both are states of one subscription with the same links and low watermarks.
    pub fn has_low_watermarks_of(&self, other: &State) -> bool {
        self.is_same(other)
            && self.linked() == other.linked()
            && self.low_watermark == other.low_watermark
            && self.sweep == other.sweep
            && self.omits_idle == other.omits_idle
    }

    /// Whether the tails that were read after an earlier state also fit this one, because it says nothing new about a stream.
    pub fn has_streams_of(&self, other: &State) -> bool {
        self.has_low_watermarks_of(other) && self.generation == other.generation && self.differences(other).is_empty()
    }

    /// The number of cursors.
    pub fn cursor_count(&self) -> usize {
        self.cursors.len()
    }

    /// Whether a name has a cursor, perhaps of an earlier stream.
    pub fn has_cursor(&self, name: &str) -> bool {
        self.cursors.get(name).is_some()
    }

    /// The names at which the low watermark changes. An erasure must replace those of its streams.
    pub fn boundaries(&self) -> impl Iterator<Item = &Arc<str>> {
        self.sweep.iter().flat_map(|sweep| sweep.boundaries())
    }

    /// The names in the links and in the progress, which an erasure can remove. They have repetitions.
    pub fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        let links = self.explicit.iter().chain(&self.config.streams);
        let progress = self.cursors.names().chain(self.replays.names()).chain(self.stalls.streams.names());
        let woken = self.wakes().flat_map(|(_, wake)| wake.snapshot.keys().chain([&wake.stream]));
        links.chain(progress).chain(woken).chain(self.boundaries())
    }

    /// The names in the missed work. Most of their streams are gone, so an erasure removes only those that it selects.
    pub fn missed_names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.missed.names()
    }

    /// The links by name that an erasure must remove if their streams are gone.
    pub fn marked_for_erasure(&self) -> impl Iterator<Item = &Arc<str>> {
        self.erasing.iter()
    }

    /// The number of dead letters that wait to be handled again.
    pub(crate) fn replay_count(&self) -> usize {
        self.replays.values().map(|replay| replay.messages.len()).sum()
    }

    pub(crate) fn is_explicit(&self, name: &str) -> bool {
        self.explicit.contains(name)
    }

    /// Whether the state has anything about the progress of a stream.
    pub(crate) fn mentions(&self, name: &str) -> bool {
        self.has_cursor(name)
            || self.stalls.streams.contains(name)
            || self.replays.contains(name)
            || self.is_handed_out(name)
    }

    /// Whether a stream only waits for its retry, and has a cursor. No decision needs its tail before that retry.
    pub fn is_only_stalled(&self, name: &str) -> bool {
        let Some(stalled) = self.stalls.streams.get(name) else { return false };
        let has_cursor = self.cursors.get(name).is_some_and(|cursor| cursor.is_of_same_stream(&stalled.cursor));

        has_cursor && !self.replays.contains(name) && !self.is_handed_out(name)
    }

    pub(crate) fn is_handed_out(&self, name: &str) -> bool {
        self.leases.has_stream(name) || self.wake.as_ref().is_some_and(|wake| wake.snapshot.contains_key(name))
    }

    /// Whether the next message of a stream goes to the dead-letter stream instead of a worker.
    pub(crate) fn is_given_up(&self, stalled: &Stalled) -> bool {
        self.config.dead_letter.as_ref().is_some_and(|dead| stalled.attempts >= dead.max_attempts)
    }

    pub(crate) fn set_stalled(&mut self, name: Arc<str>, stalled: Stalled) {
        let lane = self.lane_of(&name, &stalled);
        self.stalls.insert(name, stalled, lane);
    }

    /// Follows the beginning or the end of the lease of a stream.
    pub(crate) fn update_lane(&mut self, name: &Arc<str>) {
        let Some(stalled) = self.stalls.streams.get(name) else { return };
        let lane = self.lane_of(name, stalled);

        self.stalls.change_lane(name, lane);
    }

    /// Builds the order of retries again, after a change of the settings or of many streams.
    pub(crate) fn index_stalls(&mut self) {
        let mut stalls = std::mem::take(&mut self.stalls);
        stalls.index(|name, stalled| self.lane_of(name, stalled));

        self.stalls = stalls;
    }

    fn lane_of(&self, name: &str, stalled: &Stalled) -> Lane {
        if self.leases.has_stream(name) {
            if stalled.is_suspect { Lane::LeasedSuspect } else { Lane::Leased }
        } else if self.is_given_up(stalled) {
            Lane::GivenUp
        } else if stalled.is_suspect {
            Lane::Suspect
        } else if stalled.retry_at == 0 {
            Lane::Immediate
        } else {
            Lane::Paused
        }
    }

    /// Whether each new lease is for one stream.
    pub fn has_stream_leases(&self) -> bool {
        self.config.leases == Leases::Stream
    }

    pub(crate) fn failures(&self) -> impl Iterator<Item = &FailedDeliveries> {
        self.failure.iter().chain(self.leases.unsettled().flat_map(|(_, lease)| &lease.failure))
    }

    /// The streams whose cursor, attempts or replay differ in another state, perhaps several times.
    pub(crate) fn differences(&self, other: &State) -> Vec<Arc<str>> {
        let mut names = self.cursors.differences(&other.cursors);
        names.extend(self.stalls.streams.differences(&other.stalls.streams));
        names.extend(self.replays.differences(&other.replays));
        names
    }

    /// Checks the limits of the streams that are linked by name.
    ///
    /// # Errors
    /// [`SubscriptionError::TooManyStreams`], [`SubscriptionError::NamesTooLong`].
    pub fn check_links(&self) -> Result<(), SubscriptionError> {
        if self.explicit.len() > LINKS_MAX {
            return Err(SubscriptionError::TooManyStreams(LINKS_MAX));
        }
        let copies = |name: &str| 1 + usize::from(self.has_cursor(name));
        let bytes: usize = self.explicit.iter().map(|name| name.len() * copies(name)).sum();
        if bytes > NAME_BYTES_MAX { Err(SubscriptionError::NamesTooLong) } else { Ok(()) }
    }
}
