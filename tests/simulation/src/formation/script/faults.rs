//! Crashes, power losses and partitions. They follow the steps of the nodes, so that they fall into the seconds of a founding or
//! of a replacement.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use rand::RngExt as _;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use ursula_wal::io::fault::{Call, Fault};

use super::{Action, DOWN_MS, Script};
use crate::machine::kept_by_power_loss;
use crate::nemesis::pairs;
use crate::simulation::World;

/// Time between a step and its fault, in milliseconds.
const DELAY_MS: Range<u64> = 0..200;
/// Duration of a partition, and how long a disk waits for the call at which it crashes, in milliseconds.
const HOLD_MS: Range<u64> = 200..3000;
/// The calls by which a node stores its identity, its peers and its votes. The crash hits one of this many next calls.
const CALLS: [(Call, u32); 4] = [(Call::Create, 3), (Call::Sync, 6), (Call::Rename, 3), (Call::SyncDir, 3)];

#[derive(Debug, Clone, Copy)]
enum Kind {
    Kill,
    PowerLoss,
    PowerLossOfAll,
    CrashAtCall,
    Isolate,
    Partition,
    OneWay,
    Delay,
}

const KINDS: [Kind; 10] = [
    Kind::Kill,
    Kind::PowerLoss,
    Kind::PowerLossOfAll,
    Kind::CrashAtCall,
    Kind::CrashAtCall,
    Kind::CrashAtCall,
    Kind::Isolate,
    Kind::Partition,
    Kind::OneWay,
    Kind::Delay,
];

impl Script {
    /// Sometimes schedules a fault after a step of this host.
    pub(super) fn follow_step(&mut self, host: usize) {
        if self.faults_left > 0 && self.random.random_ratio(1, self.plan.fault_every) {
            self.faults_left -= 1;
            self.later(DELAY_MS, Action::Fault(host));
        }
    }

    pub(super) fn strike(&mut self, world: &mut World, stepped: usize) {
        let up: Vec<usize> = (0..self.listed).filter(|host| self.hosts[*host].is_up()).collect();
        let Some(any) = up.choose(&mut self.random).copied() else { return };
        let host = if up.contains(&stepped) && self.random.random_ratio(1, 2) { stepped } else { any };
        let name = self.hosts[host].name.clone();
        if !self.model.has_begun() {
            self.count("faults_in_founding", usize::from((0..self.listed).any(|host| self.model.is_claimed(host))));
        } else if self.newcomer.is_some() {
            self.count("faults_in_joining", usize::from(self.model.check_complete(self.listed).is_err()));
        }
        match *KINDS.choose(&mut self.random).expect("there are faults") {
            Kind::Kill => {
                self.note(format!("{name} is killed"));
                self.restart(world, host, false);
            }
            Kind::PowerLoss => {
                self.note(format!("{name} loses power"));
                self.restart(world, host, true);
            }
            Kind::PowerLossOfAll => {
                self.note("all nodes lose power".to_owned());
                up.into_iter().for_each(|host| self.restart(world, host, true));
            }
            Kind::CrashAtCall => self.arm(host),
            Kind::Isolate => self.isolate(world, host, HOLD_MS),
            Kind::Partition => {
                let (one, other) = self.split();
                self.note(format!("{one:?} and {other:?} are cut off from each other"));
                pairs(&one, &other, |one, other| world.sim.partition(one, other));
                self.later(HOLD_MS, Action::Repair(one, other));
            }
            Kind::OneWay => {
                let (one, other) = self.split();
                self.note(format!("nothing gets from {one:?} to {other:?}"));
                pairs(&one, &other, |one, other| world.sim.partition_oneway(one, other));
                self.later(HOLD_MS, Action::Repair(one, other));
            }
            Kind::Delay => {
                let (one, other) = self.split();
                self.note(format!("messages between {one:?} and {other:?} are delayed"));
                pairs(&one, &other, |one, other| world.sim.hold(one, other));
                self.later(HOLD_MS, Action::Release(one, other));
            }
        }
    }

    /// Restarts hosts that have crashed at a disk call. No node may end for another reason.
    pub(super) fn check_processes(&mut self, world: &mut World) {
        for host in 0..self.hosts.len() {
            if self.crashed[host].load(Ordering::Relaxed) {
                self.count("crashes_at_calls", 1);
                self.restart(world, host, true);
            } else if let Some(ended) = self.hosts[host].take_result() {
                world.add_violation(&format!("{} has ended: {ended:?}", self.hosts[host].name));
            }
        }
    }

    /// Stops a host, and schedules its start. A host that is down has a start scheduled already.
    pub(super) fn restart(&mut self, world: &mut World, host: usize, power: bool) {
        self.restart_after(world, host, power, DOWN_MS);
    }

    pub(super) fn restart_after(&mut self, world: &mut World, host: usize, power: bool, down_ms: Range<u64>) {
        if !self.hosts[host].is_up() {
            return;
        }
        self.hosts[host].crash(world);
        self.crashed[host] = Arc::default();
        let machine = self.hosts[host].machine();
        match power {
            true => machine.disk.power_loss(kept_by_power_loss(&mut self.random)),
            false => machine.disk.kill(),
        }
        self.later(down_ms, Action::Start(host));
    }

    pub(super) fn isolate(&mut self, world: &World, host: usize, hold_ms: Range<u64>) {
        let others: Vec<usize> = (0..self.hosts.len()).filter(|other| *other != host).collect();
        let (one, others) = (self.names(&[host]), self.names(&others));
        self.note(format!("{} is cut off from the other nodes", one[0]));
        pairs(&one, &others, |one, other| world.sim.partition(one, other));
        self.later(hold_ms, Action::Repair(one, others));
    }

    /// Makes the host lose power at one of its next disk calls.
    fn arm(&mut self, host: usize) {
        let (call, ahead) = *CALLS.choose(&mut self.random).expect("some calls");
        let mut left = self.random.random_range(1..=ahead);
        self.note(format!("{} stops at call {left} of kind {call:?}", self.hosts[host].name));
        let crashed = self.crashed[host].clone();
        self.hosts[host].machine().disk.watch(move |_: u64, made: Call, _: &Path| {
            left = left.saturating_sub(u32::from(made == call));
            crashed.store(left == 0, Ordering::Relaxed);
            (left == 0).then_some(Fault::Crash)
        });
        self.later(HOLD_MS, Action::Disarm(host));
    }

    /// Splits the listed hosts into two random parts. The second is empty only if there is one host.
    fn split(&mut self) -> (Vec<String>, Vec<String>) {
        let mut hosts: Vec<usize> = (0..self.listed).collect();
        hosts.shuffle(&mut self.random);
        let (one, other) = hosts.split_at(self.random.random_range(1..self.listed.max(2)));
        (self.names(one), self.names(other))
    }
}
