//! The wakes that are under way and their leases: one for the whole subscription, or one for each stream.
//!
//! A generation names a wake. With leases for single streams, the wake of the subscription has no lease: it only tells workers that
//! some stream is free, and ends with the next claim.

use std::time::Duration;

use ursula_common::SharedMap;

use crate::config::Kind;
use crate::error::SubscriptionError;
use crate::limits::{STREAM_LEASES_MAX, STREAM_WEBHOOKS_MAX, WORKER_LEASES_MAX};
use crate::state::State;
use crate::stream_leases::StreamLeases;
use crate::token::ClaimAccess;
use crate::wake::{FailedDeliveries, Wake};

/// For how long a gateway has seen each lease without a renewal. Leases end by this, so no clocks are compared.
#[derive(Debug, Clone, Default)]
pub struct LeaseAges {
    /// By generation.
    seen: SharedMap<u64, Seen>,
    /// The leases of single streams, and the generation, of the state at the last look.
    leases: StreamLeases,
    generation: u64,
    now: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Seen {
    /// [`Wake::until`], which each renewal changes.
    until: u64,
    /// When that value was first seen.
    since: Duration,
    /// When the lease ends without a renewal.
    end: Duration,
}

impl LeaseAges {
    /// The ages after a look at a state. `now` is from a monotonic clock.
    #[must_use]
    pub fn after(&self, state: &State, now: Duration) -> LeaseAges {
        let mut seen = self.seen.clone();
        // A new length in the settings changes every lease of a stream, too.
        let of_streams = state.leases.differing_generations(&self.leases);
        for generation in of_streams.into_iter().chain([self.generation, state.generation]) {
            let Some(until) = state.wake_of(generation).and_then(|wake| wake.until) else {
                seen.remove(&generation);
                continue;
            };
            let since = self.since(generation, until).unwrap_or(now);
            let end = since.saturating_add(state.lease_length(generation));
            seen.insert(generation, Seen { until, since, end });
        }
        LeaseAges { seen, leases: state.leases.clone(), generation: state.generation, now }
    }

    /// The number of leases.
    pub fn count(&self) -> usize {
        self.seen.len()
    }

    /// The time until the first lease ends.
    pub fn shortest_left(&self) -> Option<Duration> {
        let first = self.seen.values().map(|seen| seen.end).min()?;
        Some(first.saturating_sub(self.now))
    }

    /// The generations whose leases had run out at the last look.
    pub(crate) fn ended(&self) -> impl Iterator<Item = u64> {
        self.seen.iter().filter(|(_, seen)| seen.end <= self.now).map(|(generation, _)| *generation)
    }

    fn since(&self, generation: u64, until: u64) -> Option<Duration> {
        self.seen.get(&generation).filter(|seen| seen.until == until).map(|seen| seen.since)
    }
}

impl State {
    /// The wakes that are under way, with their generations.
    pub(crate) fn wakes(&self) -> impl Iterator<Item = (u64, &Wake)> {
        let of_streams = self.leases.iter().map(|(generation, lease)| (generation, &lease.wake));
        of_streams.chain(self.wake.iter().map(|wake| (self.generation, wake)))
    }

    /// Those of them that no worker has yet.
    pub fn waiting_wakes(&self) -> impl Iterator<Item = (u64, &Wake)> {
        let of_streams = self.leases.unsettled().map(|(generation, lease)| (generation, &lease.wake));
        let all = of_streams.chain(self.wake.iter().map(|wake| (self.generation, wake)));
        all.filter(|(_, wake)| wake.until.is_none())
    }

    /// The wake of a generation, if it is under way.
    pub fn wake_of(&self, generation: u64) -> Option<&Wake> {
        let of_stream = self.leases.get(generation).map(|lease| &lease.wake);
        of_stream.or(self.wake.as_ref().filter(|_| generation == self.generation))
    }

    /// Whether work can begin a wake.
    pub fn has_room(&self) -> bool {
        self.wake.is_none() && self.room() > 0
    }

    /// How much longer the lease of a generation lasts; `None` if it has none.
    pub(crate) fn lease_left(&self, generation: u64, ages: &LeaseAges) -> Option<Duration> {
        let since = ages.since(generation, self.wake_of(generation)?.until?).unwrap_or(ages.now);
        Some(self.lease_length(generation).saturating_sub(ages.now.saturating_sub(since)))
    }

    /// Checks that no worker has the lease of the whole subscription.
    ///
    /// # Errors
    /// [`SubscriptionError::AlreadyClaimed`].
    pub fn check_unclaimed(&self, ages: &LeaseAges) -> Result<(), SubscriptionError> {
        let wake = self.wake.as_ref().filter(|_| self.lease_left(self.generation, ages) > Some(Duration::ZERO));
        let holder = wake.and_then(|wake| wake.holder.clone());
        holder.map_or(Ok(()), |holder| Err(SubscriptionError::AlreadyClaimed { holder, generation: self.generation }))
    }

    /// The token of a wake for a worker with an access token.
    pub fn token_for(&self, generation: u64, access: ClaimAccess) -> String {
        self.secret.sign(generation, Some(access))
    }

    /// Checks that a token belongs to this subscription. Returns the access that it depends on.
    ///
    /// # Errors
    /// [`SubscriptionError::TokenInvalid`].
    pub fn check_token(&self, token: Option<&str>) -> Result<Option<ClaimAccess>, SubscriptionError> {
        let verified = token.and_then(|token| self.secret.verify(token));
        verified.map(|(_, access)| access).ok_or(SubscriptionError::TokenInvalid)
    }

    /// The generation of the wake that waits for a claim.
    pub fn unclaimed_wake(&self) -> Option<u64> {
        self.wake.as_ref().filter(|wake| wake.holder.is_none()).map(|_| self.generation)
    }

    /// Whether as many streams have a wake of their own as a webhook can have.
    pub fn has_all_leases(&self) -> bool {
        self.leases.len() >= STREAM_LEASES_MAX
    }

    pub(crate) fn lease_length(&self, generation: u64) -> Duration {
        let own = self.wake_of(generation).and_then(|wake| wake.ttl_ms);
        Duration::from_millis(own.unwrap_or(self.config.lease_ttl_ms))
    }

    /// How many more leases there can be. After a change of the settings, those of the other kind must end first.
    pub(crate) fn room(&self) -> usize {
        if self.wake.as_ref().is_some_and(|wake| !wake.snapshot.is_empty()) {
            return 0;
        }
        if !self.has_stream_leases() {
            return usize::from(self.leases.is_empty());
        }
        let room = STREAM_LEASES_MAX.saturating_sub(self.leases.len());
        if let Kind::PullWake(_) = self.config.kind {
            if room > 0 || self.leases.tally().exceeds(WORKER_LEASES_MAX) {
                return room;
            }
            return WORKER_LEASES_MAX - self.leases.len();
        }
        let called = self.leases.iter().filter(|(_, lease)| lease.failure.is_none()).count();
        room.min(STREAM_WEBHOOKS_MAX.saturating_sub(called))
    }

    /// The failed deliveries that delay the wake of a generation.
    pub(crate) fn failure_of(&self, generation: u64) -> Option<&FailedDeliveries> {
        self.leases.get(generation).map_or(&self.failure, |lease| &lease.failure).as_ref()
    }
}
