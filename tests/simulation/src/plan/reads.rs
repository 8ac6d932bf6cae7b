//! The plans in which reads meet records that are leaving the log.

use std::time::Duration;

use ursula_soak::LoadOptions;

use super::{OP_TIMEOUT_MS, Packs, Plan, TIME_AFTER_ACCIDENT};

impl Plan {
    /// Prepares the accident `lagging-follower`: one group on three nodes, and a second gateway for the faults.
    pub(super) fn with_lagging_follower(mut self) -> Plan {
        self.nodes = 3;
        self.groups = 1;
        self.gateways = 2;
        self.time = TIME_AFTER_ACCIDENT;
        // Writers soon leave a gateway that reaches no leader.
        self.op_timeout_ms = 2000;
        // Offloaded records soon leave the log, if the load fills its segments.
        self.checkpoint_log_bytes = 32 << 10;
        self.entries_kept = 1;
        self.load.lifetimes = 0;
        self.load.offloaded = false;
        if let Some(features) = &mut self.load.features {
            // The accident does not wait for a longer calm time.
            features.calm = Duration::from_secs(1);
        }
        if let Some(packs) = &mut self.packs {
            // Replaced objects are deleted after 20 intervals, and the cache must not hide that.
            packs.interval = Duration::from_millis(100);
            packs.cache_bytes = 64 << 10;
        }
        self
    }

    /// Adds the load `times`. Records stay only in the log for seconds, and leave it soon after their offload, within one slow call.
    pub(super) fn with_times(self) -> Plan {
        let (interval, away) = (Duration::from_secs(2), Duration::ZERO);
        let packs = Packs {
            bytes: 4 << 20,
            interval,
            log_segments: 0,
            cache_bytes: 1 << 20,
            faults_percent: 0,
            away,
            object_bytes: 1 << 20,
            upgrades: false,
        };
        // The other load makes room, and must not ask for earlier offloads.
        let load = LoadOptions { rate: Some(10.0), doublings: 0, probes: 0, lives: 0, offloaded: false, ..self.load };
        Plan {
            ring_bytes: 16 << 10,
            // Otherwise replication would wait for slow calls, too, and few records would be written.
            recent_bytes: 1 << 20,
            segment_bytes: 256 << 10,
            op_timeout_ms: OP_TIMEOUT_MS,
            // A segment stays until all its groups have released it, which takes longer with more of them.
            groups: if self.load.features.is_some() { self.groups } else { 1 },
            time: Duration::from_secs(12),
            load: LoadOptions { times: true, ..load },
            packs: Some(packs),
            ..self
        }
    }
}
