//! A data directory that a restore is filling. No server starts in it until it is complete. Must not delete or replace
//! a file that no restore has written.
//!
//! The directory may be a mount point, so it cannot be renamed into place. The restore works in a folder inside it, and
//! then moves the files up, the identity last. Every release refuses a directory that has a file and no identity.

use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use ursula_cli::failure::Failure;
use ursula_common::data_dir::{IDENTITY_FILE as IDENTITY, make_private};

/// Exists from the first step to the last. Lists the names that are being moved up, one on each line.
const MARKER: &str = "restore-unfinished";
/// The folder with the data directory until it is complete.
const STAGING: &str = "restore-staging";
/// A new file system has this folder.
const LOST_AND_FOUND: &str = "lost+found";

/// The directory, locked against other restores.
pub(crate) struct UnfinishedDir {
    path: PathBuf,
    handle: File,
}

impl UnfinishedDir {
    /// Refuses a directory unless it is absent, empty or left by an interrupted restore. Changes nothing.
    pub(crate) fn check(path: &Path) -> Result<(), Failure> {
        let failed = |error| cannot_use(path, &error);
        let mut expected = vec![OsString::from(LOST_AND_FOUND)];
        if is_unfinished(path) {
            expected.extend([MARKER, STAGING].map(OsString::from));
            expected.extend(moved_names(path).map_err(failed)?);
        }
        if names_in(path).map_err(failed)?.iter().all(|name| expected.contains(name)) {
            return Ok(());
        }
        let name = path.display();
        Err(Failure::refused(format!("{name} is not empty, and nothing was restored: name a new or empty directory")))
    }

    /// Creates and marks the directory, or takes over that of an interrupted restore.
    pub(crate) fn begin(path: &Path) -> Result<UnfinishedDir, Failure> {
        let failed = |error| cannot_use(path, &error);
        create_synced(&std::path::absolute(path).map_err(failed)?).map_err(failed)?;
        let handle = File::open(path).map_err(failed)?;
        handle.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => Failure::refused(format!("another restore runs in {}", path.display())),
            TryLockError::Error(error) => failed(error),
        })?;
        UnfinishedDir::check(path)?;
        make_private(path);
        let dir = UnfinishedDir { path: path.to_owned(), handle };
        dir.move_back().map_err(failed)?;
        dir.write_marker(&[]).map_err(failed)?;
        Ok(dir)
    }

    /// The data directory of the node that imports the streams.
    pub(crate) fn staging(path: &Path) -> PathBuf {
        path.join(STAGING)
    }

    /// Deletes the work of earlier attempts.
    pub(crate) fn clear(&self) -> Result<(), Failure> {
        match fs::remove_dir_all(self.path.join(STAGING)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(cannot_use(&self.path, &error)),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Makes it a data directory. The node has stopped.
    pub(crate) fn finish(self) -> Result<(), Failure> {
        self.move_up().and_then(|()| self.commit()).map_err(|error| cannot_use(&self.path, &error))
    }

    /// Moves everything except the identity.
    fn move_up(&self) -> io::Result<()> {
        let staging = self.path.join(STAGING);
        let mut names = names_in(&staging)?;
        names.retain(|name| name != IDENTITY);
        self.write_marker(&names)?;
        for name in names {
            fs::rename(staging.join(&name), self.path.join(&name))?;
        }
        self.handle.sync_all()
    }

    fn commit(&self) -> io::Result<()> {
        let staging = self.path.join(STAGING);
        fs::rename(staging.join(IDENTITY), self.path.join(IDENTITY))?;
        self.handle.sync_all()?;
        fs::remove_file(self.path.join(MARKER))?;
        fs::remove_dir(staging)?;
        self.handle.sync_all()
    }

    /// Undoes an interrupted [`UnfinishedDir::move_up`].
    fn move_back(&self) -> io::Result<()> {
        for name in moved_names(&self.path)? {
            fs::rename(self.path.join(&name), self.path.join(STAGING).join(&name))?;
        }
        self.handle.sync_all()
    }

    fn write_marker(&self, names: &[OsString]) -> io::Result<()> {
        let mut marker = File::create(self.path.join(MARKER))?;
        for name in names {
            writeln!(marker, "{}", name.display())?;
        }
        marker.sync_all()?;
        self.handle.sync_all()
    }
}

/// Whether a restore into this directory has begun, and has not finished.
pub(crate) fn is_unfinished(path: &Path) -> bool {
    path.join(MARKER).exists() && !path.join(IDENTITY).exists()
}

/// The names that an interrupted restore has moved up.
fn moved_names(path: &Path) -> io::Result<Vec<OsString>> {
    // After the move of the identity, the files belong to a server.
    if !path.join(STAGING).join(IDENTITY).exists() {
        return Ok(Vec::new());
    }
    let listed = fs::read_to_string(path.join(MARKER))?;
    let mut names = names_in(path)?;
    names.retain(|name| listed.lines().any(|line| name == line));
    Ok(names)
}

fn names_in(path: &Path) -> io::Result<Vec<OsString>> {
    match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.file_name())).collect(),
    }
}

/// Creates a directory with an absolute path and its parents, durably.
fn create_synced(path: &Path) -> io::Result<()> {
    let Some(parent) = path.parent().filter(|_| !path.exists()) else { return Ok(()) };
    create_synced(parent)?;
    fs::create_dir_all(path)?;
    File::open(parent)?.sync_all()
}

fn cannot_use(path: &Path, error: &io::Error) -> Failure {
    Failure::refused(format!("cannot restore into {}: {error}", path.display()))
}

#[cfg(test)]
mod tests;
