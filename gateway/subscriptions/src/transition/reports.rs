//! What the holders of leases report: progress, signs of life, failures and the end of their work.

use std::collections::BTreeMap;
use std::sync::Arc;

use ursula_common::{ClientOffset, Offset};

use super::{Ending, Transition};
use crate::body::{Ack, AckBody, ReleaseBody, RenewBody, Renewal, Renewed};
use crate::cursors::{Cursor, CursorMap};
use crate::error::{SubscriptionError, invalid};
use crate::event::Event;
use crate::wake::Wake;

const OF_EARLIER_STREAM: &str = "it belongs to an earlier stream of this name";

impl Transition<'_> {
    /// Notes how far streams were processed, and renews or ends the lease. Returns whether another wake began.
    ///
    /// # Errors
    /// [`SubscriptionError::TokenInvalid`], [`SubscriptionError::Fenced`] or [`SubscriptionError::InvalidOffset`]; then
    /// nothing has changed.
    pub fn ack(&mut self, token: Option<&str>, body: &AckBody) -> Result<bool, SubscriptionError> {
        self.check_fence(token, &body.wake_id, body.generation)?;
        self.accept(body.generation, &body.acks)?;
        if !body.done {
            return Ok(false);
        }
        self.end(body.generation, Ending::Done);
        Ok(self.wake())
    }

    /// Renews or ends several leases.
    pub fn renew(&mut self, body: &RenewBody) -> Renewed {
        let leases = body.leases.iter().map(|lease| self.renew_one(lease).map(|()| lease.token.clone())).collect();
        let has_ended = body.leases.iter().any(|lease| lease.done);
        Renewed { leases, next_wake: has_ended && self.wake() }
    }

    /// Ends the lease without progress.
    ///
    /// # Errors
    /// [`SubscriptionError::TokenInvalid`] or [`SubscriptionError::Fenced`].
    pub fn release(&mut self, token: Option<&str>, body: &ReleaseBody) -> Result<(), SubscriptionError> {
        self.check_fence(token, &body.wake_id, body.generation)?;
        self.end(body.generation, if body.stopped { Ending::Blameless } else { Ending::Abandoned });
        self.wake();
        Ok(())
    }

    /// Ends the lease of a worker whose access has ended. That is no attempt on a message.
    pub fn withdraw(&mut self, token: Option<&str>) {
        let generation = token.and_then(|token| self.state.secret.verify(token)).map(|(generation, _)| generation);
        if let Some(generation) = generation.filter(|generation| self.state.wake_of(*generation).is_some()) {
            self.emit_for(generation, Event::Ended);
            self.wake();
        }
    }

    fn renew_one(&mut self, lease: &Renewal) -> Result<(), SubscriptionError> {
        let generation = lease.generation;
        let wake = self.check_fence(Some(&lease.token), &lease.wake_id, generation)?;
        let mut failed = BTreeMap::new();
        for failure in &lease.failed {
            let name = failure.stream.trim_matches('/');
            if !wake.snapshot.contains_key(name) && !wake.has_erased {
                return Err(invalid("failed has a stream that this lease has not handed out"));
            }
            failed.insert(name, failure);
        }
        self.accept(generation, &lease.acks)?;
        if lease.done {
            let ending = if lease.stopped || !failed.is_empty() { Ending::Blameless } else { Ending::Done };
            for (name, failure) in failed {
                self.count_failure(generation, name, failure);
            }
            self.end(generation, ending);
        }
        Ok(())
    }

    /// Moves the cursors and renews the lease, unless an offset is invalid.
    fn accept(&mut self, generation: u64, acks: &[Ack]) -> Result<(), SubscriptionError> {
        let mut cursors = CursorMap::new();
        for ack in acks {
            if let Some((name, cursor)) = self.check_ack(generation, ack)?
                && cursors.get(&name).is_none_or(|known| known.offset() < cursor.offset())
            {
                cursors.insert(name, cursor);
            }

            let wake = self.state.wake_of(generation);
            let handed_out = wake.and_then(|wake| wake.snapshot.get_key_value(ack.stream.trim_matches('/')));
            if let Some((name, end)) = handed_out
                && self.tails.gone().contains(name)
                && ack.offset.parse().is_ok_and(|acked: ClientOffset| acked.at >= end.offset())
            {
                cursors.extend(self.handled_before_end(name));
            }
        }
        self.emit_for(generation, Event::Acked { cursors, until: Some(self.lease_end(generation)), note: None });
        Ok(())
    }

    /// The wake of a holder whose lease lasts.
    fn check_fence(&self, token: Option<&str>, wake_id: &str, generation: u64) -> Result<&Wake, SubscriptionError> {
        let (genuine, _) =
            token.and_then(|token| self.state.secret.verify(token)).ok_or(SubscriptionError::TokenInvalid)?;
        let wake = self.state.wake_of(generation).filter(|wake| wake.id == wake_id && generation == genuine);
        wake.filter(|_| !self.is_expired(generation)).ok_or(SubscriptionError::Fenced)
    }

    /// The new cursor; `None` if it does not move, or if the stream was deleted meanwhile or may have been.
    fn check_ack(&self, generation: u64, ack: &Ack) -> Result<Option<(Arc<str>, Cursor)>, SubscriptionError> {
        let wake = self.state.wake_of(generation).ok_or(SubscriptionError::Fenced)?;
        let name = ack.stream.trim_matches('/');
        let refuse = |problem| Err(SubscriptionError::InvalidOffset { stream: name.to_owned(), problem });
        if self.state.leases.has_generation(generation) && *wake.stream != *name {
            return refuse("the lease is for another stream");
        }
        let Some((name, tail)) = self.tails.stream(name) else {
            let is_linked = self.state.linked().contains(name);
            return if is_linked { Ok(None) } else { refuse("the subscription does not have this stream") };
        };

        let resolve = |at: Offset| if at == Offset::ZERO { at } else { at.resolve(tail.tail, &tail.former) };
        let offset = ack.offset.parse::<ClientOffset>();
        if offset.is_ok_and(|offset| !tail.lineage.accepts(offset)) {
            return refuse(OF_EARLIER_STREAM);
        }
        let offset = offset.map(|offset| resolve(offset.at));
        let is_of_earlier = |at: Offset| wake.has_earlier(name, tail) || at.number() != tail.tail.number();

        // A stream with an unknown position was not handed out. An earlier stream of its name may have been.
        let Some(position) = self.state.position(name, tail).known() else {
            let is_stale = offset.is_ok_and(|at| at != Offset::ZERO && is_of_earlier(at));
            return if is_stale { refuse(OF_EARLIER_STREAM) } else { Ok(None) };
        };

        // The worker may have read an earlier fork or an erased stream of this name. The next wake hands this one out.
        let is_handed_out = wake.snapshot.is_empty() || wake.snapshot.contains_key(name);
        let is_uncertain = (tail.is_fork || wake.has_erased) && !is_handed_out && position == tail.start;
        match offset {
            Err(_) => refuse("use the Stream-Next-Offset after the last message that was processed"),
            Ok(Offset::ZERO) if position == tail.start => Ok(None),
            Ok(at)
                if at.first() != tail.tail.first() && tail.former.iter().any(|old| old.tail.first() == at.first()) =>
            {
                refuse("it belongs to messages that a restore lost")
            }
            Ok(at) if is_of_earlier(at) => refuse(OF_EARLIER_STREAM),
            // A low watermark passes a stream whose work was trimmed, also while a worker processes it.
            Ok(at) if at < position && at <= tail.earliest && self.state.cursor(name, tail).is_none() => Ok(None),
            Ok(at) if at < position => refuse("a later offset was acknowledged before"),
            Ok(at) if at > tail.tail => refuse("it is after the end of the stream"),
            Ok(at) if at == position || is_uncertain => Ok(None),
            Ok(at) => Ok(Some((name.clone(), tail.cursor(at)))),
        }
    }
}
