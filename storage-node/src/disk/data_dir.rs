//! The data directory of a node: identity, log and checkpoints. This file opens it; the modules below own its parts.
//!
//! All checks come before the first change. A directory of another node, or of an unknown version, stays unchanged.

mod checkpoints;
mod checks;
mod files;
mod identity;
mod maintenance;
mod peers;
mod read_only;
mod remedies;
mod scrub;
mod starts;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32};

use parking_lot::Mutex;
use ursula_common::GroupId;
use ursula_wal::io::Lock;
use ursula_wal::{Damage, DiskSpace, Io, LogDir, OpenError, Options, RecoveredGroup, SegmentId};

use crate::config::{Formation, NodeConfig};
use crate::platform::{Platform, Sizes};
use crate::runtime::Runtime;
pub(crate) use checkpoints::TemporaryFile;
pub(crate) use files::read_all;
use identity::{FORMAT, Identity};
pub(crate) use identity::{Standing, Tombstone};
pub(crate) use maintenance::LogNeeds;
pub(crate) use peers::Peer;
pub use read_only::ReadOnlyDir;
pub(crate) use read_only::stored_cluster;
pub(crate) use remedies::replica_remedy;
pub(crate) use scrub::{ScrubPosition, Scrubbed};
pub(crate) use starts::StartComparison;

const LOCK: &str = "lock";
const LOG: &str = "log";

/// An open data directory. Cheap to clone.
#[derive(Clone)]
pub(crate) struct DataDir(Arc<Inner>);

struct Inner {
    io: Arc<dyn Io>,
    runtime: Runtime,
    sizes: Sizes,
    path: PathBuf,
    identity: Mutex<Identity>,
    starts: Mutex<starts::StartNumbers>,
    /// Held while `starts.toml` is written.
    writes_starts: Mutex<()>,
    log: LogDir,
    /// Lost records of unknown groups, as found at the start.
    lost_records: Option<Damage>,
    /// For each core, once the core has reported it.
    needs: Mutex<Vec<Option<LogNeeds>>>,
    full: AtomicBool,
    /// Number of maintenance rounds.
    rounds: AtomicU32,
    space: Mutex<Option<DiskSpace>>,
    lock: Mutex<Option<Box<dyn Lock>>>,
}

/// Why a directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DataDirError {
    #[error("cannot use the data directory {path}: {error}")]
    Io { path: String, error: io::Error },
    #[error("another process uses the data directory {0}: stop it, or choose another directory")]
    Locked(String),
    #[error(
        "{0} is not empty and has no identity.toml, so it is not a data directory: choose an empty one, or the right one"
    )]
    Foreign(String),
    #[error("{0} holds the data of a node, but no identity.toml")]
    NoIdentity(String),
    #[error("{path}/identity.toml cannot be understood ({reason})")]
    Identity { path: String, reason: String },
    #[error("the data directory {path} has format {found}, this version knows {FORMAT}: use the version that wrote it")]
    Format { path: String, found: u32 },
    #[error("the data directory {path} belongs to node {stored}, but node_id is {configured}: correct one of the two")]
    OtherNode { path: String, stored: u64, configured: u64 },
    #[error(
        "the data directory {path} was made with {stored} groups, but groups is {configured}: streams would not be found; \
         set groups to {stored}"
    )]
    OtherGroups { path: String, stored: u32, configured: u32 },
    #[error(
        "the data directory {path} belongs to a node of cluster {cluster}, which has others: start it with \
         `ursula-storage-node`"
    )]
    OfSeveral { path: String, cluster: String },
    #[error(
        "the data directory {path} belongs to `ursula dev`, a single-node cluster within one process: \
         start it with `ursula dev`, or move its data to a cluster with `ursula restore --from-data-dir`"
    )]
    OfOne { path: String },
    #[error(
        "the node of the data directory {path} was taken out of cluster {cluster} for ever: delete the directory, and add \
         the node with an empty one under a new id"
    )]
    Removed { path: String, cluster: String },
    #[error(
        "{path} has format {found}, which this version does not know: use the version that wrote it, or a later one"
    )]
    NewerCheckpoint { path: String, found: u8 },
    #[error("{path} is not there, and it held everything that the node had acknowledged")]
    NoLog { path: String },
    #[error("{path} is damaged ({reason})")]
    Checkpoint { path: String, reason: String },
    #[error("{path} cannot be understood ({reason}): delete it; the cluster sends its content again")]
    Peers { path: String, reason: String },
    #[error(transparent)]
    Log(#[from] OpenError),
}

impl DataDir {
    /// Unlocks the directory. The caller guarantees that nothing uses it any more.
    pub(crate) fn release(&self) {
        drop(self.0.lock.lock().take());
        self.0.log.unlock();
    }

    /// Opens or creates the directory of `config`. Returns the state that the log holds for each group.
    ///
    /// # Errors
    /// If the directory cannot be used. Then it is unchanged.
    pub(crate) fn open(
        platform: &Platform,
        path: &Path,
        config: &NodeConfig,
        formation: Formation,
        random: impl Fn() -> u64,
    ) -> Result<(DataDir, BTreeMap<GroupId, RecoveredGroup>), DataDirError> {
        let (io, name) = (platform.io.clone(), || path.display().to_string());
        let failed = |error| DataDirError::Io { path: name(), error };
        io.create_dir(path).map_err(failed)?;
        let stored = files::read(&*io, &path.join(identity::FILE)).map_err(failed)?;
        let is_new = stored.is_none();
        let has_folders = || [LOG, checkpoints::DIR].iter().all(|folder| io.list(&path.join(folder)).is_ok());
        if is_new && !io.list(path).map_err(failed)?.iter().all(|file| is_ours_half_made(file)) {
            return Err(if has_folders() { DataDirError::NoIdentity(name()) } else { DataDirError::Foreign(name()) });
        }
        // The identity is written before these folders are created.
        if is_new && [LOG, checkpoints::DIR].iter().any(|folder| io.list(&path.join(folder)).is_ok()) {
            return Err(DataDirError::NoIdentity(name()));
        }
        let lock = io.lock(&path.join(LOCK)).map_err(failed)?.ok_or_else(|| DataDirError::Locked(name()))?;
        let identity = match stored {
            Some(bytes) => Identity::parse(&bytes, path)?,
            None => Identity::new(config, formation, random()),
        };
        identity.check(config, formation, path)?;
        checks::log_is_there(&*io, path, &identity)?;
        checks::checkpoint_files(&*io, path, formation)?;
        peers::stored(&*io, path)?;
        if is_new {
            files::write(&*io, path, identity::FILE, identity.to_toml().as_bytes()).map_err(failed)?;
        }
        io.create_dir(&path.join(checkpoints::DIR)).map_err(failed)?;
        let options = Options {
            segment_bytes: u32::try_from(config.segment_bytes).unwrap_or(u32::MAX),
            record_bytes_max: RECORD_BYTES_MAX.min((config.segment_bytes / 12 * 11) as u32),
            groups_max: identity.groups + 1,
            identity: identity.incarnation,
            salt: random(),
            free_bytes_min: config.disk_reserve_bytes,
            // All cores may start a new segment at the same time.
            reserve: (config.cores() as u32).max(2),
            spares: (config.cores() as u32).max(2) + 1,
            ..Options::default()
        };
        // A group with an unreadable checkpoint reports that when it starts.
        let applied = |group| checkpoints::applied(&*io, path, group).ok().flatten();
        let applied: BTreeMap<GroupId, u64> =
            (0..=identity.groups).map(GroupId).filter_map(|group| Some((group, applied(group)?))).collect();
        let applied = |group| applied.get(&group).copied();
        let against = |found: &_| checks::log(&identity, formation, found);
        let (log, recovered) = LogDir::open_with_checkpoints(io.clone(), &path.join(LOG), options, &applied, &against)?;
        checkpoints::remove_unfinished(&*io, path).map_err(failed)?;
        let mut starts = starts::StartNumbers::read(&*io, path);
        // Only other nodes can remember a start.
        if formation == Formation::Member {
            starts.begin(&*io, path, random());
        }
        let needs = Mutex::new(vec![None; config.cores()]);
        let (runtime, sizes) = (platform.runtime.clone(), platform.sizes);
        let (path, identity, full) = (path.to_owned(), Mutex::new(identity), AtomicBool::new(false));
        let inner = Inner {
            io,
            runtime,
            sizes,
            path,
            identity,
            starts: Mutex::new(starts),
            writes_starts: Mutex::new(()),
            log,
            lost_records: checks::lost_records(&recovered),
            needs,
            full,
            rounds: AtomicU32::new(0),
            space: Mutex::new(None),
            lock: Mutex::new(Some(lock)),
        };
        Ok((DataDir(Arc::new(inner)), recovered.groups))
    }

    /// Runs a blocking call outside of the calling core.
    ///
    /// # Errors
    /// Those of `work`.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.0.runtime.blocking(work).await
    }

    /// Damage that may have taken all records of a group of which the log has none. An empty replica would vote as if
    /// it had acknowledged nothing. A repair leaves a tombstone, which ends the doubt.
    pub(crate) fn damage_that_may_hide(&self, group: GroupId) -> Option<Damage> {
        self.0.lost_records.filter(|_| self.forgotten(group).is_none())
    }

    /// Sizes of the log.
    pub(crate) fn sizes(&self) -> Sizes {
        self.0.sizes
    }

    /// Runs blocking calls and log writers.
    pub(crate) fn runtime(&self) -> &Runtime {
        &self.0.runtime
    }

    /// The log of all cores.
    pub(crate) fn log(&self) -> &LogDir {
        &self.0.log
    }

    /// Whether a segment is complete.
    pub(crate) fn is_full(&self, segment: SegmentId) -> bool {
        self.0.log.is_complete(segment)
    }
}

/// Largest log record: a batch is closed at 4 MiB, and its last op may have 16 MiB.
const RECORD_BYTES_MAX: u32 = 22 << 20;

/// Files that may remain if a process ended while it created the directory.
fn is_ours_half_made(file: &str) -> bool {
    file == LOCK || file == files::temporary(identity::FILE)
}

#[cfg(test)]
mod tests;
