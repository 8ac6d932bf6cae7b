//! Tells a lasting read error from a passing one. A lasting one gets the kind `InvalidData`, like a wrong checksum, so
//! that it is still recognised as damage where only its kind and text are passed on.

use std::io;
use std::path::Path;

use rustix::io::Errno;

/// An error lasts if this many calls in a row return one. The kernel has repeated each of them, too.
const ATTEMPTS: u32 = 3;
/// Errors that say nothing about the file.
const SHORTAGES: [Errno; 7] =
    [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::NOBUFS, Errno::AGAIN, Errno::NOSPC, Errno::DQUOT];

/// Whether the system lacks descriptors, memory or space.
pub fn is_shortage(error: &io::Error) -> bool {
    Errno::from_io_error(error).is_some_and(|errno| SHORTAGES.contains(&errno))
        || matches!(error.kind(), io::ErrorKind::OutOfMemory | io::ErrorKind::StorageFull)
}

/// Whether a call of [`Io`](super::Io) or [`File`](super::File) has failed for good.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData
}

/// Reads bytes of a file. File systems have many codes for bad media, so all count but those of a shortage.
pub(super) fn read(path: &Path, at: u64, read: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    let is_fault = |error: &io::Error| error.raw_os_error().is_some() && !is_shortage(error);
    retry(path, at, is_fault, read)
}

/// Opens a file, whose inode may be unreadable.
pub(super) fn open<T>(path: &Path, open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let is_fault = |error: &io::Error| matches!(Errno::from_io_error(error), Some(Errno::IO | Errno::BADMSG));
    retry(path, 0, is_fault, open)
}

fn retry<T>(
    path: &Path,
    at: u64,
    is_fault: fn(&io::Error) -> bool,
    mut call: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    let mut failures = 0;
    loop {
        let error = match call() {
            Err(error) if is_fault(&error) => error,
            result => return result,
        };
        failures += 1;
        if failures == ATTEMPTS {
            let what = format!("{} is damaged after byte {at}: {error}", path.display());
            return Err(io::Error::new(io::ErrorKind::InvalidData, what));
        }
    }
}

#[cfg(test)]
mod tests;
