//! The decisions that differ if each stream has a lease of its own: which streams a claim takes, and which get a wake.

use std::sync::Arc;

use super::Transition;
use crate::config::{Kind, Leases};
use crate::cursors::{Cursor, CursorMap};
use crate::event::Event;
use crate::work::SHORT_LIST_MAX;
use crate::{ClaimBody, Claimed, SubscriptionError};

impl Transition<'_> {
    /// Gives a worker the leases of streams that no other one holds.
    pub(super) fn claim_streams(&mut self, claim: &ClaimBody) -> Result<Claimed, SubscriptionError> {
        if self.state.wake.is_some() {
            self.emit(Event::Ended);
        }
        let full = self.state.wakes().next().filter(|_| self.state.room() == 0);
        if let Some((generation, holder)) = full.and_then(|(generation, wake)| Some((generation, wake.holder.clone()?)))
        {
            return Err(SubscriptionError::AlreadyClaimed { holder, generation });
        }
        let wanted = claim.max_streams.map_or(1, usize::from).min(SHORT_LIST_MAX).min(self.state.room());
        let mut claims = Vec::new();
        for (stream, end) in self.state.take_free(self.tails, wanted, self.context) {
            let generation = self.begin_lease(stream.clone(), CursorMap::new());
            let (worker, until) = (claim.worker.clone(), self.lease_end(generation));
            self.emit_for(generation, Event::Claimed { worker, until, snapshot: CursorMap::from([(stream, end)]) });
            claims.push(self.claimed(generation, true)?);
        }
        self.wake_streams();
        let mut claims = claims.into_iter();
        let first = claims.next().ok_or(SubscriptionError::NoPendingWork)?;
        Ok(Claimed { leases: Leases::Stream, further: claims.collect(), ..first })
    }

    /// Calls the webhook for free streams, or tells the workers of them. Returns whether there is such a wake.
    pub(super) fn wake_streams(&mut self) -> bool {
        if let Kind::Webhook(_) = self.state.config.kind {
            let free: Vec<(Arc<str>, Cursor)> = self.state.take_free(self.tails, self.state.room(), self.context);
            for (stream, end) in &free {
                self.begin_lease(stream.clone(), CursorMap::from([(stream.clone(), *end)]));
            }
            return !free.is_empty();
        }
        let free = self.state.free(self.tails, self.context.now).next().map(|(stream, _)| stream.clone());
        if let Some(stream) = free.filter(|_| self.state.has_room()) {
            self.begin(stream, CursorMap::new());
        }
        self.state.wake.is_some()
    }

    /// Returns the generation.
    fn begin_lease(&mut self, stream: Arc<str>, snapshot: CursorMap) -> u64 {
        let generation = self.state.generation + 1;
        let id = format!("wake_{:032x}", self.random_for(generation));
        let event = Box::new(Event::Woken { id, at: self.context.now.0, stream, snapshot });
        self.emit(Event::Lease { generation, event });
        generation
    }

    /// The random number of the decision, and another one for each stream, so that their ids and pauses differ.
    pub(super) fn random_for(&self, generation: u64) -> u128 {
        let salt = if self.state.has_stream_leases() { generation.wrapping_mul(0x9e37_79b9_7f4a_7c15) } else { 0 };
        self.context.random ^ u128::from(salt)
    }
}
