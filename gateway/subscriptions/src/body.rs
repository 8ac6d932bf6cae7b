//! Bodies of requests and responses.

use std::num::NonZeroUsize;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use ursula_common::{Check, ClientOffset, Offset};

use crate::config::{self, Leases};
use crate::error::{SubscriptionError, invalid};
use crate::input::{self, parse};
use crate::limits::RENEWALS_MAX;
use crate::missed::{MissedWork, Removal};

const WORKER_BYTES_MAX: usize = 256;
/// The longest pause that a worker can ask for: a day.
const RETRY_AFTER_MS_MAX: u64 = 86_400_000;

/// Streams to link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddBody(pub Vec<Arc<str>>);

#[derive(Deserialize)]
struct RawAdd {
    #[serde(deserialize_with = "input::items")]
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
    #[serde(default, deserialize_with = "input::items")]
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
    /// The worker was stopped, and the message has not failed.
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

/// The reports of a worker on any number of its leases.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RenewBody {
    /// Each is accepted or refused by itself.
    #[serde(deserialize_with = "input::items")]
    pub leases: Vec<Renewal>,
}

/// The report on one lease.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Renewal {
    /// The token of its claim.
    pub token: String,
    /// Its wake.
    pub wake_id: String,
    /// Its generation.
    pub generation: u64,
    /// How far streams were processed.
    #[serde(default, deserialize_with = "input::items")]
    pub acks: Vec<Ack>,
    /// Whether the lease ends.
    #[serde(default)]
    pub done: bool,
    /// The worker was stopped, so an unfinished stream has not failed.
    #[serde(default)]
    pub stopped: bool,
    /// The streams whose next messages have failed.
    #[serde(default, deserialize_with = "input::items")]
    pub failed: Vec<Failure>,
}

/// A failed attempt on the next message of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Failure {
    /// The stream.
    pub stream: String,
    /// The pause before the next attempt, instead of the usual one.
    pub retry_after_ms: Option<u64>,
    /// Why it has failed, for people.
    pub reason: Option<String>,
}

impl RenewBody {
    /// Parses the body of a request.
    ///
    /// # Errors
    /// [`SubscriptionError::Invalid`].
    pub fn parse(body: &[u8]) -> Result<RenewBody, SubscriptionError> {
        let body: RenewBody = parse(body)?;
        if body.leases.len() > RENEWALS_MAX {
            return Err(invalid(format!("a request can renew at most {RENEWALS_MAX} leases")));
        }
        for lease in &body.leases {
            if !lease.done && (lease.stopped || !lease.failed.is_empty()) {
                return Err(invalid("failed and stopped end a lease, so they need done"));
            }
            if lease.failed.iter().any(|failure| failure.retry_after_ms > Some(RETRY_AFTER_MS_MAX)) {
                return Err(invalid(format!("retry_after_ms must be at most {RETRY_AFTER_MS_MAX}, which is a day")));
            }
        }
        Ok(body)
    }
}

/// The answer to a [`RenewBody`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Renewed {
    /// For each lease its token from now on, or why nothing of its report was accepted.
    pub leases: Vec<Result<String, SubscriptionError>>,
    /// Whether a lease has ended, and there is more to claim.
    pub next_wake: bool,
}

/// A request to replay dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplayBody {
    /// Where the replay ends in the dead-letter stream; by default at its present end.
    pub until: Option<ClientOffset>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawReplay {
    until: Option<String>,
}

impl ReplayBody {
    /// Parses the body of a request.
    ///
    /// # Errors
    /// [`SubscriptionError::Invalid`].
    pub fn parse(body: &[u8]) -> Result<ReplayBody, SubscriptionError> {
        let until = parse::<RawReplay>(body)?.until.map(|text| text.parse()).transpose();
        Ok(ReplayBody { until: until.map_err(|_| invalid("until must be an offset of the dead-letter stream"))? })
    }
}

/// The answer to a [`ReplayBody`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Replayed {
    /// The messages that workers will get again.
    pub replayed: usize,
    /// The dead letters whose messages were deleted, trimmed or unlinked.
    pub missing: usize,
    /// Whether another request is needed.
    pub more: bool,
    /// The `until` for that request.
    pub until: String,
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
    /// In a claim with the short list: the number of this attempt on the first message, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempt: Option<u32>,
    /// In a claim with the short list: the producer id for output. Its epoch is the generation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub producer_id: Option<String>,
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

/// The dead letter of missed work. It has no content, because that is gone.
#[derive(Debug, Serialize)]
pub struct MissedLetterEvent<'a> {
    subscription_id: &'a str,
    stream: &'a str,
    offset: String,
    next: String,
    attempts: u32,
    reason: &'static str,
    missed: Removal,
}

impl<'a> MissedLetterEvent<'a> {
    /// The letter of the subscription with this id.
    pub fn new(subscription_id: &'a str, work: &'a MissedWork) -> MissedLetterEvent<'a> {
        let reason = match work.reason {
            Removal::Expired => "the stream expired before its events were handled",
            Removal::Trimmed => "the retention removed events before they were handled",
        };

        let show = |at| ClientOffset { at: Offset(at), check: Check(work.check) }.to_string();

        MissedLetterEvent {
            subscription_id,
            stream: &work.stream,
            offset: show(work.from),
            next: show(work.until),
            attempts: 0,
            reason,
            missed: work.reason,
        }
    }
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
    /// Why its last attempt has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<&'a str>,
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
