//! A simulation from start to end: forms a cluster, runs load and faults, repairs everything, and reads all streams.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use tokio::sync::watch;
use turmoil::Sim;
use ursula_cold::store::Name;
use ursula_common::FeatureLevel;
use ursula_common::metrics::Registry;
use ursula_soak::{Ended, Found, Tasks};

use crate::clock::SimulatedClock;
use crate::loss::LossPlan;
use crate::machine::Machine;
use crate::moving::Move;
use crate::nemesis::Nemesis;
use crate::objects::Objects;
use crate::operator::{self, Operator, Order};
use crate::plan::Plan;
use crate::{determinism, gateway, network, remains};

/// Time resolution between hosts. Timers within a host are exact.
const TICK: Duration = Duration::from_millis(5);
/// Timeout until the cluster is formed.
const FORMED_MAX: Duration = Duration::from_secs(60);
/// How long new faults may keep the load from creating its streams. Frequent power losses leave no time for that.
const START_UNDER_FAULTS_MAX: Duration = Duration::from_secs(20);
/// Timeout until everything has ended after the last fault.
const END_MAX: Duration = Duration::from_secs(120);
/// A node that does not answer so long after the faults will not start by itself.
const START_MAX: Duration = Duration::from_secs(20);
/// Capacity of a socket; never reached.
const SOCKET_CAPACITY: usize = 1 << 16;

/// The result of a simulation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// Violations of guarantees.
    pub violations: Vec<String>,
    /// Number of acknowledged appends.
    pub acked: u64,
    /// How often the models of the features have checked each kind of response.
    pub checked: BTreeMap<&'static str, u64>,
    /// Faults in order.
    pub faults: Vec<String>,
    /// Simulated duration.
    pub time: Duration,
    /// Number of disk calls.
    pub disk_calls: u64,
    /// Whether a file was changed, so that nodes may report damage.
    pub damaged: bool,
    /// Objects that the store returned with flipped bits more than once.
    pub repeatedly_corrupted: Vec<Name>,
}

/// Controls the load, and holds its results.
pub(crate) struct LoadControl {
    begin: watch::Sender<bool>,
    /// How the load is to end.
    end: watch::Sender<Option<End>>,
    found: OnceLock<Found>,
    ended: Mutex<Option<Ended>>,
}

/// How the load ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// All streams are read once more.
    Finished,
    /// Clients stop at once.
    Halted,
}

impl LoadControl {
    pub(crate) fn new() -> LoadControl {
        let (begin, end) = (watch::channel(false).0, watch::channel(None).0);
        LoadControl { begin, end, found: OnceLock::new(), ended: Mutex::default() }
    }

    pub(crate) fn begin(&self) {
        self.begin.send_replace(true);
    }

    pub(crate) fn end(&self, how: End) {
        self.end.send_replace(Some(how));
    }

    /// The checker of the load, once the load has started.
    pub(crate) fn found(&self) -> Option<&Found> {
        self.found.get()
    }

    /// The final state of the load, once it has ended.
    pub(crate) fn ended(&self) -> Option<Ended> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Whether no violation was found so far.
    pub(crate) fn is_good(&self) -> bool {
        self.found.get().is_none_or(Found::is_good)
    }
}

/// Simulates a seed. Call this once in a process, because its randomness is seeded once.
///
/// # Panics
/// If no thread can be started, or the simulation panics.
pub fn simulate(plan: &Plan) -> Outcome {
    let plan = plan.clone();
    seeded(plan.seed, move || run(&plan))
}

/// Runs a simulation with the randomness of a seed, and with simulated time.
#[expect(clippy::disallowed_methods, reason = "a new thread initializes its randomness from the seed")]
pub(crate) fn seeded(seed: u64, run: impl FnOnce() -> Outcome + Send + 'static) -> Outcome {
    // The first registry of a process calibrates the CPU clock in a busy loop, until 200 ms have passed. Nothing uses the result.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    drop(runtime.block_on(async { determinism::hurried(Registry::new) }));
    determinism::begin(seed);
    std::thread::spawn(run).join().expect("the simulation panicked")
}

fn run(plan: &Plan) -> Outcome {
    let desk = Arc::new(LoadControl::new());
    let mut world = World::new(plan, desk.clone());
    let hosts = world.add_nodes(plan, "node", Arc::default());
    world.add_gateways(plan);
    let orders = world.add_operator(plan.seed, "operator", hosts);
    world.sim.client(network::CLIENTS, run_load(plan.clone(), desk.clone()));
    world.form(plan, &orders);
    desk.begin();
    let mut nemesis = Nemesis::new(plan, orders.clone(), world.gateway_clocks.clone());
    let loss = plan.loss.filter(|loss| !loss.is_move).map(|loss| LossPlan::new(&mut world, plan, loss));
    let moving = plan.loss.filter(|loss| loss.is_move).map(|loss| Move::begin(&mut world, plan, loss));
    if let Some(accident) = plan.accident {
        nemesis.run_accident(&mut world, &desk, accident);
    }
    let mut calm = plan.calm();
    if plan.upgrades() {
        world.step_until(calm + 3 * TICK, |_, _| false);
        nemesis.upgrade(&mut world);
        calm = Duration::ZERO;
    }
    calm += plan.time_for_chats();
    let begun = world.sim.elapsed();
    let end = begun + calm + plan.time;
    // Stops at the first violation: a cluster that has violated a guarantee may not end.
    let is_good = |world: &World| world.violations.is_empty() && desk.is_good();
    world.step_until(Duration::MAX, |world, _| {
        // The load starts a moment later, and so does its own count of the calm time.
        if !calm.is_zero() && world.sim.elapsed() <= begun + calm + 2 * TICK {
            return !is_good(world);
        }
        match desk.found().is_some() || world.sim.elapsed() < begun + START_UNDER_FAULTS_MAX {
            true => nemesis.act(world),
            false => {
                tracing::debug!(situation = "late_starts", "faults pause until the load has created its streams");
                nemesis.run_scheduled(world);
            }
        }
        if let Some(packs) = &plan.packs {
            world.objects.inject_faults(packs, world.sim.elapsed() - begun);
        }
        world.sim.elapsed() >= end.max(nemesis.busy_until()) && desk.found.get().is_some() || !is_good(world)
    });
    if !plan.loss.is_some_and(|loss| loss.under_load) || !is_good(&world) {
        nemesis.end(&mut world);
        world.objects.stop_faults();
        desk.end(End::Finished);
        world.finish(&desk, &orders, &mut nemesis);
    }
    let (mut damaged, mut faults) = (nemesis.damaged().is_some(), nemesis.into_faults());
    let first_store = world.objects.clone();
    let after = match (loss, moving) {
        _ if !is_good(&world) => None,
        (Some(loss), _) => Some(loss.run(&mut world, &desk)),
        (None, moving) => moving.map(|moving| moving.finish(&mut world, &desk)),
    };
    if let Some(after) = after {
        damaged |= after.damaged;
        faults.extend(after.faults);
    }
    let repeatedly_corrupted = [first_store.repeatedly_corrupted(), world.objects.repeatedly_corrupted()].concat();
    Outcome { damaged, repeatedly_corrupted, ..world.into_outcome(faults) }
}

pub(crate) async fn run_load(plan: Plan, desk: Arc<LoadControl>) -> turmoil::Result {
    let _ = desk.begin.subscribe().wait_for(|begin| *begin).await;
    let gateways = network::gateways(plan.loaded_gateways());
    let load = Tasks::start(plan.load, Arc::new(gateways), network::listen_for_webhooks().await?).await;
    let _ = desk.found.set(load.found());
    let mut end = desk.end.subscribe();
    let how = end.wait_for(Option::is_some).await.map_or(None, |how| *how);
    let ended = match how {
        Some(End::Halted) => load.halt().await,
        Some(End::Finished) | None => load.finish().await,
    };
    *desk.ended.lock().unwrap_or_else(PoisonError::into_inner) = Some(ended);
    Ok(())
}

/// The simulated hosts.
pub(crate) struct World {
    pub(crate) sim: Sim<'static>,
    /// Machines of the current cluster.
    pub(crate) machines: Vec<Arc<Machine>>,
    /// Machines of all clusters, including lost ones.
    pub(crate) all_machines: Vec<Arc<Machine>>,
    /// Object store of the current cluster.
    pub(crate) objects: Arc<Objects>,
    pub(crate) gateway_clocks: Vec<Arc<SimulatedClock>>,
    /// Nodes that restarted gateways ask first.
    pub(crate) seeds: Arc<Mutex<Vec<String>>>,
    /// The node that is removed from the current cluster. Erasures do not reach its disk.
    pub(crate) removed: Option<u64>,
    has_erasures: bool,
    load: Arc<LoadControl>,
    /// The number of erased persons at the last search.
    searched: usize,
    violations: Vec<String>,
}

impl World {
    pub(crate) fn new(plan: &Plan, load: Arc<LoadControl>) -> World {
        let sim = turmoil::Builder::new()
            .tick_duration(TICK)
            .epoch(UNIX_EPOCH)
            .simulation_duration(Duration::MAX)
            .rng_seed(plan.seed)
            .min_message_latency(plan.latency_min)
            .max_message_latency(plan.latency_max)
            .tcp_capacity(SOCKET_CAPACITY)
            .enable_random_order()
            .build();
        let is_steady = plan.has_steady_clocks();
        let clock = || if is_steady { SimulatedClock::steady() } else { SimulatedClock::default() };
        let gateway_clocks = (0..plan.gateways).map(|_| Arc::new(clock())).collect();
        let (machines, all_machines, violations) = Default::default();
        let (objects, seeds) = Default::default();
        World {
            sim,
            machines,
            all_machines,
            objects,
            gateway_clocks,
            seeds,
            removed: None,
            has_erasures: plan.erasures.is_some(),
            load,
            searched: 0,
            violations,
        }
    }

    /// Adds the machines of a new cluster, including spare ones. They replace the current cluster and its object
    /// store.
    pub(crate) fn add_nodes(&mut self, plan: &Plan, name: &str, objects: Arc<Objects>) -> Vec<String> {
        let machines = self.start_nodes(plan, name, objects.clone());
        self.switch_to(machines, objects)
    }

    /// Starts the machines of a cluster beside the current one.
    pub(crate) fn start_nodes(&mut self, plan: &Plan, name: &str, objects: Arc<Objects>) -> Vec<Arc<Machine>> {
        let machine = |id| Machine::new(plan, format!("{name}-{id}"), id, objects.clone());
        let machines: Vec<Arc<Machine>> = (1..=plan.machines()).map(machine).collect();
        self.all_machines.extend(machines.iter().cloned());

        for machine in &machines {
            let software = machine.clone();
            self.sim.host(machine.host.as_str(), move || {
                let software = software.clone();
                async move {
                    software.run().await;
                    Ok(())
                }
            });
        }
        machines
    }

    /// Crashes the nodes of the current cluster, and their operator.
    pub(crate) fn crash_cluster(&mut self) {
        for machine in &self.machines {
            self.sim.crash(machine.host.as_str());
        }
        self.sim.crash("operator");
    }

    /// Lets the gateways find the current cluster, with correct clocks.
    pub(crate) fn restart_gateways(&mut self) {
        for (index, clock) in self.gateway_clocks.iter().enumerate() {
            clock.set_error_ms(0);
            self.sim.crash(gateway::host(index));
            self.sim.bounce(gateway::host(index));
        }
    }

    /// Makes another cluster the current one, and returns its hosts.
    pub(crate) fn switch_to(&mut self, machines: Vec<Arc<Machine>>, objects: Arc<Objects>) -> Vec<String> {
        (self.machines, self.objects, self.removed) = (machines, objects, None);

        let hosts: Vec<String> = self.machines.iter().map(|machine| machine.host.clone()).collect();
        self.seeds.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&hosts);
        hosts
    }

    pub(crate) fn add_gateways(&mut self, plan: &Plan) {
        for (index, clock) in self.gateway_clocks.iter().enumerate() {
            let (seeds, clock, plan) = (self.seeds.clone(), clock.clone(), plan.clone());
            self.sim.host(gateway::host(index), move || {
                let hosts = seeds.lock().unwrap_or_else(PoisonError::into_inner).clone();
                let (plan, clock) = (plan.clone(), clock.clone());
                async move { Ok(gateway::run(hosts, plan, clock).await?) }
            });
        }
    }

    /// Adds an operator for these nodes.
    pub(crate) fn add_operator(&mut self, seed: u64, name: &str, hosts: Vec<String>) -> operator::OperatorHandle {
        let (operator, orders) = Operator::new(seed, hosts);
        let operator = Mutex::new(Some(operator));
        self.sim.host(name, move || {
            let operator = operator.lock().unwrap_or_else(PoisonError::into_inner).take();
            async move {
                operator.expect("the operator is never restarted").run().await;
                Ok(())
            }
        });
        orders
    }

    /// Forms the cluster. Faults would delay its feature level, so this waits for it.
    pub(crate) fn form(&mut self, plan: &Plan, orders: &operator::OperatorHandle) {
        orders.order(Order::Form { nodes: plan.nodes, groups: plan.groups });
        orders.order(Order::AwaitLevel(plan.first_level().map_or(FeatureLevel::LATEST, FeatureLevel)));

        if !self.step_until(FORMED_MAX, |_, _| orders.is_idle()) {
            self.add_violation("the cluster is not formed in time");
        }
    }

    /// After all repairs: waits until the cluster is complete, and clients have read everything.
    pub(crate) fn finish(&mut self, desk: &LoadControl, orders: &operator::OperatorHandle, nemesis: &mut Nemesis) {
        // A purge waits for damaged replicas, and the inspection is to see what the purges have left.
        if self.has_erasures {
            let restarted = self.sim.elapsed() + START_MAX;
            self.step_until(END_MAX, |world, clients_ended| {
                nemesis.run_scheduled(world);
                if orders.is_idle() && world.sim.elapsed() > restarted {
                    nemesis.replace_absent_victim(world);
                }
                if orders.is_idle() {
                    orders.order(Order::Tend);
                }
                clients_ended || !world.violations.is_empty() || !desk.is_good()
            });
        }
        orders.order(Order::Inspect { except: nemesis.damaged() });
        let ended = self.step_until(END_MAX, |world, clients_ended| {
            nemesis.run_scheduled(world);
            clients_ended && orders.is_idle() || !world.violations.is_empty() || !desk.is_good()
        });
        if !ended {
            let unfinished = if orders.is_idle() { "clients" } else { "the operator" };
            let why = orders.trouble().unwrap_or_default();
            self.add_violation(&format!("timeout of {unfinished} {END_MAX:?} after the last fault {why}"));
        }
    }

    /// Checks that nothing remains of the persons whose erasures are done.
    pub(crate) fn search_erased(&mut self) {
        let erased: BTreeSet<u32> = self.load.found().into_iter().flat_map(|found| found.erased(0)).collect();
        for person in self.load.found().into_iter().flat_map(|found| found.erased(self.searched)) {
            if self.objects.has_compressed(person) {
                tracing::debug!(situation = "erased_from_compressed_blocks", person, "the search has seen this person");
            }
        }
        self.searched = erased.len();
        let members = (1..).zip(&self.machines).filter(|(node, _)| Some(*node) != self.removed);
        let members = members.map(|(_, machine)| machine);
        if let Some(remains) = (!erased.is_empty()).then(|| remains::find(&erased, members, &self.objects)).flatten() {
            self.add_violation(&remains);
        }
    }

    pub(crate) fn add_violation(&mut self, what: &str) {
        tracing::error!("{what}");
        self.violations.push(what.to_owned());
    }

    /// The result of a simulation in which nothing was damaged.
    pub(crate) fn into_outcome(mut self, faults: Vec<String>) -> Outcome {
        let found = self.load.found();
        self.violations
            .extend(found.iter().flat_map(|found| found.violations()).map(|violation| violation.to_string()));
        Outcome {
            violations: self.violations,
            acked: found.map_or(0, Found::acked),
            checked: found.map(Found::checked).unwrap_or_default(),
            damaged: false,
            repeatedly_corrupted: Vec::new(),
            faults,
            time: self.sim.elapsed(),
            disk_calls: self.all_machines.iter().map(|machine| machine.disk.calls()).sum(),
        }
    }

    /// Whether no violation was found.
    pub(crate) fn is_good(&self) -> bool {
        self.violations.is_empty()
    }

    /// Advances time until `is_done`, whose second argument is whether all clients have ended; false after a timeout.
    pub(crate) fn step_until(&mut self, time: Duration, mut is_done: impl FnMut(&mut World, bool) -> bool) -> bool {
        let end = self.sim.elapsed().saturating_add(time);
        while self.sim.elapsed() < end {
            let clients_ended = match self.sim.step() {
                Ok(ended) => ended,
                Err(error) => {
                    self.add_violation(&format!("a host ended: {error}"));
                    return false;
                }
            };
            if self.load.found().is_some_and(|found| !found.erased(self.searched).is_empty()) {
                self.search_erased();
            }
            if is_done(self, clients_ended) {
                return true;
            }
        }
        false
    }
}
