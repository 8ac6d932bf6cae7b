//! The paths under `__ds` for subscriptions.

use std::borrow::Cow;

use ursula_common::name::RESERVED_SEGMENT;

use crate::ProtocolError;
use crate::query::percent_decoded;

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
    /// The replay of its dead letters.
    Replay(String),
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
    /// A worker waits until it should claim.
    Wait,
    /// A worker reports on all its leases.
    Renew,
}

impl ControlRoute {
    /// Parses the part of a path after the bucket; `None` if it names a stream, its state, folds or deletions.
    pub(crate) fn parse(path: &str) -> Result<Option<ControlRoute>, ProtocolError> {
        let (first, rest) = path.split_once('/').unwrap_or((path, ""));
        if !first.starts_with(['_', '%']) || percent_decoded(first)? != RESERVED_SEGMENT {
            return Ok(None);
        }
        let (kind, rest) = rest.split_once('/').map_or((rest, None), |(kind, rest)| (kind, Some(rest)));
        let owned = |text: &str| percent_decoded(text).map(Cow::into_owned);
        let route = match (&*percent_decoded(kind)?, rest) {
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
                    Some(("wait", None)) => ControlRoute::Action(id, WorkerAction::Wait),
                    Some(("renew", None)) => ControlRoute::Action(id, WorkerAction::Renew),
                    Some(("replay", None)) => ControlRoute::Replay(id),
                    Some(_) => return Err(ProtocolError::NotFound),
                }
            }
            // The names of folds and streams that follow are parsed like those of other paths.
            ("folds" | "deleted" | "undelete" | "erasures", _)
            | ("state" | "preview" | "attributes" | "timers" | "otlp", Some(_))
            | ("append" | "retention", None) => {
                return Ok(None);
            }
            ("otlp", None) => return Err(ProtocolError::OtlpPath),
            _ => return Err(ProtocolError::NotFound),
        };
        Ok(Some(route))
    }

    /// The supported methods.
    pub(crate) fn allow(&self) -> &'static str {
        match self {
            ControlRoute::Jwks | ControlRoute::Subscriptions => "GET, HEAD, OPTIONS",
            ControlRoute::Subscription(_) => "GET, HEAD, PUT, PATCH, DELETE, OPTIONS",
            ControlRoute::Streams(_) | ControlRoute::Replay(_) | ControlRoute::Action(..) => "POST, OPTIONS",
            ControlRoute::Stream(..) => "DELETE, OPTIONS",
        }
    }
}
