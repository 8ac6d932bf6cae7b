//! Compiled programs of folds, and the mark that their states have as snapshots.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::{Bytes, BytesMut};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use ursula_common::verb::ReadFrom;
use ursula_common::{BucketName, ContentType, Error, StreamKey, StreamName};
use ursula_folds::{Fold, FoldError};
use ursula_protocol::Rejection;
use ursula_protocol::fold::FoldEntry;

use super::{FoldFailure, Folds};

/// Compiled programs in memory.
const PROGRAMS_MAX: usize = 64;
/// Marks the content type of snapshots that are states of a fold. Its value is the digest of the program.
const MARK: &str = "fold=";

/// A program that can compute states.
#[derive(Debug)]
pub(crate) struct Program {
    pub(super) fold: Fold,
    /// Identifies the program in entity tags and content types.
    pub(super) digest: Arc<str>,
    /// Limits the computations of this program, so that its streams wait for each other and not in front of other folds.
    pub(super) running: Semaphore,
}

impl Program {
    pub(super) fn new(fold: Fold, running_max: usize) -> Program {
        let digest = digest(fold.id()).into();
        Program { fold, digest, running: Semaphore::new(running_max) }
    }

    /// Whether the program is a module, not a built-in fold.
    pub(super) fn is_module(&self) -> bool {
        self.fold.id().starts_with("sha256:")
    }

    /// The content type of a snapshot with a state of this program.
    pub(super) fn marked_type(&self) -> ContentType {
        ContentType::parse(&format!("{}; {MARK}{}", self.fold.content_type(), self.digest))
    }
}

/// Identifies a version of a program in less space than its name.
pub(super) fn digest(version: &str) -> String {
    Sha256::digest(version.as_bytes()).iter().take(16).map(|byte| format!("{byte:02x}")).collect()
}

/// The digest of the program whose state a snapshot is. `None` for snapshots of clients.
pub(super) fn marker(content_type: &ContentType) -> Option<&str> {
    content_type.as_str().split(';').skip(1).find_map(|parameter| parameter.trim().strip_prefix(MARK))
}

/// The content type without the mark.
pub(super) fn unmarked(content_type: &ContentType) -> ContentType {
    let text = content_type.as_str();
    let parts = text.split(';').filter(|parameter| !parameter.trim().starts_with(MARK));
    ContentType::parse(&parts.collect::<Vec<_>>().join(";"))
}

/// The programs that were used recently, by version.
#[derive(Default)]
pub(super) struct Programs(Mutex<HashMap<String, Arc<Program>>>);

impl Programs {
    fn get(&self, version: &str) -> Option<Arc<Program>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(version).cloned()
    }

    /// Keeps a program, unless a concurrent request was faster. Returns the kept one.
    fn insert(&self, version: &str, program: Program) -> Arc<Program> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= PROGRAMS_MAX {
            known.retain(|_, program| Arc::strong_count(program) > 1);
        }
        if known.len() >= PROGRAMS_MAX {
            known.clear();
        }
        known.entry(version.to_owned()).or_insert_with(|| Arc::new(program)).clone()
    }
}

/// The kind of the internal streams with modules.
pub(super) const MODULES: &str = "fold-modules";

/// The key of the stream with a module.
///
/// # Errors
/// [`Error::StreamNotFound`] if no stream can have this name.
pub(super) fn module_key(bucket: &BucketName, module: &str) -> Result<StreamKey, Error> {
    let name = StreamName::internal(MODULES, module).map_err(|_| Error::StreamNotFound)?;
    Ok(StreamKey { bucket: bucket.clone(), name })
}

impl Folds {
    /// The program of a fold.
    ///
    /// # Errors
    /// [`FoldFailure::Refused`] if the program is missing or cannot be used.
    pub(super) async fn program(&self, bucket: &BucketName, entry: &FoldEntry) -> Result<Arc<Program>, FoldFailure> {
        if let Some(program) = self.0.programs.get(&entry.version) {
            return Ok(program);
        }
        let failed = |reason: String| Rejection::FoldFailed { fold: entry.name.clone(), reason };
        let compiled = match &entry.module {
            None => Fold::parse(&entry.version),
            Some(module) => match self.read_module(bucket, module).await {
                Ok(module) => self.compile(module).await?,
                Err(Error::StreamNotFound) => {
                    // The next request learns whether the fold was removed or replaced.
                    self.0.tables.forget(bucket);
                    return Err(failed("its module was deleted; push the fold again".to_owned()).into());
                }
                Err(error) => return Err(error.into()),
            },
        };
        let fold = compiled.map_err(|error| failed(error.to_string()))?;
        Ok(self.0.programs.insert(&entry.version, Program::new(fold, self.0.running_per_program)))
    }

    /// Compiles a module on a thread of its own.
    pub(super) async fn compile(&self, module: Bytes) -> Result<Result<Fold, FoldError>, Error> {
        let limits = self.0.limits;
        self.0.threads.run(move || Fold::compile(&module, &limits)).await.ok_or(Error::Unavailable)
    }

    async fn read_module(&self, bucket: &BucketName, module: &str) -> Result<Bytes, Error> {
        let key = module_key(bucket, module)?;
        let mut whole = BytesMut::new();
        let mut from = ReadFrom::Start;
        loop {
            let page = self.0.pages.read(&key, from, false).await?;
            page.pieces.iter().for_each(|piece| whole.extend_from_slice(piece));
            if page.next >= page.info.tail || page.next == page.start {
                return Ok(whole.freeze());
            }
            from = ReadFrom::At(page.next);
        }
    }
}
