//! When a replica must leave the leadership to others. Pure; `groups/core/disk_hangs.rs` mutes it.

use std::time::Duration;

/// A sync that takes longer means that the disk hangs.
pub(crate) const SLOW_SYNC: Duration = Duration::from_secs(3);
/// A replica starts no election while a sync takes longer than this. It would have to store its own vote first, and
/// it handles no messages until then.
pub(crate) const SLOW_SYNC_FOR_VOTE: Duration = Duration::from_secs(1);
/// Time for leadership transfers before leaders are muted.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// After this time without a leader, a replica of an unfit node starts elections, too. The fit voters have had many
/// election timeouts by then. They may be unable to elect: a fit node can have lost its replica of the group.
pub(crate) const LEADERLESS_MAX: Duration = Duration::from_secs(10);

/// Whether a replica must send neither heartbeats nor vote requests. `leaderless` is how long its group has had no
/// leader.
pub(crate) fn should_mute(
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
