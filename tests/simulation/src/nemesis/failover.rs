//! Accidents in which a group needs a new leader.

use std::time::Duration;

use ursula_storage_node::Work;

use super::accident::SERVED_MAX;
use super::{Action, Nemesis, pairs};
use crate::simulation::{LoadControl, World};

/// The longest time without an acknowledgement for any writer when a leader is killed.
const FAILOVER_MAX: Duration = Duration::from_secs(4);
const FAILOVERS: usize = 3;
/// Responses that were on their way have arrived after this time.
const IN_FLIGHT: Duration = Duration::from_millis(200);
/// A node whose log hangs for this long is unfit to lead for the next 30 s.
const HANG: Duration = Duration::from_secs(4);
/// How long a follower misses entries.
const LAG: Duration = Duration::from_millis(500);
/// Timeout until an unfit node leads. It leaves the first 10 s to the others.
const UNFIT_LEADS_MAX: Duration = Duration::from_secs(20);
/// Time for a leader to find its damage, and to give way.
const GIVES_WAY: Duration = Duration::from_secs(8);

impl Nemesis {
    /// Kills leaders, one after the other. Gateways must hide that: every append succeeds, and soon.
    pub(super) fn kill_leaders(&mut self, world: &mut World, desk: &LoadControl) -> Vec<usize> {
        for _ in 0..FAILOVERS {
            let Some(found) = desk.found().filter(|_| world.is_good()) else { break };
            let Some(leader) = self.find_leader(world) else { continue };
            self.note(world, format!("node {} is killed while it leads", leader + 1));
            let failed_before = found.failed_appends();
            found.measure_gaps();
            self.stop(world, leader, false);
            self.pass(world, IN_FLIGHT);
            self.wait_until_served(world, desk, FAILOVER_MAX, "after a leader was killed");
            let (gap, failed) = (found.longest_gap(), found.failed_appends() - failed_before);
            if gap > FAILOVER_MAX || failed > 0 {
                world.add_violation(&format!(
                    "a failover took {gap:?} of {FAILOVER_MAX:?}, and {failed} appends failed"
                ));
            }
            tracing::info!(situation = "failovers", ?gap, "all streams accept appends again");
            self.later_by(world, Duration::ZERO, Action::Start(leader));
            self.heal(world, desk, leader, "it was killed");
        }
        self.majority_with(&[])
    }

    /// Leaves the whole log only on a node that is unfit to lead: of the two fit ones, one lags and one loses its data. Needs three
    /// nodes and one group with streams.
    pub(super) fn leave_unfit_survivor(&mut self, world: &mut World, desk: &LoadControl) -> Vec<usize> {
        let (unfit, fit) = (2, [0, 1]);
        let copies = fit.map(|index| self.copy_node(world, desk, index));
        self.note(world, format!("the log of node {} hangs for {HANG:?}", unfit + 1));
        world.machines[unfit].hang(&[Work::Log], world.sim.elapsed() + HANG);
        self.pass(world, HANG);
        self.wait_until_served(world, desk, SERVED_MAX, "after a disk has recovered");
        let Some(leader) = self.find_leader(world).filter(|leader| *leader != unfit) else { return fit.into() };
        let [one, other] = fit.map(|index| [world.machines[index].host.clone()]);
        pairs(&one, &other, |one, other| world.sim.partition(one, other));
        self.pass(world, LAG);
        self.put_copy_back(world, leader, &copies[leader]);
        pairs(&one, &other, |one, other| world.sim.repair(one, other));
        self.pass(world, IN_FLIGHT);
        if self.wait_until_served(world, desk, UNFIT_LEADS_MAX, "while only an unfit node can lead") {
            self.heal(world, desk, leader, "it was restored from an older copy");
        }
        vec![leader, unfit]
    }

    /// Damages the leader while only an unfit follower has caught up. Needs three nodes and one group with streams.
    pub(super) fn damage_leader(&mut self, world: &mut World, desk: &LoadControl) {
        let Some(leader) = self.find_leader(world) else { return };
        let unfit = (leader + 1) % 3;
        self.note(world, format!("the log of node {} hangs for {HANG:?}", unfit + 1));
        world.machines[unfit].hang(&[Work::Log], world.sim.elapsed() + HANG);
        self.pass(world, HANG + LAG);

        let (lagging, others) = self.alone(world, (leader + 2) % 3);
        pairs(&lagging, &others, |one, other| world.sim.partition(one, other));
        self.pass(world, HANG);
        self.flip_records(world, leader);
        self.run_action(world, Action::Repair(lagging, others));
        self.pass(world, GIVES_WAY);
        if self.find_leader(world).is_none_or(|now| now == leader) {
            world.add_violation(&format!("a damaged leader has no successor after {GIVES_WAY:?}"));
        }
        self.wait_until_served(world, desk, SERVED_MAX, "after a leader was damaged");
    }
}
