//! The disk of the operating system, read-only: every change is refused.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::system::SystemFile;
use super::{File, Io, Lock, SystemIo};

/// Files of the standard library, opened only for reads.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReadOnlyIo;

fn refused() -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, "this disk is read-only")
}

impl Io for ReadOnlyIo {
    fn create_dir(&self, _: &Path) -> io::Result<()> {
        Err(refused())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        SystemIo.list(dir)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        SystemFile::open(path, fs::OpenOptions::new().read(true))
    }

    fn create(&self, _: &Path) -> io::Result<Arc<dyn File>> {
        Err(refused())
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        Err(refused())
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        Err(refused())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Err(refused())
    }

    fn lock(&self, _: &Path) -> io::Result<Option<Box<dyn Lock>>> {
        Err(refused())
    }

    fn free(&self, dir: &Path) -> io::Result<u64> {
        SystemIo.free(dir)
    }
}
