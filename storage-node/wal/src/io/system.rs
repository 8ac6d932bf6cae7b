//! The disk of the operating system. Must not retry a failed sync: the bytes may be lost.

use std::fs::{self, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{File, Io, Lock, unreadable};

/// Files through the standard library.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemIo;

pub(super) struct SystemFile {
    file: fs::File,
    path: PathBuf,
}

impl SystemFile {
    /// Opens an existing file.
    pub(super) fn open(path: &Path, options: &OpenOptions) -> io::Result<Arc<dyn File>> {
        let file = unreadable::open(path, || options.open(path))?;
        Ok(Arc::new(SystemFile { file, path: path.to_owned() }))
    }
}

/// The lock belongs to the open file and ends with it, even if the process is killed.
struct SystemLock(#[expect(dead_code, reason = "held, not used")] fs::File);

impl Lock for SystemLock {}

impl Io for SystemIo {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        if dir.is_dir() {
            return Ok(());
        }
        if let Some(parent) = dir.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            self.create_dir(parent)?;
            fs::create_dir(dir)?;
            return self.sync_dir(parent);
        }
        fs::create_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if !entry.file_type()?.is_dir() {
                names.push(entry.file_name().to_string_lossy().into_owned());
            }
        }
        Ok(names)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        SystemFile::open(path, OpenOptions::new().read(true).write(true))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = OpenOptions::new().read(true).write(true).create_new(true).open(path)?;
        Ok(Arc::new(SystemFile { file, path: path.to_owned() }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        fs::File::open(dir)?.sync_all()
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Lock>>> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Box::new(SystemLock(file)))),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn free(&self, dir: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(dir)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    #[cfg(target_os = "linux")]
    fn fill_holes(&self, path: &Path) {
        use std::os::unix::fs::MetadataExt;

        let Ok(metadata) = fs::metadata(path) else { return };
        let missing = metadata.len().saturating_sub(metadata.blocks() * 512);
        // Checkpoints need room, too.
        if missing > 0
            && self.free(path).is_ok_and(|free| free > 2 * metadata.len())
            && let Ok(file) = OpenOptions::new().write(true).open(path)
        {
            let _ = rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, metadata.len());
        }
    }
}

impl File for SystemFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        unreadable::read(&self.path, at, || self.file.read_exact_at(buf, at))
    }

    fn write_at(&self, buf: &[u8], at: u64) -> io::Result<()> {
        self.file.write_all_at(buf, at)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }
}
