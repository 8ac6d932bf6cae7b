//! What the server says about a subscription.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Deserializer, Serialize};

use crate::Offset;

/// The settings and the state of a subscription.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct SubscriptionInfo {
    /// Its id.
    pub id: String,
    /// The pattern of its streams.
    pub pattern: Option<String>,
    /// The wake stream of a subscription with workers.
    pub wake_stream: Option<String>,
    /// The URL of a subscription with a webhook.
    #[serde(default, deserialize_with = "url")]
    pub webhook: Option<String>,
    /// What a lease is for.
    #[serde(default)]
    pub leases: Leases,
    /// How long a silent worker keeps a lease.
    #[serde(rename = "lease_ttl_ms", deserialize_with = "duration")]
    pub lease_ttl: Duration,
    /// Where events go that fail too often.
    pub dead_letter: Option<DeadLetter>,
    /// A text for people.
    pub description: Option<String>,
    /// Whether it includes what its streams held when it was created.
    #[serde(default, rename = "from", deserialize_with = "is_start")]
    pub from_start: bool,
    /// `active` or `failed`.
    pub status: String,
    /// Why the status is `failed`.
    pub failure: Option<String>,
    /// How often work has expired or was trimmed before it was handled. The status is `failed` until
    /// [`SubscriptionOptions::clear_missed`](crate::SubscriptionOptions::clear_missed).
    #[serde(default, deserialize_with = "count")]
    pub missed: u64,
    /// Linked streams. Those without work may be left out.
    #[serde(default)]
    pub streams: Vec<LinkedStream>,
    /// Whether more streams may have work than are listed.
    #[serde(default)]
    pub has_backlog: bool,
    /// The work that is not done. Only a description has it.
    pub backlog: Option<Backlog>,
    /// The number of streams whose next event has failed.
    #[serde(default)]
    pub retrying_streams: u64,
    /// The number of dead letters that wait to be handled again.
    #[serde(default)]
    pub replaying: u64,
    /// The reason of the stream with the most attempts.
    pub retry_reason: Option<String>,
    /// The dead letters that were not replayed. `None` if the gateway has not counted them.
    pub dead_letters: Option<DeadLetters>,
}

/// What a lease is for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Leases {
    /// All streams together, so one worker works at a time.
    #[default]
    Subscription,
    /// One stream, so workers share the streams.
    Stream,
}

/// Where events go that fail too often.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct DeadLetter {
    /// A JSON stream.
    pub stream: String,
    /// The attempts that an event gets.
    pub max_attempts: u32,
}

/// The dead letters of a subscription that were not replayed.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct DeadLetters {
    /// Their number.
    pub count: u64,
    /// Whether there may be more than were counted.
    #[serde(default)]
    pub is_partial: bool,
    /// The newest one.
    pub last: Option<LastDeadLetter>,
}

/// The streams of a subscription that have unhandled events, whether they wait, are leased or pause after a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Backlog {
    /// Their number.
    pub streams: u64,
    /// The age of the oldest unhandled event.
    pub age_seconds: u64,
    /// Whether only a sample of the streams was counted.
    #[serde(default)]
    pub is_estimate: bool,
}

/// The newest dead letter of a subscription.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct LastDeadLetter {
    /// The stream of its event.
    pub stream: String,
    /// Why its last attempt has failed.
    pub reason: Option<String>,
}

/// A stream of a subscription.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct LinkedStream {
    /// Its name.
    #[serde(rename = "path")]
    pub name: String,
    /// The position before its first event that is not done.
    pub acked_offset: Offset,
    /// The worker that has the lease of this single stream.
    pub holder: Option<String>,
    /// How often its next event has failed.
    #[serde(default)]
    pub attempts: u32,
    /// When the pause of that event ends.
    #[serde(default, deserialize_with = "time")]
    pub retry_at: Option<SystemTime>,
    /// Why the last attempt on that event has failed.
    pub reason: Option<String>,
}

fn url<'de, D: Deserializer<'de>>(field: D) -> Result<Option<String>, D::Error> {
    #[derive(Deserialize)]
    struct Webhook {
        url: String,
    }
    Ok(Some(Webhook::deserialize(field)?.url))
}

fn count<'de, D: Deserializer<'de>>(field: D) -> Result<u64, D::Error> {
    #[derive(Deserialize)]
    struct Counted {
        count: u64,
    }
    Ok(Counted::deserialize(field)?.count)
}

fn is_start<'de, D: Deserializer<'de>>(field: D) -> Result<bool, D::Error> {
    Ok(String::deserialize(field)? == "start")
}

fn duration<'de, D: Deserializer<'de>>(field: D) -> Result<Duration, D::Error> {
    u64::deserialize(field).map(Duration::from_millis)
}

fn time<'de, D: Deserializer<'de>>(field: D) -> Result<Option<SystemTime>, D::Error> {
    Ok(SystemTime::UNIX_EPOCH.checked_add(duration(field)?))
}
