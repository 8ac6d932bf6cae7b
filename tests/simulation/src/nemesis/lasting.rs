//! An accident that checks progress: one fault stays in place, and every writer and live reader must go on in time.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt as _;
use tokio::sync::oneshot;
use ursula_soak::{Gateways, LiveRuns};
use ursula_storage_node::Work;

use super::accident::SERVED_MAX;
use super::{Action, Nemesis, pairs};
use crate::choice::LastingFault;
use crate::operator::PATIENCE;
use crate::simulation::{LoadControl, World};
use crate::{gateway, network};

/// The longest time from a token being due until each reader has it.
const FREEZE_MAX: Duration = Duration::from_secs(3);
/// The same after a crash. Followers keep their promise, but do not wait for an election timeout after it.
const CRASH_FREEZE: RangeInclusive<Duration> = Duration::from_millis(600)..=Duration::from_millis(1300);
/// The same at a gateway that reaches only a minority. Its node first has to find out that it has no quorum.
const ISLAND_FREEZE_MAX: Duration = Duration::from_millis(3500);
const PAUSE: Duration = Duration::from_millis(500);
const SLOW_SYNC: Duration = Duration::from_millis(450);
/// How long a fault stays. That includes the time until a node with a bad disk gives its leadership away.
const LASTS: Duration = Duration::from_secs(8);
/// The last part of that time, for questions to the nodes.
const CHECKS: Duration = Duration::from_millis(500);
const WARM_UP: Duration = Duration::from_secs(1);

impl Nemesis {
    /// Needs three gateways.
    pub(super) fn leave_fault(&mut self, world: &mut World, desk: &LoadControl, fault: LastingFault) {
        let gateways = Arc::new(network::gateways(self.plan.gateways));
        let runs = LiveRuns::default();
        let _running = start(world, "live-runs", runs.clone().run(gateways.clone()));
        if let Err(violation) = self.check_progress(world, desk, &runs, &gateways, fault) {
            world.add_violation(&format!("{fault:?}: {violation}"));
        }
    }

    fn check_progress(
        &mut self,
        world: &mut World,
        desk: &LoadControl,
        runs: &LiveRuns,
        gateways: &Gateways,
        fault: LastingFault,
    ) -> Result<(), String> {
        if !world.step_until(SERVED_MAX, |_, _| runs.have_begun()) {
            return Err("no tokens flow before the fault".to_owned());
        }
        self.pass(world, WARM_UP);
        // On the slowest networks, even a healthy leader can answer too late for a glance.
        let leader = self.find_leader(world).or_else(|| self.find_leader_within(world, PATIENCE));
        let leader = leader.ok_or("no leader")?;
        runs.take_longest_freeze()?;

        self.note(world, format!("{fault:?} lasts for {LASTS:?}; node {} leads", leader + 1));
        self.begin_lasting(world, gateways, fault, leader);
        self.pass(world, LASTS - CHECKS);
        let time = check_freeze(runs, allowed_freeze(fault))?;
        if fault == LastingFault::SlowDisk && self.find_leader(world) == Some(leader) {
            return Err("the node still leads".to_owned());
        }
        tracing::info!(situation = "lasting_faults", ?fault, ?time, "tokens flow");

        // The repair must not freeze the tokens either.
        self.pass(world, CHECKS + FREEZE_MAX);
        self.heal(world, desk, leader, "its fault was repaired");
        check_freeze(runs, Duration::ZERO..=FREEZE_MAX)?;
        Ok(())
    }

    /// Starts a fault, and schedules its repair.
    fn begin_lasting(&mut self, world: &mut World, balancer: &Gateways, fault: LastingFault, leader: usize) {
        let (node, other_nodes) = self.alone(world, leader);
        let gateways: Vec<String> = (0..self.plan.gateways).map(gateway::host).collect();
        let others = [other_nodes.as_slice(), &gateways].concat();
        match fault {
            LastingFault::Crash => {
                self.stop(world, leader, false);
                self.later_by(world, LASTS, Action::Start(leader));
            }
            LastingFault::Pause => {
                pairs(&node, &others, |one, other| world.sim.hold(one, other));
                self.later_by(world, PAUSE, Action::Release(node, others));
            }
            LastingFault::SilentNode => self.separate(world, node, others),
            LastingFault::DeafNode => self.drop_messages(world, others, node),
            LastingFault::MuteNode => self.drop_messages(world, node, others),
            LastingFault::NodeFromNode => self.separate(world, node, other_nodes[..1].to_vec()),
            LastingFault::NodeFromNodes => self.separate(world, node, other_nodes),
            LastingFault::NodeFromGateways => self.separate(world, node, gateways),
            LastingFault::MuteToGateways => self.drop_messages(world, node, gateways),
            LastingFault::GatewayFromNodes => {
                take_out_first(balancer, &gateways);
                self.separate(world, gateways[..1].to_vec(), self.hosts(world));
            }
            LastingFault::Island => {
                take_out_first(balancer, &gateways);
                let island = [&node, &gateways[..1]].concat();
                self.separate(world, island, [&other_nodes, &gateways[1..]].concat());
            }
            LastingFault::SlowDisk => {
                world.machines[leader].set_log(SLOW_SYNC);
                self.later_by(world, LASTS, Action::QuickenDisk(leader));
            }
            LastingFault::HungDisk => world.machines[leader].hang(&[Work::Log], world.sim.elapsed() + LASTS),
        }
    }

    /// Messages are lost and new connections are refused, or all of them wait until the repair.
    fn separate(&mut self, world: &World, one: Vec<String>, other: Vec<String>) {
        if self.random.random_ratio(1, 2) {
            pairs(&one, &other, |one, other| world.sim.partition(one, other));
            self.later_by(world, LASTS, Action::Repair(one, other));
        } else {
            pairs(&one, &other, |one, other| world.sim.hold(one, other));
            self.later_by(world, LASTS, Action::Release(one, other));
        }
    }

    fn drop_messages(&mut self, world: &World, from: Vec<String>, to: Vec<String>) {
        pairs(&from, &to, |from, to| world.sim.partition_oneway(from, to));
        self.later_by(world, LASTS, Action::Repair(from, to));
    }
}

/// Starts the runs on a host of their own. They end when the result is dropped.
pub(super) fn start(world: &mut World, host: &str, runs: impl Future<Output = ()> + 'static) -> oneshot::Sender<()> {
    let (running, stopped) = oneshot::channel();
    world.sim.client(host, async move {
        tokio::select! {
            () = runs => {}
            _ = stopped => {}
        }
        Ok(())
    });
    running
}

/// The first gateway gets no new connections. It must end the open ones itself.
fn take_out_first(balancer: &Gateways, hosts: &[String]) {
    let mut addresses: Vec<_> = hosts.iter().map(|host| Some(network::address(host))).collect();
    addresses[0] = None;
    balancer.set(addresses);
}

fn allowed_freeze(fault: LastingFault) -> RangeInclusive<Duration> {
    match fault {
        LastingFault::Crash => CRASH_FREEZE,
        LastingFault::Pause => Duration::ZERO..=2 * PAUSE,
        LastingFault::Island => Duration::ZERO..=ISLAND_FREEZE_MAX,
        _ => Duration::ZERO..=FREEZE_MAX,
    }
}

fn check_freeze(runs: &LiveRuns, allowed: RangeInclusive<Duration>) -> Result<Duration, String> {
    let freeze = runs.take_longest_freeze()?;
    if !allowed.contains(&freeze.time) {
        return Err(format!("tokens froze for {:?} instead of {allowed:?}: {}", freeze.time, freeze.reader));
    }
    Ok(freeze.time)
}
