//! The routes under `__ds`, where subscriptions are managed and workers report.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Response};
use serde::Serialize;
use ursula_common::BucketName;
use ursula_subscriptions::{Renewed, Replayed, SubscriptionId, View};

use crate::headers::{self, CACHE_CONTROL, CONTENT_TYPE};
use crate::{ControlRoute, ProtocolError, WorkerAction, access, query, response, status};

/// Subscriptions in one page of a list.
pub const SUBSCRIPTIONS_LISTED_MAX: usize = 100;
const JWK_SET: HeaderValue = HeaderValue::from_static("application/jwk-set+json");
const FIVE_MINUTES: HeaderValue = HeaderValue::from_static("public, max-age=300");

/// A request under `__ds`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControlParts {
    /// The bucket.
    pub bucket: BucketName,
    /// What the client wants.
    pub action: ControlAction,
    /// The token in the header. For workers and receivers it is not an access token.
    pub token: Option<String>,
}

/// What a client wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControlAction {
    /// Read the keys of webhooks.
    Jwks,
    /// List subscriptions after this id.
    List(Option<String>, usize),
    /// Create a subscription; the body has its configuration.
    Create(SubscriptionId),
    /// Change the settings in the body.
    Update(SubscriptionId),
    /// Hand dead letters to the workers again.
    Replay(SubscriptionId),
    /// Describe a subscription, perhaps with only the streams that have work, or with only one stream.
    Describe(SubscriptionId, bool, Option<String>),
    /// Delete a subscription.
    Delete(SubscriptionId),
    /// Link the streams in the body.
    Link(SubscriptionId),
    /// Remove a link.
    Unlink(SubscriptionId, String),
    /// What a worker or a receiver does; the body has the details.
    Work(SubscriptionId, WorkerAction),
}

impl ControlParts {
    pub(crate) fn parse(
        bucket: BucketName,
        route: ControlRoute,
        method: &Method,
        text: Option<&str>,
        headers: &HeaderMap,
    ) -> Result<ControlParts, ProtocolError> {
        let id = |text: String| SubscriptionId::parse(&text).map_err(ProtocolError::Subscription);
        let allow = route.allow();
        let is_read = matches!(*method, Method::GET | Method::HEAD);
        let action = match route {
            ControlRoute::Jwks if is_read => ControlAction::Jwks,
            ControlRoute::Subscriptions if is_read => {
                let limit = match query::text(text, "limit")?.map(|limit| headers::digits(&limit)) {
                    None => SUBSCRIPTIONS_LISTED_MAX,
                    Some(None | Some(0)) => return Err(query::invalid("limit", "must be a number, at least 1")),
                    Some(Some(limit)) => usize::try_from(limit).unwrap_or(usize::MAX).min(SUBSCRIPTIONS_LISTED_MAX),
                };
                ControlAction::List(query::text(text, "after")?.filter(|after| !after.is_empty()), limit)
            }
            ControlRoute::Subscription(name) if is_read => {
                let pending_only = query::boolean("pending_only", query::text(text, "pending_only")?)?;
                ControlAction::Describe(id(name)?, pending_only, query::text(text, "stream")?)
            }
            ControlRoute::Subscription(name) if *method == Method::PUT => ControlAction::Create(id(name)?),
            ControlRoute::Subscription(name) if *method == Method::DELETE => ControlAction::Delete(id(name)?),
            ControlRoute::Subscription(name) if *method == Method::PATCH => ControlAction::Update(id(name)?),
            ControlRoute::Replay(name) if *method == Method::POST => ControlAction::Replay(id(name)?),
            ControlRoute::Streams(name) if *method == Method::POST => ControlAction::Link(id(name)?),
            ControlRoute::Stream(name, stream) if *method == Method::DELETE => ControlAction::Unlink(id(name)?, stream),
            ControlRoute::Action(name, action) if *method == Method::POST => ControlAction::Work(id(name)?, action),
            _ => return Err(ProtocolError::Method { allow }),
        };
        let token = access::header_token(headers)?.map(str::to_owned);
        Ok(ControlParts { bucket, action, token })
    }

    /// Whether the request has a body that is read.
    pub fn takes_body(&self) -> bool {
        matches!(
            self.action,
            ControlAction::Create(_)
                | ControlAction::Update(_)
                | ControlAction::Replay(_)
                | ControlAction::Link(_)
                | ControlAction::Work(..)
        )
    }

    /// Whether it is the long poll of a worker.
    pub fn is_wait(&self) -> bool {
        matches!(self.action, ControlAction::Work(_, WorkerAction::Wait))
    }

    /// Whether the client needs an access token. Workers and receivers have a token of the subscription, and the keys are public.
    pub fn needs_access(&self) -> bool {
        match self.action {
            ControlAction::Jwks => false,
            ControlAction::Work(_, WorkerAction::Callback | WorkerAction::Ack | WorkerAction::Release) => false,
            ControlAction::Work(_, WorkerAction::Wait | WorkerAction::Claim | WorkerAction::Renew) => true,
            ControlAction::List(..)
            | ControlAction::Create(_)
            | ControlAction::Update(_)
            | ControlAction::Replay(_)
            | ControlAction::Describe(..)
            | ControlAction::Delete(_)
            | ControlAction::Link(_)
            | ControlAction::Unlink(..) => true,
        }
    }
}

/// A page of subscriptions.
#[derive(Serialize)]
struct Listed<'a, T> {
    subscriptions: &'a [T],
    /// Where the next page begins; absent at the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<&'a str>,
}

/// The answer to an acknowledgement.
#[derive(Serialize)]
struct Acked {
    ok: bool,
    next_wake: bool,
}

#[derive(Serialize)]
struct Waited {
    has_work: bool,
}

#[derive(Serialize)]
struct Renewals<'a> {
    leases: Vec<Renewal<'a>>,
    next_wake: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Renewal<'a> {
    Token(&'a str),
    Error { code: &'a str, message: String },
}

/// A subscription; `new` if the request created it.
pub fn subscription(view: &View, new: bool) -> Response<Bytes> {
    response::json(status::created(new), view)
}

/// A page of subscriptions. `next` is the last id, if there are more.
pub fn subscriptions(views: &[impl Serialize], next: Option<&str>) -> Response<Bytes> {
    response::json(status::OK, &Listed { subscriptions: views, next })
}

/// The claim of a worker.
pub fn claimed(claimed: &ursula_subscriptions::Claimed) -> Response<Bytes> {
    response::json(status::OK, claimed)
}

/// An acknowledgement was accepted.
pub fn acked(next_wake: bool) -> Response<Bytes> {
    response::json(status::OK, &Acked { ok: true, next_wake })
}

/// The wait of a worker has ended.
pub fn waited(has_work: bool) -> Response<Bytes> {
    response::json(status::OK, &Waited { has_work })
}

/// The result for each lease of a worker.
pub fn renewed(renewed: &Renewed) -> Response<Bytes> {
    let leases = renewed.leases.iter().map(|result| match result {
        Ok(token) => Renewal::Token(token),
        Err(refusal) => Renewal::Error { code: refusal.code(), message: refusal.to_string() },
    });
    response::json(status::OK, &Renewals { leases: leases.collect(), next_wake: renewed.next_wake })
}

/// A part of the dead letters was replayed.
pub fn replayed(replayed: &Replayed) -> Response<Bytes> {
    response::json(status::OK, replayed)
}

/// The public keys of webhooks.
pub fn jwks(keys: Bytes) -> Response<Bytes> {
    let mut response = response::new(status::OK, keys);
    response.headers_mut().insert(CONTENT_TYPE, JWK_SET);
    response.headers_mut().insert(CACHE_CONTROL, FIVE_MINUTES);
    response
}

#[cfg(test)]
mod tests;
