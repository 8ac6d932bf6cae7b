//! Reads the data directory of a single server that does not run. Must not change it.

use std::collections::BTreeMap;
use std::fs::{self, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use ursula_common::{ClusterId, GroupId};
use ursula_proto::raft::v1::Entry;
use ursula_stream_core::{State, decode_batch};
use ursula_wal::{LogDir, ReadOnlyIo, RecoveredGroup};

use super::identity::{self, Identity};
use super::{DataDirError, LOCK, LOG, checkpoints, checks, files};
use crate::config::Formation;
use crate::disk::checkpoint::Checkpoint;
use crate::disk::tables::{TableStore, Tables};
use crate::disk::versioned::decode;

/// A data directory in which no server can start until this value is dropped.
pub struct ReadOnlyDir {
    path: PathBuf,
    identity: Identity,
    log: LogDir,
    groups: BTreeMap<GroupId, RecoveredGroup>,
    _lock: Option<fs::File>,
}

impl ReadOnlyDir {
    /// Whether a process has locked a directory.
    pub fn is_in_use(path: &Path) -> bool {
        fs::File::open(path.join(LOCK))
            .is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }

    /// The cluster that a directory belongs to; `None` if it is new, or is no data directory.
    ///
    /// # Errors
    /// A sentence, if its identity cannot be read.
    pub fn cluster_in(path: &Path) -> Result<Option<ClusterId>, String> {
        stored_cluster(path).map_err(|error| error.to_string())
    }

    /// The id of its node.
    pub fn node_id(&self) -> u64 {
        self.identity.node_id
    }

    /// The number of its groups with streams.
    pub fn data_groups(&self) -> u32 {
        self.identity.groups
    }

    /// Locks a directory, and reads its log.
    ///
    /// # Errors
    /// A sentence, if a process uses the directory, or a single server could not start in it.
    pub fn open(path: &Path) -> Result<ReadOnlyDir, String> {
        let name = path.display();
        let identity = read_identity(path).map_err(|error| error.to_string())?;
        let identity =
            identity.ok_or_else(|| format!("{name} has no {}, so it is not a data directory", identity::FILE))?;
        if !identity.alone {
            return Err(format!(
                "{name} is not the data directory of `ursula dev`: a cluster moves with `ursula cluster stop-writes` and \
                 `ursula restore --from`"
            ));
        }
        let lock = lock(path)?;
        let applied = |group| checkpoints::applied(&ReadOnlyIo, path, group).ok().flatten();
        let against = |found: &_| checks::log(&identity, Formation::Alone, found);
        let opened = LogDir::open_read_only(&path.join(LOG), identity.incarnation, &applied, &against);
        let (log, recovered) = opened.map_err(|error| error.to_string())?;
        Ok(ReadOnlyDir { path: path.to_owned(), identity, log, groups: recovered.groups, _lock: lock })
    }

    /// The state that a group would have after a start. A single replica commits every entry of its log.
    ///
    /// # Errors
    /// If its checkpoint or an entry is damaged or missing.
    pub fn state(&self, group: GroupId) -> io::Result<State> {
        let file = self.path.join(checkpoints::DIR).join(checkpoints::checkpoint_name(group));
        let store =
            TableStore::open(Arc::default(), Arc::new(ReadOnlyIo), &self.path.join(checkpoints::TABLES_DIR), group)?;
        let (budget_bytes, tables) = (store.shared.group_budget_bytes, Tables::new(Arc::new(store)));
        let mut state =
            match files::read(&ReadOnlyIo, &file)?.map(|bytes| Checkpoint::decode(Bytes::from(bytes))).transpose()? {
                Some(checkpoint) => {
                    State::decode_onto(checkpoint.state, Arc::new(tables.open(&checkpoint.tables)?), budget_bytes)?
                }
                None => State::new(group, self.identity.groups).with_tables(Arc::new(tables), budget_bytes),
            };
        let applied = checkpoints::applied(&ReadOnlyIo, &self.path, group)?;
        let Some(found) = self.groups.get(&group) else { return Ok(state) };
        if applied < found.purged.as_ref().map(|(index, _)| *index) {
            return Err(io::Error::other(format!("{} is missing, or older than its log", file.display())));
        }
        for (_, at) in found.entries.iter().filter(|(index, _)| Some(*index) > applied) {
            let entry: Entry = decode("Raft entry", self.log.read(*at).map_err(io::Error::other)?)?;
            for command in entry.batch.map(decode_batch).transpose().map_err(io::Error::other)?.unwrap_or_default() {
                state.apply(command, &mut Vec::new())?;
            }
            state.spill()?;
        }
        Ok(state)
    }
}

/// The cluster that a data directory belongs to; `None` if it is new, or is none.
///
/// # Errors
/// If its identity cannot be read.
pub(crate) fn stored_cluster(path: &Path) -> Result<Option<ClusterId>, DataDirError> {
    Ok(read_identity(path)?.and_then(|identity| identity.cluster?.parse().ok()))
}

fn read_identity(path: &Path) -> Result<Option<Identity>, DataDirError> {
    let failed = |error| DataDirError::Io { path: path.display().to_string(), error };
    let stored = files::read(&ReadOnlyIo, &path.join(identity::FILE)).map_err(failed)?;
    stored.map(|bytes| Identity::parse(&bytes, path)).transpose()
}

/// A shared lock, which needs no permission to write. A copy of a directory may lack the file.
fn lock(path: &Path) -> Result<Option<fs::File>, String> {
    let failed = |error| DataDirError::Io { path: path.display().to_string(), error }.to_string();
    let file = match fs::File::open(path.join(LOCK)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file.map_err(failed)?,
    };
    match file.try_lock_shared() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(format!("a server still runs in {}: stop it", path.display())),
        Err(TryLockError::Error(error)) => Err(failed(error)),
    }
}
