//! A disk in memory with the faults of real ones: it loses sectors and names that were not synced, fails, is
//! slow, runs full, flips bits and has unreadable sectors. Its seed determines everything that it does.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::{File, Io, Lock, unreadable};
use disk::{Disk, FileId};

mod disk;

pub use disk::{Keep, Part, SECTOR_BYTES};

/// The disk. All clones are the same disk; [`FaultIo::copy`] makes an independent one.
#[derive(Clone)]
pub struct FaultIo {
    disk: Arc<Mutex<Disk>>,
}

/// A call that can be watched, or made to fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Call {
    /// [`Io::create_dir`]
    CreateDir,
    /// [`Io::list`]
    List,
    /// [`Io::open`]
    Open,
    /// [`Io::create`]
    Create,
    /// [`Io::rename`]
    Rename,
    /// [`Io::remove`]
    Remove,
    /// [`Io::sync_dir`]
    SyncDir,
    /// [`Io::lock`]
    Lock,
    /// [`Io::free`]
    Free,
    /// [`File::read_at`]
    Read,
    /// [`File::write_at`]
    Write,
    /// [`File::set_len`]
    SetLen,
    /// [`File::sync_data`]
    Sync,
    /// [`File::len`]
    Len,
}

/// What happens instead of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The call fails with this error. A write may have reached some of its sectors. A failed sync drops the
    /// pending changes, as on Linux: reads still show them, but no later sync writes them.
    Fail(ErrorKind),
    /// The machine stops before the call: this call and all later ones fail.
    Crash,
}

/// Decides about each call, and may block to make it slow.
pub trait Watch: Send {
    /// `number` counts all calls of this disk from 0.
    fn call(&mut self, number: u64, call: Call, path: &Path) -> Option<Fault>;
}

impl<F: FnMut(u64, Call, &Path) -> Option<Fault> + Send> Watch for F {
    fn call(&mut self, number: u64, call: Call, path: &Path) -> Option<Fault> {
        self(number, call, path)
    }
}

type Watcher = Arc<Mutex<Box<dyn Watch>>>;

/// The state of a disk whose watcher is paused.
pub struct Paused {
    watch: Option<Watcher>,
    calls: u64,
    crashed: bool,
}

struct FaultFile {
    io: FaultIo,
    path: PathBuf,
    id: FileId,
    /// A file that was opened before a crash cannot be used after it.
    boot: u64,
}

struct FaultLock {
    io: FaultIo,
    path: PathBuf,
    boot: u64,
}

impl Lock for FaultLock {}

impl Drop for FaultLock {
    fn drop(&mut self) {
        let mut disk = self.io.disk();
        if disk.boot == self.boot {
            disk.locks.remove(&self.path);
        }
    }
}

impl FaultIo {
    /// An empty disk with this capacity.
    pub fn new(capacity: u64) -> FaultIo {
        FaultIo { disk: Arc::new(Mutex::new(Disk::new(capacity))) }
    }

    /// Sets the watcher, which decides about calls from now on.
    pub fn watch(&self, watch: impl Watch + 'static) {
        self.disk().watch = Some(Arc::new(Mutex::new(Box::new(watch))));
    }

    /// Removes the watcher.
    pub fn unwatch(&self) {
        self.disk().watch = None;
    }

    /// Suspends the watcher and the count of calls until [`FaultIo::resume`]. Even a crashed machine answers
    /// meanwhile.
    pub fn pause(&self) -> Paused {
        let mut disk = self.disk();
        Paused { watch: disk.watch.take(), calls: disk.calls, crashed: std::mem::take(&mut disk.crashed) }
    }

    /// Continues as before [`FaultIo::pause`].
    pub fn resume(&self, paused: Paused) {
        let mut disk = self.disk();
        disk.watch = paused.watch;
        disk.calls = paused.calls;
        disk.crashed = paused.crashed;
    }

    /// Number of calls so far.
    pub fn calls(&self) -> u64 {
        self.disk().calls
    }

    /// Turns the power off and on again. `keep` says which pending changes survive. Open files and locks are
    /// lost.
    pub fn power_loss(&self, keep: Keep) {
        self.disk().power_loss(keep);
    }

    /// Kills the process and starts it again. Written bytes stay pending in memory. Open files and locks are
    /// lost.
    pub fn kill(&self) {
        self.disk().kill();
    }

    /// An independent copy of the disk as it is now.
    pub fn copy(&self) -> FaultIo {
        FaultIo { disk: Arc::new(Mutex::new(self.disk().copy())) }
    }

    /// Changes the capacity.
    pub fn set_capacity(&self, bytes: u64) {
        self.disk().capacity = bytes;
    }

    /// Whether a power loss now would lose anything.
    pub fn has_pending(&self) -> bool {
        self.disk().has_pending()
    }

    /// The content of a file, as readers see it.
    pub fn contents(&self, path: &Path) -> Option<Vec<u8>> {
        self.disk().contents(path)
    }

    /// Writes a durable file, and replaces an existing one.
    pub fn plant(&self, path: &Path, bytes: &[u8]) {
        self.disk().plant(path, bytes);
    }

    /// Flips a bit of a file, on the disk and in memory.
    pub fn flip(&self, path: &Path, bit: u64) {
        self.disk().flip(path, bit);
    }

    /// Makes reads of the sector with this byte fail with EIO, until the sector is written again.
    pub fn break_sector(&self, path: &Path, byte: u64) {
        self.disk().break_sector(path, byte);
    }

    /// Makes every `interval`th read fail with EIO, or none if that is 0.
    pub fn fail_reads(&self, interval: u64) {
        self.disk().failing_reads = interval;
    }

    /// Removes a file durably.
    pub fn lose(&self, path: &Path) {
        self.disk().lose(path);
    }

    /// All files.
    pub fn files(&self) -> Vec<PathBuf> {
        self.disk().names().cloned().collect()
    }

    fn disk(&self) -> MutexGuard<'_, Disk> {
        self.disk.lock()
    }

    /// Counts a call and asks the watcher about it. The disk is not locked while the watcher decides.
    fn enter(&self, call: Call, path: &Path) -> Result<(), Fault> {
        let (watch, number) = {
            let mut disk = self.disk();
            if disk.crashed {
                return Err(Fault::Crash);
            }
            disk.calls += 1;
            (disk.watch.clone(), disk.calls - 1)
        };
        let Some(watch) = watch else { return Ok(()) };
        let fault = watch.lock().call(number, call, path);
        match fault {
            None => Ok(()),
            Some(fault) => {
                self.disk().crashed |= fault == Fault::Crash;
                Err(fault)
            }
        }
    }

    fn call<T>(&self, call: Call, path: &Path, act: impl FnOnce(&mut Disk) -> io::Result<T>) -> io::Result<T> {
        self.enter(call, path).map_err(error)?;
        act(&mut self.disk())
    }

    fn file(&self, path: &Path, id: FileId) -> Arc<dyn File> {
        let boot = self.disk().boot;
        Arc::new(FaultFile { io: self.clone(), path: path.to_owned(), id, boot })
    }
}

fn error(fault: Fault) -> io::Error {
    match fault {
        Fault::Fail(kind) => io::Error::new(kind, "a fault of the disk"),
        Fault::Crash => io::Error::other("the machine is down"),
    }
}

impl Io for FaultIo {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.call(Call::CreateDir, dir, |disk| {
            disk.create_dir(dir);
            Ok(())
        })
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.call(Call::List, dir, |disk| disk.list(dir))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let id = self.call(Call::Open, path, |disk| disk.find(path))?;
        Ok(self.file(path, id))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let id = self.call(Call::Create, path, |disk| disk.create(path))?;
        Ok(self.file(path, id))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.call(Call::Rename, from, |disk| disk.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.call(Call::Remove, path, |disk| disk.remove(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.call(Call::SyncDir, dir, |disk| {
            disk.sync_dir(dir);
            Ok(())
        })
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Lock>>> {
        let boot = self.call(Call::Lock, path, |disk| Ok(disk.lock(path).then_some(disk.boot)))?;
        Ok(boot.map(|boot| Box::new(FaultLock { io: self.clone(), path: path.to_owned(), boot }) as Box<dyn Lock>))
    }

    fn free(&self, dir: &Path) -> io::Result<u64> {
        self.call(Call::Free, dir, |disk| Ok(disk.capacity.saturating_sub(disk.used())))
    }
}

impl FaultFile {
    fn call<T>(&self, call: Call, act: impl FnOnce(&mut Disk) -> io::Result<T>) -> io::Result<T> {
        self.io.call(call, &self.path, |disk| {
            if disk.boot != self.boot {
                return Err(io::Error::other("this file was opened before the machine went down"));
            }
            act(disk)
        })
    }
}

impl File for FaultFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        unreadable::read(&self.path, at, || self.call(Call::Read, |disk| disk.read(self.id, buf, at)))
    }

    fn write_at(&self, buf: &[u8], at: u64) -> io::Result<()> {
        match self.io.enter(Call::Write, &self.path) {
            Err(fault @ Fault::Fail(_)) => {
                // Half of the bytes reach the disk, in whole sectors.
                let half = (at as usize + buf.len() / 2) / SECTOR_BYTES * SECTOR_BYTES;
                let half = &buf[..half.saturating_sub(at as usize)];
                let _ = self.io.disk().write(self.id, half, at);
                Err(error(fault))
            }
            Err(fault) => Err(error(fault)),
            Ok(()) => {
                let mut disk = self.io.disk();
                if disk.boot != self.boot {
                    return Err(error(Fault::Crash));
                }
                disk.write(self.id, buf, at)
            }
        }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.call(Call::SetLen, |disk| disk.set_len(self.id, len))
    }

    fn sync_data(&self) -> io::Result<()> {
        match self.io.enter(Call::Sync, &self.path) {
            Err(fault @ Fault::Fail(_)) => {
                self.io.disk().drop_pending(self.id);
                Err(error(fault))
            }
            Err(fault) => Err(error(fault)),
            Ok(()) => {
                let mut disk = self.io.disk();
                if disk.boot != self.boot {
                    return Err(error(Fault::Crash));
                }
                disk.sync(self.id);
                Ok(())
            }
        }
    }

    fn len(&self) -> io::Result<u64> {
        self.call(Call::Len, |disk| Ok(disk.len(self.id)))
    }
}

impl fmt::Debug for FaultIo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FaultIo").finish_non_exhaustive()
    }
}
