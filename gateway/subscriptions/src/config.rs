//! The settings of a subscription.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use ursula_common::StreamName;

use crate::authorization::Authorization;
use crate::error::{SubscriptionError, invalid};
use crate::input::{self, List};
use crate::pattern::Pattern;
use crate::pauses::DEFAULT_ATTEMPTS;

/// The longest lease.
pub const MOST_LEASE_MS: u64 = 600_000;
const LEAST_LEASE_MS: u64 = 1000;
pub(crate) const DEFAULT_LEASE_MS: u64 = 30_000;
const ID_BYTES_MAX: usize = 256;
const DESCRIPTION_BYTES_MAX: usize = 4096;
const ATTEMPTS_MAX: u32 = 1000;

/// The id of a subscription, unique in its bucket: a valid segment of a stream name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriptionId(Arc<str>);

impl SubscriptionId {
    /// Parses an id, after percent-decoding.
    ///
    /// # Errors
    /// [`SubscriptionError::Invalid`].
    pub fn parse(text: &str) -> Result<SubscriptionId, SubscriptionError> {
        let is_valid = text.len() <= ID_BYTES_MAX && !text.contains('/') && StreamName::parse(text).is_ok();
        match is_valid {
            true => Ok(SubscriptionId(text.into())),
            false => Err(invalid(format!(
                "the id of a subscription is 1 to {ID_BYTES_MAX} bytes of UTF-8, without slashes and control characters"
            ))),
        }
    }

    /// The id as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl std::fmt::Display for SubscriptionId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// The configuration of a subscription. Equal requests give equal configurations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// How workers are woken.
    pub kind: Kind,
    /// What a webhook sends to its receiver in the header of this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authorization: Option<Authorization>,
    /// The pattern of the linked streams. Valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// The streams that the request named.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub streams: BTreeSet<Arc<str>>,
    /// How long a worker keeps its lease without a sign of life.
    pub lease_ttl_ms: u64,
    /// A text for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Where messages go that workers fail on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letter: Option<DeadLetterConfig>,
    /// Whether the client that asked for dead letters could not append to the linked streams. Their attributes then stay.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
    /// What a lease is for.
    #[serde(default, skip_serializing_if = "Leases::is_default")]
    pub leases: Leases,
    /// Where work began in the streams that existed at the creation.
    #[serde(default, skip_serializing_if = "Start::is_default")]
    pub from: Start,
    /// Whether webhooks begin with the short list. The state takes this over, because the server can switch to it.
    #[serde(skip)]
    pub pending_only: bool,
    /// Whether a request that finds the subscription leaves its pauses alone.
    #[serde(skip)]
    pub keep_pauses: bool,
    /// Whether the request leaves the start open. It then fits any start, but creates no subscription for streams with events.
    #[serde(skip)]
    pub asks_for_start: bool,
}

/// Where work begins in the streams that exist when a subscription is created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Start {
    /// At their ends, as in the protocol.
    #[default]
    Now,
    /// At their first own message.
    Start,
}

impl Start {
    pub(crate) fn is_default(&self) -> bool {
        *self == Start::default()
    }
}

/// The field `from` of a request.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum StartField {
    #[default]
    Now,
    Start,
    Ask,
}

impl StartField {
    /// `None` if the client has not chosen.
    pub(crate) fn chosen(self) -> Option<Start> {
        match self {
            StartField::Now => Some(Start::Now),
            StartField::Start => Some(Start::Start),
            StartField::Ask => None,
        }
    }
}

/// What a lease is for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Leases {
    /// All streams together, as in the protocol.
    #[default]
    Subscription,
    /// One stream, so that several workers can work at a time.
    Stream,
}

impl Leases {
    pub(crate) fn is_default(&self) -> bool {
        *self == Leases::default()
    }
}

/// Where messages go that workers fail on, and when.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeadLetterConfig {
    /// A JSON stream.
    pub stream: Arc<str>,
    /// The wakes without progress that a message gets.
    #[serde(default = "default_attempts")]
    pub max_attempts: u32,
}

fn default_attempts() -> u32 {
    DEFAULT_ATTEMPTS
}

impl DeadLetterConfig {
    fn checked(self, kind: &Kind) -> Result<DeadLetterConfig, SubscriptionError> {
        let stream = path("dead_letter.stream", &self.stream)?;
        if !(1..=ATTEMPTS_MAX).contains(&self.max_attempts) {
            return Err(invalid(format!("dead_letter.max_attempts must be from 1 to {ATTEMPTS_MAX}")));
        }
        if *kind == Kind::PullWake(stream.clone()) {
            return Err(invalid("dead_letter.stream must be another stream than wake_stream"));
        }
        Ok(DeadLetterConfig { stream, ..self })
    }
}

/// How workers are woken.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// With a request to this URL.
    Webhook(String),
    /// With an event in this stream.
    PullWake(Arc<str>),
}

impl Kind {
    /// The `type` in requests and responses.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Kind::Webhook(_) => "webhook",
            Kind::PullWake(_) => "pull-wake",
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateBody {
    #[serde(rename = "type")]
    kind: String,
    pattern: Option<String>,
    streams: Option<List<String>>,
    webhook: Option<WebhookBody>,
    wake_stream: Option<String>,
    lease_ttl_ms: Option<u64>,
    description: Option<String>,
    dead_letter: Option<DeadLetterConfig>,
    pending_only: Option<bool>,
    leases: Option<Leases>,
    from: Option<StartField>,
    keep_pauses: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WebhookBody {
    url: String,
    authorization: Option<Authorization>,
}

impl Config {
    /// Parses the body of a request that creates a subscription.
    ///
    /// # Errors
    /// [`SubscriptionError::Invalid`].
    pub fn parse(body: &[u8]) -> Result<Config, SubscriptionError> {
        let body: CreateBody = input::parse(body)?;
        let authorization = body.webhook.as_ref().and_then(|webhook| webhook.authorization.clone());
        let kind = match (&*body.kind, body.webhook, body.wake_stream) {
            ("webhook", Some(webhook), None) => Kind::Webhook(webhook.url),
            ("webhook", None, _) => return Err(invalid("a subscription of type webhook needs webhook.url")),
            ("webhook", ..) => return Err(invalid("wake_stream belongs to subscriptions of type pull-wake")),
            ("pull-wake", None, Some(stream)) => Kind::PullWake(path("wake_stream", &stream)?),
            ("pull-wake", _, None) => return Err(invalid("a subscription of type pull-wake needs wake_stream")),
            ("pull-wake", ..) => return Err(invalid("webhook belongs to subscriptions of type webhook")),
            _ => return Err(invalid("type must be webhook or pull-wake")),
        };
        if body.pattern.is_none() && body.streams.is_none() {
            return Err(invalid("a subscription needs pattern, streams, or both"));
        }
        let pattern = body.pattern.map(|text| Pattern::parse(&text).map_err(invalid)).transpose()?;
        let streams: BTreeSet<_> = paths(&body.streams.map(|list| list.0).unwrap_or_default())?.into_iter().collect();
        let start = body.from.unwrap_or_default().chosen();
        let config = Config {
            kind,
            authorization,
            pattern: pattern.map(|pattern| pattern.as_str().to_owned()),
            streams,
            lease_ttl_ms: body.lease_ttl_ms.unwrap_or(DEFAULT_LEASE_MS),
            description: body.description,
            dead_letter: body.dead_letter,
            read_only: false,
            leases: body.leases.unwrap_or_default(),
            from: start.unwrap_or(Start::Start),
            pending_only: body.pending_only.unwrap_or_default(),
            keep_pauses: body.keep_pauses.unwrap_or_default(),
            asks_for_start: start.is_none(),
        };
        config.checked()
    }

    /// Checks the settings that can change later.
    pub(crate) fn checked(mut self) -> Result<Config, SubscriptionError> {
        self.dead_letter = self.dead_letter.map(|dead| dead.checked(&self.kind)).transpose()?;
        if let Some(authorization) = &self.authorization {
            authorization.check()?;
        }
        if self.pending_only && matches!(self.kind, Kind::PullWake(_)) {
            return Err(invalid("pending_only belongs to webhooks: workers send it with each claim"));
        }
        if !(LEAST_LEASE_MS..=MOST_LEASE_MS).contains(&self.lease_ttl_ms) {
            return Err(invalid(format!("lease_ttl_ms must be from {LEAST_LEASE_MS} to {MOST_LEASE_MS}")));
        }
        if self.description.as_ref().is_some_and(|text| text.len() > DESCRIPTION_BYTES_MAX) {
            return Err(invalid(format!("description must have at most {DESCRIPTION_BYTES_MAX} bytes")));
        }
        if self.own_streams().any(|own| self.streams.contains(own)) {
            return Err(links_own_stream());
        }
        Ok(self)
    }

    /// Without the fields that only concern the request.
    pub(crate) fn stored(self) -> Config {
        Config { pending_only: false, keep_pauses: false, asks_for_start: false, ..self }
    }

    /// The stream that receives an event for each wake.
    pub fn wake_stream_name(&self) -> Option<&Arc<str>> {
        match &self.kind {
            Kind::Webhook(_) => None,
            Kind::PullWake(name) => Some(name),
        }
    }

    /// The streams that the subscription appends to. It never links them, and its creator needs the permission to append.
    pub fn own_streams(&self) -> impl Iterator<Item = &Arc<str>> {
        self.wake_stream_name().into_iter().chain(self.dead_letter.iter().map(|dead| &dead.stream))
    }
}

/// The refusal of a link that would make each wake cause the next one.
pub(crate) fn links_own_stream() -> SubscriptionError {
    invalid("a subscription cannot link its own wake_stream or dead_letter.stream: each wake would cause the next one")
}

/// Checks the path of a stream, which may have slashes at both ends.
pub(crate) fn path(field: &str, text: &str) -> Result<Arc<str>, SubscriptionError> {
    let text = text.trim_matches('/');
    StreamName::parse(text).map_err(|error| invalid(format!("{field} must have names of streams: {error}")))?;
    Ok(text.into())
}

pub(crate) fn paths(texts: &[String]) -> Result<Vec<Arc<str>>, SubscriptionError> {
    texts.iter().map(|text| path("streams", text)).collect()
}
