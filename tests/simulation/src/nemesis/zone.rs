//! Takes all machines of a zone away at once.

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use super::{Action, HOLD_MS, Nemesis};
use crate::gateway;
use crate::plan::ZONES;
use crate::simulation::World;

impl Nemesis {
    /// Cuts the power of a zone, or its links to all other machines. Within the zone the links stay.
    pub(super) fn lose_zone(&mut self, world: &mut World) {
        let zone = *ZONES.choose(&mut self.random).expect("some zones");
        let (inside, outside): (Vec<usize>, Vec<usize>) =
            (0..self.down.len()).partition(|index| self.plan.zone(*index as u64 + 1) == Some(zone));
        if self.random.random_ratio(1, 2) {
            self.note(world, format!("zone {zone} loses its network"));
            tracing::debug!(situation = "zones_without_network");
            let host = |index: usize| world.machines[index].host.clone();
            let others = outside.into_iter().map(host).chain((0..self.plan.gateways).map(gateway::host)).collect();
            return self.cut(world, inside.into_iter().map(host).collect(), others);
        }
        self.note(world, format!("zone {zone} loses power"));
        tracing::debug!(situation = "zones_without_power");
        let time = self.paced(HOLD_MS);
        for index in inside {
            if !self.down[index] {
                self.stop(world, index, true);
                self.later_by(world, time, Action::Start(index));
            }
        }
    }
}
