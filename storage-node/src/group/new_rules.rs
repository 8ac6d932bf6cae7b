//! Keeps ops back until all replicas can apply them, and starts the rules that are older than feature levels. See
//! `docs/adr/0075-servers-have-a-floor.md`.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;
use ursula_cold::pack::Version;
use ursula_common::verb::Op;
use ursula_common::{Error, FeatureLevel};

use super::Group;

/// Pause between two attempts to exempt internal streams.
const EXEMPTION_PAUSE: Duration = Duration::from_millis(500);

impl Group {
    /// The level of the cluster, as far as this node knows. It may be higher already.
    pub(crate) fn feature_level(&self) -> FeatureLevel {
        let applied = self.cluster.borrow().as_ref().map_or(FeatureLevel::NONE, |cluster| cluster.feature_level);
        applied.max(*self.reported_level.borrow())
    }

    /// Whether the meta group accepts settings of buckets. If not, the leader starts that rule soon.
    fn request_bucket_settings(&self) -> bool {
        let is_enabled = self.state.borrow().streams().bucket_settings_enabled();
        self.settings_wanted.set(!is_enabled);
        is_enabled
    }

    /// Notes that quotas are used, so internal streams should no longer count in them.
    pub(super) fn request_exemption(&self) {
        if !self.state.borrow().streams().exempts_internal_streams() {
            self.exemption_wanted.notify_one();
        }
    }

    /// Takes internal streams out of the quotas as soon as that is wanted: the next op may be refused because of them.
    pub(crate) async fn exempt_internal_streams(self: Rc<Self>) {
        loop {
            self.exemption_wanted.notified().await;
            if self.replica.leads() && !self.state.borrow().streams().exempts_internal_streams() {
                self.propose_own(Op::ExemptInternalStreams).await;
                sleep(EXEMPTION_PAUSE).await;
            }
        }
    }

    /// Refuses an op that some replica may be unable to read. Only the leader can find out; another replica cannot propose
    /// the op anyway, and says so.
    pub(super) fn rule_refusal(&self, op: &Op) -> Option<Error> {
        let needed = op.feature_level();
        let is_early = needed > FeatureLevel::NONE && needed > self.feature_level() && self.replica.leads();
        let configures = matches!(op, Op::ConfigureBucket(_)) && self.replica.leads();
        (is_early || configures && !self.request_bucket_settings()).then_some(Error::UpgradePending)
    }

    /// Proposes the ops that start wanted rules.
    pub(crate) fn start_wanted_rules(&self) {
        if self.state.borrow_mut().take_eviction_request() {
            self.enqueue_own(Op::EvictProducers);
        }
        if self.settings_wanted.take() {
            self.enqueue_own(Op::EnableBucketSettings);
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
