//! Raises the feature level under load, so that the following faults meet streams of two levels.

use std::time::Duration;

use ursula_common::FeatureLevel;

use super::{Action, Nemesis};
use crate::operator::Order;
use crate::simulation::World;

const RISEN_MAX: Duration = Duration::from_secs(30);

impl Nemesis {
    /// Restarts the first node, which has held the level, and waits until all nodes know the latest one.
    pub(crate) fn upgrade(&mut self, world: &mut World) {
        tracing::info!("node 1 restarts without `feature_level_max`");
        self.stop(world, 0, false);
        self.run_action(world, Action::Start(0));
        self.desk.order(Order::AwaitLevel(FeatureLevel::LATEST));
        if !world.step_until(RISEN_MAX, |_, _| self.desk.is_idle()) {
            world.add_violation("the feature level does not rise");
        }
    }
}
