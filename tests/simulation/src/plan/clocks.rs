//! The plan of the accident in which clocks are wrong by a year, and are corrected.

use std::time::Duration;

use ursula_soak::LoadOptions;

use super::{Accident, Plan};

/// Which clocks are wrong, and how.
#[derive(Debug, Clone, Copy)]
pub struct WrongClocks {
    /// Whose clocks.
    pub(crate) scope: Scope,
    /// Otherwise they are behind.
    pub(crate) is_ahead: bool,
    /// Whether the clocks of running processes are stepped. Otherwise the processes restart with another time.
    pub(crate) is_stepped: bool,
}

/// The machines with a wrong clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The leading one of three nodes.
    OneNode,
    /// Three nodes and the gateways.
    AllNodes,
    /// The only node, and the gateways.
    SingleServer,
}

impl WrongClocks {
    /// Twelve seeds in a row take all cases, and so do twelve seeds with the same last two digits.
    pub(super) fn of(seed: u64) -> WrongClocks {
        let turn = seed % 100 + seed / 100;
        let scope = [Scope::SingleServer, Scope::AllNodes, Scope::OneNode][turn as usize % 3];
        WrongClocks { scope, is_ahead: turn % 4 < 2, is_stepped: turn % 2 == 1 }
    }
}

impl Plan {
    /// Whether nodes and gateways follow their clocks as real processes do.
    pub(crate) fn has_steady_clocks(&self) -> bool {
        let is_corrected = matches!(self.accident, Some(Accident::CorrectedClocks(_)));
        is_corrected || self.load.features.is_some_and(|features| features.steady_clocks)
    }

    /// Prepares [`WrongClocks`]. The accident takes long, so the cluster and the other load are small.
    pub(super) fn with_wrong_clocks(mut self, clocks: WrongClocks) -> Plan {
        self.nodes = 3;
        self.converts = false;
        self.load = LoadOptions { slots: 2, writers: 1, rate: Some(2.0), keepers: 0, ..self.load };
        // If most clocks are ahead, lifetimes end early.
        self.load = LoadOptions { followers: 0, auditors: 0, probes: 0, lifetimes: 0, ..self.load };
        if clocks.scope == Scope::SingleServer {
            // Other faults would take its only copy of the data.
            self.nodes = 1;
            self.time = Duration::ZERO;
        }
        self
    }
}
