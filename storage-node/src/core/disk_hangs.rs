//! Reaction of a core to a hanging disk: it gives up leadership, and after `SYNC_MAX` the process ends.
//!
//! A leader with a hanging disk still sends heartbeats, so its followers do not elect. The node therefore transfers
//! leadership. If that takes too long, the core mutes its replicas and the followers elect. Neither step needs the
//! disk.

use std::time::Duration;

use tokio::time::Instant;
use tracing::debug;

use super::{Core, Hosted, Log};
use crate::fitness::Reason;
use crate::journal::SYNC_MAX;

/// A sync that takes longer means that the disk hangs.
const SLOW_SYNC: Duration = Duration::from_secs(3);
/// A replica starts no election while a sync takes longer than this. It would have to store its own vote first, and
/// it handles no messages until then.
const SLOW_SYNC_FOR_VOTE: Duration = Duration::from_secs(1);
/// Time for leadership transfers before leaders are muted.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// For this time after a hang the node does not lead: the disk may hang again.
const PROBATION: Duration = Duration::from_secs(30);
/// After this time without a leader, a replica of an unfit node starts elections, too. The fit voters have had many
/// election timeouts by then. They may be unable to elect: a fit node can have lost its replica of the group.
const LEADERLESS_MAX: Duration = Duration::from_secs(10);

impl Core {
    /// Checks the age of the running sync and mutes or unmutes the replicas.
    pub(super) fn watch_disk(&self, hosted: &[Hosted]) {
        let Some(Log { dir, journal, .. }) = &self.log else { return };
        journal.wake_overdue_waiters();
        let (fitness, sync_age) = (&self.signals.fitness, journal.sync_age());
        if sync_age >= SLOW_SYNC {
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
        }
        if sync_age >= SYNC_MAX {
            self.signals.must_exit.send_if_modified(|must_exit| !std::mem::replace(must_exit, true));
        }
    }
}

/// Whether a replica must send neither heartbeats nor vote requests. `leaderless` is how long its group has had no
/// leader.
fn should_mute(
    leads: bool,
    sync_age: Duration,
    leaderless: Duration,
    is_fit: bool,
    can_be_spared: impl FnOnce() -> bool,
) -> bool {
    match leads {
        true => sync_age >= SLOW_SYNC + TRANSFER_TIMEOUT && can_be_spared(),
        false if sync_age >= SLOW_SYNC_FOR_VOTE => true,
        false if leaderless >= LEADERLESS_MAX => false,
        false => !is_fit && can_be_spared(),
    }
}

#[cfg(test)]
mod tests;
