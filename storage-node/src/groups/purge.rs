//! Purges: they remove erased and deleted streams from every file of every node and from the object store. A purge knows no
//! names. From the disks it removes everything that was not needed when it began, and from the store what has the fingerprints
//! of its requests. See `docs/adr/0045-purges-know-no-names.md`.
//!
//! The leader of the meta group decides when a purge begins (`schedule`), and takes all nodes through its stages (`rounds`).
//! This file answers for one node.
//!
//! 1. **Settle.** Groups finish the messages that name forks (`replica`).
//! 2. **Mark.** The leader of each group marks its log, and all replicas apply the mark (`replica`).
//! 3. **Clean.** Each replica rewrites its tables and gives up its old entries (`replica`), and the node redacts its log
//!    (`disk`). Meanwhile leaders rewrite the objects with erased data (`store`).
//! 4. **Delete.** Leaders wait until replaced objects and orphans are deleted (`store`), and delete their `versions`.

mod disk;
pub(super) mod replica;
mod rounds;
mod schedule;
pub(super) mod store;
mod versions;

use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use tokio::task::AbortHandle;
use tokio::time::Instant;
use ursula_common::task::spawn;
use ursula_common::{Fingerprints, GroupId, Millis};
use ursula_proto::admin::v1::{PendingErasures, PurgeReply, PurgeRequest, PurgeStage};
use ursula_stream_core::{GarbageIndex, Purges, StorePurge};

use crate::cluster::ClusterController;
use crate::disk::data_dir::DataDir;
use crate::groups::core::NodeSignals;
use crate::groups::directory::Directory;
use crate::groups::replica::Group;
use crate::history::object_store::ObjectStore;
use crate::metrics::Metrics;
pub(crate) use schedule::Deadlines;

/// The purges of one node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Purger(Arc<Inner>);

struct Inner {
    parts: PurgerParts,
    progress: Mutex<Progress>,
}

/// What a [`Purger`] uses.
pub(crate) struct PurgerParts {
    pub(crate) controller: ClusterController,
    pub(crate) directory: Directory,
    pub(crate) dir: Option<DataDir>,
    pub(crate) object_store: Option<ObjectStore>,
    pub(crate) signals: NodeSignals,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) deadlines: Deadlines,
}

/// Lost with the process: the node then does its part again.
#[derive(Default)]
struct Progress {
    /// The task that leads purges, and the one that cleans the disk.
    rounds: Option<AbortHandle>,
    disk: Option<AbortHandle>,
    is_stopped: bool,
    /// The last purge for which the disk was cleaned, and the cache of packs dropped.
    cleaned: Millis,
    uncached: Millis,
    /// What the cleaning of the disk does, or why it has failed.
    disk_status: String,
    /// The purges as the local replica of the meta group last had them.
    purges: Purges,
    /// The time of that group then. The times of purges are in it.
    now: Millis,
    /// At the leader of the meta group: what the running purge waits for.
    waiting_for: Vec<String>,
    /// The purge and the stage of the last request of the leader, and when it first arrived.
    stage: Option<((u64, PurgeStage), Instant)>,
}

/// How far a replica is.
struct ReplicaReport {
    group: GroupId,
    is_finished: bool,
    has_released_log: bool,
    postponed_by: Millis,
    pending: Option<String>,
}

impl Purger {
    /// Leads purges whenever this node leads the meta group. Needs a runtime.
    pub(crate) fn start(parts: PurgerParts) -> Purger {
        let purger = Purger(Arc::new(Inner { parts, progress: Mutex::default() }));
        let rounds = spawn(rounds::run(purger.clone())).abort_handle();
        purger.progress().rounds = Some(rounds);
        purger
    }

    pub(crate) fn stop(&self) {
        let mut progress = self.progress();
        progress.is_stopped = true;
        [progress.rounds.take(), progress.disk.take()].into_iter().flatten().for_each(|task| task.abort());
    }

    pub(crate) fn deadlines(&self) -> Deadlines {
        self.0.parts.deadlines
    }

    /// When this node began the latest stage of a purge.
    pub(crate) fn stage_began_at(&self) -> Option<Instant> {
        self.progress().stage.map(|(_, since)| since)
    }

    /// The erasures that are not done, as far as this node knows.
    pub(crate) fn pending_erasures(&self) -> Option<PendingErasures> {
        let progress = self.progress();
        let pending = Some(progress.purges.pending()).filter(|pending| pending.count > 0)?;
        let left_ms = pending.oldest.after(self.deadlines().erase).0.wrapping_sub(progress.now.0) as i64;

        let held = Some(progress.purges.held.count).filter(|count| *count > 0);
        let damage =
            held.map(|count| format!("a damaged object delays {count} of them: repair it, or accept its loss"));
        let waiting_for = damage.into_iter().chain(progress.waiting_for.clone()).collect();
        Some(PendingErasures { count: pending.count, left_ms, waiting_for })
    }

    /// Starts the work of this node for a stage, and says how far it is.
    pub(crate) async fn work(&self, request: PurgeRequest) -> PurgeReply {
        let stage = (request.purge, request.stage());
        if self.progress().stage.is_none_or(|(last, _)| last != stage) {
            self.progress().stage = Some((stage, Instant::now()));
        }
        let (PurgerParts { controller, directory, object_store, .. }, purge) = (&self.0.parts, Millis(request.purge));
        let report = |group| {
            let request = request.clone();
            directory.on(group, async move |group| report(&group, &request))
        };
        let reports = join_all(controller.hosting().hosted().into_iter().map(report)).await;
        let reports: Vec<ReplicaReport> = reports.into_iter().filter_map(|report| report.ok().flatten()).collect();
        let finished = reports.iter().filter(|report| report.is_finished).map(|report| report.group.0).collect();
        let mut pending: Vec<String> = reports.iter().filter_map(|report| report.pending.clone()).collect();
        if request.stage() != PurgeStage::Settle {
            let refused = controller.hosting().refused().into_keys();
            pending.extend(refused.map(|group| format!("its replica of group {group} is damaged: repair it")));
        }
        if matches!(request.stage(), PurgeStage::Clean | PurgeStage::Delete) {
            pending.extend(self.clean_disk(purge, reports.iter().all(|report| report.has_released_log)));
        }
        let is_last = request.stage() == PurgeStage::Delete && request.with_store && pending.is_empty();
        if is_last && std::mem::replace(&mut self.progress().uncached, purge) != purge {
            object_store.iter().for_each(ObjectStore::clear_cache);
        }

        let postponed_by = reports.iter().map(|report| report.postponed_by.0).max().unwrap_or_default();
        // A group ends its purge only when the versions are gone, too.
        PurgeReply { finished, pending, keeps_versions: false, postponed_by }
    }

    /// Starts to clean the disk unless that is done or running. Returns what remains.
    fn clean_disk(&self, purge: Millis, has_all_replicas: bool) -> Option<String> {
        let (dir, mut progress) = (self.0.parts.dir.clone()?, self.progress());
        let is_running = progress.disk.as_ref().is_some_and(|task| !task.is_finished());
        if !is_running && progress.cleaned >= purge && has_all_replicas {
            return None;
        }
        if !is_running && !progress.is_stopped {
            "it begins to clean its disk".clone_into(&mut progress.disk_status);
            progress.disk = Some(spawn(disk::clean(self.clone(), dir, purge)).abort_handle());
        }
        Some(progress.disk_status.clone())
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.0.progress.lock()
    }
}

fn report(replica: &Rc<Group>, request: &PurgeRequest) -> ReplicaReport {
    let (group, purge) = (replica.id, Millis(request.purge));
    let (store, obstacle) = replica.store_purge();
    let pending = match (request.stage(), store) {
        (PurgeStage::Settle, _) => None,
        _ if !replica.is_marked(purge) => {
            let erased = Fingerprints::decode(&request.erased).filter(|_| !request.erased.is_empty());
            replica.mark(purge, request.with_store, erased);
            Some(format!("its replica of group {group} has not caught up"))
        }
        (PurgeStage::Mark, _) | (PurgeStage::Clean, StorePurge::Delete(_)) | (_, StorePurge::Done) => None,
        (_, StorePurge::Rewrite | StorePurge::Delete(_)) if obstacle.is_some() => obstacle,
        (_, StorePurge::Rewrite) => Some(format!("group {group} rewrites objects in the store")),
        (_, StorePurge::Delete(_)) => {
            Some(format!("group {group} waits to delete old objects in the store, which reads may still use"))
        }
    };
    if request.stage() == PurgeStage::Clean {
        replica.state.borrow_mut().forget_erased_changes();
    }
    let is_finished = pending.is_none() && replica.is_settled(purge);
    let postponed_by = replica.state.borrow().streams().garbage_index().map_or(Millis(0), GarbageIndex::postponed_by);
    ReplicaReport { group, is_finished, has_released_log: replica.has_released_log(purge), postponed_by, pending }
}
