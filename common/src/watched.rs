//! Values that are read from files, and read again when the files change: certificates, keys and secrets.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tracing::{info, warn};
use xxhash_rust::xxh3::xxh3_128;

/// Interval between two looks at the files.
const INTERVAL: Duration = Duration::from_secs(10);
/// The largest file that is read. Certificates and keys are far smaller.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A value from files. Files that cannot be used never replace a value: the earlier one stays.
pub struct Watched<T> {
    read: Box<Read>,
    parse: Box<Parse<T>>,
    value: RwLock<Arc<T>>,
    /// Digests of the contents that were parsed last, and whether they could be used.
    seen: Mutex<(Vec<u128>, bool)>,
}

/// Returns the contents of the files. The error is a sentence that names the file.
type Read = dyn Fn() -> Result<Vec<Vec<u8>>, String> + Send + Sync;
/// Makes a value from the contents of the files, in their order. The error is a sentence that names the file.
type Parse<T> = dyn Fn(&[Vec<u8>]) -> Result<T, String> + Send + Sync;

impl<T: Send + Sync + 'static> Watched<T> {
    /// Reads the files for the first time.
    ///
    /// # Errors
    /// A sentence that names the file: it cannot be read, or `parse` refuses it.
    pub fn load(
        paths: Vec<PathBuf>,
        parse: impl Fn(&[Vec<u8>]) -> Result<T, String> + Send + Sync + 'static,
    ) -> Result<Watched<T>, String> {
        Watched::load_with(move || read(&paths), parse)
    }

    /// The same for files that are no fixed list, such as those that may be missing.
    ///
    /// # Errors
    /// Those of `read` and `parse`.
    pub fn load_with(
        read: impl Fn() -> Result<Vec<Vec<u8>>, String> + Send + Sync + 'static,
        parse: impl Fn(&[Vec<u8>]) -> Result<T, String> + Send + Sync + 'static,
    ) -> Result<Watched<T>, String> {
        let contents = read()?;
        let value = RwLock::new(Arc::new(parse(&contents)?));
        let seen = Mutex::new((digests(&contents), true));
        Ok(Watched { read: Box::new(read), parse: Box::new(parse), value, seen })
    }

    /// The newest valid value.
    pub fn get(&self) -> Arc<T> {
        self.value.read().clone()
    }

    /// Reads the files again. Returns whether the value has changed.
    ///
    /// # Errors
    /// Those of [`Watched::load`], once for each change of the files.
    pub fn refresh(&self) -> Result<bool, String> {
        let contents = (self.read)()?;
        let found = digests(&contents);
        let mut seen = self.seen.lock();
        let is_same = seen.0 == found;
        if is_same && seen.1 {
            return Ok(false);
        }
        // Also contents that were refused before: a certificate may have become valid since.
        let parsed = (self.parse)(&contents);
        *seen = (found, parsed.is_ok());
        let value = match parsed {
            Err(_) if is_same => return Ok(false),
            parsed => Arc::new(parsed?),
        };
        *self.value.write() = value;
        Ok(true)
    }

    /// Refreshes the value regularly until it is dropped, and logs what happens. `name` says in log lines what the files
    /// are. Needs a tokio runtime.
    pub fn keep_fresh(self: &Arc<Self>, name: &'static str, changed: impl Fn(&T) + Send + Sync + 'static) {
        let (watched, changed) = (Arc::downgrade(self), Arc::new(changed));
        tokio::spawn(async move {
            let mut was_readable = true;
            loop {
                tokio::time::sleep(INTERVAL).await;
                let (watched, changed) = (Weak::clone(&watched), changed.clone());
                // The files may be on a disk that hangs.
                let refreshed = tokio::task::spawn_blocking(move || {
                    let watched = watched.upgrade()?;
                    let refreshed = watched.refresh();
                    if refreshed == Ok(true) {
                        changed(&watched.get());
                    }
                    Some(refreshed)
                });
                match refreshed.await {
                    Ok(None) | Err(_) => return,
                    Ok(Some(Ok(false))) => was_readable = true,
                    Ok(Some(Ok(true))) => {
                        was_readable = true;
                        info!("{name} replaced");
                    }
                    Ok(Some(Err(reason))) if was_readable => {
                        was_readable = false;
                        warn!(reason, "{name} cannot be replaced: the earlier one is used");
                    }
                    Ok(Some(Err(_))) => {}
                }
            }
        });
    }
}

fn read(paths: &[PathBuf]) -> Result<Vec<Vec<u8>>, String> {
    let read = |path: &PathBuf| {
        let failed = |reason: String| format!("cannot read {}: {reason}", path.display());
        let size = std::fs::metadata(path).map_err(|error| failed(error.to_string()))?.len();
        if size > FILE_BYTES_MAX {
            return Err(failed(format!("it is larger than {FILE_BYTES_MAX} bytes")));
        }
        std::fs::read(path).map_err(|error| failed(error.to_string()))
    };
    paths.iter().map(read).collect()
}

fn digests(contents: &[Vec<u8>]) -> Vec<u128> {
    contents.iter().map(|bytes| xxh3_128(bytes)).collect()
}

#[cfg(test)]
mod tests;
