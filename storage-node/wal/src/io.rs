//! The disk operations that the log needs.

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

#[cfg(any(test, feature = "fault"))]
pub mod fault;
mod paced_writer;
mod read_only;
mod system;
mod unreadable;

#[cfg(any(test, feature = "fault"))]
pub use fault::FaultIo;
pub use paced_writer::PacedWriter;
pub use read_only::ReadOnlyIo;
pub use system::SystemIo;
pub use unreadable::is_shortage;
pub(crate) use unreadable::is_unreadable;

/// A disk. Only [`Io::sync_dir`] makes names durable, and only [`File::sync_data`] makes bytes durable.
pub trait Io: Send + Sync + fmt::Debug {
    /// Creates a directory and its parents, and syncs the parents. Succeeds if the directory exists.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    /// The names of the files in a directory, in no order, without subdirectories.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Opens an existing file to read and write.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// Creates a file. Fails if it exists.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// Renames a file, and replaces an existing one. Open files stay open.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes all changes of names in this directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Locks a file against other processes until the guard is dropped, and creates it if needed. `None` if
    /// another process has the lock.
    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Lock>>>;
    /// Free space in the file system of this directory.
    fn free(&self, dir: &Path) -> io::Result<u64>;
    /// Allocates the holes of a sparse file, if there is room and the file system can. Its content stays.
    fn fill_holes(&self, _path: &Path) {}
}

/// An open file.
pub trait File: Send + Sync {
    /// Fills `buf` from position `at`. Returns an error of kind `UnexpectedEof` if the file is too short, and
    /// of kind `InvalidData` if the bytes stay unreadable.
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<()>;
    /// Writes all of `buf` at position `at`, and extends the file if needed.
    fn write_at(&self, buf: &[u8], at: u64) -> io::Result<()>;
    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Makes the length and all written bytes durable.
    fn sync_data(&self) -> io::Result<()>;
    /// Size of the file.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// A held lock. Dropping it releases the lock.
pub trait Lock: Send + Sync {}
