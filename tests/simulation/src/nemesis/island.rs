//! Combined faults, such as cables that are cut together.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt as _;

use super::{Action, HOLD_MS, Nemesis, pairs};
use crate::gateway;
use crate::simulation::World;

/// Duration of an isolation, in milliseconds: longer than an election.
const ISLAND_MS: std::ops::Range<u64> = 1500..3000;
/// Latency that is longer than an election, in milliseconds.
const LATE_MS: std::ops::Range<u64> = 1500..2500;
/// Time between the first late messages and the repair, in milliseconds.
const AFTER_LATE_MS: std::ops::Range<u64> = 300..800;
/// Maximum disk latency of the other nodes before, in milliseconds, and its duration. Late responses to timely
/// requests follow from it.
const SLOW_BEFORE_MS: std::ops::Range<u64> = 100..400;
/// Time between an isolation and the clock jumps, in milliseconds.
const LEAP_AFTER_MS: std::ops::Range<u64> = 10..150;
/// Size of the clock jumps: larger than any other clock error.
const LEAP_MS: i64 = 25 * 3_600_000;

impl Nemesis {
    /// Isolates a node, preferably the leader, together with a gateway. Messages between the node and the others are
    /// lost, or arrive after the isolation, or so late that there may be a new leader.
    pub(super) fn island(&mut self, world: &World) {
        let Some(node) = self.leader_or_any() else { return };
        let gateway = gateway::host(self.random.random_range(0..self.plan.gateways));
        if self.random.random_ratio(1, 4) {
            return self.isolate_together(world, node, gateway, None);
        }
        let slow = self.time(SLOW_BEFORE_MS);
        for index in (0..world.machines.len()).filter(|index| *index != node) {
            world.machines[index].set_disk_max(slow);
            self.later_by(world, slow, Action::QuickenDisk(index));
        }
        let late = self.time(LATE_MS);
        self.later_by(world, slow / 2, Action::IsolateTogether(node, gateway, late));
    }

    /// Starts the isolation.
    pub(super) fn isolate_together(&mut self, world: &World, node: usize, gateway: String, late: Option<Duration>) {
        let (node, others) = self.alone(world, node);
        self.note(world, format!("{node:?} and {gateway} are an island; messages are late by {late:?}"));
        let gateway = vec![gateway];
        pairs(&gateway, &others, |one, other| world.sim.partition(one, other));
        let (time, action) = if let Some(late) = late {
            pairs(&node, &others, |one, other| world.sim.set_link_latency(one, other, late));
            let time = late + self.time(AFTER_LATE_MS);
            // No other fault in between: the others should elect a leader.
            self.next = world.sim.elapsed() + time;
            (time, Action::Quicken(node, others.clone()))
        } else if self.random.random_ratio(1, 2) {
            pairs(&node, &others, |one, other| world.sim.hold(one, other));
            (self.time(ISLAND_MS), Action::Release(node, others.clone()))
        } else {
            pairs(&node, &others, |one, other| world.sim.partition(one, other));
            (self.time(ISLAND_MS), Action::Repair(node, others.clone()))
        };
        self.later_by(world, time, action);
        self.later_by(world, time, Action::Repair(gateway, others));
    }

    /// Isolates a gateway from some nodes, whose clocks jump before the gateway can retry ops with lost responses.
    pub(super) fn jump_isolated_clocks(&mut self, world: &World) {
        let gateway = gateway::host(self.random.random_range(0..self.plan.gateways));
        let (some, _) = self.split(self.hosts(world));
        let (cut, wait) = (self.paced(HOLD_MS), self.time(LEAP_AFTER_MS));
        self.note(world, format!("{gateway} is cut off from {some:?}, and clocks leap"));
        let leaps = (0..world.machines.len()).filter(|index| some.contains(&world.machines[*index].host)).collect();
        let gateway = vec![gateway];
        pairs(&gateway, &some, |one, other| world.sim.partition(one, other));
        self.later_by(world, wait, Action::JumpClocks(leaps));
        self.later_by(world, wait.max(cut), Action::Repair(gateway, some));
    }

    pub(super) fn jump_clocks_for_good(&mut self, world: &World, machines: &[usize]) {
        self.leaps += 1;
        let machines: BTreeSet<usize> = machines.iter().map(|index| self.clock_to_jump(world, *index)).collect();
        machines.iter().for_each(|index| world.machines[*index].clock.set_error_ms(self.leaps * LEAP_MS));
    }
}
