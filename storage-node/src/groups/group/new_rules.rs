//! Keeps ops back until all replicas can apply them, and starts the rules that are older than feature levels. See
//! `docs/adr/0075-servers-have-a-floor.md`.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;
use ursula_cold::pack::Version;
use ursula_common::verb::Op;
use ursula_common::{Error, FeatureLevel, GroupId};

use super::{Group, Leader};

/// Pause between two attempts to start a rule.
const RULE_PAUSE: Duration = Duration::from_millis(500);

impl Group {
    /// The level of the cluster, as far as this node knows. It may be higher already.
    pub(crate) fn feature_level(&self) -> FeatureLevel {
        let applied = self.cluster.borrow().as_ref().map_or(FeatureLevel::NONE, |cluster| cluster.feature_level);
        applied.max(*self.reported_level.borrow())
    }

    /// Takes internal streams out of the quotas as soon as these are used: the next op may be refused because of them.
    pub(super) fn request_exemption(&self) {
        if !self.state.borrow().streams().exempts_internal_streams() {
            self.request_rule(Op::ExemptInternalStreams);
        }
    }

    /// Refuses an op that comes before its level or its rule. Only the leader knows that; another replica cannot propose
    /// the op anyway, and says so.
    pub(super) fn rule_refusal(&self, op: &Op) -> Option<Error> {
        let needed = op.feature_level();
        let lacks_level = needed > FeatureLevel::NONE && needed > self.feature_level();
        let lacks_rule =
            matches!(op, Op::ConfigureBucket(_)) && !self.state.borrow().streams().bucket_settings_enabled();

        if lacks_rule {
            self.request_rule(Op::EnableBucketSettings);
        }
        ((lacks_level || lacks_rule) && self.replica.leads()).then_some(Error::UpgradePending)
    }

    /// The op with which an entry must begin to start a rule. So no op that comes after the feature level precedes the rule.
    pub(super) fn rule_op(&self) -> Option<Op> {
        let is_missing = self.id != GroupId::META && !self.state.borrow().streams().has_level_five();
        (is_missing && self.feature_level() >= FeatureLevel::FIFTH).then_some(Op::BeginLevelFive)
    }

    fn request_rule(&self, start: Op) {
        if let Some(leader) = self.leader() {
            leader.start_rule(start);
        }
    }

    /// The format of the next packs.
    pub(super) fn pack_version(&self) -> Version {
        if self.feature_level() >= FeatureLevel::UPKEEP {
            Version::V3
        } else if self.state.borrow().streams().pack_times_enabled() {
            Version::V2
        } else {
            Version::V1
        }
    }
}

impl Leader {
    /// Lets streams forget producers, once one of them has too many.
    pub(super) fn start_eviction_if_wanted(self: &Rc<Self>) {
        if self.group.state.borrow_mut().take_eviction_request() {
            self.start_rule(Op::EvictProducers);
        }
    }

    /// Proposes the op that starts a rule. If that fails, a later op that needs the rule causes the next attempt.
    fn start_rule(self: &Rc<Self>, start: Op) {
        if self.starting_rules.borrow().contains(&start) {
            return;
        }
        self.starting_rules.borrow_mut().push(start.clone());

        let leader = self.clone();
        self.spawn(async move {
            leader.propose(start.clone()).await;
            sleep(RULE_PAUSE).await;
            leader.starting_rules.borrow_mut().retain(|other| *other != start);
        });
    }
}
