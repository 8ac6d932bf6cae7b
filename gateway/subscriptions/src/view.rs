//! A subscription as responses show it.

use std::num::NonZeroUsize;
use std::sync::Arc;

use serde::Serialize;

use crate::backlog::Backlog;
use crate::body::Link;
use crate::config::{DeadLetterConfig, Kind, Leases, Start, SubscriptionId};
use crate::limits::Sizes;
use crate::missed::Removal;
use crate::state::{State, Status};
use crate::tails::Tails;

/// The streams in the description of a subscription.
#[derive(Debug)]
pub struct Listed {
    links: Vec<Link>,
    has_backlog: bool,
}

impl Listed {
    /// All streams that the subscription lists, or only those with work.
    pub fn new(state: &State, tails: &Tails, pending_only: bool) -> Listed {
        Listed { links: state.links(tails, pending_only), has_backlog: tails.has_backlog() }
    }

    /// Only one of them.
    pub fn only(name: &str, state: &State, tails: &Tails, pending_only: bool) -> Listed {
        Listed { links: Vec::from_iter(state.link_of(name, tails, pending_only)), has_backlog: tails.has_backlog() }
    }
}

/// The dead letters of a subscription that were not replayed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct DeadLetters {
    /// Their number.
    pub count: u64,
    /// Whether there may be more than were counted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
    /// The last one that was counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<LastDeadLetter>,
}

/// What a description has of one dead letter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LastDeadLetter {
    /// The stream of its message.
    pub stream: Arc<str>,
    /// Why its last attempt has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<Arc<str>>,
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
    #[serde(skip_serializing_if = "Start::is_default")]
    from: Start,
    /// Whether more streams may have work than are listed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_backlog: bool,
    /// Only a description has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backlog: Option<Backlog>,
    /// Whether the list leaves out the open streams without work.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    omits_idle: bool,
    /// The number of streams whose next message has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    retrying_streams: Option<NonZeroUsize>,
    /// Why the stream with the most attempts has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_reason: Option<Arc<str>>,
    /// The number of dead letters that wait to be handled again.
    #[serde(skip_serializing_if = "Option::is_none")]
    replaying: Option<NonZeroUsize>,
    /// Absent if they are not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letters: Option<DeadLetters>,
    #[serde(skip_serializing_if = "Option::is_none")]
    missed: Option<MissedView>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct MissedView {
    count: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    last: Option<LastMissed>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct LastMissed {
    stream: Arc<str>,
    reason: Removal,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct LinkView {
    path: Arc<str>,
    link_type: &'static str,
    acked_offset: String,
    /// The worker that has the lease of this stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<Arc<str>>,
    /// How often its next message has failed, and when the pause after that ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    attempts: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_at: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<Arc<str>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct WebhookView {
    url: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_authorization: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    signing: Option<Signing>,
}

impl View {
    /// Whether workers claim the subscription. Otherwise it has the URL of a receiver.
    pub fn has_workers(&self) -> bool {
        self.webhook.is_none()
    }

    /// Describes a subscription. `created_at` is a date of RFC 3339. A list of subscriptions has no streams.
    pub fn new(
        id: &SubscriptionId,
        state: &State,
        listed: Option<Listed>,
        signing: Option<Signing>,
        created_at: String,
        sizes: Sizes,
    ) -> View {
        let link = |Link { path, link_type, acked_offset, .. }: Link| {
            let holder = state.leases.wake_of_stream(&path).and_then(|wake| wake.holder.clone());
            let stalled = state.stalls.streams.get(&path).filter(|stalled| stalled.attempts > 0);
            let attempts = stalled.map(|stalled| stalled.attempts);
            let retry_at = stalled.map(|stalled| stalled.retry_at).filter(|at| *at > 0 && holder.is_none());
            let reason = stalled.and_then(|stalled| stalled.reason.clone());
            LinkView { path, link_type, acked_offset, holder, attempts, retry_at, reason }
        };
        let has_authorization = state.config.authorization.is_some();
        let webhook = match &state.config.kind {
            Kind::Webhook(url) => Some(WebhookView { url: url.clone(), has_authorization, signing }),
            Kind::PullWake(_) => None,
        };
        let failure = state.overflow(sizes).or_else(|| state.failure_reason());

        // The client may read only the streams that are linked now.
        let last = state.missed.last.as_ref().filter(|work| state.linked().contains(&work.stream));
        let last = last.map(|work| LastMissed { stream: work.stream.clone(), reason: work.reason });

        View {
            id: id.to_string(),
            subscription_id: id.to_string(),
            kind: state.config.kind.name(),
            pattern: state.config.pattern.clone(),
            has_backlog: listed.as_ref().is_some_and(|listed| listed.has_backlog),
            streams: listed.map(|listed| listed.links.into_iter().map(link).collect()),
            webhook,
            wake_stream: state.config.wake_stream_name().cloned(),
            lease_ttl_ms: state.config.lease_ttl_ms,
            leases: state.config.leases,
            leased_streams: state.has_stream_leases().then_some(state.leases.len()),
            created_at,
            status: if failure.is_some() { Status::Failed } else { Status::Active },
            failure,
            wakes_without_progress: state.stalls.count(),
            pending_only: state.short_list.is_some(),
            dead_letter: state.config.dead_letter.clone(),
            generation: state.generation,
            holder: state.wake.as_ref().and_then(|wake| wake.holder.clone()),
            description: state.config.description.clone(),
            from: state.config.from,
            omits_idle: state.omits_idle,
            retrying_streams: NonZeroUsize::new(state.stalls.attempted()),
            retry_reason: state.stalls.worst().and_then(|(_, stalled)| stalled.reason.clone()),
            replaying: NonZeroUsize::new(state.replay_count()),
            backlog: None,
            dead_letters: None,
            missed: state.has_missed_work().then_some(MissedView { count: state.missed.count, last }),
        }
    }
}
