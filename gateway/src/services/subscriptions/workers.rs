//! The requests of workers, and the callbacks of receivers.

use ursula_common::Error;
use ursula_subscriptions::{
    AckBody, ClaimAccess, ClaimBody, Claimed, ReleaseBody, RenewBody, Renewed, State, SubscriptionError,
};

use super::store::{Decided, Needs, SubscriptionKey};
use super::{MayRead, ReadAccess, RequestError, Subscriptions, check_readable};

impl Subscriptions {
    /// Returns when this worker should claim.
    pub(crate) async fn wait(&self, key: &SubscriptionKey, may_read: MayRead<'_>) -> Result<(), RequestError> {
        let check = |state: &State| {
            check_readable(may_read, &state.linked())?;
            state.check_kind(false)
        };

        // The answer has no names, and the claim after it is checked again.
        let recent = self.store.cached(key).filter(|known| known.is_probably_current());
        if recent.is_none_or(|known| check(&known.state).is_err()) {
            let known = self.store.load(key).await?.ok_or(SubscriptionError::NotFound)?;
            check(&known.state)?;
        }

        self.waiters.wait(&self.store, key).await
    }

    /// Gives the lease to a worker, for as long as its `access` lasts at most.
    pub(crate) async fn claim(
        &self,
        key: &SubscriptionKey,
        claim: &ClaimBody,
        access: Option<ClaimAccess>,
        may_read: MayRead<'_>,
    ) -> Result<Claimed, RequestError> {
        // The workers that lose the race need no streams.
        let check = |state: &State| {
            check_readable(may_read, &state.linked())?;
            state.check_unclaimed(&self.store.lease_ages(key, state))
        };
        let needs = match claim.pending_only {
            true => Needs::Positions(claim.max_streams.map_or(1, usize::from)),
            false => Needs::AllPositions,
        };
        let decided = self.store.decide(key, needs, check, |transition| transition.claim(claim.clone())).await?;
        let Decided { answer: mut claimed, known, .. } = decided;
        if let Some(access) = access_of_leases(access, may_read, &known.state) {
            claimed.token = known.state.token_for(claimed.generation, access);
            for further in &mut claimed.further {
                further.token = known.state.token_for(further.generation, access);
            }
        }
        Ok(claimed)
    }

    /// Renews or ends leases. They depend on the present `access` of their worker from now on, not on that of their claims.
    pub(crate) async fn renew(
        &self,
        key: &SubscriptionKey,
        body: &RenewBody,
        access: Option<ClaimAccess>,
        may_read: MayRead<'_>,
    ) -> Result<Renewed, RequestError> {
        let check = |state: &State| {
            check_readable(may_read, &state.linked())?;
            state.check_kind(false)
        };
        let is_sign_of_life = body.leases.iter().all(|lease| !lease.done && lease.acks.is_empty());
        let needs = if is_sign_of_life { Needs::Nothing } else { Needs::Tails };
        let decided = self.store.decide(key, needs, check, |transition| Ok(transition.renew(body))).await?;
        let Decided { answer: mut renewed, known, .. } = decided;
        if let Some(access) = access_of_leases(access, may_read, &known.state) {
            for (result, lease) in renewed.leases.iter_mut().zip(&body.leases) {
                if let Ok(token) = result {
                    *token = known.state.token_for(lease.generation, access);
                }
            }
        }
        Ok(renewed)
    }

    /// Checks the token of a worker or a receiver, and returns the access that it depends on. The refusal does not reveal whether
    /// the subscription exists.
    pub(crate) async fn authenticate(
        &self,
        key: &SubscriptionKey,
        token: &str,
    ) -> Result<Option<ClaimAccess>, RequestError> {
        if let Some(Ok(access)) = self.store.cached(key).map(|known| known.state.check_token(Some(token))) {
            return Ok(access);
        }
        match self.store.load(key).await {
            Ok(Some(known)) => Ok(known.state.check_token(Some(token))?),
            Ok(None) | Err(RequestError::Cluster(Error::BucketNotFound)) => Err(SubscriptionError::TokenInvalid.into()),
            Err(error) => Err(error),
        }
    }

    /// Ends the lease of a worker whose access has ended, so that the next one need not wait.
    pub(crate) async fn withdraw(&self, key: &SubscriptionKey, token: &str) -> Result<(), RequestError> {
        self.store.update(key, Needs::Tails, |transition| transition.withdraw(Some(token))).await.map(drop)
    }

    /// Returns whether another wake began. `is_callback` tells receivers of webhooks from workers.
    pub(crate) async fn ack(
        &self,
        key: &SubscriptionKey,
        is_callback: bool,
        token: Option<&str>,
        ack: &AckBody,
    ) -> Result<bool, RequestError> {
        let check = |state: &State| {
            state.check_kind(is_callback)?;
            state.check_token(token).map(drop)
        };
        // A sign of life alone needs no streams.
        let needs = if ack.done || !ack.acks.is_empty() { Needs::Tails } else { Needs::Nothing };
        Ok(self.store.decide(key, needs, check, |transition| transition.ack(token, ack)).await?.answer)
    }

    pub(crate) async fn release(
        &self,
        key: &SubscriptionKey,
        token: Option<&str>,
        release: &ReleaseBody,
    ) -> Result<(), RequestError> {
        let check = |state: &State| {
            state.check_kind(false)?;
            state.check_token(token).map(drop)
        };
        self.store.decide(key, Needs::Tails, check, |transition| transition.release(token, release)).await.map(drop)
    }
}

/// What the tokens of the leases of a worker depend on.
fn access_of_leases(access: Option<ClaimAccess>, may_read: MayRead<'_>, state: &State) -> Option<ClaimAccess> {
    access.map(|access| ClaimAccess { needs_public: may_read(&state.linked()) == ReadAccess::WhilePublic, ..access })
}
