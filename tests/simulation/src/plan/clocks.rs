//! The plan of the accident in which clocks are wrong by a year, and are corrected.

use std::time::Duration;

use rand::rngs::StdRng;
use ursula_soak::LoadOptions;

use super::{Accident, Plan};
use crate::choice::{Choice, ClockChange, Direction, Scope};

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

impl WrongClocks {
    pub(super) fn draw(choice: &Choice, random: &mut StdRng) -> WrongClocks {
        WrongClocks {
            scope: choice.case(random),
            is_ahead: choice.case::<Direction>(random) == Direction::Ahead,
            is_stepped: choice.case::<ClockChange>(random) == ClockChange::Steps,
        }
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
        self.holds_level = false;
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
