//! A core: a thread with a single-threaded runtime that owns some groups. The mailbox is the only way in. Cores share
//! nothing on the path of an append.
//!
//! A core also serves connections, because each change of threads would wait for the scheduler.

mod boundaries;
mod cut;
mod disk_hangs;
mod hosts;
mod log_retention;
mod maintenance;
mod reclaim;
mod scrub;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::Instant;
use ursula_common::budget::Budget;
use ursula_common::task::spawn_local;
use ursula_common::verb::Op;
use ursula_common::{Error, GroupId};
use ursula_proto::peer::v1::refused::Reason;
use ursula_wal::RecoveredGroup;

use crate::disk::data_dir::DataDir;
use crate::disk::journal::Journal;
use crate::disk::record_index::RecordIndex;
use crate::disk::syncs::Slowness;
use crate::disk::tables::SharedTables;
use crate::groups::demand::Demand;
use crate::groups::directory::{Directory, Request};
use crate::groups::hot::HotBuffer;
use crate::groups::proposal::Proposal;
use crate::groups::replica::{Group, memory_for_bodies};
use crate::history::object_store::ObjectStore;
use crate::metrics::{Metrics, ReplicaGauges};
use crate::replicas::Activity;
use crate::replication::peers::{InboundRequest, InboundSnapshot, Peers};
pub(crate) use boundaries::preview_retention;
use cut::find_places;
pub(crate) use hosts::NodeSignals;

/// Interval of maintenance: expiry, outbox retries, abandoned tails, gauges.
const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(100);

/// Settings and shared parts of a new core.
pub(crate) struct CoreConfig {
    pub(crate) index: usize,
    /// Number of groups with streams in the whole cluster.
    pub(crate) data_groups: u32,
    pub(crate) hot_bytes: usize,
    /// Memory for the bodies of queued ops.
    pub(crate) queue_bytes: usize,
    /// Without a data directory, the memory for the tables of all groups of the node.
    pub(crate) tables_in_memory_bytes: usize,
    /// Memory for reads, which all cores share.
    pub(crate) read_memory: Budget,
    pub(crate) tables: Arc<SharedTables>,
    pub(crate) disk: Option<CoreDisk>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) peers: Peers,
    pub(crate) signals: NodeSignals,
    /// The object store, if the node has one.
    pub(crate) object_store: Option<ObjectStore>,
}

/// The part of the data directory that a core uses.
pub(crate) struct CoreDisk {
    pub(crate) dir: DataDir,
    /// State that the log holds for the groups of this core.
    pub(crate) found: BTreeMap<GroupId, RecoveredGroup>,
    /// Set when the log cannot be written any more.
    pub(crate) failed: watch::Sender<bool>,
    /// The rate at which the first core checks the log, and each replica its tables; 0 for never.
    pub(crate) scrub_bytes_per_second: u64,
}

/// A running core.
pub(crate) struct Core {
    index: usize,
    data_groups: u32,
    tables_in_memory_bytes: usize,
    groups: RefCell<BTreeMap<GroupId, Hosted>>,
    /// Groups whose replica is starting or stopping.
    changing: RefCell<BTreeSet<GroupId>>,
    changed: Notify,
    found: RefCell<BTreeMap<GroupId, RecoveredGroup>>,
    hot: Rc<RefCell<HotBuffer>>,
    demand: Demand,
    queue_memory: Budget,
    read_memory: Budget,
    tables: Arc<SharedTables>,
    /// The rate at which each replica checks its tables; 0 for never.
    scrub_bytes_per_second: u64,
    log: Option<Log>,
    /// When a sync of the log last took too long.
    hung_at: Cell<Option<Instant>>,
    slowness: RefCell<Slowness>,
    /// When the syncs were last much slower than those of other nodes.
    slow_at: Cell<Option<Instant>>,
    directory: Directory,
    metrics: Arc<Metrics>,
    peers: Peers,
    signals: NodeSignals,
    object_store: Option<ObjectStore>,
}

/// A group with a replica on this core.
#[derive(Clone)]
struct Hosted {
    group: Rc<Group>,
    tasks: Rc<Vec<AbortHandle>>,
    gauges: Rc<ReplicaGauges>,
    /// When the group was last seen with a leader, or else when the replica started.
    led_at: Rc<Cell<Instant>>,
}

/// The log of this core on disk.
#[derive(Clone)]
struct Log {
    dir: DataDir,
    journal: Journal,
    record_index: RecordIndex,
}

impl Core {
    /// A core without groups. Needs a local task set.
    ///
    /// # Errors
    /// If the log writer thread cannot be started.
    pub(crate) fn start(config: CoreConfig, directory: Directory) -> std::io::Result<Rc<Core>> {
        let CoreConfig {
            index,
            data_groups,
            hot_bytes,
            queue_bytes,
            tables_in_memory_bytes,
            read_memory,
            tables,
            disk,
            metrics,
            peers,
            signals,
            object_store,
        } = config;
        let scrub = disk.as_ref().map(|disk| (disk.dir.clone(), disk.scrub_bytes_per_second));
        let (hot, log, found) = match disk {
            None => (HotBuffer::new(hot_bytes), None, BTreeMap::new()),
            Some(CoreDisk { dir, found, failed, .. }) => {
                let (runtime, log, heard) = (dir.runtime().clone(), dir.log().clone(), signals.clone());
                let on_damage = Box::new(move |group, what: &std::io::Error| heard.report_damage(group, what));
                let journal =
                    Journal::start(runtime, log, index as u32, failed, on_damage, metrics.log_sync_seconds.clone())?;
                let record_index = RecordIndex::new(journal.clone());
                (HotBuffer::evicting(hot_bytes), Some(Log { dir, journal, record_index }), found)
            }
        };
        let core = Rc::new(Core {
            index,
            data_groups,
            groups: RefCell::default(),
            changing: RefCell::default(),
            changed: Notify::new(),
            found: RefCell::new(found),
            hot: Rc::new(RefCell::new(hot)),
            demand: Demand::default(),
            queue_memory: memory_for_bodies(queue_bytes),
            tables_in_memory_bytes,
            read_memory,
            tables,
            scrub_bytes_per_second: scrub.as_ref().map_or(0, |(_, rate)| *rate),
            log,
            hung_at: Cell::default(),
            slowness: RefCell::default(),
            slow_at: Cell::default(),
            directory,
            metrics,
            peers,
            signals,
            object_store,
        });
        spawn_local(core.clone().maintain_log());
        if let Some(log) = core.log.as_ref().filter(|_| index == 0) {
            spawn_local(core.clone().reclaim_log(log.dir.clone()));
        }
        if let Some((dir, bytes_per_second @ 1..)) = scrub.filter(|_| index == 0) {
            spawn_local(core.clone().scrub_log(dir, bytes_per_second));
        }
        Ok(core)
    }

    fn group(&self, group: GroupId) -> Option<Rc<Group>> {
        self.groups.borrow().get(&group).map(|hosted| hosted.group.clone())
    }

    fn all_hosted(&self) -> Vec<Hosted> {
        self.groups.borrow().values().cloned().collect()
    }

    /// Serves the mailbox until all senders are gone or `stop` is set, then stops the replicas.
    pub(crate) async fn run(
        self: Rc<Self>,
        mut mailbox: mpsc::Receiver<Request>,
        mut stop: tokio::sync::watch::Receiver<bool>,
    ) {
        let mut maintenance = tokio::time::interval(MAINTENANCE_INTERVAL);
        maintenance.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let stopped = stop.wait_for(|stop| *stop);
        tokio::pin!(stopped);
        loop {
            tokio::select! {
                biased;
                _ = &mut stopped => break,
                _ = maintenance.tick() => {
                    self.run_maintenance(mailbox.len());
                    self.reserve_room();
                }
                request = mailbox.recv() => match request {
                    Some(request) => self.serve(request),
                    None => break,
                },
            }
        }
        for hosted in self.all_hosted() {
            hosted.group.replica.stop().await;
        }
    }

    fn serve(self: &Rc<Self>, request: Request) {
        if matches!(request, Request::Propose(_) | Request::Run(..)) {
            self.demand.note();
        }

        let core = self.clone();
        match request {
            Request::Propose(proposals) => self.propose_all(proposals),
            Request::Peers(questions) => questions.into_iter().for_each(|question| self.answer(question)),
            Request::Link(start) => start(Box::new(move |question| core.answer(question))),
            Request::Install(snapshot) => self.install(snapshot),
            Request::Run(group, work) => {
                if let Some(group) = self.group(group) {
                    group.add_activity(Activity { requests: 1, ..Activity::default() });
                    work(group);
                }
            }
            Request::Host(group, reply) => drop(spawn_local(async move { reply.send(core.host(group).await) })),
            Request::Seal(segment, reply) => {
                if let Some(Log { journal, .. }) = self.log.clone() {
                    spawn_local(async move { reply.send(journal.seal_before(segment).await) });
                }
            }
            Request::Forget(forgotten, reply) => {
                drop(spawn_local(async move { reply.send(core.forget(forgotten).await) }));
            }
        }
    }

    fn answer(&self, question: InboundRequest) {
        match self.group(question.group) {
            Some(group) => group.replica.answer(question),
            None => question.reply.refuse(Reason::NotHere, not_here(question.group)),
        }
    }

    fn install(&self, snapshot: InboundSnapshot) {
        match self.group(snapshot.group) {
            Some(group) => group.replica.install(snapshot),
            None => drop(snapshot.reply.send(Err(not_here(snapshot.group)))),
        }
    }

    /// Consecutive appends for one group are queued together.
    fn propose_all(&self, proposals: Vec<Proposal>) {
        let mut proposals = proposals.into_iter();

        while let [first, ..] = proposals.as_slice() {
            let joins = |other: &&Proposal| other.group == first.group && matches!(*other.op, Op::Append(_));
            let appends = proposals.as_slice().iter().take_while(joins).count();

            if appends > 1
                && let Some(group) = self.group(first.group)
            {
                group.enqueue_all(&mut proposals, appends);
            } else {
                proposals.by_ref().take(appends.max(1)).for_each(|proposal| self.propose(proposal));
            }
        }
    }

    fn propose(&self, mut proposal: Proposal) {
        let Some(group) = self.group(proposal.group) else {
            return proposal.reply.send(Err(Error::NOT_HERE));
        };
        match &*proposal.op {
            Op::AcquireFork(acquire) if acquire.offset.is_some() || acquire.sub_offset > 0 => {}
            Op::Trim(_) | Op::PublishSnapshot(_) | Op::ChangeRetention(_) => {}
            Op::Delete(_) | Op::Erase(_) | Op::EraseUnchanged(_) | Op::CollectAllotment(_) => {
                return group.load_and_enqueue(proposal);
            }
            _ => return group.enqueue(proposal),
        }
        let directory = self.directory.clone();
        spawn_local(async move {
            // The op now contains the positions, so its encoded form is outdated.
            proposal.encoded = None;
            let found = find_places(&group, &mut proposal.op, &directory).await;
            match found {
                Ok(()) => group.enqueue(proposal),
                Err(error) => proposal.reply.send(Err(error)),
            }
        });
    }
}

fn not_here(group: GroupId) -> String {
    format!("group {group} has no replica here")
}
