//! Gives streams to workers.

use std::sync::Arc;

use super::Transition;
use crate::body::{ClaimBody, Claimed};
use crate::config::Kind;
use crate::cursors::{Cursor, CursorMap};
use crate::error::{SubscriptionError, invalid};
use crate::event::Event;
use crate::limits::SHORT_LIST_MAX;

impl Transition<'_> {
    /// Gives the lease of the subscription, or those of free streams, to a worker.
    ///
    /// # Errors
    /// [`SubscriptionError::AlreadyClaimed`], [`SubscriptionError::NoPendingWork`], and [`SubscriptionError::Invalid`]
    /// for webhooks.
    pub fn claim(&mut self, claim: ClaimBody) -> Result<Claimed, SubscriptionError> {
        if let Kind::Webhook(_) = self.state.config.kind {
            return Err(invalid("webhooks wake their receiver: only subscriptions of type pull-wake are claimed"));
        }
        self.state.check_unclaimed(self.ages)?;
        self.expire();
        self.catch_up();
        if self.state.room() == 0 {
            self.end_unclaimed_wake();
            let mut held = self.state.wakes().filter_map(|(generation, wake)| Some((wake.holder.clone()?, generation)));
            let (holder, generation) = held.next().ok_or(SubscriptionError::NoPendingWork)?;
            return Err(SubscriptionError::AlreadyClaimed { holder, generation });
        }
        if self.state.has_stream_leases() { self.claim_streams(&claim) } else { self.claim_all(claim) }
    }

    /// Chooses the streams of a wake of the whole subscription.
    pub(super) fn hand_out(&mut self, short_list: Option<usize>) -> CursorMap {
        let snapshot = self.state.hand_out(self.tails, short_list, self.context.now);
        self.store_positions(snapshot.keys());
        snapshot
    }

    /// Chooses streams that get a wake of their own.
    pub(super) fn take_free(&mut self, count: usize) -> Vec<(Arc<str>, Cursor)> {
        let streams = self.state.take_free(self.tails, count, self.context.now, self.context.random);
        self.store_positions(streams.iter().map(|(name, _)| name));
        streams
    }

    fn claim_all(&mut self, claim: ClaimBody) -> Result<Claimed, SubscriptionError> {
        let snapshot = self.hand_out(claim.pending_only.then_some(SHORT_LIST_MAX));
        let Some(first) = self.state.first_of(&snapshot).cloned() else {
            self.end_unclaimed_wake();
            return Err(SubscriptionError::NoPendingWork);
        };
        if self.state.wake.is_none() {
            self.begin(first, CursorMap::new());
        }
        let generation = self.state.generation;
        self.emit(Event::Claimed { worker: claim.worker.clone(), until: self.lease_end(generation), snapshot });
        self.claimed(generation, &claim)
    }

    fn claim_streams(&mut self, claim: &ClaimBody) -> Result<Claimed, SubscriptionError> {
        self.end_unclaimed_wake();
        let wanted = claim.max_streams.map_or(1, usize::from).min(SHORT_LIST_MAX).min(self.state.room());
        let mut claims = Vec::new();
        for (stream, end) in self.take_free(wanted) {
            let generation = self.begin_lease(stream.clone(), CursorMap::new());
            let until = self.lease_end(generation);
            let snapshot = CursorMap::from([(stream, end)]);
            self.emit_for(generation, Event::Claimed { worker: claim.worker.clone(), until, snapshot });
            claims.push(self.claimed(generation, claim)?);
        }
        self.wake();
        let mut claims = claims.into_iter();
        let first = claims.next().ok_or(SubscriptionError::NoPendingWork)?;
        Ok(Claimed { further: claims.collect(), ..first })
    }

    /// Workers have reacted to this wake, so further work must make a new one.
    fn end_unclaimed_wake(&mut self) {
        if self.state.unclaimed_wake().is_some() {
            self.emit(Event::Ended);
        }
    }

    /// Stores the results of searches, because any gateway may get the acknowledgements.
    fn store_positions<'n>(&mut self, names: impl Iterator<Item = &'n Arc<str>>) {
        let mut cursors = CursorMap::new();
        for (name, tail) in names.filter_map(|name| self.tails.stream(name)) {
            let has_offset = self.state.cursor(name, tail).is_some_and(|cursor| cursor.since.is_none());
            if tail.found.is_some() && !has_offset {
                cursors.insert(name.clone(), self.pin(name, tail));
            }
        }
        self.set_cursors(cursors);
    }

    fn claimed(&self, generation: u64, claim: &ClaimBody) -> Result<Claimed, SubscriptionError> {
        let state = &self.state;
        let wake = state.wake_of(generation).ok_or(SubscriptionError::NoPendingWork)?;
        let mut streams = state.links_of_wake(wake, self.tails, claim.pending_only || state.has_stream_leases());
        if claim.pending_only {
            for link in &mut streams {
                link.attempt = Some(state.stalls.attempts(&link.path).unwrap_or_default().saturating_add(1));
                link.producer_id = self.tails.get(&link.path).map(|tail| state.producer_of(&link.path, tail));
            }
        }
        Ok(Claimed {
            wake_id: wake.id.clone(),
            generation,
            token: state.secret.sign(generation, None),
            streams,
            lease_ttl_ms: state.config.lease_ttl_ms,
            ts: wake.since,
            leases: state.config.leases,
            further: Vec::new(),
        })
    }
}
