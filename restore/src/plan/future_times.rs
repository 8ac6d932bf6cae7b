//! Decides what a restore does with a backup that is ahead of the clocks: see `docs/adr/0073-groups-record-their-skew.md`.
//! Must not read a clock.

use std::time::Duration;

use ursula_common::{GroupId, Millis};

use super::Plan;
use crate::error::BackupError;
use crate::source::Backup;

/// A backup that is further ahead has its times from a wrong clock. Otherwise the clocks soon reach them.
const AHEAD_MAX: Duration = Duration::from_secs(60);

/// What becomes of the times in the future.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FutureTimes {
    /// They go back to the time of the restore.
    Rewind(Rewind),
    /// The new groups continue this time of the old ones, and so are ahead of the clocks, too.
    Continue(Millis),
}

/// Takes the start of durations back to a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Rewind {
    pub(crate) to: Millis,
    /// Whether commit times go back, too. Subscriptions would then skip the records before their low watermarks.
    pub(crate) has_commit_times: bool,
}

impl FutureTimes {
    /// Whether a group of the backup has its time from a wrong clock, if `now` is right.
    pub(crate) fn is_ahead(backup: &Backup, now: Millis) -> bool {
        backup.made().is_some_and(|made| made.since(now) > AHEAD_MAX)
    }

    /// `None` if the backup is not ahead of `now`.
    pub(crate) fn of(backup: &Backup, plan: &Plan, now: Millis) -> Result<Option<FutureTimes>, BackupError> {
        if !FutureTimes::is_ahead(backup, now) {
            return Ok(None);
        }
        if !plan.is_copied_ahead() && !has_subscriptions(plan)? {
            return Ok(Some(FutureTimes::Rewind(Rewind { to: now, has_commit_times: true })));
        }

        // A group that was not ahead may have records that a later time would remove by their age. But a low watermark
        // is never after the time of any group, so it is rarely in the future then.
        let mut data_groups = backup.groups.iter().filter(|(group, _)| **group != GroupId::META);
        let are_all_ahead =
            data_groups.all(|(_, cut)| cut.history.made().is_none_or(|made| made.since(now) > AHEAD_MAX));

        if are_all_ahead {
            return Ok(Some(FutureTimes::Continue(backup.made().unwrap_or_default())));
        }
        Ok(Some(FutureTimes::Rewind(Rewind { to: now, has_commit_times: false })))
    }

    /// A warning for the operator.
    pub(crate) fn warning(self, plan: &Plan) -> &'static str {
        match self {
            _ if plan.is_copied_ahead() => {
                "the old cluster has commit times in the future, and the copy keeps them. Correct the clocks before clients \
                 write, or create subscriptions again: they may skip events until then"
            }
            FutureTimes::Rewind(Rewind { has_commit_times: true, .. }) => {
                "commit times in the future become the time of the restore"
            }
            FutureTimes::Rewind(Rewind { has_commit_times: false, .. }) => {
                "the backup has subscriptions and commit times in the future. Correct the clocks before clients write, \
                 or create the subscriptions again: they may skip events until then"
            }
            FutureTimes::Continue(_) => {
                "the backup has subscriptions, so the new groups continue its time and stay ahead of the clocks"
            }
        }
    }
}

fn has_subscriptions(plan: &Plan) -> Result<bool, BackupError> {
    for image in plan.groups.keys().flat_map(|group| plan.images(*group)) {
        if image?.1.is_subscription_log() {
            return Ok(true);
        }
    }
    Ok(false)
}
