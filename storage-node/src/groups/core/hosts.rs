//! Starts and removes the replicas of a core, and publishes their state to the rest of the node.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{error, warn};
use ursula_cold::pack::PackId;
use ursula_common::cluster::Cluster;
use ursula_common::task::spawn_local;
use ursula_common::{ClusterId, Error, FeatureLevel, GroupId};
use ursula_stream_core::Destination;
use ursula_wal::Damage;

use super::{Core, Hosted, Log};
use crate::disk::data_dir::Tombstone;
use crate::disk::journal::is_damage;
use crate::disk::tables::{TableStore, Tables};
use crate::groups::directory::Directory;
use crate::groups::leader::Deliver;
use crate::groups::replica::Group;
use crate::groups::replica::state::GroupState;
use crate::groups::replica::store_check::watch_store;
use crate::replicas::{Leads, Refusals};
use crate::replication::fitness::{Fitness, Reason};
use crate::replication::raft::{Replica, Storage, damaged};

/// An election takes less time, unless the group has no quorum.
const LEADERLESS_AFTER: Duration = Duration::from_secs(3);

/// Each gateway pings each node several times in this period, through another node if necessary.
const GATEWAY_SILENCE_MAX: Duration = Duration::from_secs(1);

/// How long a restarted replica remembers recent changes if no gateway asks for them.
const RESTART_KEEP: Duration = Duration::from_secs(30);

/// State that the cores of a node publish to its other parts. Cheap to clone.
#[derive(Clone)]
pub(crate) struct NodeSignals {
    /// The cluster of this node. Known from the data directory before the meta group applies anything.
    pub(crate) belongs_to: watch::Sender<Option<ClusterId>>,
    /// The cluster configuration as the local replica of the meta group applied it.
    pub(crate) cluster: watch::Sender<Option<Arc<Cluster>>>,
    /// The highest feature level that other nodes reported while the meta group had no replica here.
    pub(crate) reported_level: watch::Sender<FeatureLevel>,
    /// Leaders of the groups with a replica here.
    pub(crate) leads: watch::Sender<Leads>,
    /// Groups whose replica cannot start here or has lost data.
    pub(crate) refused: watch::Sender<Refusals>,
    /// Groups whose replica was restarted and has not caught up with a leader since.
    pub(crate) catching_up: watch::Sender<BTreeSet<GroupId>>,
    /// Whether this node should lead.
    pub(crate) fitness: Fitness,
    /// Set when the disk has hung for too long and the process must end.
    pub(crate) must_exit: watch::Sender<bool>,
    /// A pack that the log of its group lacks, so that the process must end.
    pub(crate) outdated: watch::Sender<Option<PackId>>,
    /// Set when the node has started and begins to serve.
    pub(crate) started: watch::Sender<bool>,
    /// What an operator does about a damaged replica.
    remedy: Arc<str>,
    /// Counts the removals of replicas.
    removals: Arc<Mutex<u64>>,
    hosted: Arc<Mutex<BTreeSet<GroupId>>>,
    /// Groups without a leader, and since when.
    lost: Arc<Mutex<BTreeMap<GroupId, Instant>>>,
    last_ping: Arc<Mutex<Option<Instant>>>,
}

impl NodeSignals {
    pub(crate) fn new(belongs_to: Option<ClusterId>, fitness: Fitness, remedy: Arc<str>) -> NodeSignals {
        NodeSignals {
            belongs_to: watch::channel(belongs_to).0,
            cluster: watch::channel(None).0,
            reported_level: watch::channel(FeatureLevel::NONE).0,
            leads: watch::channel(Leads::new()).0,
            refused: watch::channel(Refusals::new()).0,
            catching_up: watch::channel(BTreeSet::new()).0,
            fitness,
            must_exit: watch::channel(false).0,
            outdated: watch::channel(None).0,
            started: watch::channel(false).0,
            remedy,
            removals: Arc::default(),
            hosted: Arc::default(),
            lost: Arc::default(),
            last_ping: Arc::default(),
        }
    }

    /// Records that a gateway has reached this node.
    pub(crate) fn note_ping(&self) {
        *self.last_ping.lock() = Some(Instant::now());
    }

    /// Whether any gateway reaches this node.
    pub(super) fn has_gateway(&self) -> bool {
        self.last_ping.lock().is_some_and(|at| at.elapsed() < GATEWAY_SILENCE_MAX)
    }

    /// Groups with a replica here.
    pub(crate) fn hosted(&self) -> BTreeSet<GroupId> {
        self.set().clone()
    }

    /// Records whether a group has a leader now.
    pub(super) fn is_led(&self, group: GroupId, is_led: bool) {
        let mut lost = self.lost.lock();
        if is_led {
            lost.remove(&group);
        } else {
            lost.entry(group).or_insert_with(Instant::now);
        }
    }

    /// Whether one of these hosted groups has a working leader.
    pub(crate) fn is_any_led(&self, mut groups: impl Iterator<Item = GroupId>) -> bool {
        let lost = self.lost.lock();
        groups.any(|group| !lost.contains_key(&group))
    }

    /// Groups that had no leader for longer than an election takes.
    pub(crate) fn lost(&self) -> Vec<GroupId> {
        let lost = self.lost.lock();
        lost.iter().filter(|(_, since)| since.elapsed() >= LEADERLESS_AFTER).map(|(group, _)| *group).collect()
    }

    /// Records whether the replica of a group has caught up since its start.
    pub(super) fn set_caught_up(&self, group: GroupId, has_caught_up: bool) {
        self.catching_up
            .send_if_modified(|groups| if has_caught_up { groups.remove(&group) } else { groups.insert(group) });
    }

    fn set(&self) -> MutexGuard<'_, BTreeSet<GroupId>> {
        self.hosted.lock()
    }

    fn add(&self, group: GroupId) {
        self.set().insert(group);
    }

    /// Records why a replica cannot start.
    fn refuse(&self, group: GroupId, why: &io::Error) -> Error {
        let mut sentence = format!("group {group} is not served by this node: {why}");
        // An error that has passed through Raft has lost its kind, but was reported on its way.
        let was_reported = self.refused.borrow().get(&group).is_some_and(|said| said.ends_with(&*self.remedy));
        if is_damage(why) || was_reported {
            sentence = format!("{sentence}. {}", self.remedy);
        }
        let sentence: Arc<str> = sentence.into();
        self.note(group, sentence.clone());
        Error::ClusterRefused { reason: sentence }
    }

    /// Records that a replica has lost data. The replica continues with the rest, but should not lead.
    pub(crate) fn report_damage(&self, group: GroupId, what: &io::Error) {
        self.note(group, format!("group {group} has lost something on this node: {what}. {}", self.remedy).into());
    }

    /// How many replicas were removed so far.
    pub(crate) fn removals(&self) -> u64 {
        *self.removals.lock()
    }

    /// Reports the result of a check that began after `seen` removals, unless it may concern a removed replica. The
    /// caller repeats its check anyway.
    pub(crate) fn report_damage_since(&self, seen: u64, group: GroupId, what: &io::Error) {
        let removals = self.removals.lock();
        if *removals == seen {
            self.report_damage(group, what);
        }
    }

    /// Logs a sentence only when it changes.
    fn note(&self, group: GroupId, sentence: Arc<str>) {
        let is_news = self.refused.send_if_modified(|refused| {
            refused.insert(group, sentence.clone()).is_none_or(|before| before != sentence)
        });
        if is_news {
            error!("{sentence}");
        }
    }

    fn clear_refusal(&self, group: GroupId) {
        self.refused.send_if_modified(|refused| refused.remove(&group).is_some());
    }

    fn remove(&self, group: GroupId) {
        self.set().remove(&group);
        self.is_led(group, true);
        self.set_caught_up(group, true);
        self.leads.send_if_modified(|leads| leads.remove(&group).is_some());
    }
}

impl Core {
    pub(super) async fn host(self: &Rc<Self>, group: GroupId) -> Result<(), Error> {
        self.begin_change(group).await;
        if self.group(group).is_some() {
            // Reports about the running replica stay.
            self.end_change(group);
            return Ok(());
        }
        let started = self.start_replica(group).await;
        self.end_change(group);
        match started {
            Ok(()) => {
                self.signals.clear_refusal(group);
                self.peers.report_recovery(group, &self.signals.refused);
                Ok(())
            }
            Err(why) => Err(self.signals.refuse(group, &why)),
        }
    }

    /// Waits until no other change of this replica is in progress.
    async fn begin_change(&self, group: GroupId) {
        while !self.changing.borrow_mut().insert(group) {
            self.changed.notified().await;
        }
    }

    fn end_change(&self, group: GroupId) {
        self.changing.borrow_mut().remove(&group);
        self.changed.notify_waiters();
    }

    async fn start_replica(self: &Rc<Self>, id: GroupId) -> io::Result<()> {
        let had_state = self.found.borrow().contains_key(&id);
        let (mut state, storage) = match &self.log {
            None => {
                let tables = Tables::new(Arc::new(TableStore::in_memory(self.tables.clone())));
                let now = self.signals.fitness.now();
                (GroupState::in_memory(id, self.data_groups, self.hot.clone(), tables, now), Storage::Memory)
            }
            Some(Log { dir, journal, record_index }) => {
                let found = self.found.borrow().get(&id).cloned();
                if found.is_none() {
                    if let Some(Damage { segment, at, .. }) = dir.damage_that_may_hide(id) {
                        return Err(damaged(&format!("its log is damaged in file {segment}.log at byte {at}")));
                    }
                    // A process that ended while it removed the replica may have left the checkpoint.
                    let files = dir.clone();
                    dir.blocking(move || files.remove_checkpoint(id)).await?;
                }
                let found = found.unwrap_or_default();
                self.peers.check_recovered(id, &found).await?;
                let (dir, journal, record_index) = (dir.clone(), journal.pinned(), record_index.clone());
                let (files, shared) = (dir.clone(), self.tables.clone());
                let tables = Tables::new(Arc::new(dir.blocking(move || files.table_store(shared, id)).await?));
                let mut state =
                    GroupState::on_disk(id, self.data_groups, self.hot.clone(), tables.clone(), record_index.clone());
                if had_state {
                    // Clients that followed streams before a restart continue with the changes that are applied again.
                    state.keep_changes(Instant::now() + RESTART_KEEP);
                }
                (state, Storage::Disk { dir, journal, record_index, tables, found })
            }
        };
        if id == GroupId::META {
            state.publish_cluster_to(self.signals.cluster.clone());
        }
        state.demand = self.demand.clone();
        let state = Rc::new(RefCell::new(state));
        let replica = Replica::start(id, state.clone(), storage, self.peers.clone()).await?;
        state.borrow_mut().set_leadership_check(replica.prover());
        let dir = self.log.as_ref().map(|log| log.dir.clone());
        let object_store = self.object_store.clone().filter(|_| dir.is_some());
        let fitness = self.signals.fitness.clone();
        let group = Group::new(id, state, replica, dir, object_store.clone(), fitness, self.metrics.clone());
        let group = group.with_memory(self.queue_memory.clone(), self.read_memory.clone());
        let group =
            Rc::new(group.with_cluster(self.signals.cluster.subscribe(), self.signals.reported_level.subscribe()));
        let compare = |store| group.clone().compare_with_store(store, had_state, self.signals.outdated.clone());
        let compares = object_store.clone().map(|store| spawn_local(compare(store)).abort_handle());
        let follows_terms = spawn_local(group.clone().follow_terms(deliver(self.directory.clone()))).abort_handle();
        let proposes = {
            let group = group.clone();
            spawn_local(async move { group.run().await }).abort_handle()
        };
        let publishes = spawn_local(publish_leader(group.clone(), self.signals.leads.clone())).abort_handle();
        let reaches = {
            let fitness = self.signals.fitness.clone();
            let report = move |why| fitness.set_reason(Reason::HistoryUnreachable, id.0 as usize, why);
            spawn_local(watch_store(group.clone(), object_store, report)).abort_handle()
        };
        let (scrubbed, rate, mut started) =
            (group.clone(), self.scrub_bytes_per_second, self.signals.started.subscribe());
        // As with the log, a single process should start and serve what is left.
        let scrub = async move {
            if started.wait_for(|started| *started).await.is_ok() {
                scrubbed.scrub_tables(rate).await;
            }
        };
        let scrubs = (rate > 0).then(|| spawn_local(scrub).abort_handle());
        let tasks = [Some(follows_terms), Some(proposes), Some(publishes), Some(reaches), scrubs, compares];
        let tasks = Rc::new(tasks.into_iter().flatten().collect());
        let gauges = Rc::new(self.metrics.replica(id));
        self.signals.set_caught_up(id, group.replica.has_caught_up());
        let led_at = Rc::new(Cell::new(Instant::now()));
        self.groups.borrow_mut().insert(id, Hosted { group, tasks, gauges, led_at });
        self.found.borrow_mut().remove(&id);
        self.signals.add(id);
        Ok(())
    }

    pub(super) async fn forget(self: &Rc<Self>, forgotten: Tombstone) -> Result<(), Error> {
        let group = GroupId(forgotten.group);
        self.begin_change(group).await;
        let stopped = self.stop_replica(group, forgotten).await;
        self.end_change(group);
        if stopped.is_ok() {
            *self.signals.removals.lock() += 1;
            self.signals.clear_refusal(group);
        }
        stopped.map_err(|error| {
            warn!(%group, %error, "cannot delete the data of a replica");
            Error::Unavailable
        })
    }

    async fn stop_replica(self: &Rc<Self>, id: GroupId, forgotten: Tombstone) -> io::Result<()> {
        if let Some(Log { dir, .. }) = self.log.clone() {
            dir.clone().blocking(move || dir.write_tombstone(forgotten)).await?;
        }
        let hosted = self.groups.borrow_mut().remove(&id);
        let store = hosted.as_ref().map(|hosted| hosted.group.state.borrow().tables().store().clone());
        if let Some(Hosted { group, tasks, .. }) = hosted {
            self.signals.remove(id);
            group.state.borrow_mut().begin_removal();
            group.replica.stop().await;
            group.close();
            tasks.iter().for_each(|task| task.abort());
            self.signals.fitness.set_reason(Reason::HistoryUnreachable, id.0 as usize, None);
            group.state.borrow_mut().clear();
        }
        self.found.borrow_mut().remove(&id);
        let Some(Log { dir, journal, .. }) = self.log.clone() else { return Ok(()) };
        journal.forget_group(id);
        journal.sync().await?;
        let (files, shared) = (dir.clone(), self.tables.clone());
        let remove = move || {
            store.map_or_else(|| files.table_store(shared, id)?.close(), |store| store.close())?;
            files.remove_checkpoint(id)
        };
        dir.blocking(remove).await
    }
}

/// The way from a leader to other groups.
fn deliver(directory: Directory) -> Deliver {
    Box::new(move |to, op| {
        let group = match to {
            Destination::Stream(key) => directory.group_of(key),
            Destination::Group(group) => *group,
        };
        let directory = directory.clone();
        Box::pin(async move { directory.propose(group, op).await })
    })
}

/// Publishes the leader of the group until the replica stops.
async fn publish_leader(group: Rc<Group>, leads: watch::Sender<Leads>) {
    let mut known = None;
    loop {
        let lead = match known {
            None => group.replica.lead(),
            Some(known) => match group.replica.lead_other_than(known).await {
                Ok(lead) => lead,
                Err(_) => return,
            },
        };
        known = Some(lead);
        leads.send_if_modified(|leads| leads.insert(group.id, lead) != Some(lead));
    }
}
