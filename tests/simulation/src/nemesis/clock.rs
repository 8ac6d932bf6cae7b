//! Wrong clocks: one that jumps, and one with which a node starts and must lead. The load checks that streams with
//! lifetimes keep their data.

use std::time::Duration;

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use super::{Action, CLOCK_JUMPS_MS, HOLD_MS, Nemesis, pairs};
use crate::choice::Direction;
use crate::gateway;
use crate::simulation::{LoadControl, World};

const DAY_MS: i64 = 86_400_000;
/// An error with which clocks still count as agreeing.
const TOLERATED_MS: i64 = 4000;
/// Long enough for the other follower to miss entries.
const LAG: Duration = Duration::from_secs(1);
/// So long that the last entries say nothing about the time.
const DOWN: Duration = Duration::from_secs(8);
/// Timeout until a node leads that is unfit to lead.
const LEADS_MAX: Duration = Duration::from_secs(40);
/// How long the cluster runs with two nodes, and then with three.
const RUNS: Duration = Duration::from_secs(4);

impl Nemesis {
    /// Makes the clock of a node or a gateway wrong for a moment.
    pub(super) fn jump_one_clock(&mut self, world: &mut World) {
        let ms = *CLOCK_JUMPS_MS.choose(&mut self.random).expect("some jumps");
        let index = self.random.random_range(0..world.machines.len() + self.gateway_clocks.len());
        let index = self.clock_to_jump(world, index);
        self.note(world, format!("clock {index} is wrong by {ms} ms"));
        if let Some(machine) = world.machines.get(index) {
            machine.clock.set_error_ms(ms);
            self.later(world, HOLD_MS, Action::Clock(index));
        } else {
            let index = index - world.machines.len();
            self.gateway_clocks[index].set_error_ms(ms);
            self.later(world, HOLD_MS, Action::GatewayClock(index));
        }
    }

    /// Restarts the gateways with clocks that stay a little ahead, unless they are so already.
    pub(super) fn restart_gateways_ahead(&mut self, world: &mut World) {
        for (index, clock) in self.gateway_clocks.clone().into_iter().enumerate() {
            if clock.error_ms() == TOLERATED_MS {
                continue;
            }

            self.note(world, format!("gateway {index} restarts with a clock that is wrong by {TOLERATED_MS} ms"));
            tracing::info!(situation = "gateways_ahead", "its clock stays wrong");
            world.sim.crash(gateway::host(index));
            clock.set_error_ms(TOLERATED_MS);
            clock.start_process();
            world.sim.bounce(gateway::host(index));
        }
    }

    /// Restarts two of three nodes. Only one of them has the whole log, and its clock is a day ahead; with odd seeds,
    /// a day behind. Needs one group with streams.
    pub(super) fn start_with_wrong_clock(
        &mut self,
        world: &mut World,
        desk: &LoadControl,
        direction: Direction,
    ) -> Vec<usize> {
        let Some(wrong) = self.find_leader(world) else { return self.voters() };
        let lagging = (wrong + 1) % 3;
        let absent = (wrong + 2) % 3;
        let (alone, others) = self.alone(world, lagging);
        pairs(&alone, &others, |one, other| world.sim.partition(one, other));
        self.pass(world, LAG);
        for index in self.voters() {
            self.stop(world, index, false);
        }
        self.run_action(world, Action::Repair(alone, others));
        self.pass(world, DOWN);

        let ms = if direction == Direction::Ahead { DAY_MS } else { -DAY_MS };
        self.note(world, format!("node {} starts with a clock that is wrong by {ms} ms", wrong + 1));
        world.machines[wrong].clock.set_error_ms(ms);
        self.wrong_clock = Some(wrong);
        self.run_action(world, Action::Start(wrong));
        self.run_action(world, Action::Start(lagging));
        let is_served = self.wait_until_served(world, desk, LEADS_MAX, "after a start with a wrong clock");
        if is_served {
            tracing::info!(situation = "starts_with_a_wrong_clock", "clients are served");
        }
        self.pass(world, RUNS);
        self.run_action(world, Action::Start(absent));
        self.heal(world, desk, absent, "it has restarted");
        self.pass(world, RUNS);
        vec![wrong, lagging]
    }
}
