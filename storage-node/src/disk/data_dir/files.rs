//! Reads and atomically replaces small files.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ursula_wal::{File, Io, PacedWriter};

pub(super) fn temporary(name: &str) -> String {
    format!("{name}.new")
}

/// Opens a file, if it exists.
pub(super) fn open(io: &dyn Io, path: &Path) -> io::Result<Option<Arc<dyn File>>> {
    match io.open(path) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reads a file, if it exists.
pub(super) fn read(io: &dyn Io, path: &Path) -> io::Result<Option<Vec<u8>>> {
    open(io, path)?.map(|file| read_all(&*file)).transpose()
}

/// Reads a whole file.
pub(crate) fn read_all(file: &dyn File) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
    file.read_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// Deletes a file, if it exists.
pub(super) fn remove(io: &dyn Io, path: &Path) -> io::Result<()> {
    match io.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Replaces a file atomically.
pub(super) fn write(io: &dyn Io, dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    write_parts(io, dir, name, |put| put(bytes)).map(drop)
}

/// Replaces a file atomically; `give` writes the content in parts. Returns its size.
pub(super) fn write_parts(
    io: &dyn Io,
    dir: &Path,
    name: &str,
    give: impl FnOnce(&mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()>,
) -> io::Result<u64> {
    let new = dir.join(temporary(name));
    remove(io, &new)?;
    let mut file = PacedWriter::new(io.create(&new)?);
    give(&mut |bytes| file.put(bytes))?;
    let len = file.finish()?;
    io.rename(&new, &dir.join(name))?;
    io.sync_dir(dir)?;
    Ok(len)
}
