//! Decisions about the settings and the links of a subscription.

use std::sync::Arc;

use super::Transition;
use crate::body::AddBody;
use crate::config::{Config, links_own_stream};
use crate::error::{SubscriptionError, invalid};
use crate::event::{Event, Note};
use crate::limits::SHORT_LIST_MAX;
use crate::patch::Patch;
use crate::snapshot::Erased;

impl Transition<'_> {
    /// Notes that a client has linked streams that it cannot append to. See [`Config::read_only`](crate::Config::read_only).
    ///
    /// # Errors
    /// Those of [`Transition::update`].
    pub fn set_read_only(&mut self) -> Result<(), SubscriptionError> {
        let is_needed = self.state.config.dead_letter.is_some() && !self.state.config.read_only;
        if is_needed { self.update(&Patch::read_only()) } else { Ok(()) }
    }

    /// Confirms that a subscription exists with this configuration. What failed is tried again at once, unless the
    /// request keeps the pauses.
    ///
    /// # Errors
    /// [`SubscriptionError::Exists`].
    pub fn confirm(&mut self, config: &Config) -> Result<(), SubscriptionError> {
        let from = if config.asks_for_start { self.state.config.from } else { config.from };
        if *self.state.config != (Config { from, read_only: self.state.config.read_only, ..config.clone().stored() }) {
            return Err(SubscriptionError::Exists);
        }
        if config.keep_pauses {
            return Ok(());
        }
        let stalled = self.state.stalls.streams.values().map(|stalled| stalled.retry_at);
        if stalled.chain(self.state.failures().map(|failure| failure.retry_at)).any(|at| at > self.context.now.0) {
            self.emit(Event::Retried);
        }
        if self.state.short_list.is_some_and(|streams| streams < SHORT_LIST_MAX) {
            self.note(Note::ShortList(SHORT_LIST_MAX));
        }
        Ok(())
    }

    /// Links streams by name. The tails have these streams, too.
    ///
    /// # Errors
    /// [`SubscriptionError::Invalid`] for a stream that the subscription appends to, [`SubscriptionError::TooManyStreams`].
    pub fn link(&mut self, add: AddBody) -> Result<(), SubscriptionError> {
        if self.state.config.own_streams().any(|own| add.0.contains(own)) {
            return Err(links_own_stream());
        }
        let pattern = self.state.pattern();
        let new: Vec<_> = add.0.into_iter().filter(|name| !self.state.explicit.contains(name)).collect();
        if new.is_empty() {
            return Ok(());
        }
        // A stream that the pattern links has its place already.
        let unknown = new.iter().filter(|name| !pattern.as_ref().is_some_and(|pattern| pattern.matches(name)));
        let cursor = |name: &Arc<str>| self.tails.get(name).map(|tail| (name.clone(), tail.cursor(tail.tail)));
        let cursors = unknown.filter_map(cursor).collect();
        let events = self.events.len();
        let before = self.state.clone();
        self.emit(Event::Linked { streams: new, cursors });
        self.state.check_links().inspect_err(|_| {
            self.events.truncate(events);
            self.state = before;
        })
    }

    /// Removes a link by name.
    pub fn unlink(&mut self, name: &str) {
        let Some(stream) = self.state.explicit.get(name).cloned() else { return };
        let is_matched = self.state.pattern().is_some_and(|pattern| pattern.matches(name));
        self.emit(Event::Unlinked { stream, is_matched });
    }

    /// Changes settings. Cursors and attempts stay, and running leases go on as they began.
    ///
    /// # Errors
    /// [`SubscriptionError::Invalid`].
    pub fn update(&mut self, patch: &Patch) -> Result<(), SubscriptionError> {
        let before = self.state.config.clone();
        let config = patch.apply(&before)?;
        for own in config.own_streams() {
            if self.state.is_explicit(own) {
                return Err(links_own_stream());
            }
            let has_work = self.tails.get(own).is_some_and(|tail| self.state.has_work(own, tail));
            if has_work || self.state.stalls.streams.contains(own) {
                return Err(invalid(format!("{own} has work of this subscription: use another dead-letter stream")));
            }
        }
        let mut state = self.state.clone();
        if config.leases != before.leases || config.lease_ttl_ms != before.lease_ttl_ms {
            state.leases.change_all(|lease| lease.wake.ttl_ms = lease.wake.ttl_ms.or(Some(before.lease_ttl_ms)));
            if let Some(wake) = state.wake.as_mut().filter(|wake| !wake.snapshot.is_empty()) {
                wake.ttl_ms.get_or_insert(before.lease_ttl_ms);
            }
        }
        if config.leases != before.leases {
            state.stalls.wakes = 0;
            state.stalls.retry_at = 0;
        }
        if let Some(pending_only) = patch.pending_only() {
            state.short_list = pending_only.then_some(SHORT_LIST_MAX);
        }
        if patch.clears_missed() {
            state.missed.clear();
        }
        if config.dead_letter.is_none() {
            state.missed.drop_letters(u64::MAX);
        }
        let has_new_receiver = config.kind != before.kind || config.authorization != before.authorization;
        state.config = Arc::new(config);
        if state != self.state {
            self.state = state;
            self.state.index_stalls();
            self.emit_state(Erased::default());
        }
        if has_new_receiver {
            self.emit(Event::Retried);
        }
        Ok(())
    }
}
