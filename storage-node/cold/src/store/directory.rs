//! Objects as files in a directory, for the nodes of one machine without S3. They are as durable as the disk of the directory.
//!
//! A file is written under a temporary name, synced, and then linked to the name of the object, which fails if the
//! name exists. So an object is complete or absent.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use parking_lot::Mutex;

use super::memory::ends_early;
use super::{Answer, Body, LISTED_MAX, Listed, Name, Put, Store, StoreError};

/// The folder of unfinished files.
const UNFINISHED: &str = ".unfinished";

/// The size of a chunk in a streamed read.
const PIECE_BYTES: u64 = 256 << 10;
/// The allocator has no pools for larger buffers.
const POOLED_BYTES_MAX: u64 = 512 << 10;

/// A store in a directory. Cheap to clone.
#[derive(Debug, Clone)]
pub struct DirectoryStore(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    root: PathBuf,
    /// Where this process has its unfinished files, and the number of the next one.
    unfinished_folder: PathBuf,
    unfinished: AtomicU64,
    /// Folders that are known to be synced. There are a few for each group.
    folders: Mutex<BTreeSet<PathBuf>>,
}

impl DirectoryStore {
    /// Opens a directory that no other process uses; creates it if needed.
    ///
    /// # Errors
    /// If the directory cannot be used.
    pub fn open(root: impl Into<PathBuf>) -> io::Result<DirectoryStore> {
        DirectoryStore::open_with(root.into(), UNFINISHED)
    }

    /// Opens a directory that the nodes of a cluster on this machine share; creates it if needed. Each node has its own folder
    /// of unfinished files, so that it neither reuses nor removes those of another.
    ///
    /// # Errors
    /// If the directory cannot be used.
    pub fn open_shared(root: impl Into<PathBuf>, node_id: u64) -> io::Result<DirectoryStore> {
        DirectoryStore::open_with(root.into(), &format!("{UNFINISHED}/node-{node_id}"))
    }

    fn open_with(root: PathBuf, unfinished: &str) -> io::Result<DirectoryStore> {
        make_synced(&root)?;
        let unfinished = root.join(unfinished);
        match fs::remove_dir_all(&unfinished) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        fs::create_dir_all(&unfinished)?;
        Ok(DirectoryStore::at(root, unfinished))
    }

    /// Opens a directory that another process may use. Changes nothing in it.
    ///
    /// # Errors
    /// If there is no such directory.
    pub fn beside(root: impl Into<PathBuf>) -> io::Result<DirectoryStore> {
        let root = root.into();
        fs::read_dir(&root)?;
        let unfinished = root.join(UNFINISHED);
        Ok(DirectoryStore::at(root, unfinished))
    }

    fn at(root: PathBuf, unfinished_folder: PathBuf) -> DirectoryStore {
        DirectoryStore(Arc::new(Inner {
            root,
            unfinished_folder,
            unfinished: AtomicU64::new(0),
            folders: Mutex::default(),
        }))
    }

    fn path(&self, name: &Name) -> PathBuf {
        self.0.root.join(name.as_str())
    }

    /// Runs blocking work outside of the calling thread.
    fn blocking<'a, T: Send + 'static>(
        &self,
        name: &'a Name,
        work: impl FnOnce(&DirectoryStore, &Name) -> io::Result<T> + Send + 'static,
    ) -> Answer<'a, T> {
        let store = self.clone();
        Box::pin(async move {
            let own = name.clone();
            let done = tokio::task::spawn_blocking(move || work(&store, &own)).await;
            done.map_err(io::Error::other).flatten().map_err(|error| explain(name, &error))
        })
    }

    fn write(&self, name: &Name, body: &[u8]) -> io::Result<Put> {
        let path = self.path(name);
        let number = self.0.unfinished.fetch_add(1, Ordering::Relaxed);
        let unfinished = self.0.unfinished_folder.join(number.to_string());
        let outcome = write_synced(&unfinished, body).and_then(|()| self.link(&unfinished, &path));
        // A file that is left after an error is deleted at the next start.
        drop(fs::remove_file(&unfinished));
        outcome
    }

    fn link(&self, unfinished: &Path, path: &Path) -> io::Result<Put> {
        let folder = path.parent().unwrap_or(&self.0.root);
        self.make_folder(folder)?;
        let put = match fs::hard_link(unfinished, path) {
            Ok(()) => Put::Stored,
            // The process that created it may have failed before it synced the name.
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Put::Exists,
            Err(error) => return Err(error),
        };
        sync_dir(folder).map(|()| put)
    }

    /// Creates a folder and its parents, durably.
    fn make_folder(&self, folder: &Path) -> io::Result<()> {
        let is_known = |folder| self.0.folders.lock().contains(folder);
        if folder == self.0.root || is_known(folder) {
            return Ok(());
        }
        self.make_folder(folder.parent().unwrap_or(&self.0.root))?;
        // An existing folder may not be synced.
        make_synced(folder)?;
        self.0.folders.lock().insert(folder.to_owned());
        Ok(())
    }

    fn list_below(&self, folder: &Name, after: Option<&Name>) -> io::Result<Vec<Listed>> {
        let mut found = Vec::new();
        collect(&self.path(folder), folder, &mut found)?;
        found.retain(|listed| after.is_none_or(|after| listed.name > *after));
        found.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        found.truncate(LISTED_MAX);
        Ok(found)
    }
}

impl Store for DirectoryStore {
    fn put<'a>(&'a self, name: &'a Name, body: Bytes) -> Answer<'a, Put> {
        self.blocking(name, move |store, name| store.write(name, &body))
    }

    fn get<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Bytes> {
        let wanted = range.clone();
        let length = wanted.end - wanted.start;
        // The allocator keeps freed pieces for the thread that allocated them, and dozens of threads read. A larger range
        // may be invalid, and gets its memory after the check.
        let mut body = Vec::with_capacity(if length <= POOLED_BYTES_MAX { length as usize } else { 0 });

        let read = self.blocking(name, move |store, name| {
            let file = File::open(store.path(name))?;
            let bytes = file.metadata()?.len();
            if wanted.end > bytes {
                return Ok(Err(bytes));
            }

            body.resize(length as usize, 0);
            file.read_exact_at(&mut body, wanted.start)?;
            Ok(Ok(Bytes::from(body)))
        });
        Box::pin(async move { read.await?.map_err(|bytes| ends_early(name, bytes, &range)) })
    }

    fn stream<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Body<'a>> {
        Box::pin(async move {
            let bytes = self.size(name).await?;
            if range.end > bytes {
                return Err(ends_early(name, bytes, &range));
            }
            let pieces = stream::try_unfold(range.start, move |at| async move {
                let end = range.end.min(at + PIECE_BYTES);
                if at == end {
                    return Ok(None);
                }
                Ok(Some((self.get(name, at..end).await?, end)))
            });
            Ok(pieces.boxed())
        })
    }

    fn size<'a>(&'a self, name: &'a Name) -> Answer<'a, u64> {
        self.blocking(name, |store, name| Ok(fs::metadata(store.path(name))?.len()))
    }

    fn delete<'a>(&'a self, name: &'a Name) -> Answer<'a, ()> {
        self.blocking(name, |store, name| {
            let path = store.path(name);
            match fs::remove_file(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                Err(error) => Err(error),
                Ok(()) => sync_dir(path.parent().unwrap_or(&store.0.root)),
            }
        })
    }

    fn list<'a>(&'a self, folder: &'a Name, after: Option<&'a Name>) -> Answer<'a, Vec<Listed>> {
        let after = after.cloned();
        self.blocking(folder, move |store, folder| store.list_below(folder, after.as_ref()))
    }
}

fn write_synced(path: &Path, body: &[u8]) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(body)?;
    file.sync_all()
}

/// Creates a directory and missing parents.
fn make_synced(dir: &Path) -> io::Result<()> {
    let Some(above) = dir.parent() else { return Ok(()) };
    let mut made = fs::create_dir(dir);
    if made.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
        make_synced(above)?;
        made = fs::create_dir(dir);
    }
    if let Err(error) = made.as_ref()
        && error.kind() != ErrorKind::AlreadyExists
    {
        return made;
    }
    // A relative name without a parent is in the working directory.
    match sync_dir(if above.as_os_str().is_empty() { Path::new(".") } else { above }) {
        // An administrator created it in a folder that this user cannot read.
        Err(error) if error.kind() == ErrorKind::PermissionDenied && made.is_err() => Ok(()),
        synced => synced,
    }
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Collects all objects below a folder, also behind links. Ignores other files.
fn collect(path: &Path, folder: &Name, found: &mut Vec<Listed>) -> io::Result<()> {
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let Some(Ok(name)) = entry.file_name().to_str().map(|part| Name::parse(format!("{folder}/{part}"))) else {
            continue;
        };
        match fs::metadata(entry.path()) {
            Ok(data) if data.is_dir() => collect(&entry.path(), &name, found)?,
            Ok(data) => found.push(Listed { name, bytes: data.len() }),
            // A missing disk must not look like an empty one.
            Err(error) if error.kind() == ErrorKind::NotFound && entry.file_type()?.is_symlink() => {
                return Err(io::Error::other(format!("{} is a broken link", entry.path().display())));
            }
            // Deleted since the folder was read.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn explain(name: &Name, error: &io::Error) -> StoreError {
    match error.kind() {
        ErrorKind::NotFound => StoreError::NotFound(name.clone()),
        ErrorKind::PermissionDenied => StoreError::Denied(error.to_string()),
        _ => StoreError::Unavailable(error.to_string()),
    }
}
