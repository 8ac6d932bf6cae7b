//! Whether this gateway reaches its cluster, judged by the answers of nodes. `routes.rs` asks them.
//!
//! A gateway that reaches only a minority is not ready, because its zone may be cut off.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

/// A gateway without any answer for this long is disconnected.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// The silence is counted in steps, so that a pause of this process is only one of them.
const SILENCE_STEPS: u32 = 4;
/// Other responses that arrive this many steps after the last answer were not just on their way when a link broke.
const LATE_STEPS: u32 = 2;
/// How long the answer of a node with a quorum outweighs those of other nodes.
const QUORUM_VALID_FOR: Duration = Duration::from_secs(1);

/// What a gateway reaches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contact {
    /// A node on which some group has a quorum.
    Quorum,
    /// Only nodes on which no group has a quorum. The other nodes may be down, or serve other gateways.
    Minority,
    /// No node.
    Lost,
}

/// The contact of one gateway.
pub(super) struct ContactWatch {
    contact: watch::Sender<Contact>,
    answered: Notify,
    quorum_at: Mutex<Option<Instant>>,
}

impl ContactWatch {
    pub(super) fn new() -> ContactWatch {
        let contact = watch::Sender::new(Contact::Quorum);
        ContactWatch { contact, answered: Notify::new(), quorum_at: Mutex::default() }
    }

    pub(super) fn get(&self) -> Contact {
        *self.contact.borrow()
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Contact> {
        self.contact.subscribe()
    }

    /// Records the answer of a node.
    pub(super) fn answered(&self, has_quorum: bool) {
        self.answered.notify_one();
        let mut quorum_at = self.quorum_at.lock();
        if has_quorum || quorum_at.is_none() {
            *quorum_at = Some(Instant::now());
        }
        let is_valid = quorum_at.is_some_and(|at| at.elapsed() < QUORUM_VALID_FOR);
        self.set(if is_valid { Contact::Quorum } else { Contact::Minority });
    }

    /// Notices when no node answers. Never returns.
    ///
    /// Pings can wait behind thousands of reads. While `responses` rises, the gateway is therefore only busy: if it ended
    /// its event streams, all their readers would come back with further reads.
    pub(super) async fn watch_silence(&self, responses: impl Fn() -> u64) {
        let (mut silent_steps, mut responses_before) = (0_u32, 0);
        loop {
            match timeout(SILENCE_MAX / SILENCE_STEPS, self.answered.notified()).await {
                Ok(()) => silent_steps = 0,
                Err(_) => silent_steps = silent_steps.saturating_add(1),
            }

            if silent_steps == SILENCE_STEPS && responses() > responses_before {
                silent_steps = LATE_STEPS;
            }
            if silent_steps == LATE_STEPS {
                responses_before = responses();
            }
            if silent_steps == SILENCE_STEPS {
                self.set(Contact::Lost);
            }
        }
    }

    fn set(&self, contact: Contact) {
        if !self.contact.send_if_modified(|known| std::mem::replace(known, contact) != contact) {
            return;
        }
        match contact {
            Contact::Quorum => info!("a quorum of storage nodes is reachable again"),
            Contact::Minority => warn!("no reachable storage node has a quorum: this gateway is not ready"),
            Contact::Lost => warn!("no storage node answers: this gateway is not ready"),
        }
    }
}

#[cfg(test)]
mod tests;
