//! The files of the tables of one replica. A file is deleted once no table in memory and no checkpoint refers to it. Does not interpret
//! their content.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use ursula_common::GroupId;
use ursula_wal::{File, Io};

use super::shared::DiskUsage;
use super::{SharedTables, Table, TableRef, damaged};

/// Where the tables of a replica are.
#[derive(Default)]
pub(crate) struct TableStore {
    pub(crate) shared: Arc<SharedTables>,
    /// `None` without a data directory.
    folder: Option<Folder>,
    uses_files: bool,
    files: Mutex<Files>,
    /// Whether the replica was removed. Held while files are created or deleted, so cores must not take it.
    is_closed: Mutex<bool>,
}

struct Folder {
    io: Arc<dyn Io>,
    path: PathBuf,
    group: GroupId,
}

#[derive(Default)]
struct Files {
    /// All files of the group.
    known: BTreeMap<u64, Weak<TableFile>>,
    /// The sizes of those that a checkpoint may name. `None` until the checkpoint was read.
    durable: Option<BTreeMap<u64, u64>>,
    /// The sizes of those that this process has written or used.
    bytes: BTreeMap<u64, u64>,
    /// The last number of a file.
    last: u64,
    /// The number of checkpoints that this process could not write.
    failed_checkpoints: u64,
}

/// An open file. It is not deleted while this exists.
pub(super) struct TableFile {
    pub(super) number: u64,
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn File>,
}

impl TableStore {
    /// For a replica without a data directory.
    pub(crate) fn in_memory(shared: Arc<SharedTables>) -> TableStore {
        TableStore { shared, folder: None, uses_files: false, files: Mutex::default(), is_closed: false.into() }
    }

    /// For tables that end with the process. Large ones are in temporary files without names.
    pub(crate) fn temporary() -> TableStore {
        TableStore { uses_files: true, ..TableStore::default() }
    }

    /// Lists the files of a group in a folder, which need not exist. Blocks.
    ///
    /// # Errors
    /// If the disk fails.
    pub(crate) fn open(
        shared: Arc<SharedTables>,
        io: Arc<dyn Io>,
        path: &Path,
        group: GroupId,
    ) -> io::Result<TableStore> {
        let names = match io.list(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            names => names?,
        };
        let prefix = format!("{:08x}-", group.0);
        let numbers = names.iter().filter_map(|name| u64::from_str_radix(name.strip_prefix(&prefix)?, 16).ok());
        let known: BTreeMap<_, _> = numbers.map(|number| (number, Weak::new())).collect();
        let last = known.keys().next_back().copied().unwrap_or_default();
        let files = Files { last, known, ..Files::default() }.into();
        Ok(TableStore {
            folder: Some(Folder { io, path: path.to_owned(), group }),
            // The meta group has no streams.
            uses_files: group != GroupId::META,
            files,
            ..TableStore::in_memory(shared)
        })
    }

    pub(crate) fn uses_files(&self) -> bool {
        self.uses_files
    }

    /// Replaces the checkpoint by one that names these files. Blocks.
    ///
    /// # Errors
    /// Those of `write`. Either checkpoint may count then.
    pub(crate) fn commit<T>(&self, files: &[TableRef], write: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let is_closed = self.is_closed.lock();
        if *is_closed {
            return Err(removed());
        }
        if let Some(Folder { io, path, .. }) = self.folder.as_ref().filter(|_| !files.is_empty()) {
            io.sync_dir(path)?;
        }
        self.files.lock().durable.iter_mut().for_each(|durable| durable.extend(sizes(files)));
        write().inspect(|_| self.set_durable(files))
    }

    /// Notes the files that the checkpoint names. No file is deleted before the first call.
    pub(crate) fn set_durable(&self, files: &[TableRef]) {
        self.files.lock().durable = Some(sizes(files).collect());
    }

    pub(crate) fn count_failed_checkpoint(&self) {
        self.files.lock().failed_checkpoints += 1;
        self.shared.count(|metrics| &metrics.failures, 1);
    }

    pub(crate) fn failed_checkpoints(&self) -> u64 {
        self.files.lock().failed_checkpoints
    }

    /// Whether the checkpoint names a file.
    pub(super) fn is_durable(&self, number: u64) -> bool {
        self.files.lock().durable.as_ref().is_some_and(|durable| durable.contains_key(&number))
    }

    /// The size of the files that the checkpoint names.
    pub(crate) fn durable_bytes(&self) -> u64 {
        self.files.lock().durable.iter().flat_map(BTreeMap::values).sum()
    }

    /// Tells the node how much of the disk these tables take, and how much all other files of the replica.
    pub(crate) fn report_usage(&self, live: &[Arc<Table>]) {
        let Some(folder) = &self.folder else { return };
        let live: BTreeMap<u64, u64> = live.iter().filter_map(|table| Some((table.number()?, table.bytes()))).collect();
        let live_bytes = live.values().sum();
        let mut files = self.files.lock();
        files.bytes.extend(live);
        let transient_bytes = files.bytes.values().sum::<u64>() - live_bytes;
        self.shared.set_disk_usage(folder.group, DiskUsage { live_bytes, transient_bytes });
    }

    /// Notes the size of a file that is being written.
    pub(super) fn set_written(&self, file: &TableFile, bytes: u64) {
        self.files.lock().bytes.insert(file.number, bytes);
    }

    /// The size of the files that only the checkpoint still needs.
    pub(crate) fn replaced_bytes(&self) -> u64 {
        let files = self.files.lock();
        let is_unused = |number: &u64| files.known.get(number).is_some_and(|file| file.strong_count() == 0);
        files.durable.iter().flatten().filter(|(number, _)| is_unused(number)).map(|(_, bytes)| bytes).sum()
    }

    /// The files that exist now.
    pub(crate) fn numbers(&self) -> BTreeSet<u64> {
        self.files.lock().known.keys().copied().collect()
    }

    /// Whether [`TableStore::sweep`] has work.
    pub(crate) fn has_garbage(&self) -> bool {
        !self.garbage().is_empty()
    }

    /// Deletes the files that nothing refers to. Blocks.
    ///
    /// # Errors
    /// If the disk fails.
    pub(crate) fn sweep(&self) -> io::Result<()> {
        let is_closed = self.is_closed.lock();
        if *is_closed { Ok(()) } else { self.delete(self.garbage()) }
    }

    /// Deletes all files, and creates no more: the next replica of the group has a store of its own. Blocks.
    ///
    /// # Errors
    /// If the disk fails.
    pub(crate) fn close(&self) -> io::Result<()> {
        let mut is_closed = self.is_closed.lock();
        *is_closed = true;
        if let Some(folder) = &self.folder {
            self.shared.set_disk_usage(folder.group, DiskUsage::default());
        }
        self.delete(self.numbers())
    }

    pub(super) fn create_file(&self) -> io::Result<Arc<TableFile>> {
        let is_closed = self.is_closed.lock();
        if self.folder.is_none() && self.uses_files() {
            return Ok(Arc::new(TableFile {
                number: 0,
                path: std::env::temp_dir(),
                file: Arc::new(UnnamedFile(tempfile::tempfile()?)),
            }));
        }
        let folder = self.folder.as_ref().filter(|_| !*is_closed).ok_or_else(removed)?;
        {
            let _creating = self.shared.creating_folder.lock();
            folder.io.create_dir(&folder.path)?;
        }
        let number = {
            let mut files = self.files.lock();
            files.last += 1;
            let number = files.last;
            // A failed call may leave a file.
            files.known.insert(number, Weak::new());
            number
        };
        let path = folder.file(number);
        Ok(self.register(TableFile { number, file: folder.io.create(&path)?, path }))
    }

    /// Opens a file anew, and checks that it is complete.
    pub(super) fn open_file(&self, TableRef { number, bytes, .. }: TableRef) -> io::Result<Arc<TableFile>> {
        let folder = self.folder.as_ref().ok_or_else(removed)?;
        let path = folder.file(number);
        let file = match folder.io.open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(damaged(format!("{} is missing", path.display())))
            }
            file => file,
        }?;
        if file.len()? != bytes {
            return Err(damaged(format!("{} does not have {bytes} bytes", path.display())));
        }
        Ok(self.register(TableFile { number, path, file }))
    }

    /// Returns the same file if that is open already.
    fn register(&self, file: TableFile) -> Arc<TableFile> {
        let mut files = self.files.lock();
        let known = files.known.entry(file.number).or_default();
        let file = known.upgrade().unwrap_or_else(|| Arc::new(file));
        *known = Arc::downgrade(&file);
        file
    }

    fn garbage(&self) -> BTreeSet<u64> {
        let files = self.files.lock();
        let is_durable = |number| files.durable.as_ref().is_none_or(|durable| durable.contains_key(number));
        let unused = files.known.iter().filter(|(number, file)| file.strong_count() == 0 && !is_durable(*number));
        unused.map(|(number, _)| *number).collect()
    }

    fn delete(&self, numbers: BTreeSet<u64>) -> io::Result<()> {
        let Some(folder) = self.folder.as_ref().filter(|_| !numbers.is_empty()) else { return Ok(()) };
        for number in &numbers {
            match folder.io.remove(&folder.file(*number)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
        // A purge relies on it: a file that comes back after a crash has erased names.
        folder.io.sync_dir(&folder.path)?;
        let mut files = self.files.lock();
        files.known.retain(|number, _| !numbers.contains(number));
        files.bytes.retain(|number, _| !numbers.contains(number));
        Ok(())
    }
}

/// A file that nothing finds after a crash, so it needs no sync.
struct UnnamedFile(std::fs::File);

impl File for UnnamedFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        self.0.read_exact_at(buf, at)
    }

    fn write_at(&self, buf: &[u8], at: u64) -> io::Result<()> {
        self.0.write_all_at(buf, at)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }
}

impl Folder {
    fn file(&self, number: u64) -> PathBuf {
        self.path.join(format!("{:08x}-{number:016x}", self.group.0))
    }
}

fn sizes(files: &[TableRef]) -> impl Iterator<Item = (u64, u64)> {
    files.iter().map(|file| (file.number, file.bytes))
}

fn removed() -> io::Error {
    io::Error::other("the replica was removed, or has no data directory")
}
