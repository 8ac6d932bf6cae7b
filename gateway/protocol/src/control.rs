//! The routes under `__ds`, where subscriptions are managed and workers report.

use std::borrow::Cow;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Response};
use serde::Serialize;
use ursula_common::name::RESERVED_SEGMENT;
use ursula_common::{BucketName, Millis};
use ursula_subscriptions::{SubscriptionError, SubscriptionId, View};

use crate::headers::{self, CACHE_CONTROL, CONTENT_TYPE};
use crate::path::decode;
use crate::refuse::{self, ErrorCode};
use crate::{ProtocolError, access, create, query, respond, status};

/// Subscriptions in one page of a list.
pub const SUBSCRIPTIONS_LISTED_MAX: usize = 100;
const JWK_SET: HeaderValue = HeaderValue::from_static("application/jwk-set+json");
const FIVE_MINUTES: HeaderValue = HeaderValue::from_static("public, max-age=300");

/// What a path under `__ds` names. Names are decoded and not checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControlRoute {
    /// The keys of webhooks.
    Jwks,
    /// All subscriptions.
    Subscriptions,
    /// One subscription.
    Subscription(String),
    /// Its links.
    Streams(String),
    /// One of its links.
    Stream(String, String),
    /// What a worker or a receiver does.
    Action(String, WorkerAction),
}

/// What a worker or a receiver does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkerAction {
    /// The receiver of a webhook reports.
    Callback,
    /// A worker wants the lease.
    Claim,
    /// A worker reports.
    Ack,
    /// A worker gives the lease back.
    Release,
}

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
    /// Describe a subscription, perhaps with only the streams that have work.
    Describe(SubscriptionId, bool),
    /// Delete a subscription.
    Delete(SubscriptionId),
    /// Link the streams in the body.
    Link(SubscriptionId),
    /// Remove a link.
    Unlink(SubscriptionId, String),
    /// What a worker or a receiver does; the body has the details.
    Work(SubscriptionId, WorkerAction),
}

impl ControlRoute {
    /// Parses the part of a path after the bucket; `None` if it names a stream, its state, folds or deletions.
    pub(crate) fn parse(path: &str) -> Result<Option<ControlRoute>, ProtocolError> {
        let (first, rest) = path.split_once('/').unwrap_or((path, ""));
        if !first.starts_with(['_', '%']) || decode(first)? != RESERVED_SEGMENT {
            return Ok(None);
        }
        let (kind, rest) = rest.split_once('/').map_or((rest, None), |(kind, rest)| (kind, Some(rest)));
        let owned = |text: &str| decode(text).map(Cow::into_owned);
        let route = match (&*decode(kind)?, rest) {
            ("jwks.json", None) => ControlRoute::Jwks,
            ("subscriptions", None) => ControlRoute::Subscriptions,
            ("subscriptions", Some(rest)) => {
                let (id, rest) = rest.split_once('/').map_or((rest, None), |(id, rest)| (id, Some(rest)));
                let id = owned(id)?;
                match rest.map(|rest| rest.split_once('/').map_or((rest, None), |(what, rest)| (what, Some(rest)))) {
                    None => ControlRoute::Subscription(id),
                    Some(("streams", None)) => ControlRoute::Streams(id),
                    Some(("streams", Some(stream))) => ControlRoute::Stream(id, owned(stream)?),
                    Some(("callback", None)) => ControlRoute::Action(id, WorkerAction::Callback),
                    Some(("claim", None)) => ControlRoute::Action(id, WorkerAction::Claim),
                    Some(("ack", None)) => ControlRoute::Action(id, WorkerAction::Ack),
                    Some(("release", None)) => ControlRoute::Action(id, WorkerAction::Release),
                    Some(_) => return Err(ProtocolError::NotFound),
                }
            }
            // The names of folds and streams that follow are parsed like those of other paths.
            ("folds" | "deleted" | "undelete" | "erasures", _) | ("state" | "preview" | "attributes", Some(_)) => {
                return Ok(None);
            }
            _ => return Err(ProtocolError::NotFound),
        };
        Ok(Some(route))
    }

    /// The supported methods.
    pub(crate) fn allow(&self) -> &'static str {
        match self {
            ControlRoute::Jwks | ControlRoute::Subscriptions => "GET, HEAD, OPTIONS",
            ControlRoute::Subscription(_) => "GET, HEAD, PUT, DELETE, OPTIONS",
            ControlRoute::Streams(_) | ControlRoute::Action(..) => "POST, OPTIONS",
            ControlRoute::Stream(..) => "DELETE, OPTIONS",
        }
    }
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
                let limit = query::text(text, "limit")?;
                let limit = limit.map(|limit| headers::digits(&limit).filter(|limit| *limit > 0));
                let problem = "must be a number, at least 1";
                let limit = match limit {
                    None => SUBSCRIPTIONS_LISTED_MAX,
                    Some(None) => return Err(ProtocolError::InvalidQuery { name: "limit", problem }),
                    Some(Some(limit)) => usize::try_from(limit).unwrap_or(usize::MAX).min(SUBSCRIPTIONS_LISTED_MAX),
                };
                ControlAction::List(query::text(text, "after")?.filter(|after| !after.is_empty()), limit)
            }
            ControlRoute::Subscription(name) if is_read => {
                let pending_only = match query::text(text, "pending_only")?.as_deref() {
                    None | Some("false") => false,
                    Some("true") => true,
                    Some(_) => {
                        return Err(ProtocolError::InvalidQuery {
                            name: "pending_only",
                            problem: "must be true or false",
                        });
                    }
                };
                ControlAction::Describe(id(name)?, pending_only)
            }
            ControlRoute::Subscription(name) if *method == Method::PUT => ControlAction::Create(id(name)?),
            ControlRoute::Subscription(name) if *method == Method::DELETE => ControlAction::Delete(id(name)?),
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
        matches!(self.action, ControlAction::Create(_) | ControlAction::Link(_) | ControlAction::Work(..))
    }

    /// Whether the client needs an access token. Workers and receivers have a token of the subscription, and the keys are public.
    pub fn needs_access(&self) -> bool {
        match self.action {
            ControlAction::Jwks => false,
            ControlAction::Work(_, WorkerAction::Callback | WorkerAction::Ack | WorkerAction::Release) => false,
            ControlAction::Work(_, WorkerAction::Claim) => true,
            ControlAction::List(..)
            | ControlAction::Create(_)
            | ControlAction::Describe(..)
            | ControlAction::Delete(_)
            | ControlAction::Link(_)
            | ControlAction::Unlink(..) => true,
        }
    }
}

/// A page of subscriptions.
#[derive(Serialize)]
struct Listed<'a> {
    subscriptions: &'a [View],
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
struct Refused<'a> {
    error: Detail<'a>,
}

#[derive(Serialize)]
struct Detail<'a> {
    code: &'a str,
    message: &'a str,
    retry: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    current_holder: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    generation: Option<u64>,
}

/// A subscription; `new` if the request created it.
pub fn subscription(view: &View, new: bool) -> Response<Bytes> {
    respond::json(status::created(new), view)
}

/// A page of subscriptions. `next` is the last id, if there are more.
pub fn subscriptions(views: &[View], next: Option<&str>) -> Response<Bytes> {
    respond::json(status::OK, &Listed { subscriptions: views, next })
}

/// The claim of a worker.
pub fn claimed(claimed: &ursula_subscriptions::Claimed) -> Response<Bytes> {
    respond::json(status::OK, claimed)
}

/// An acknowledgement was accepted.
pub fn acked(next_wake: bool) -> Response<Bytes> {
    respond::json(status::OK, &Acked { ok: true, next_wake })
}

/// The public keys of webhooks.
pub fn jwks(keys: Bytes) -> Response<Bytes> {
    let mut response = respond::response(status::OK, keys);
    response.headers_mut().insert(CONTENT_TYPE, JWK_SET);
    response.headers_mut().insert(CACHE_CONTROL, FIVE_MINUTES);
    response
}

/// The time when a subscription was created.
pub fn created_at(at: u64) -> String {
    create::date(Millis(at))
}

/// The response for a refused request on a subscription.
pub fn refused(refusal: &SubscriptionError) -> Response<Bytes> {
    let (current_holder, generation) = match refusal {
        // These have a challenge.
        SubscriptionError::TokenInvalid => return refuse::rejection(&ProtocolError::Subscription(refusal.clone())),
        SubscriptionError::Unreadable => return refuse::rejection(&ProtocolError::Forbidden { permission: "read" }),
        SubscriptionError::AlreadyClaimed { holder, generation } => (Some(&**holder), Some(*generation)),
        _ => (None, None),
    };
    let (code, text) = (refusal.code(), refusal.to_string());
    let error = Detail { code, message: &text, retry: "no", current_holder, generation };
    let mut response = respond::json(status::refused(refusal), &Refused { error });
    response.extensions_mut().insert(ErrorCode(code));
    response
}

#[cfg(test)]
mod tests;
