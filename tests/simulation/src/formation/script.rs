//! Carries out a plan: starts nodes with their settings, loses disks and adds nodes at the planned moments. Feeds the model, and
//! decides from it whether the cluster must recover.

mod faults;
mod losses;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::rc::Rc;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use ursula_common::cluster::Cluster;

use super::host::Host;
use super::model::{Model, Stage};
use super::plan::{Change, Event, FormationPlan, Mistake, Moment, WrongSetting};
use crate::nemesis::pairs;
use crate::simulation::{LoadControl, World};

/// An event happens after this time even if its moment has not come. Faults end then too.
const MOMENT_MAX: Duration = Duration::from_secs(20);
/// The same in a cluster that may be beyond repair.
const HOPELESS_MOMENT_MAX: Duration = Duration::from_secs(3);
/// Downtime of a node, in milliseconds.
const DOWN_MS: Range<u64> = 20..1500;
/// Interval between the restarts of two nodes with the longer list, in milliseconds.
const RESTART_MS: Range<u64> = 100..2000;
const READINESS_EVERY: Duration = Duration::from_millis(500);

/// A scheduled action. Numbers are hosts.
#[derive(Debug)]
enum Action {
    Start(usize),
    Change(Change),
    /// Corrects the wrong setting.
    Correct,
    /// Restarts a founder with the longer list, and then the next one.
    Lengthen(usize),
    /// A fault, preferably of this host, which has just taken a step.
    Fault(usize),
    /// Cancels a planned crash at a disk call.
    Disarm(usize),
    Repair(Vec<String>, Vec<String>),
    Release(Vec<String>, Vec<String>),
}

/// A plan in progress.
pub(super) struct Script {
    plan: FormationPlan,
    random: StdRng,
    load: Arc<LoadControl>,
    hosts: Vec<Rc<Host>>,
    model: Model,
    now: Duration,
    /// Scheduled actions by time.
    later: BTreeMap<(Duration, u64), Action>,
    scheduled: u64,
    /// Events whose moment has not come, and whether an earlier one is scheduled.
    events: VecDeque<Event>,
    is_event_scheduled: bool,
    last_event: Duration,
    /// The number of hosts in the longest list, and in the list of each host.
    listed: usize,
    lists: Vec<usize>,
    has_started: Vec<bool>,
    /// The mistake, until it is corrected.
    mistake: Option<Mistake>,
    /// The host that was last emptied or added.
    newcomer: Option<usize>,
    faults_left: u32,
    /// Whether the disk of each host has reached the call at which it crashes.
    crashed: Vec<Arc<AtomicBool>>,
    /// When the nodes are next asked whether they are ready.
    readiness_due: Option<Duration>,
    must_recover: bool,
    has_lost_everything: bool,
    notes: Vec<String>,
    situations: BTreeMap<&'static str, u64>,
}

impl Script {
    /// Adds the hosts, and schedules the starts of the founders.
    pub(super) fn new(world: &mut World, plan: &FormationPlan, load: Arc<LoadControl>) -> Script {
        let hosts: Vec<_> = (1..=plan.base.machines()).map(|number| Host::add(world, &plan.base, number)).collect();
        *world.seeds.lock().unwrap_or_else(PoisonError::into_inner) =
            hosts.iter().map(|host| host.name.clone()).collect();
        let mut script = Script {
            plan: plan.clone(),
            random: StdRng::seed_from_u64(plan.base.seed ^ 0x5c21),
            load,
            model: Model::new(hosts.iter().map(|host| host.address()).collect()),
            now: Duration::ZERO,
            later: BTreeMap::new(),
            scheduled: 0,
            events: plan.events.iter().copied().collect(),
            is_event_scheduled: false,
            last_event: Duration::ZERO,
            listed: 0,
            lists: vec![0; hosts.len()],
            has_started: vec![false; hosts.len()],
            mistake: plan.mistake,
            newcomer: None,
            faults_left: plan.faults_max,
            crashed: hosts.iter().map(|_| Arc::default()).collect(),
            readiness_due: None,
            must_recover: true,
            has_lost_everything: false,
            notes: Vec::new(),
            situations: BTreeMap::new(),
            hosts,
        };
        script.add_hosts(plan.founders());
        script
    }

    /// Checks what the nodes have reported, and does what is due. Called after each step of the simulation.
    pub(super) fn act(&mut self, world: &mut World) {
        self.now = world.sim.elapsed();
        let has_news = self.observe(world);
        self.check_processes(world);
        if has_news {
            self.schedule_event();
        }
        if self.readiness_due.is_some_and(|due| due <= self.now) {
            self.readiness_due = Some(self.now + READINESS_EVERY);
            if self.model.check_complete(self.listed).is_ok() {
                self.hosts.iter().for_each(|host| host.ask_readiness());
            }
        }
        while let Some(first) = self.later.first_entry().filter(|first| first.key().0 <= self.now) {
            let action = first.remove();
            self.run_action(world, action);
        }
    }

    /// Whether all events have happened and all faults are repaired.
    pub(super) fn is_over(&self) -> bool {
        self.events.is_empty()
            && self.later.is_empty()
            && (self.faults_left == 0 || self.is_overdue() || self.model.check_complete(self.listed).is_ok())
    }

    /// Ends the faults. From now on, the nodes of a complete cluster are asked whether they are ready.
    pub(super) fn end_faults(&mut self) {
        (self.faults_left, self.readiness_due) = (0, Some(self.now));
    }

    /// Whether the cluster is complete, and all its nodes are ready.
    pub(super) fn check_ready(&self) -> Result<(), String> {
        self.model.check_complete(self.listed)?;
        match self.hosts[..self.listed].iter().find(|host| !host.is_ready()) {
            Some(host) => Err(format!("{} is not ready", host.name)),
            None => Ok(()),
        }
    }

    /// Whether no disk was lost during the founding, and every group has always kept a quorum of intact directories.
    pub(super) fn must_recover(&self) -> bool {
        self.must_recover
    }

    /// Whether all directories of a cluster were lost, and with them its streams.
    pub(super) fn has_lost_everything(&self) -> bool {
        self.has_lost_everything
    }

    pub(super) fn cluster(&self) -> Option<&Cluster> {
        self.model.cluster()
    }

    /// Counts the nodes that have stayed outside of a cluster that is beyond repair.
    pub(super) fn count_waiting_nodes(&mut self) {
        if self.model.has_begun() {
            self.count("waiting_nodes", (0..self.listed).filter(|host| self.model.id(*host).is_none()).count());
        }
    }

    /// Counts what a complete cluster has come through.
    pub(super) fn count_complete_cluster(&mut self) {
        let recorded = self.model.cluster().map_or(0, |cluster| cluster.nodes.len());
        self.count("complete_clusters", 1);
        self.count("replacements", recorded - self.listed);
        if self.has_lost_everything {
            self.count("new_clusters", 1);
        } else {
            self.count("added_nodes", self.listed - self.plan.founders());
            self.count("short_lists", self.lists[..self.listed].iter().filter(|list| **list < self.listed).count());
        }
    }

    /// What happened, and how often each situation occurred.
    pub(super) fn into_record(self) -> (Vec<String>, BTreeMap<&'static str, u64>) {
        (self.notes, self.situations)
    }

    /// Passes reports to the model. Returns whether there were any.
    fn observe(&mut self, world: &mut World) -> bool {
        let mut has_news = false;
        for host in 0..self.hosts.len() {
            let Some(status) = self.hosts[host].take_status() else { continue };
            has_news = true;
            match self.model.observe(host, status) {
                Ok(true) => self.follow_step(host),
                Ok(false) => {}
                Err(violation) => world.add_violation(&violation),
            }
            if self.now < self.plan.founding_from() && self.model.is_claimed(host) {
                let name = &self.hosts[host].name;
                world.add_violation(&format!("{name} founds a cluster before all peers run with the same settings"));
            }
        }
        has_news
    }

    fn is_overdue(&self) -> bool {
        self.now > self.last_event + if self.must_recover { MOMENT_MAX } else { HOPELESS_MOMENT_MAX }
    }

    /// Schedules the next event if its moment has come.
    fn schedule_event(&mut self) {
        let Some(Event { after, delay, change }) = self.events.front().copied() else { return };
        let has_come = || match after {
            Moment::Started => true,
            Moment::Claimed => (0..self.listed).any(|host| self.model.is_claimed(host)),
            Moment::Formed => self.model.cluster().is_some(),
            Moment::Serving => self.model.has_begun() && self.load.found().is_some_and(|found| found.acked() > 0),
            Moment::Newcomer(stage) => self.newcomer.is_none_or(|host| self.stage(host) >= Some(stage)),
        };
        if !self.is_event_scheduled && (self.is_overdue() || has_come()) {
            self.events.pop_front();
            self.is_event_scheduled = true;
            self.later_by(delay, Action::Change(change));
        }
    }

    /// The stage of a host that is up.
    fn stage(&self, host: usize) -> Option<Stage> {
        self.hosts[host].is_up().then(|| self.model.stage(host, self.listed))
    }

    fn run_action(&mut self, world: &mut World, action: Action) {
        tracing::debug!("{action:?}");
        match action {
            Action::Start(host) => self.start(world, host),
            Action::Change(change) => {
                (self.is_event_scheduled, self.last_event, self.faults_left) = (false, self.now, self.plan.faults_max);
                match change {
                    Change::Grow { restarts } => self.grow(restarts),
                    Change::Lose(victims) => self.lose(world, victims),
                }
            }
            Action::Correct => self.correct(world),
            Action::Lengthen(host) => self.lengthen(world, host),
            Action::Fault(host) => self.strike(world, host),
            Action::Disarm(host) => self.hosts[host].machine().disk.unwatch(),
            Action::Repair(one, other) => pairs(&one, &other, |one, other| world.sim.repair(one, other)),
            Action::Release(one, other) => pairs(&one, &other, |one, other| world.sim.release(one, other)),
        }
    }

    /// Schedules the first starts of the hosts up to `listed`, with a list of all these.
    fn add_hosts(&mut self, listed: usize) {
        for host in self.listed..listed {
            let start = self.plan.starts[host];
            self.lists[host] = listed;
            self.later_by(start, Action::Start(host));
            if let Some(mistake) = self.mistake.filter(|mistake| mistake.host == host) {
                self.later_by(start + mistake.lasts, Action::Correct);
            }
        }
        self.listed = listed;
    }

    fn start(&mut self, world: &mut World, host: usize) {
        if self.hosts[host].is_up() {
            return;
        }
        let mut peers: Vec<String> = self.hosts[..self.lists[host]].iter().map(|host| host.address()).collect();
        let mut groups = self.plan.base.groups;
        match self.mistake.filter(|mistake| mistake.host == host).map(|mistake| mistake.setting) {
            Some(WrongSetting::ReversedList) => peers.reverse(),
            Some(WrongSetting::ListWithout(missing)) => drop(peers.remove(missing)),
            Some(WrongSetting::Groups) => groups += 1,
            None => {}
        }
        tracing::info!(?peers, groups, "{} starts", self.hosts[host].name);
        self.has_started[host] = true;
        self.hosts[host].start(world, peers, groups);
    }

    fn correct(&mut self, world: &mut World) {
        let Some(Mistake { host, setting, .. }) = self.mistake.take() else { return };
        self.note(format!("the setting {setting:?} of {} is corrected", self.hosts[host].name));
        self.restart(world, host, false);
        if setting == WrongSetting::Groups {
            if self.model.is_claimed(host) || self.model.id(host).is_some() {
                world.add_violation("a node with another number of groups has entered the cluster");
            }
            self.exchange_disks(world, &[host]);
        }
        self.count(if setting == WrongSetting::Groups { "wrong_groups" } else { "wrong_lists" }, 1);
    }

    fn grow(&mut self, restarts: bool) {
        self.note(format!("the list grows to {} nodes", self.hosts.len()));
        self.newcomer = Some(self.random.random_range(self.listed..self.hosts.len()));
        self.add_hosts(self.hosts.len());
        if restarts {
            self.later(RESTART_MS, Action::Lengthen(0));
        }
    }

    /// The list of a founder changes only after the founding: the id of the cluster depends on it.
    fn lengthen(&mut self, world: &mut World, host: usize) {
        if self.model.cluster().is_none() {
            if self.must_recover {
                self.later(RESTART_MS, Action::Lengthen(host));
            }
            return;
        }
        self.note(format!("{} is restarted with the longer list", self.hosts[host].name));
        self.count("longer_lists", 1);
        self.lists[host] = self.listed;
        self.restart(world, host, false);
        if host + 1 < self.plan.founders() {
            self.later(RESTART_MS, Action::Lengthen(host + 1));
        }
    }

    fn later(&mut self, range_ms: Range<u64>, action: Action) {
        let time = Duration::from_millis(self.random.random_range(range_ms));
        self.later_by(time, action);
    }

    fn later_by(&mut self, time: Duration, action: Action) {
        self.scheduled += 1;
        self.later.insert((self.now + time, self.scheduled), action);
    }

    fn note(&mut self, what: String) {
        tracing::info!("{what}");
        self.notes.push(format!("{:.3} {what}", self.now.as_secs_f64()));
    }

    fn count(&mut self, situation: &'static str, times: usize) {
        if times > 0 {
            *self.situations.entry(situation).or_default() += times as u64;
        }
    }

    fn names(&self, hosts: &[usize]) -> Vec<String> {
        hosts.iter().map(|host| self.hosts[*host].name.clone()).collect()
    }
}
