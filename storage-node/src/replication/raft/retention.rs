//! Decides which entries a replica keeps for other members although its checkpoint covers them. Purges and the removal
//! of offloaded segments do not ask: they use [`Replica::purge`].

use openraft::async_runtime::WatchReceiver;

use super::checkpoints::Disk;
use super::{Replica, StateMachine};

/// The entries that every member keeps have at most this many times the log bytes between two checkpoints.
const KEPT_CHECKPOINTS: u64 = 8;
/// For a member that lacks them, the leader keeps up to this many times `entries_kept`. That limits their memory.
const LAGGING_FACTOR: u64 = 32;

impl<M: StateMachine> Replica<M> {
    /// Sets the bytes of streams that a snapshot would carry beside the state.
    pub(crate) fn set_unoffloaded_bytes(&self, bytes: u64) {
        self.unoffloaded_bytes.set(bytes);
    }

    /// The first entry to keep.
    pub(super) fn first_kept(&self, disk: &Disk) -> u64 {
        if self.is_alone() {
            return u64::MAX;
        }
        let Disk { dir, log, tables, .. } = disk;
        let sizes = dir.sizes();
        let usual = log.first_within(sizes.entries_kept, sizes.checkpoint_log_bytes.saturating_mul(KEPT_CHECKPOINTS));
        if dir.space().is_some_and(|space| space.is_tight) {
            // A purge within the current segment would free nothing.
            return usual.max(log.first_in_current_segment());
        }
        let Some(lacked) = self.first_lacked(log.first()).filter(|lacked| *lacked < usual) else { return usual };
        let state_bytes = log.checkpoint_bytes() + tables.store().durable_bytes();
        let snapshot_bytes = state_bytes.saturating_add(self.unoffloaded_bytes.get());
        let cheaper = log.first_within(sizes.entries_kept.saturating_mul(LAGGING_FACTOR), snapshot_bytes);
        usual.min(lacked.max(cheaper))
    }

    /// At the leader: the first entry that a member lacks, among those who can catch up from a log that begins at
    /// `first`. A member that has not answered this leader may lack any entry.
    fn first_lacked(&self, first: u64) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref()?.values();
        matched.map(|id| id.map_or(first, |id| id.index + 1)).filter(|next| *next >= first).min()
    }
}
