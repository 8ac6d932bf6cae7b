//! Bodies of requests and responses.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::config::{self, Kind};
use crate::error::invalid;
use crate::state::{State, Status};
use crate::tails::Tails;
use crate::{SubscriptionError, SubscriptionId};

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
    #[serde(default)]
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
    /// All linked streams.
    pub streams: Vec<Link>,
    /// The length of the lease.
    pub lease_ttl_ms: u64,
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
    created_at: String,
    status: Status,
    /// Why the last delivery failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<String>,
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

    /// Describes a subscription. `created_at` is a date of RFC 3339. Without `tails` the streams are left out.
    pub fn new(
        id: &SubscriptionId,
        state: &State,
        tails: Option<&Tails>,
        signing: Option<Signing>,
        created_at: String,
    ) -> View {
        let link = |Link { path, link_type, acked_offset, .. }: Link| LinkView { path, link_type, acked_offset };
        let (kind, webhook, wake_stream) = match &state.config.kind {
            Kind::Webhook(url) => ("webhook", Some(WebhookView { url: url.clone(), signing }), None),
            Kind::PullWake(stream) => ("pull-wake", None, Some(stream.clone())),
        };
        View {
            id: id.to_string(),
            subscription_id: id.to_string(),
            kind,
            pattern: state.config.pattern.clone(),
            streams: tails.map(|tails| state.links(tails).into_iter().map(link).collect()),
            webhook,
            wake_stream,
            lease_ttl_ms: state.config.lease_ttl_ms,
            created_at,
            status: state.status(),
            failure: state.failure.as_ref().map(|failure| failure.reason.clone()),
            generation: state.generation,
            holder: state.wake.as_ref().and_then(|wake| wake.holder.clone()),
            description: state.config.description.clone(),
        }
    }
}
