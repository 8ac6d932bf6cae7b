//! What only the data of earlier releases needs. Must not be reached by the entries of a group that has today's rules.
//!
//! A replica must apply an old log as its release did. So each rule that changes a decision begins with an op, and the
//! state records it. The state of a new group has no rules either, because replicas of 0.5.0 must decide alike. A leader
//! puts the [missing ops](State::missing_rules) in front of its entries, and so no later command meets the old rules.

mod at_once;

use ursula_common::verb::{GarbageStep, Op, Reply};
use ursula_common::{Error, FeatureLevel, GroupId, PackSet};

use crate::State;
pub(crate) use at_once::{exempt_internal_streams, queue_all_streams, reschedule_all_streams};

impl State {
    /// The ops that begin the rules which this group lacks at a feature level. Each is idempotent, and every replica of 0.5.0
    /// can apply those below level 5. `batch_streams` is the size of a batch of maintenance.
    pub fn missing_rules(&self, level: FeatureLevel, batch_streams: u16) -> Vec<Op> {
        let mut ops = Vec::new();

        if self.group == GroupId::META {
            ops.extend((!self.bucket_settings_enabled).then_some(Op::EnableBucketSettings));
        } else {
            ops.extend((!self.works_in_batches()).then_some(Op::Maintenance(batch_streams)));
            ops.extend((!self.evicts_producers && !self.is_importing()).then_some(Op::EvictProducers));
            ops.extend((!self.has_level_five && level >= FeatureLevel::FIFTH).then_some(Op::BeginLevelFive));
        }

        if let Some(packs) = &self.packs {
            ops.extend((!packs.have_times).then_some(Op::EnablePackTimes));
            ops.extend(packs.garbage.is_none().then(|| Op::Garbage(GarbageStep::Suspect(PackSet::default()))));
        }
        ops
    }

    /// Whether an upload that was never committed may have a stream whose removal no pack will record. Only the index of
    /// garbage makes packs record every removal. A restore would use that object, so another pack must take its number.
    pub fn may_have_orphan(&self) -> bool {
        // Before the first pack, one is due anyway.
        self.packs.as_ref().is_some_and(|packs| packs.garbage.is_none() && packs.catalogue.count() > 0)
    }
}

/// Before this op, the meta group refuses settings of buckets.
pub(crate) fn enable_bucket_settings(state: &mut State) -> Reply {
    state.bucket_settings_enabled = true;
    Reply::Done
}

/// Before this op, a stream with too many producers refuses new ones.
pub(crate) fn enable_eviction(state: &mut State) -> Reply {
    state.evicts_producers = true;
    Reply::Done
}

/// Only releases before 0.5.0 propose this op, and ask for its record.
pub(crate) fn enable_max_snapshots(state: &mut State) -> Reply {
    state.max_snapshots_enabled = true;
    Reply::Done
}

/// Only releases up to 0.5.0 ask for the record of this op, before they write commit times to packs.
pub(crate) fn enable_pack_times(state: &mut State) -> Result<Reply, Error> {
    state.packs.as_mut().ok_or(Error::Malformed)?.have_times = true;
    Ok(Reply::Done)
}

/// Version 0.1.0 wrote boundaries of retention whose times go back after a restore. No boundary expires before an
/// earlier one.
pub(crate) fn order_mark_times(times: &mut [u64]) {
    for index in 1..times.len() {
        times[index] = times[index].max(times[index - 1]);
    }
}
