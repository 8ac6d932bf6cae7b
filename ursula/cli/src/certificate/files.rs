//! Creates files with certificates and keys, never over existing ones, and reads them.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use ursula_common::encoding;

/// A file to create.
pub(crate) struct NewFile {
    path: PathBuf,
    text: String,
    /// Permissions.
    mode: u32,
}

impl NewFile {
    /// A file that only its owner can read.
    pub(crate) fn secret(path: &Path, text: String) -> NewFile {
        NewFile { path: path.to_owned(), text, mode: 0o600 }
    }

    /// A file that everybody can read.
    pub(crate) fn public(path: &Path, text: String) -> NewFile {
        NewFile { path: path.to_owned(), text, mode: 0o644 }
    }

    /// The name without its directory.
    pub(crate) fn name(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }
}

/// Creates all files, and their directory if it does not exist; or none of the files.
///
/// # Errors
/// A sentence that names the file: it exists, or cannot be written.
pub(crate) fn create(folder: &Path, files: &[NewFile]) -> Result<(), String> {
    if let Some(taken) = files.iter().find(|file| file.path.exists()) {
        let hint = "move it away, or choose another directory with --out";
        return Err(format!("{} exists already and is not overwritten: {hint}", taken.path.display()));
    }
    fs::create_dir_all(folder).map_err(|error| format!("cannot create {}: {error}", folder.display()))?;
    for (number, file) in files.iter().enumerate() {
        let write = || {
            let mut created = OpenOptions::new().write(true).create_new(true).mode(file.mode).open(&file.path)?;
            created.write_all(file.text.as_bytes()).and_then(|()| created.sync_all())
        };
        if let Err(error) = write() {
            // Not the file that failed: another process may have created it.
            files[..number].iter().for_each(|file| drop(fs::remove_file(&file.path)));
            return Err(format!("cannot write {}: {error}", file.path.display()));
        }
    }
    Ok(())
}

/// Reads a text file in any encoding.
///
/// # Errors
/// A sentence that names the file.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    let failed = |reason: String| format!("cannot read {}: {reason}", path.display());
    let bytes = fs::read(path).map_err(|error| failed(error.to_string()))?;
    encoding::decode(&bytes).map_err(|error| failed(error.to_string()))
}
