//! The plans with many small objects, and with an upgrade.

use std::time::Duration;

use ursula_common::FeatureLevel;
use ursula_soak::LoadOptions;

use super::{Packs, Plan};

/// With this `store_object_bytes`, a stream spans many objects.
const SMALL_OBJECT_BYTES: u64 = 32 << 10;
/// How long the load runs before an upgrade.
pub(super) const TIME_BEFORE_UPGRADE: Duration = Duration::from_millis(1500);
/// How long chats grow at the latest feature level before the faults, which leave little time for merges.
const TIME_FOR_CHATS: Duration = Duration::from_secs(2);

impl Plan {
    /// Adds the load `upgrade`.
    pub(super) fn with_upgrade(self) -> Plan {
        let packs = self.packs.map(|packs| Packs { object_bytes: SMALL_OBJECT_BYTES, upgrades: true, ..packs });
        Plan { packs, ..self }
    }

    /// Adds the load `chats`. Records soon leave memory and the log, and objects are soon rewritten.
    pub(super) fn with_chats(mut self) -> Plan {
        // The chats share their objects.
        self.groups = 1;
        self.holds_level = false;
        self.loss = None;
        self.latency_min = Duration::from_millis(1);
        self.latency_max = Duration::from_millis(5);
        self.ring_bytes = 16 << 10;
        self.segment_bytes = 256 << 10;
        self.entries_kept = 1;
        self.load.chats = true;
        // The other load makes room.
        self.time = self.time.min(Duration::from_secs(5));
        self.load = LoadOptions { rate: Some(10.0), doublings: 0, probes: 0, lives: 0, ..self.load };
        if let Some(packs) = &mut self.packs {
            packs.interval = Duration::from_millis(50);
            packs.away = packs.away.min(Duration::from_millis(500));
            packs.log_segments = 0;
            packs.object_bytes = SMALL_OBJECT_BYTES;
            if packs.cache_bytes >= 1 << 20 {
                // A smaller cache has no regions.
                packs.cache_bytes = 8 << 20;
            }
        }
        self
    }

    /// Whether the feature level rises just before the faults: see [`Packs::upgrades`].
    pub(crate) fn upgrades(&self) -> bool {
        self.packs.is_some_and(|packs| packs.upgrades)
    }

    /// The `feature_level_max` of the first node at its first start.
    pub(crate) fn first_level(&self) -> Option<u32> {
        (self.holds_level || self.upgrades()).then_some(FeatureLevel::FLOOR.0)
    }

    /// Further time without faults, after an upgrade if there is one.
    pub(crate) fn time_for_chats(&self) -> Duration {
        if self.load.chats { TIME_FOR_CHATS } else { Duration::ZERO }
    }
}
