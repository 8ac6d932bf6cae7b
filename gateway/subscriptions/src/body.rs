//! Bodies of requests and responses.

use std::num::NonZeroUsize;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::config::{self, DeadLetterConfig, Kind, Leases};
use crate::error::invalid;
use crate::state::{State, Status};
use crate::{SubscriptionError, SubscriptionId, list};

const WORKER_BYTES_MAX: usize = 256;

/// Parses a JSON body.
pub(crate) fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, SubscriptionError> {
    // The library would also take a list of the values.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(invalid("the body must be a JSON object"));
    }
    serde_json::from_slice(body).map_err(|error| invalid(format!("the body is not what this request needs: {error}")))
}

/// Streams to link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddBody(pub Vec<Arc<str>>);

#[derive(Deserialize)]
struct RawAdd {
    #[serde(deserialize_with = "list::items")]
    streams: Vec<String>,
}

impl AddBody {
    /// Parses the body of a request.
    ///
    /// # Errors
    /// [`SubscriptionError::Invalid`].
    pub fn parse(body: &[u8]) -> Result<AddBody, SubscriptionError> {
        parse::<RawAdd>(body).and_then(|raw| config::paths(&raw.streams)).map(AddBody)
    }
}

/// A claim.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct ClaimBody {
    /// The name of the worker.
    pub worker: Arc<str>,
    /// Whether the answer has the short list: only streams with work.
    #[serde(default)]
    pub pending_only: bool,
    /// How many streams it takes, if each has a lease of its own; one by default.
    pub max_streams: Option<NonZeroUsize>,
}

impl ClaimBody {
    /// Parses the body of a request.
    ///
    /// # Errors
    /// [`SubscriptionError::Invalid`].
    pub fn parse(body: &[u8]) -> Result<ClaimBody, SubscriptionError> {
        let claim: ClaimBody = parse(body)?;
        match (1..=WORKER_BYTES_MAX).contains(&claim.worker.len()) {
            true => Ok(claim),
            false => Err(invalid(format!("worker must have 1 to {WORKER_BYTES_MAX} bytes"))),
        }
    }
}

/// An acknowledgement of a worker, or the callback of a receiver.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct AckBody {
    /// The wake that the worker works on.
    pub wake_id: String,
    /// Its generation.
    pub generation: u64,
    /// How far streams were processed.
    #[serde(default, deserialize_with = "list::items")]
    pub acks: Vec<Ack>,
    /// Whether the worker is finished.
    #[serde(default)]
    pub done: bool,
}

/// How far a stream was processed.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Ack {
    /// The stream.
    #[serde(alias = "path")]
    pub stream: String,
    /// The offset after the last processed byte.
    pub offset: String,
}

impl AckBody {
    /// Parses the body of a request.
    ///
    /// # Errors
    /// [`SubscriptionError::Invalid`].
    pub fn parse(body: &[u8]) -> Result<AckBody, SubscriptionError> {
        parse(body)
    }
}

/// The end of a lease.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct ReleaseBody {
    /// The wake that the worker gives back.
    pub wake_id: String,
    /// Its generation.
    pub generation: u64,
    /// The worker was stopped, and the message has not failed. Only the lease of a single stream takes notice.
    #[serde(default)]
    pub stopped: bool,
}

impl ReleaseBody {
    /// Parses the body of a request.
    ///
    /// # Errors
    /// [`SubscriptionError::Invalid`].
    pub fn parse(body: &[u8]) -> Result<ReleaseBody, SubscriptionError> {
        parse(body)
    }
}

/// A linked stream in a claim or a webhook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Link {
    /// Its name.
    pub path: Arc<str>,
    /// `explicit` or `glob`.
    pub link_type: &'static str,
    /// Where processing goes on.
    pub acked_offset: String,
    /// Its end.
    pub tail_offset: String,
    /// Whether there is something between the two.
    pub has_pending: bool,
}

/// The answer to a claim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Claimed {
    /// The wake.
    pub wake_id: String,
    /// Its generation.
    pub generation: u64,
    /// For acknowledgements and the release.
    pub token: String,
    /// All linked streams, or the short list.
    pub streams: Vec<Link>,
    /// The length of the lease.
    pub lease_ttl_ms: u64,
    /// When the wake began, as in its event. Generations begin again in a subscription that is created again.
    pub ts: u64,
    /// What the lease is for.
    #[serde(skip_serializing_if = "Leases::is_default")]
    pub leases: Leases,
    /// The leases of further streams. Workers that ask for one stream get the form of the protocol.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub further: Vec<Claimed>,
}

/// The event in a wake stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct WakeEvent {
    /// `wake`.
    #[serde(rename = "type")]
    pub kind: &'static str,
    /// The subscription.
    pub subscription_id: Arc<str>,
    /// The stream that caused the wake.
    pub stream: Arc<str>,
    /// The generation of the wake.
    pub generation: u64,
    /// When the wake began, in milliseconds since 1970.
    pub ts: u64,
}

/// A message in a dead-letter stream.
#[derive(Debug, Serialize)]
pub struct DeadLetterEvent<'a> {
    /// The subscription.
    pub subscription_id: &'a str,
    /// The stream that has the message.
    pub stream: &'a str,
    /// The offset before the message.
    pub offset: String,
    /// The offset after it.
    pub next: String,
    /// How often it was handed out.
    pub attempts: u32,
    /// The type of its stream.
    pub content_type: String,
    /// The message of a JSON stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<&'a RawValue>,
    /// The record of any other stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base64: Option<String>,
}

impl<'a> DeadLetterEvent<'a> {
    /// Adds the stored bytes of the message, which for JSON end with a comma.
    #[must_use]
    pub fn with_content(mut self, stored: &'a [u8], is_json: bool) -> DeadLetterEvent<'a> {
        let message = stored.strip_suffix(b",").filter(|_| is_json);
        self.data = message.and_then(|message| serde_json::from_slice(message).ok());
        self.base64 = self.data.is_none().then(|| BASE64.encode(stored));
        self
    }
}

/// How receivers check that a webhook is genuine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Signing {
    /// `ed25519`.
    pub alg: &'static str,
    /// The key that signs at present.
    pub kid: String,
    /// Where the public keys are.
    pub jwks_url: String,
}

/// A subscription as responses show it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct View {
    id: String,
    subscription_id: String,
    #[serde(rename = "type")]
    kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pattern: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    streams: Option<Vec<LinkView>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    webhook: Option<WebhookView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wake_stream: Option<Arc<str>>,
    lease_ttl_ms: u64,
    #[serde(skip_serializing_if = "Leases::is_default")]
    leases: Leases,
    /// The number of streams with a wake of their own.
    #[serde(skip_serializing_if = "Option::is_none")]
    leased_streams: Option<usize>,
    created_at: String,
    status: Status,
    /// Why the status is `failed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<String>,
    wakes_without_progress: u32,
    /// Whether webhooks have the short list.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pending_only: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_letter: Option<DeadLetterConfig>,
    generation: u64,
    /// The worker that has the lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<Arc<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct LinkView {
    path: Arc<str>,
    link_type: &'static str,
    acked_offset: String,
    /// The worker that has the lease of this stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<Arc<str>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct WebhookView {
    url: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    signing: Option<Signing>,
}

impl View {
    /// Whether workers claim the subscription. Otherwise it has the URL of a receiver.
    pub fn has_workers(&self) -> bool {
        self.webhook.is_none()
    }

    /// Describes a subscription. `created_at` is a date of RFC 3339. A list of subscriptions has no `links`.
    pub fn new(
        id: &SubscriptionId,
        state: &State,
        links: Option<Vec<Link>>,
        signing: Option<Signing>,
        created_at: String,
    ) -> View {
        let leased = state.leased_streams();
        let link = |Link { path, link_type, acked_offset, .. }: Link| {
            let holder = leased.get(&path).and_then(|wake| wake.holder.clone());
            LinkView { path, link_type, acked_offset, holder }
        };
        let (kind, webhook, wake_stream) = match &state.config.kind {
            Kind::Webhook(url) => ("webhook", Some(WebhookView { url: url.clone(), signing }), None),
            Kind::PullWake(stream) => ("pull-wake", None, Some(stream.clone())),
        };
        View {
            id: id.to_string(),
            subscription_id: id.to_string(),
            kind,
            pattern: state.config.pattern.clone(),
            streams: links.map(|links| links.into_iter().map(link).collect()),
            webhook,
            wake_stream,
            lease_ttl_ms: state.config.lease_ttl_ms,
            leases: state.config.leases,
            leased_streams: state.has_stream_leases().then_some(leased.len()),
            created_at,
            status: state.status(),
            failure: state.failure_reason(),
            wakes_without_progress: state.stalls.count(),
            pending_only: state.short_list.is_some(),
            dead_letter: state.config.dead_letter.clone(),
            generation: state.generation,
            holder: state.wake.as_ref().and_then(|wake| wake.holder.clone()),
            description: state.config.description.clone(),
        }
    }
}
