//! A subscription as a list shows it. One whose log is lost must neither hide the others nor be left out.

use serde::Serialize;
use serde_json::{Value, json};
use ursula_subscriptions::{SubscriptionError, SubscriptionId, View};

#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum ListEntry {
    Intact(Box<View>),
    Lost(Value),
}

impl ListEntry {
    /// Only the id is known. The other fields are those without which released clients refuse the whole list.
    pub(super) fn lost(id: &SubscriptionId, reason: &SubscriptionError) -> ListEntry {
        ListEntry::Lost(json!({
            "id": id.as_str(),
            "subscription_id": id.as_str(),
            "type": "unknown",
            "lease_ttl_ms": 0,
            "generation": 0,
            "wakes_without_progress": 0,
            "status": "failed",
            "failure": reason.to_string(),
        }))
    }
}
