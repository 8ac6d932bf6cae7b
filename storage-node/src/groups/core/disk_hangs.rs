//! Reaction of a core to a slow or hanging disk: it gives up leadership, and after `SYNC_MAX` the process ends.
//!
//! A leader with a hanging disk still sends heartbeats, so its followers do not elect. The node therefore transfers
//! leadership. If that takes too long, the core mutes its replicas and the followers elect. Neither step needs the
//! disk.

use std::time::Duration;

use tokio::time::Instant;
use tracing::debug;

use super::{Core, Hosted, Log};
use crate::disk::journal::{Journal, SYNC_MAX, is_damage};
use crate::replication::fitness::Reason;
use crate::replication::fitness::muting::{LEADERLESS_MAX, SLOW_SYNC, SLOW_SYNC_FOR_VOTE, should_mute};

/// A disk hangs sooner if those of the other nodes are fast. Its groups stand still whenever they must read from it.
const LONE_SLOW_SYNC: Duration = Duration::from_secs(2);
/// For this time after its disk was slow or hung, the node does not lead: that may happen again.
const PROBATION: Duration = Duration::from_secs(30);
/// A replica without a working leader for this long is stalled. Its tails outlast a vote or a transfer.
const STALLED_AFTER: Duration = Duration::from_millis(500);

impl Core {
    /// Checks the age of the running sync, mutes or unmutes the replicas, and finds those that cannot apply.
    pub(super) fn watch_disk(&self, hosted: &[Hosted]) {
        let Some(Log { dir, journal, .. }) = &self.log else { return };
        self.compare_syncs(journal);
        let (fitness, sync_age) = (&self.signals.fitness, journal.sync_age());
        let hangs_alone = sync_age >= LONE_SLOW_SYNC && fitness.others_sync_within(LONE_SLOW_SYNC / 10);
        if sync_age >= SLOW_SYNC || hangs_alone {
            self.hung_at.set(Some(Instant::now()));
        }
        let hangs = self.hung_at.get().is_some_and(|at| at.elapsed() < PROBATION);
        fitness.set_reason(
            Reason::DiskHangs,
            self.index,
            hangs.then(|| "its disk hangs, or did so a moment ago".into()),
        );
        if self.index == 0 {
            let why = || "the disk of its `data_dir` has less than `disk_reserve_bytes` free".into();
            fitness.set_reason(Reason::DiskFull, 0, dir.is_disk_full().then(why));
        }
        fitness.set_reason(Reason::TablesFail, self.index, hosted.iter().find_map(failure_of_tables).map(Into::into));
        for Hosted { group, led_at, .. } in hosted {
            let replica = &group.replica;
            if replica.is_led() {
                led_at.set(Instant::now());
            }
            let leaderless = led_at.get().elapsed();
            let can_be_spared = || {
                // The fit voters may need a snapshot that a damaged leader cannot send. Then only this one can follow it.
                if replica.lead().leader.is_some_and(|leader| fitness.is_damaged(leader, group.id)) {
                    debug!(situation = "unfit_successors", group = %group.id, "the leader has lost data");
                    return false;
                }
                fitness.can_spare(self.peers.node(), &replica.voters())
            };
            if leaderless >= LEADERLESS_MAX && sync_age < SLOW_SYNC_FOR_VOTE && !fitness.is_fit() && can_be_spared() {
                debug!(situation = "unfit_candidates", group = %group.id, "the fit nodes elect no leader");
            }
            replica.mute(should_mute(replica.leads(), sync_age, leaderless, fitness.is_fit(), can_be_spared));
            // A leader applies what a quorum of others has. A follower may be waiting to store a vote.
            let waits_for_disk = !replica.leads() && sync_age >= SLOW_SYNC_FOR_VOTE;
            let waits_for_table = !replica.leads() && group.state.borrow().apply_failure().is_some();
            group.set_stalled(leaderless >= STALLED_AFTER || waits_for_disk || waits_for_table);
        }
        if sync_age >= SYNC_MAX {
            self.signals.must_exit.send_if_modified(|must_exit| !std::mem::replace(must_exit, true));
        }
    }

    /// Makes the node unfit while the syncs of this core take much longer than those of other nodes.
    fn compare_syncs(&self, journal: &Journal) {
        let fitness = &self.signals.fitness;
        let usual = journal.usual_sync();
        // Other nodes must learn of a sync that has not ended: their own disks may hang for the same reason.
        let running = Some(journal.sync_age()).filter(|age| !age.is_zero());
        fitness.set_usual_sync(self.index, usual.max(running));
        if self.slowness.borrow_mut().compare(usual, fitness.usual_syncs_of_others(), Instant::now()) {
            self.slow_at.set(Some(Instant::now()));
        }
        let is_slow = self.slow_at.get().is_some_and(|at| at.elapsed() < PROBATION);
        let why = || "its disk is ten times slower than those of other nodes, or was a moment ago".into();
        fitness.set_reason(Reason::DiskSlow, self.index, is_slow.then(why));
    }
}

/// Why a replica cannot apply entries. Damage is left out, because it says nothing about the other groups of the node.
fn failure_of_tables(Hosted { group, .. }: &Hosted) -> Option<String> {
    let state = group.state.borrow();
    let error = state.apply_failure().filter(|error| !is_damage(error))?;
    Some(format!("the tables of group {} fail: {error}", group.id))
}
