//! Files of checkpoints, one for each group, and of snapshots that are being received. Does not interpret their
//! content.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ursula_common::GroupId;
use ursula_proto::raft::v1::SnapshotMeta;
use ursula_wal::{File, Io};

use super::{DataDir, files};
use crate::disk::checkpoint::{Checkpoint, Put};
use crate::disk::tables::{SharedTables, TableStore};
use crate::disk::versioned::decode;
use crate::runtime::Runtime;

/// The folder of these files.
pub(super) const DIR: &str = "checkpoints";
/// The folder of the tables that checkpoints name. It is created with the first one.
pub(super) const TABLES_DIR: &str = "tables";

/// A file that is deleted on drop.
pub(crate) struct TemporaryFile {
    io: Arc<dyn Io>,
    runtime: Runtime,
    path: PathBuf,
    file: Arc<dyn File>,
}

impl TemporaryFile {
    pub(crate) fn file(&self) -> Arc<dyn File> {
        self.file.clone()
    }

    /// Runs blocking calls.
    pub(crate) fn runtime(&self) -> &Runtime {
        &self.runtime
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        // A file that cannot be deleted now is replaced by the next one.
        drop(self.io.remove(&self.path));
    }
}

impl DataDir {
    /// Opens the latest checkpoint of a group. The open file stays the same when a later checkpoint replaces it.
    /// Blocks.
    ///
    /// # Errors
    /// If it cannot be opened.
    pub(crate) fn open_checkpoint(&self, group: GroupId) -> io::Result<Option<Arc<dyn File>>> {
        files::open(&*self.0.io, &self.0.path.join(DIR).join(checkpoint_name(group)))
    }

    /// The files of the tables of a group. Blocks.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub(crate) fn table_store(&self, shared: Arc<SharedTables>, group: GroupId) -> io::Result<TableStore> {
        TableStore::open(shared, self.0.io.clone(), &self.0.path.join(TABLES_DIR), group)
    }

    /// Path of the checkpoint of a group.
    pub(crate) fn checkpoint_path(&self, group: GroupId) -> PathBuf {
        self.0.path.join(DIR).join(checkpoint_name(group))
    }

    /// Replaces the checkpoint of a group; `give` writes the content. Returns its size. Blocks.
    ///
    /// # Errors
    /// If it cannot be written. Then the previous checkpoint remains.
    pub(crate) fn write_checkpoint(
        &self,
        group: GroupId,
        give: impl FnOnce(Put<'_>) -> io::Result<()>,
    ) -> io::Result<u64> {
        files::write_parts(&*self.0.io, &self.0.path.join(DIR), &checkpoint_name(group), give)
    }

    /// Creates a file for a snapshot that is being received. Deletes the file of an earlier process.
    ///
    /// # Errors
    /// If it cannot be created.
    pub(crate) fn temporary_file(&self, group: GroupId) -> io::Result<TemporaryFile> {
        let path = self.0.path.join(DIR).join(format!("{}.incoming", checkpoint_name(group)));
        files::remove(&*self.0.io, &path)?;
        let (io, runtime) = (self.0.io.clone(), self.0.runtime.clone());
        Ok(TemporaryFile { file: io.create(&path)?, path, io, runtime })
    }

    /// Deletes the checkpoint of a group. Blocks.
    ///
    /// # Errors
    /// If the disk fails.
    pub(crate) fn remove_checkpoint(&self, group: GroupId) -> io::Result<()> {
        let dir = self.0.path.join(DIR);
        files::remove(&*self.0.io, &dir.join(checkpoint_name(group)))?;
        self.0.io.sync_dir(&dir)
    }
}

/// Index of the last entry in the checkpoint of a group.
pub(super) fn applied(io: &dyn Io, path: &Path, group: GroupId) -> io::Result<Option<u64>> {
    let file = files::open(io, &path.join(DIR).join(checkpoint_name(group)))?;
    let Some(meta) = file.map(|file| Checkpoint::read_meta(&*file)).transpose()? else { return Ok(None) };
    let meta: SnapshotMeta = decode("snapshot description", meta)?;
    Ok(meta.last.map(|id| id.index))
}

pub(super) fn checkpoint_name(group: GroupId) -> String {
    format!("{:08x}", group.0)
}

/// Deletes the checkpoints and snapshots that an earlier process did not finish: they may have erased data.
pub(super) fn remove_unfinished(io: &dyn Io, path: &Path) -> io::Result<()> {
    let dir = path.join(DIR);
    let mut names = io.list(&dir)?;
    names.retain(|name| name.ends_with(".incoming") || name.ends_with(&files::temporary("")));
    names.sort_unstable();
    names.iter().try_for_each(|name| files::remove(io, &dir.join(name)))
}
