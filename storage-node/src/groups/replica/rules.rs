//! Keeps ops back until all replicas can apply them, and begins the rules that a group lacks. See
//! `docs/adr/0075-servers-have-a-floor.md`.

use ursula_common::verb::Op;
use ursula_common::{Error, FeatureLevel};

use super::Group;

impl Group {
    /// The level of the cluster, as far as this node knows. It may be higher already.
    fn feature_level(&self) -> FeatureLevel {
        let applied = self.cluster.borrow().as_ref().map_or(FeatureLevel::NONE, |cluster| cluster.feature_level);
        applied.max(*self.reported_level.borrow())
    }

    /// Refuses an op that comes before its level. Only the leader knows that; another replica cannot propose the op
    /// anyway, and says so.
    pub(super) fn level_refusal(&self, op: &Op) -> Option<Error> {
        let needed = op.feature_level();
        let lacks_level = needed > FeatureLevel::FLOOR && needed > self.feature_level();

        (lacks_level && self.replica.leads()).then_some(Error::UpgradePending)
    }

    /// The ops with which the next entry must begin. So no other op precedes a rule.
    pub(super) fn begin_rules(&self) -> Vec<Op> {
        if self.state.borrow().streams().may_have_orphan()
            && let Some(leader) = self.leader()
        {
            leader.pack_health.wants_pack.set(true);
        }

        self.missing_rules()
    }

    pub(in crate::groups) fn missing_rules(&self) -> Vec<Op> {
        let state = self.state.borrow();
        let batch_streams = state.tables().store().shared.sizes.batch_streams;

        state.streams().missing_rules(self.feature_level(), batch_streams)
    }
}
