//! Injects faults and repairs them. The seed determines which, when and for how long.

mod accident;
mod clock;
mod correction;
mod disk;
mod election;
mod failover;
mod follower;
mod island;
mod kind;
mod laggard;
mod lasting;
mod outage;
mod sectors;
mod turns;
mod upgrade;
mod zone;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use crate::clock::SimulatedClock;
use crate::gateway;
use crate::machine::kept_by_power_loss;
use crate::operator::{OperatorHandle, Order, glance};
use crate::plan::Plan;
use crate::simulation::World;
use disk::DiskFault;
pub(crate) use kind::Kind;

/// Speeds of faults and repairs in percent. Each simulation has one.
const PACES: [u32; 4] = [30, 60, 100, 150];
/// Interval between the starts of two faults, in milliseconds.
const REST_MS: Range<u64> = 200..1000;
/// Duration of a fault, in milliseconds.
const HOLD_MS: Range<u64> = 200..2500;
/// Downtime of a machine, in milliseconds.
const DOWN_MS: Range<u64> = 50..2000;
/// Time to find the leader.
const LOOK: Duration = Duration::from_millis(100);
/// Errors of clocks.
const CLOCK_JUMPS_MS: [i64; 6] = [-86_400_000, -3_600_000, -5_000, 5_000, 3_600_000, 86_400_000];
/// Latency of a slow link, in milliseconds.
const SLOW_LINK_MS: Range<u64> = 50..400;
/// Maximum latency of a slow disk, in milliseconds.
const SLOW_DISK_MS: Range<u64> = 50..800;

/// A scheduled action: most repair a fault, others start one.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Action {
    Start(usize),
    StartGateway(usize),
    Repair(Vec<String>, Vec<String>),
    Release(Vec<String>, Vec<String>),
    Quicken(Vec<String>, Vec<String>),
    QuickenDisk(usize),
    EmptyDisk(usize),
    Clock(usize),
    GatewayClock(usize),
    /// Isolates this node and gateway together, with this latency.
    IsolateTogether(usize, String, Duration),
    /// Makes clocks jump for good.
    JumpClocks(Vec<usize>),
    /// Cancels a planned failure of a disk call that did not run.
    Disarm(usize),
    /// Changes bits of a file from this position on, once they are provably synced.
    ProveBytes(usize, PathBuf, u64),
    Damage(usize, PathBuf, Range<u64>),
    /// See [`Nemesis::island`].
    Island,
    /// See [`Nemesis::isolate_leader`].
    IsolateLeader,
    /// See [`Nemesis::schedule_damage`].
    ScheduleDamage,
    /// See [`Nemesis::arm_fault_after_checkpoint`].
    FaultAfterCheckpoint,
    OldLeaderReturns(usize, Vec<usize>),
}

impl Action {
    /// Whether the action repairs a fault.
    fn is_repair(&self) -> bool {
        match self {
            Action::Start(_)
            | Action::StartGateway(_)
            | Action::Repair(..)
            | Action::Release(..)
            | Action::Quicken(..)
            | Action::QuickenDisk(_)
            | Action::EmptyDisk(_)
            | Action::Clock(_)
            | Action::GatewayClock(_)
            | Action::Disarm(_) => true,
            Action::IsolateTogether(..)
            | Action::JumpClocks(_)
            | Action::ProveBytes(..)
            | Action::Damage(..)
            | Action::Island
            | Action::IsolateLeader
            | Action::ScheduleDamage
            | Action::FaultAfterCheckpoint
            | Action::OldLeaderReturns(..) => false,
        }
    }
}

/// Injects faults.
pub(crate) struct Nemesis {
    plan: Plan,
    random: StdRng,
    kinds: Vec<Kind>,
    pace: u32,
    desk: OperatorHandle,
    gateway_clocks: Vec<Arc<SimulatedClock>>,
    /// Number of clock jumps.
    leaps: i64,
    /// The only machine whose clock may be wrong: see [`LoadOptions::lifetimes`](ursula_soak::LoadOptions).
    wrong_clock: Option<usize>,
    /// Scheduled actions by time.
    later: BTreeMap<(Duration, u64), Action>,
    count: u64,
    next: Duration,
    down: Vec<bool>,
    /// Disk faults of each machine. A node with one may end on its own.
    disk_faults: Vec<DiskFault>,
    /// The machine whose files may be changed, and whether they were.
    victim: Option<usize>,
    damaged: bool,
    members: Vec<u64>,
    changed_members: bool,
    /// See [`Nemesis::isolate_laggard`].
    laggard: Option<usize>,
    busy_until: Duration,
    faults: Vec<String>,
}

impl Nemesis {
    pub(crate) fn new(plan: &Plan, desk: OperatorHandle, gateway_clocks: Vec<Arc<SimulatedClock>>) -> Nemesis {
        let machines = plan.machines() as usize;
        let mut random = StdRng::seed_from_u64(plan.seed ^ 0xfa17);
        Nemesis {
            plan: plan.clone(),
            kinds: Kind::some(&mut random, plan),
            pace: *PACES.choose(&mut random).expect("some paces"),
            random,
            desk,
            gateway_clocks,
            leaps: 0,
            wrong_clock: None,
            later: BTreeMap::new(),
            count: 0,
            next: Duration::ZERO,
            down: vec![false; machines],
            disk_faults: (0..machines).map(|_| DiskFault::default()).collect(),
            victim: None,
            damaged: false,
            members: (1..=plan.nodes).collect(),
            changed_members: false,
            laggard: None,
            busy_until: Duration::ZERO,
            faults: Vec::new(),
        }
    }

    pub(crate) fn into_faults(self) -> Vec<String> {
        self.faults
    }

    /// Runs scheduled actions, and starts a new fault when one is due.
    pub(crate) fn act(&mut self, world: &mut World) {
        self.run_scheduled(world);
        let now = world.sim.elapsed();
        if self.next == Duration::ZERO {
            self.next = now + self.paced(REST_MS);
        }
        if now >= self.next {
            self.next = now + self.paced(REST_MS);
            self.strike(world);
            if self.plan.has_bad_sectors {
                self.break_some_sectors(world);
            }
        }
    }

    /// Runs scheduled actions, and checks machines that have stopped.
    pub(crate) fn run_scheduled(&mut self, world: &mut World) {
        self.check_machines(world);
        self.reconnect_laggard(world);
        let now = world.sim.elapsed();
        while let Some(first) = self.later.first_entry().filter(|first| first.key().0 <= now) {
            let action = first.remove();
            self.run_action(world, action);
        }
    }

    /// The node whose files were changed.
    pub(crate) fn damaged(&self) -> Option<u64> {
        self.victim.filter(|_| self.damaged).map(|index| index as u64 + 1)
    }

    /// When the running fault ends.
    pub(crate) fn busy_until(&self) -> Duration {
        self.busy_until
    }

    /// Cuts the power of all machines once more, then repairs everything.
    pub(crate) fn end(&mut self, world: &mut World) {
        tracing::info!("all faults are repaired");
        self.laggard = None;
        for index in (0..self.down.len()).filter(|index| !self.down[*index]).collect::<Vec<_>>() {
            self.stop(world, index, true);
            self.later_by(world, Duration::ZERO, Action::Start(index));
        }
        for trap in 0..self.disk_faults.len() {
            self.later_by(world, Duration::ZERO, Action::Disarm(trap));
        }
        for (_, action) in std::mem::take(&mut self.later) {
            if action.is_repair() {
                self.run_action(world, action);
            }
        }
        self.check_machines(world);
    }

    fn time(&mut self, range: Range<u64>) -> Duration {
        Duration::from_millis(self.random.random_range(range))
    }

    fn paced(&mut self, range: Range<u64>) -> Duration {
        self.time(range) * self.pace / 100
    }

    fn later(&mut self, world: &World, range: Range<u64>, action: Action) {
        let time = self.paced(range);
        self.later_by(world, time, action);
    }

    fn later_by(&mut self, world: &World, time: Duration, action: Action) {
        self.count += 1;
        self.later.insert((world.sim.elapsed() + time, self.count), action);
    }

    fn note(&mut self, world: &World, what: String) {
        tracing::info!("{what}");
        self.faults.push(format!("{:.3} {what}", world.sim.elapsed().as_secs_f64()));
    }

    /// A random running machine.
    fn any_up(&mut self) -> Option<usize> {
        let up: Vec<usize> = (0..self.down.len()).filter(|index| !self.down[*index]).collect();
        up.choose(&mut self.random).copied()
    }

    /// Preferably the machine with the leader, else any running machine.
    fn leader_or_any(&mut self) -> Option<usize> {
        let any = self.any_up();
        let leader = self.desk.leader().map(|node| node as usize - 1).filter(|leader| !self.down[*leader]);
        leader.filter(|_| self.random.random_ratio(3, 4)).or(any)
    }

    fn hosts(&self, world: &World) -> Vec<String> {
        world.machines.iter().map(|machine| machine.host.clone()).collect()
    }

    /// A host, and all others.
    fn alone(&self, world: &World, index: usize) -> (Vec<String>, Vec<String>) {
        let mut others = self.hosts(world);
        (vec![others.remove(index)], others)
    }

    /// Splits hosts into two random parts that are not empty.
    fn split(&mut self, mut hosts: Vec<String>) -> (Vec<String>, Vec<String>) {
        hosts.shuffle(&mut self.random);
        let others = hosts.split_off(self.random.random_range(1..hosts.len()));
        (hosts, others)
    }

    fn strike(&mut self, world: &mut World) {
        let mut kind = *self.kinds.choose(&mut self.random).expect("there are faults");
        if self.faults.is_empty() && self.plan.faults.is_empty() {
            // These need a healthy cluster, and time.
            kind = match self.random.random_range(0..10) {
                0 | 1 => Kind::OldLeader,
                2 | 3 => Kind::Members,
                _ => kind,
            };
        }
        match kind {
            Kind::Kill => self.stop_one(world, false),
            Kind::PowerLoss => self.stop_one(world, true),
            Kind::PowerLossOfMost => {
                let up: Vec<usize> = (0..self.down.len()).filter(|index| !self.down[*index]).collect();
                let spared = if self.random.random_ratio(1, 2) { up.choose(&mut self.random).copied() } else { None };
                self.note(world, format!("the power goes, but not for {:?}", spared.map(|spared| spared + 1)));
                for index in up.into_iter().filter(|index| Some(*index) != spared) {
                    self.stop(world, index, true);
                    self.later(world, DOWN_MS, Action::Start(index));
                }
            }
            Kind::LoseZone => self.lose_zone(world),
            Kind::CrashAtCall | Kind::FailCall => self.arm_disk_fault(world, kind == Kind::CrashAtCall),
            Kind::PartitionNodes => {
                let (one, other) = self.split(self.hosts(world));
                self.cut(world, one, other);
            }
            Kind::Isolate => {
                let hosts = self.hosts(world);
                let gateways = (0..self.plan.gateways).map(gateway::host);
                let alone = hosts.choose(&mut self.random).cloned().expect("a node");
                let others = hosts.iter().cloned().chain(gateways).filter(|host| *host != alone).collect();
                self.cut(world, vec![alone], others);
            }
            Kind::PartitionGateway => {
                let gateway = gateway::host(self.random.random_range(0..self.plan.gateways));
                let (some, _) = self.split(self.hosts(world));
                self.cut(world, vec![gateway], some);
            }
            Kind::OneWay => {
                let (one, other) = self.split(self.hosts(world));
                self.note(world, format!("nothing gets from {one:?} to {other:?}"));
                pairs(&one, &other, |one, other| world.sim.partition_oneway(one, other));
                self.later(world, HOLD_MS, Action::Repair(one, other));
            }
            Kind::Island | Kind::OldLeader | Kind::CrashAfterCheckpoint | Kind::Damage if self.desk.is_idle() => {
                self.desk.order(Order::Look(glance(self.plan.latency_max)));
                let harm = match kind {
                    Kind::Island => Action::Island,
                    Kind::OldLeader => Action::IsolateLeader,
                    Kind::Damage => Action::ScheduleDamage,
                    _ => Action::FaultAfterCheckpoint,
                };
                self.later_by(world, LOOK, harm);
            }
            Kind::Delay => {
                let (one, other) = self.split(self.hosts(world));
                self.note(world, format!("messages between {one:?} and {other:?} are delayed"));
                pairs(&one, &other, |one, other| world.sim.hold(one, other));
                self.later(world, HOLD_MS, Action::Release(one, other));
            }
            Kind::SlowLink => {
                let (one, other) = self.split(self.hosts(world));
                let time = self.time(SLOW_LINK_MS);
                self.note(world, format!("between {one:?} and {other:?} all takes {time:?}"));
                pairs(&one, &other, |one, other| world.sim.set_link_latency(one, other, time));
                self.later(world, HOLD_MS, Action::Quicken(one, other));
            }
            Kind::SlowDisk => {
                let index = self.random.random_range(0..world.machines.len());
                self.slow_disk(world, index);
            }
            Kind::UnreadableSectors => self.break_some_sectors(world),
            Kind::SlowCalls => self.slow_calls(world),
            Kind::FullDisk => {
                let index = self.random.random_range(0..world.machines.len());
                self.note(world, format!("the disk of node {} is full", index + 1));
                self.disk_faults[index].full = true;
                world.machines[index].set_disk_full(true);
                self.later(world, HOLD_MS, Action::EmptyDisk(index));
            }
            Kind::Clock => self.jump_one_clock(world),
            Kind::GatewayClocksAhead => self.restart_gateways_ahead(world),
            Kind::JumpIsolatedClocks => self.jump_isolated_clocks(world),
            Kind::KillGateway => {
                let index = self.random.random_range(0..self.plan.gateways);
                if world.sim.is_host_running(gateway::host(index)) {
                    self.note(world, format!("gateway {index} is killed"));
                    world.sim.crash(gateway::host(index));
                    self.later(world, DOWN_MS, Action::StartGateway(index));
                }
            }
            Kind::Drain if self.desk.is_idle() => {
                let node = *self.members.choose(&mut self.random).expect("a member");
                self.note(world, format!("node {node} is drained"));
                self.desk.order(Order::Drain(node));
            }
            Kind::Members if self.desk.is_idle() && !self.changed_members => self.change_members(world),
            Kind::Island
            | Kind::OldLeader
            | Kind::CrashAfterCheckpoint
            | Kind::Damage
            | Kind::Drain
            | Kind::Members => {}
        }
    }

    /// Adds the spare node, or replaces a node with it.
    fn change_members(&mut self, world: &mut World) {
        self.changed_members = true;
        let new = self.plan.machines();
        self.desk.order(Order::Add(new));
        let old = *self.members.choose(&mut self.random).expect("a member");
        let replaces = self.random.random_ratio(2, 3);
        self.note(
            world,
            format!("node {new} joins{}", if replaces { format!(" for node {old}") } else { String::new() }),
        );
        if replaces {
            self.remove_member(world, old);
        }
        if self.random.random_ratio(3, 4) {
            self.isolate_laggard(world);
        }
        self.members.push(new);
    }

    fn remove_member(&mut self, world: &mut World, node: u64) {
        self.desk.order(Order::Remove(node));
        world.removed = Some(node);
        self.members.retain(|member| *member != node);
    }

    fn cut(&mut self, world: &World, one: Vec<String>, other: Vec<String>) {
        self.note(world, format!("{one:?} and {other:?} are cut off from each other"));
        pairs(&one, &other, |one, other| world.sim.partition(one, other));
        self.later(world, HOLD_MS, Action::Repair(one, other));
    }

    fn slow_disk(&mut self, world: &World, index: usize) {
        let time = self.time(SLOW_DISK_MS);
        self.note(world, format!("the disk of node {} takes {time:?}", index + 1));
        world.machines[index].set_disk_max(time);
        self.later(world, HOLD_MS, Action::QuickenDisk(index));
    }

    fn stop_one(&mut self, world: &mut World, power: bool) {
        let Some(index) = self.any_up() else { return };
        let what = if power { "loses power" } else { "is killed" };
        self.note(world, format!("node {} {what}", index + 1));
        self.stop(world, index, power);
        self.later(world, DOWN_MS, Action::Start(index));
    }

    /// Stops a machine. The caller schedules its restart.
    fn stop(&mut self, world: &mut World, index: usize, power: bool) {
        let machine = world.machines[index].clone();
        self.down[index] = true;
        world.sim.crash(machine.host.as_str());
        let _ = machine.take_result();
        self.disk_faults[index].disarm(&machine.disk);
        if power {
            machine.disk.power_loss(kept_by_power_loss(&mut self.random));
        } else {
            machine.disk.kill();
        }
    }

    fn run_action(&mut self, world: &mut World, action: Action) {
        tracing::debug!("{action:?}");
        match action {
            Action::Start(index) => {
                self.down[index] = false;
                world.sim.bounce(world.machines[index].host.as_str());
            }
            Action::StartGateway(index) => world.sim.bounce(gateway::host(index)),
            Action::Repair(one, other) => pairs(&one, &other, |one, other| world.sim.repair(one, other)),
            Action::Release(one, other) => pairs(&one, &other, |one, other| world.sim.release(one, other)),
            Action::Quicken(one, other) => {
                let (min, max) = (self.plan.latency_min, self.plan.latency_max);
                pairs(&one, &other, |one, other| {
                    world.sim.set_link_latency(one, other, min);
                    world.sim.set_link_max_message_latency(one, other, max);
                });
            }
            Action::QuickenDisk(index) => world.machines[index].set_disk_max(self.plan.disk_max),
            Action::EmptyDisk(index) => world.machines[index].set_disk_full(false),
            Action::Clock(index) => world.machines[index].clock.set_error_ms(0),
            Action::GatewayClock(index) => self.gateway_clocks[index].set_error_ms(0),
            Action::IsolateTogether(node, gateway, late) => self.isolate_together(world, node, gateway, Some(late)),
            Action::JumpClocks(indexes) => self.jump_clocks_for_good(world, &indexes),
            Action::Disarm(index) => self.disk_faults[index].disarm(&world.machines[index].disk),
            Action::Island => self.island(world),
            Action::IsolateLeader => self.isolate_leader(world),
            Action::ScheduleDamage => self.schedule_damage(world),
            Action::FaultAfterCheckpoint => self.arm_fault_after_checkpoint(world),
            Action::OldLeaderReturns(old, voters) => self.old_leader_returns(world, old, &voters),
            Action::ProveBytes(index, file, from) => self.damage_when_proven(world, index, file, from),
            Action::Damage(index, file, bits) => self.damage(world, index, &file, bits),
        }
    }
}

/// Calls `act` for each pair of hosts.
pub(crate) fn pairs(one: &[String], other: &[String], mut act: impl FnMut(&str, &str)) {
    for one in one {
        other.iter().for_each(|other| act(one, other));
    }
}
