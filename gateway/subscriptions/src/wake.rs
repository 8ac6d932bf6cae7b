//! A wake that is under way, as the state has it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::cursors::CursorMap;
use crate::tail::Tail;

/// A wake that is under way.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wake {
    /// Its id.
    pub id: String,
    /// When it began, in milliseconds since 1970.
    pub since: u64,
    /// The stream that caused it.
    pub stream: Arc<str>,
    /// Whether the receiver has the request, or the wake stream the event.
    pub is_delivered: bool,
    /// The worker that has the lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<Arc<str>>,
    /// When the lease ends by the clock of the gateway that renewed it, in milliseconds since 1970; `None` while no worker has
    /// it. No gateway compares it with its clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<u64>,
    /// The ends of the streams with work that were handed out, in the claim or the webhook.
    #[serde(default, skip_serializing_if = "CursorMap::is_empty")]
    pub(crate) snapshot: Arc<CursorMap>,
    /// Whether a cursor moved during the lease.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_progress: bool,
    /// Whether an erasure has removed streams from the snapshot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_erased: bool,
    /// The length of the lease, if the settings of leases have changed since it began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ttl_ms: Option<u64>,
}

impl Wake {
    /// Whether the wake handed out an earlier stream of this name with the same offsets, as forks of one source have.
    pub(crate) fn has_earlier(&self, name: &str, tail: &Tail) -> bool {
        let mut tails = tail.former.iter().map(|former| former.tail).chain([tail.tail]);
        let similar = self.snapshot.get(name).filter(|end| tails.any(|tail| tail.number() == end.offset().number()));
        similar.is_some_and(|handed_out| handed_out.in_stream(tail).is_none())
    }
}

/// Deliveries that failed one after the other, perhaps of several wakes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedDeliveries {
    /// Their number.
    pub attempts: u32,
    /// Why the last one failed.
    pub reason: String,
    /// When the next one is due, in milliseconds since 1970.
    pub retry_at: u64,
    /// Whether the receiver has asked for that time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_asked: bool,
}

/// The wake of one stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StreamLease {
    pub(crate) wake: Wake,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) failure: Option<FailedDeliveries>,
}
