//! Injects faults in sequence, in an order that depends on the seed. After each fault every writer must be served
//! again.

mod accident;
mod kind;
mod rolling;

use std::fmt::Display;
use std::thread::sleep;
use std::time::Duration;

pub use kind::Kind;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use ursula_tests::{Cluster, Flow, Member};

use crate::acks::{Acks, Gap};
use crate::load::Shared;
use crate::violation::{Violation, ViolationKind};

/// A completed fault.
#[derive(Debug, Clone)]
pub(crate) struct Strike {
    pub(crate) kind: Kind,
    /// The affected processes.
    pub(crate) target: String,
    /// The time since the start of the load.
    pub(crate) at: Duration,
    /// The gaps until the recovery.
    pub(crate) gap: Gap,
    /// The time from the end of the fault until each writer had an acknowledgement.
    pub(crate) recovered: Duration,
}

/// The shortest and the longest fault.
const HOLD: [Duration; 2] = [Duration::from_millis(1500), Duration::from_millis(3500)];
/// The pause before the next fault.
const REST: Duration = Duration::from_millis(500);
/// The deadline for the recovery...
const RECOVERY_MAX: Duration = Duration::from_secs(30);
/// ...and after all disks hung: no process has to restart.
const RECOVERY_OF_DISKS_MAX: Duration = Duration::from_secs(15);
/// The deadline for a process that has to exit.
const END_MAX: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// The injector of faults.
pub(crate) struct Nemesis<'a> {
    cluster: &'a mut Cluster,
    shared: &'a Shared,
    random: StdRng,
    /// Suitable kinds; each occurs once in a round.
    kinds: Vec<Kind>,
    /// Whether the cluster cannot survive the faults; then there is no wait for a recovery.
    fatal: bool,
    round: Vec<Kind>,
    /// The longest time that disks hang.
    hang_max: Duration,
    /// The process whose clock is wrong. One at a time; otherwise the right time is unknown.
    wrong_clock: Option<Member>,
    /// Called repeatedly during waits.
    idle: &'a mut dyn FnMut(),
}

impl<'a> Nemesis<'a> {
    /// Selects the kinds that suit the cluster; with `fatal` also those that it cannot survive.
    pub(crate) fn new(
        cluster: &'a mut Cluster,
        shared: &'a Shared,
        kinds: &[Kind],
        fatal: bool,
        hang_max: Duration,
        idle: &'a mut dyn FnMut(),
    ) -> Nemesis<'a> {
        let fits = |kind: &Kind| kind.is_possible(cluster) && (fatal || kind.is_survived(cluster));
        let kinds: Vec<Kind> = kinds.iter().copied().filter(fits).collect();
        let random = StdRng::seed_from_u64(shared.options.seed);
        Nemesis { cluster, shared, random, kinds, fatal, round: Vec::new(), hang_max, wrong_clock: None, idle }
    }

    pub(crate) fn has_faults(&self) -> bool {
        !self.kinds.is_empty()
    }

    /// Waits.
    pub(crate) fn wait(&mut self, time: Duration) {
        let until = self.shared.acks.now() + time;
        while self.shared.acks.now() < until {
            sleep(LOOK_EVERY);
            (self.idle)();
        }
    }

    /// Injects the next fault and waits for the recovery.
    pub(crate) fn strike(&mut self) -> Strike {
        if self.round.is_empty() {
            self.round.clone_from(&self.kinds);
            self.round.shuffle(&mut self.random);
        }
        let kind = self.round.pop().unwrap_or(Kind::KillGateway);
        self.wait(REST);
        self.shared.acks.mark();
        let at = self.shared.acks.now();
        let target = self.inflict(kind);
        let recovered = self.await_recovery(kind, &target);
        Strike { kind, target, at, gap: self.shared.acks.gap(), recovered }
    }

    /// Waits until every writer is served, and returns how long that took.
    fn await_recovery(&mut self, kind: Kind, target: &str) -> Duration {
        self.publish();
        let healed = self.shared.acks.now();
        self.shared.acks.expect_all();
        // Some groups may recover and others may not.
        let by_stream = matches!(kind, Kind::DiskHang | Kind::DisksHang | Kind::OlderCopies);
        let is_served = |acks: &Acks| acks.all_since(healed) && (!by_stream || acks.have_come());
        let recovery_max = if kind == Kind::DisksHang { RECOVERY_OF_DISKS_MAX } else { RECOVERY_MAX };
        while !self.fatal && !is_served(&self.shared.acks) && self.shared.acks.now() - healed < recovery_max {
            self.wait(LOOK_EVERY);
        }
        let recovered = self.shared.acks.now() - healed;
        if recovered >= recovery_max {
            self.complain(kind, target, format!("not every writer is served {recovery_max:?} later"));
        }
        self.look_after(kind, target);
        recovered
    }

    fn complain(&self, kind: Kind, target: impl Display, text: impl Display) {
        let place = format!("{} of {target}", kind.name());
        self.shared.findings.add(Violation::new(ViolationKind::Unexpected, text.to_string()).seen(place));
    }

    /// Restarts processes that ended, and reports them.
    fn look_after(&mut self, kind: Kind, target: &str) {
        for member in self.cluster.members() {
            // The output is complete only after the exit.
            let exit = self.cluster.process(member).and_then(|process| Some((process.try_wait()?, process.output())));
            if !self.cluster.runs(member) {
                let (status, output) = exit.map(|(status, output)| (status.to_string(), output)).unwrap_or_default();
                let end: Vec<&str> = output.lines().rev().take(5).collect();
                if !matches!(kind, Kind::DiskHang | Kind::DisksHang) {
                    self.complain(kind, target, format!("{member} has ended with {status}: {}", end.join(" | ")));
                }
                self.cluster.start_member(member);
            }
        }
        self.publish();
    }

    fn publish(&self) {
        self.shared.gateways.set(self.cluster.gateways());
    }

    fn hold(&mut self) {
        let time = self.random.random_range(HOLD[0]..=HOLD[1]);
        self.publish();
        self.wait(time);
    }

    fn any(&mut self, of: fn(&Member) -> bool) -> Member {
        let members: Vec<Member> = self.cluster.members().into_iter().filter(of).collect();
        *members.choose(&mut self.random).expect("a cluster has members of each kind")
    }

    fn any_node(&mut self) -> u32 {
        self.random.random_range(1..=self.cluster.options().nodes)
    }

    fn leader(&mut self) -> u32 {
        match self.cluster.leader() {
            Some(node) => node,
            None => self.any_node(),
        }
    }

    /// Begins a fault, waits, and ends it. Returns the affected processes.
    fn inflict(&mut self, kind: Kind) -> String {
        match kind {
            Kind::KillLeader => self.kill(|nemesis| vec![Member::Node(nemesis.leader())]),
            Kind::KillNode => self.kill(|nemesis| vec![Member::Node(nemesis.any_node())]),
            Kind::KillGateway => self.kill(|nemesis| vec![nemesis.any(is_gateway)]),
            Kind::KillNodes => self.kill(|nemesis| nemesis.cluster.members().into_iter().filter(is_node).collect()),
            Kind::KillAll => self.kill(|nemesis| nemesis.cluster.members()),
            Kind::FreezeLeader => self.freeze(|nemesis| vec![Member::Node(nemesis.leader())]),
            Kind::FreezeNode => self.freeze(|nemesis| vec![Member::Node(nemesis.any_node())]),
            Kind::FreezeGateway => self.freeze(|nemesis| vec![nemesis.any(is_gateway)]),
            Kind::FreezeAll => self.freeze(|nemesis| nemesis.cluster.members()),
            Kind::Partition => self.isolate(Flow::Stall, Flow::Stall),
            Kind::PartitionIn => self.isolate(Flow::Stall, Flow::Pass),
            Kind::PartitionOut => self.isolate(Flow::Pass, Flow::Stall),
            Kind::PartitionAll => {
                let nodes: Vec<u32> = (1..=self.cluster.options().nodes).collect();
                self.isolate_each(&nodes, Flow::Stall, Flow::Stall)
            }
            Kind::SlowLinks => {
                let delay = Flow::Delay(Duration::from_millis(self.random.random_range(20..=100)));
                let flow = *[delay, Flow::Slow(200_000)].choose(&mut self.random).expect("one of two");
                self.isolate(flow, flow)
            }
            Kind::CutGateway => self.cut_gateway(),
            Kind::ResetConnections => self.reset(),
            Kind::DiskFull => self.fill_disk(),
            Kind::DiskFailure => self.fail_disk(),
            Kind::DiskHang => self.hang_disk(),
            Kind::DisksHang => self.hang_disks((1..=self.cluster.options().nodes).collect(), kind),
            Kind::OlderCopies => self.put_older_copies_back(),
            Kind::ClockJump => self.jump(),
            Kind::RollingRestart => self.restart_all(),
            Kind::TransferLeader => self.transfer(),
            Kind::SwitchTls => self.switch_tls(),
            Kind::Upgrade => self.upgrade(),
        }
    }

    fn kill(&mut self, whom: impl FnOnce(&mut Self) -> Vec<Member>) -> String {
        let members = whom(self);
        self.cluster.kill_all(&members);
        self.hold();
        self.cluster.start_members(&members);
        names(&members)
    }

    fn freeze(&mut self, whom: impl FnOnce(&mut Self) -> Vec<Member>) -> String {
        let members = whom(self);
        members.iter().for_each(|member| self.cluster.freeze(*member));
        self.hold();
        members.iter().for_each(|member| self.cluster.thaw(*member));
        names(&members)
    }

    fn isolate(&mut self, inward: Flow, outward: Flow) -> String {
        let node = self.leader();
        self.isolate_each(&[node], inward, outward)
    }

    fn isolate_each(&mut self, nodes: &[u32], inward: Flow, outward: Flow) -> String {
        nodes.iter().for_each(|node| self.cluster.isolate(*node, inward, outward));
        self.hold();
        self.cluster.heal();
        names(&nodes.iter().copied().map(Member::Node).collect::<Vec<_>>())
    }

    fn cut_gateway(&mut self) -> String {
        let gateway = self.any(is_gateway);
        for node in 1..=self.cluster.options().nodes {
            self.cluster.link(gateway, node).refuse(true);
        }
        self.hold();
        self.cluster.heal();
        gateway.to_string()
    }

    fn reset(&mut self) -> String {
        let node = self.leader();
        for from in self.cluster.members().into_iter().filter(|from| *from != Member::Node(node)) {
            self.cluster.link(from, node).cut();
        }
        format!("node {node}")
    }

    fn fill_disk(&mut self) -> String {
        let node = Member::Node(self.cluster.options().nodes);
        let results = [self.cluster.disk().map(ursula_tests::Disk::fill), {
            self.hold();
            self.cluster.disk().map(ursula_tests::Disk::make_room)
        }];
        for error in results.into_iter().flatten().filter_map(Result::err) {
            self.complain(Kind::DiskFull, node, error);
        }
        node.to_string()
    }

    /// The process has to exit, because the state of the disk is unknown. It is restarted when the disk works again.
    fn fail_disk(&mut self) -> String {
        let node = Member::Node(self.cluster.options().nodes);
        if let Err(error) = self.cluster.fail_disk() {
            self.complain(Kind::DiskFailure, node, error);
        }
        let begin = self.shared.acks.now();
        while self.cluster.runs(node) {
            self.wait(LOOK_EVERY);
            if self.shared.acks.now() - begin > END_MAX {
                self.complain(Kind::DiskFailure, node, "goes on with a log that cannot be synced");
                self.cluster.kill(node);
            }
        }
        self.hold();
        if let Some(Err(error)) = self.cluster.disk().map(ursula_tests::Disk::mend) {
            self.complain(Kind::DiskFailure, node, error);
        }
        self.cluster.start_member(node);
        node.to_string()
    }

    fn restart_all(&mut self) -> String {
        for member in self.cluster.members() {
            self.cluster.stop(member);
            self.publish();
            self.cluster.start_member(member);
            self.publish();
            self.wait(REST);
        }
        "all, in turn".to_owned()
    }

    fn transfer(&mut self) -> String {
        let node = self.leader();
        let by = node % self.cluster.options().nodes + 1;
        for command in ["drain", "undrain"] {
            if let Err(error) = self.cluster.command(&[command, &node.to_string()], by) {
                self.complain(Kind::TransferLeader, format!("node {node}"), format!("{command}: {error}"));
            }
            self.hold();
        }
        format!("node {node}")
    }
}

fn is_node(member: &Member) -> bool {
    matches!(member, Member::Node(_))
}

fn is_gateway(member: &Member) -> bool {
    matches!(member, Member::Gateway(_))
}

fn names(members: &[Member]) -> String {
    members.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
