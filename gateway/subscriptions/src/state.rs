//! The state of a subscription: what the records in its log add up to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use ursula_common::{Millis, Offset};

use crate::body::Link;
use crate::config::{Config, Kind};
use crate::event::Event;
use crate::pattern::Pattern;
use crate::tails::{Cursor, Tail, Tails};
use crate::token::Secret;

/// See the documentation of the module.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// What the subscription was created with.
    pub config: Config,
    /// When it was created, in milliseconds since 1970.
    pub created_at: u64,
    /// Signs the tokens.
    pub(crate) secret: Secret,
    /// Streams that are linked by name.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) explicit: BTreeSet<Arc<str>>,
    /// How far streams were processed. Work on streams without a cursor begins before their first byte.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) cursors: BTreeMap<Arc<str>, Cursor>,
    /// Counts wakes.
    pub generation: u64,
    /// The wake that is under way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wake: Option<Wake>,
    /// The last deliveries, if they failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<FailedDeliveries>,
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
    /// When the lease ends, in milliseconds since 1970; `None` while no worker has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<u64>,
    /// The ends of the streams with work that were handed out, in the claim or the webhook.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) snapshot: BTreeMap<Arc<str>, Cursor>,
}

impl Wake {
    /// Whether the wake handed out an earlier stream of this name. Offsets cannot tell: forks share those of their source.
    pub(crate) fn has_earlier(&self, name: &str, tail: &Tail) -> bool {
        self.snapshot.get(name).is_some_and(|handed_out| !handed_out.is_of(tail))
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
}

/// Whether wakes reach their workers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// They do.
    Active,
    /// The last delivery failed.
    Failed,
}

impl State {
    /// A new subscription. Work begins at the end of the streams that exist.
    pub(crate) fn new(config: Config, tails: &Tails, now: Millis, secret: Secret) -> State {
        let cursor = |(name, tail): (&Arc<str>, &crate::Tail)| (name.clone(), tail.cursor(tail.tail));
        State {
            explicit: config.streams.clone(),
            config,
            created_at: now.0,
            secret,
            cursors: tails.iter().map(cursor).collect(),
            generation: 0,
            wake: None,
            failure: None,
        }
    }

    /// The state after the records of a log that begins with a whole state.
    pub fn fold(state: Option<State>, events: Vec<Event>) -> Option<State> {
        events.into_iter().fold(state, |state, event| match (state, event) {
            (_, Event::State(state)) => Some(*state),
            (Some(mut state), event) => {
                state.apply(event);
                Some(state)
            }
            (None, _) => None,
        })
    }

    /// Whether deliveries fail.
    pub fn status(&self) -> Status {
        if self.failure.is_some() { Status::Failed } else { Status::Active }
    }

    /// The pattern, if there is one.
    pub fn pattern(&self) -> Option<Pattern> {
        self.config.pattern.as_deref().and_then(|text| Pattern::parse(text).ok())
    }

    /// Streams that are linked by name.
    pub fn explicit(&self) -> impl Iterator<Item = &Arc<str>> {
        self.explicit.iter()
    }

    /// All linked streams, in the order of their names.
    pub fn links(&self, tails: &Tails) -> Vec<Link> {
        let names: BTreeSet<&Arc<str>> = self.explicit.iter().chain(tails.keys()).collect();
        let link = |name: &Arc<str>| {
            let tail = tails.get(name);
            let acked = tail.map_or(Offset::ZERO, |tail| tail.position(self.cursors.get(name)));
            // What the answer to a webhook acknowledges is what the request reports.
            let end = match (&self.wake, &self.config.kind, tail) {
                (Some(wake), Kind::Webhook(_), Some(tail)) => {
                    let reported = wake.snapshot.get(name).filter(|cursor| cursor.is_of(tail));
                    reported.map_or(acked, |cursor| cursor.offset().max(acked))
                }
                (_, _, tail) => tail.map_or(acked, |tail| tail.tail),
            };
            Link {
                path: name.clone(),
                link_type: if self.explicit.contains(name) { "explicit" } else { "glob" },
                acked_offset: acked.to_string(),
                tail_offset: end.to_string(),
                has_pending: tail.is_some_and(|tail| acked < end && tail.has_after(acked)),
            }
        };
        names.into_iter().map(link).collect()
    }

    /// The streams with something new.
    pub(crate) fn pending<'a>(&'a self, tails: &'a Tails) -> impl Iterator<Item = (&'a Arc<str>, Cursor)> {
        let is_pending =
            move |name: &Arc<str>, tail: &crate::Tail| tail.has_after(tail.position(self.cursors.get(name)));
        let pending = tails.iter().filter(move |(name, tail)| is_pending(name, tail));
        pending.map(|(name, tail)| (name, tail.cursor(tail.tail)))
    }

    /// Memory that names of streams need in the log.
    pub(crate) fn name_bytes(&self) -> usize {
        self.explicit.iter().chain(self.cursors.keys()).map(|name| name.len()).sum()
    }

    pub(crate) fn apply(&mut self, event: Event) {
        match event {
            Event::State(state) => *self = *state,
            Event::Linked { streams, cursors } => {
                self.explicit.extend(streams);
                self.cursors.extend(cursors);
            }
            Event::Unlinked { stream, is_matched } => {
                self.explicit.remove(&stream);
                if !is_matched {
                    self.cursors.remove(&stream);
                }
            }
            Event::Woken { id, at, stream, snapshot } => {
                self.generation += 1;
                let (is_delivered, holder, until) = (false, None, None);
                self.wake = Some(Wake { id, since: at, stream, is_delivered, holder, until, snapshot });
            }
            Event::Delivered { until } => {
                self.failure = None;
                if let Some(wake) = &mut self.wake {
                    (wake.is_delivered, wake.until) = (true, until);
                }
            }
            Event::Failed { reason, retry_at } => {
                let attempts = self.failure.as_ref().map_or(0, |failure| failure.attempts) + 1;
                self.failure = Some(FailedDeliveries { attempts, reason, retry_at });
            }
            Event::Retried => {
                if let Some(failure) = &mut self.failure {
                    failure.retry_at = 0;
                }
            }
            Event::Claimed { worker, until, snapshot } => {
                if let Some(wake) = &mut self.wake {
                    (wake.is_delivered, wake.holder, wake.until) = (true, Some(worker), Some(until));
                    wake.snapshot = snapshot;
                }
            }
            Event::Acked { cursors, until } => {
                self.cursors.extend(cursors);
                if let (Some(wake), Some(until)) = (&mut self.wake, until) {
                    (wake.is_delivered, wake.until) = (true, Some(until));
                    if let Kind::Webhook(_) = self.config.kind {
                        self.failure = None;
                    }
                }
            }
            Event::Ended => self.wake = None,
            Event::Forgotten { streams } => streams.iter().for_each(|stream| _ = self.cursors.remove(stream)),
        }
    }
}
