//! What the data directory of a stopped `ursula dev` has, compared with its object store. Changes neither.
//!
//! The log says whether the store is behind, because a marker of a clean stop can be missing or outdated.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ursula_common::verb::ImportRun;
use ursula_common::{ClusterId, FeatureLevel, GroupId};
use ursula_storage_node::NodeConfig;
use ursula_storage_node::offline::ReadOnlyDir;
use ursula_stream_core::State;

use crate::source::Backup;
use crate::store::Location;

/// Ten years: longer than any restore point that the server may have been set up for.
const GC_GRACE_MS: u64 = 3650 * 86_400_000;

/// A single server that does not run, and cannot start until this value is dropped.
pub struct StoppedServer {
    /// The cluster that it is.
    pub cluster: ClusterId,
    /// The number of erasures whose data may still be in its files and objects.
    pub pending_erasures: u64,
    /// The feature level that a cluster needs for its streams, also for those that its object store lacks.
    pub feature_level: FeatureLevel,
    /// The restore that has filled it, if one has.
    pub restored_by: Option<ImportRun>,
    groups: BTreeMap<GroupId, GroupProgress>,
    path: PathBuf,
    dir: ReadOnlyDir,
}

/// How far a group is offloaded, according to its log.
struct GroupProgress {
    /// The number of its newest pack; 0 without one.
    newest_pack: u64,
    /// See [`State::offload_changes`].
    changes: u64,
    /// Whether its packs have everything that a restore takes.
    is_offloaded: bool,
    writes_stopped: bool,
}

impl GroupProgress {
    fn of(group: GroupId, state: &State) -> GroupProgress {
        let lag = state.offload_lag();
        GroupProgress {
            newest_pack: lag.map_or(0, |lag| lag.next - 1),
            changes: state.offload_changes(),
            // A restore takes buckets from the meta group, and streams from the others.
            is_offloaded: lag.is_some_and(|lag| if group == GroupId::META { !lag.due } else { lag.streams == 0 }),
            writes_stopped: state.are_writes_stopped(),
        }
    }
}

impl StoppedServer {
    /// Replays the log of a data directory; blocks.
    ///
    /// # Errors
    /// A sentence, if the server runs, or the directory is damaged or not that of a single server.
    pub fn read(path: &Path) -> Result<StoppedServer, String> {
        let dir = ReadOnlyDir::open(path)?;
        let cluster =
            ReadOnlyDir::cluster_in(path)?.ok_or_else(|| format!("no server has run in {}", path.display()))?;
        let (mut groups, mut pending_erasures) = (BTreeMap::new(), 0);
        let mut feature_level = FeatureLevel::FLOOR;
        let mut restored_by = None;
        for group in (0..=dir.data_groups()).map(GroupId) {
            let state = dir
                .state(group)
                .map_err(|error| format!("cannot read group {group} in {}: {error}", path.display()))?;
            pending_erasures += state.purges().pending().count;
            if state.has_level_five() {
                feature_level = FeatureLevel::FIFTH;
            }
            restored_by = restored_by.or(state.import_status().filter(|it| it.is_ended).map(|it| it.run));
            groups.insert(group, GroupProgress::of(group, &state));
        }
        Ok(StoppedServer { cluster, pending_erasures, feature_level, restored_by, groups, path: path.to_owned(), dir })
    }

    /// Whether a process uses a data directory.
    pub fn is_running(path: &Path) -> bool {
        ReadOnlyDir::is_in_use(path)
    }

    /// The cluster that a data directory belongs to, if that can be read.
    pub fn cluster_in(path: &Path) -> Option<ClusterId> {
        ReadOnlyDir::cluster_in(path).ok().flatten()
    }

    /// The data directory of `cluster` that contains a folder, if there is one and it has a log.
    pub fn around(folder: &Path, cluster: ClusterId) -> Option<PathBuf> {
        // A directory with a damaged identity may be that of the cluster.
        let is_own = |dir: &PathBuf| ReadOnlyDir::cluster_in(dir).map_or(true, |found| found == Some(cluster));

        ursula_common::data_dir::parents_of_store(folder).filter(|dir| dir.join("log").is_dir()).find(is_own)
    }

    /// Whether the history of a group is in an object store.
    pub fn has_packs(&self) -> bool {
        self.groups.values().any(|group| group.newest_pack > 0)
    }

    /// Whether all its groups refuse writes.
    pub fn is_stopped(&self) -> bool {
        self.groups.values().all(|group| group.writes_stopped)
    }

    /// Whether a backup lacks packs that the server has stored.
    pub fn has_packs_beyond(&self, backup: &Backup) -> bool {
        self.groups.iter().any(|(id, group)| newest_pack(backup, *id) < group.newest_pack)
    }

    /// Whether the server has changes that a backup lacks.
    pub fn is_ahead_of(&self, backup: &Backup) -> bool {
        self.has_packs_beyond(backup) || self.groups.values().any(|group| !group.is_offloaded)
    }

    /// Whether the directory is an outdated copy. A crash leaves at most one pack that the log does not know, and the log has
    /// its changes.
    pub fn is_behind(&self, backup: &Backup) -> bool {
        let is_behind = |(id, group): (&GroupId, &GroupProgress)| {
            let newest = backup.groups.get(id).and_then(|cut| cut.history.objects.last());
            newest.is_some_and(|pack| pack.head.id.last > group.newest_pack + 1 || pack.head.as_of > group.changes)
        };
        self.groups.iter().any(is_behind)
    }

    /// Whether the writes of all groups are stopped, and a backup has that and everything before it.
    pub fn is_final_in(&self, backup: &Backup) -> bool {
        let is_recorded = |id| backup.groups.get(id).is_some_and(|cut| cut.writes_stopped);
        self.is_stopped() && !self.is_ahead_of(backup) && self.groups.keys().all(is_recorded)
    }

    /// Unlocks the directory, and returns the settings of a node that offloads it to `store`. The settings of the server
    /// are unknown, so this node keeps as much as it can.
    pub fn into_config(self, store: &Location) -> NodeConfig {
        NodeConfig {
            node_id: self.dir.node_id(),
            data_dir: Some(self.path),
            disk_reserve_bytes: 0,
            log_retain_bytes: Some(u64::MAX),
            gc_grace_ms: Some(GC_GRACE_MS),
            scrub_interval_ms: 0,
            ..store.config()
        }
    }
}

fn newest_pack(backup: &Backup, group: GroupId) -> u64 {
    let newest = backup.groups.get(&group).and_then(|cut| cut.history.objects.last());
    newest.map_or(0, |object| object.head.id.last)
}
