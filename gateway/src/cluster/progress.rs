//! The signs of progress that nodes have sent for one read. `hedged_read.rs` waits for as long as they come.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;
use ursula_common::NodeId;

/// The progress of all attempts of a read.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The last sign of each running attempt.
    running: BTreeMap<NodeId, Instant>,
    /// Nodes that have failed after a sign. Their further signs do not count, or a read that always fails at the same
    /// object would never end.
    failed: BTreeSet<NodeId>,
    last: Option<Instant>,
}

impl Progress {
    pub(super) fn record_sign(&mut self, node: NodeId, now: Instant) {
        if !self.failed.contains(&node) {
            self.running.insert(node, now);
            self.last = Some(now);
        }
    }

    pub(super) fn end_attempt(&mut self, node: NodeId) {
        if self.running.remove(&node).is_some() {
            self.failed.insert(node);
        }
    }

    /// The last sign of any attempt.
    pub(super) fn last(&self) -> Option<Instant> {
        self.last
    }

    /// The last sign of an attempt that can still succeed.
    pub(super) fn last_of_running(&self) -> Option<Instant> {
        self.running.values().copied().max()
    }
}
