//! Whether this node should lead groups: its own reasons against it, and what other nodes report about themselves and
//! their clocks.
//!
//! Takes no action: `cluster/reconciler.rs` transfers leadership, `groups/core/disk_hangs.rs` mutes replicas.
//!
//! A leader can be alive and useless: heartbeats need no disk, so followers wait for a leader whose disk hangs. A disk counts as
//! slow only in comparison with other nodes, so a load that slows all disks moves no leader.

mod clocks;
pub(crate) mod muting;
mod trust;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use metrics::Gauge;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{info, warn};
use ursula_common::metrics::Registry;
use ursula_common::{Clock, GroupId, Millis, NodeId};

pub(crate) use clocks::is_ahead;
use trust::Comparison;
pub(crate) use trust::Reading;

/// How long a report of another node is valid. Each node is asked every second.
const REPORT_VALID_FOR: Duration = Duration::from_secs(4);
/// An older report may be from a process that has been restarted since.
const REPORT_FRESH_FOR: Duration = Duration::from_millis(1500);

/// A reason why a node should not lead while another one can.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    /// A sync of the log hangs.
    DiskHangs,
    /// Syncs of the log take much longer than on other nodes.
    DiskSlow,
    /// The node refuses appends; other nodes may accept them.
    DiskFull,
    /// The clock differs from those of most other nodes.
    ClockWrong,
    /// The node cannot read the packs of a group, and could not add to them.
    HistoryUnreachable,
    /// A replica cannot apply entries, for example for lack of descriptors or memory.
    TablesFail,
}

impl Reason {
    pub(crate) const ALL: [Reason; 6] = [
        Reason::DiskHangs,
        Reason::DiskSlow,
        Reason::DiskFull,
        Reason::ClockWrong,
        Reason::HistoryUnreachable,
        Reason::TablesFail,
    ];

    /// The label in metrics.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Reason::DiskHangs => "disk_hangs",
            Reason::DiskSlow => "disk_slow",
            Reason::DiskFull => "disk_full",
            Reason::ClockWrong => "clock_wrong",
            Reason::HistoryUnreachable => "history_unreachable",
            Reason::TablesFail => "tables_fail",
        }
    }
}

/// The active reasons, each with a text from every component that reports it.
type Reasons = BTreeMap<Reason, BTreeMap<usize, Arc<str>>>;

/// The fitness of one node to lead. Clones share it.
#[derive(Clone)]
pub(crate) struct Fitness(Arc<Inner>);

struct Inner {
    reasons: watch::Sender<Reasons>,
    gauges: BTreeMap<Reason, Gauge>,
    clock: Arc<dyn Clock>,
    clock_ahead_seconds: Gauge,
    clock_jumped_seconds: Gauge,
    /// The clock jump that was logged last.
    jumped_ms: AtomicI64,
    /// Of each core.
    usual_syncs: Mutex<BTreeMap<usize, Option<Duration>>>,
    peers: Mutex<Peers>,
}

/// Reports of the other nodes.
#[derive(Default)]
struct Peers {
    reports: BTreeMap<NodeId, PeerReport>,
    /// The clocks of the processes, which ignore short jumps.
    steady: Comparison,
    /// The clocks of their machines.
    system: Comparison,
    /// When the clock of this machine has last jumped. Earlier reports cannot tell whether the others have jumped, too.
    jumped_at: Option<Instant>,
}

/// The last report of another node.
pub(crate) struct PeerReport {
    pub(crate) at: Instant,
    pub(crate) fit: bool,
    pub(crate) clock: Option<Reading>,
    /// How far the clock of its machine is ahead of `clock`.
    pub(crate) clock_jump_ms: i64,
    /// The groups whose replicas there have lost data.
    pub(crate) damaged: BTreeSet<GroupId>,
    pub(crate) usual_sync: Option<Duration>,
    pub(crate) cores: usize,
    /// Whether a replica there was restarted and has not caught up since.
    pub(crate) catching_up: bool,
}

impl PeerReport {
    /// A report of now without details.
    pub(crate) fn new(fit: bool) -> PeerReport {
        PeerReport {
            at: Instant::now(),
            fit,
            clock: None,
            clock_jump_ms: 0,
            damaged: BTreeSet::new(),
            usual_sync: None,
            cores: 0,
            catching_up: false,
        }
    }

    /// The time of its machine, unless it was read before `since`.
    fn system_time(&self, since: Option<Instant>) -> Option<Millis> {
        let reading = self.clock.filter(|reading| Some(reading.at) >= since)?;
        Some(Millis(reading.now().0.saturating_add_signed(self.clock_jump_ms)))
    }

    fn is_valid(&self) -> bool {
        self.at.elapsed() < REPORT_VALID_FOR
    }
}

impl Fitness {
    /// A node without a reason against leading.
    pub(crate) fn new(clock: Arc<dyn Clock>, registry: &Registry) -> Fitness {
        let help = "1 while this node should not lead for this reason";
        let gauge = |reason: Reason| registry.gauge_of("ursula_node_unfit_to_lead", help, &[("reason", reason.name())]);
        Fitness(Arc::new(Inner {
            reasons: watch::channel(BTreeMap::new()).0,
            gauges: Reason::ALL.into_iter().map(|reason| (reason, gauge(reason))).collect(),
            clock,
            clock_ahead_seconds: registry.gauge(
                "ursula_node_clock_ahead_seconds",
                "Difference between the clock of this node and those of most nodes",
            ),
            clock_jumped_seconds: registry
                .gauge("ursula_node_clock_jumped_seconds", "Jump of the machine's clock that the node does not follow"),
            jumped_ms: AtomicI64::default(),
            usual_syncs: Mutex::default(),
            peers: Mutex::default(),
        }))
    }

    /// Sets or clears a reason for one component: `by` is the number of a core or a group, or 0. A reason is active
    /// while any component reports it. The text `why` follows "leads only what no other node can lead: ".
    pub(crate) fn set_reason(&self, reason: Reason, by: usize, why: Option<Arc<str>>) {
        if self.0.reasons.borrow().get(&reason).and_then(|parts| parts.get(&by)) == why.as_ref() {
            return;
        }
        let (mut was_active, mut is_active) = (false, false);
        self.0.reasons.send_modify(|reasons| {
            let parts = reasons.entry(reason).or_default();
            was_active = !parts.is_empty();
            match why.clone() {
                Some(why) => drop(parts.insert(by, why)),
                None => drop(parts.remove(&by)),
            }
            is_active = !parts.is_empty();
            reasons.retain(|_, parts| !parts.is_empty());
        });
        if let Some(gauge) = self.0.gauges.get(&reason).filter(|_| was_active != is_active) {
            gauge.set(if is_active { 1.0 } else { 0.0 });
        }
        match why {
            Some(why) if !was_active => warn!(reason = reason.name(), "leads only what no other node can lead: {why}"),
            None if !is_active => info!(reason = reason.name(), "this reason not to lead is gone"),
            _ => {}
        }
    }

    /// Whether no reason is active.
    pub(crate) fn is_fit(&self) -> bool {
        self.0.reasons.borrow().is_empty()
    }

    /// The texts of the active reasons.
    pub(crate) fn reasons(&self) -> Vec<String> {
        let reasons = self.0.reasons.borrow();
        let texts: BTreeSet<&Arc<str>> = reasons.values().flat_map(BTreeMap::values).collect();
        texts.into_iter().map(|why| why.as_ref().to_owned()).collect()
    }

    /// Notifies when a reason becomes active or inactive.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Reasons> {
        self.0.reasons.subscribe()
    }

    /// The time by the clock of this node.
    pub(crate) fn now(&self) -> Millis {
        self.0.clock.now()
    }

    /// The time for a group with other members, whose last entry has the time `last`. `None` until another node or
    /// that entry has confirmed a clock.
    pub(crate) fn agreed_time(&self, last: Millis) -> Option<Millis> {
        let trust = self.peers().steady.trust;
        trust.time(self.now(), last)
    }

    /// The time of this machine, with every jump.
    pub(crate) fn system_time(&self) -> Millis {
        self.0.clock.system_time()
    }

    /// Like [`Fitness::agreed_time`], by the clocks of the machines.
    pub(crate) fn agreed_system_time(&self, last: Millis) -> Option<Millis> {
        let trust = self.peers().system.trust;
        trust.time(self.system_time(), last)
    }

    /// The time of this node, and how many milliseconds the clock of its machine is ahead of that after a jump.
    pub(crate) fn read_clock(&self) -> (Millis, i64) {
        (self.now(), self.0.clock.clock_jump_ms())
    }

    /// Whether another node has reported since the start.
    pub(crate) fn has_reports(&self) -> bool {
        !self.peers().reports.is_empty()
    }

    /// Notes, logs and measures jumps of the system clock.
    pub(crate) fn watch_clock(&self) {
        let (now, jumped_ms) = self.read_clock();
        if jumped_ms != 0 {
            self.peers().steady.detach(now);
        }

        let before = self.0.jumped_ms.swap(jumped_ms, Ordering::Relaxed);
        let seconds = jumped_ms as f64 / 1000.0;
        self.0.clock_jumped_seconds.set(seconds);
        if before == 0 && jumped_ms != 0 {
            self.peers().jumped_at = Some(Instant::now());
            warn!("the clock of the machine has jumped by {seconds} s: the node follows it if that lasts");
        } else if before != 0 && jumped_ms == 0 {
            info!("the node has the time of its machine again");
        }
    }

    /// How many milliseconds the clock of this node is ahead of most peers.
    pub(crate) fn clock_ahead_ms(&self) -> i64 {
        self.peers().steady.ahead_ms
    }

    /// Records the report of another node.
    pub(crate) fn record_report(&self, node: NodeId, report: PeerReport) {
        self.watch_clock();
        let (own, jumped_ms) = self.read_clock();
        let now = {
            let peers = &mut *self.peers();
            peers.reports.insert(node, report);
            let valid = || peers.reports.values().filter(|report| report.is_valid());
            let steady: Vec<Millis> = valid().filter_map(|report| report.clock).map(|reading| reading.now()).collect();
            let system: Vec<Millis> = valid().filter_map(|report| report.system_time(peers.jumped_at)).collect();

            peers.steady.update(own, &steady);
            peers.system.update(self.system_time(), &system);
            if jumped_ms != 0 {
                peers.steady.detach(own);
            }
            peers.steady.ahead_ms
        };

        self.0.clock_ahead_seconds.set(now as f64 / 1000.0);
        if clocks::is_wrong(now) && !clocks::is_wrong(now + jumped_ms) {
            info!("the clock of the machine is that of most nodes: this node follows it");
            self.0.clock.adopt_system_time();
        }
        let why = || format!("its clock differs from those of most nodes by {} s", now / 1000).into();
        self.set_reason(Reason::ClockWrong, 0, clocks::is_wrong(now).then(why));
    }

    /// Records how long the syncs of a core usually take.
    pub(crate) fn set_usual_sync(&self, core: usize, time: Option<Duration>) {
        self.0.usual_syncs.lock().insert(core, time);
    }

    /// The usual time of a sync on the slowest core, unless all are idle.
    pub(crate) fn usual_sync(&self) -> Option<Duration> {
        self.0.usual_syncs.lock().values().flatten().max().copied()
    }

    /// The same as other nodes have reported it recently.
    pub(crate) fn usual_syncs_of_others(&self) -> Vec<Duration> {
        let peers = self.peers();
        peers.reports.values().filter(|report| report.is_valid()).filter_map(|report| report.usual_sync).collect()
    }

    /// Whether other nodes have reported recently, and none of them has syncs that take longer than this.
    pub(crate) fn others_sync_within(&self, time: Duration) -> bool {
        let peers = self.peers();
        let slowest = peers.reports.values().filter(|report| report.is_valid()).map(|report| report.usual_sync).max();
        slowest.is_some_and(|slowest| slowest.unwrap_or_default() <= time)
    }

    /// Whether another node reported recently that its replica of a group has lost data.
    pub(crate) fn is_damaged(&self, node: NodeId, group: GroupId) -> bool {
        self.peers().reports.get(&node).is_some_and(|report| report.damaged.contains(&group) && report.is_valid())
    }

    /// Whether another node reported recently that it should not lead.
    pub(crate) fn is_unfit(&self, node: NodeId) -> bool {
        self.peers().reports.get(&node).is_some_and(|report| !report.fit && report.is_valid())
    }

    /// The cores of another node, if it has reported recently.
    pub(crate) fn cores_of(&self, node: NodeId) -> Option<usize> {
        self.peers().reports.get(&node).filter(|report| report.is_valid()).map(|report| report.cores)
    }

    /// Whether another node has just reported that all its replicas have caught up.
    pub(crate) fn has_caught_up(&self, node: NodeId) -> bool {
        let peers = self.peers();
        peers.reports.get(&node).is_some_and(|report| !report.catching_up && report.at.elapsed() < REPORT_FRESH_FOR)
    }

    pub(crate) fn has_reported_since(&self, node: NodeId, since: Instant) -> bool {
        self.peers().reports.get(&node).is_some_and(|report| report.at > since)
    }

    /// Whether the voters have a quorum of fit nodes without `me`, in each of these configurations.
    pub(crate) fn can_spare(&self, me: NodeId, configs: &[BTreeSet<NodeId>]) -> bool {
        let peers = self.peers();
        let is_fit = |node: &&NodeId| {
            **node != me && peers.reports.get(node).is_some_and(|report| report.fit && report.is_valid())
        };
        let has_majority = |voters: &BTreeSet<NodeId>| voters.iter().filter(is_fit).count() > voters.len() / 2;
        !configs.is_empty() && configs.iter().all(has_majority)
    }

    fn peers(&self) -> MutexGuard<'_, Peers> {
        self.0.peers.lock()
    }
}

#[cfg(test)]
mod tests;
