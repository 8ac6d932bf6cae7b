//! Compiled programs of folds.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use tokio::sync::Semaphore;
use ursula_common::{BucketName, Error};
use ursula_folds::{Fold, FoldError, Limits};
use ursula_protocol::ProtocolError;
use ursula_protocol::fold::FoldEntry;

use super::FoldRequestError;
use super::modules::Modules;
use crate::config::GatewayConfig;
use crate::platform::Executor;

/// Compiled programs in memory.
const PROGRAMS_MAX: usize = 64;

/// A program that can compute states.
#[derive(Debug)]
pub(super) struct Program {
    pub(super) fold: Fold,
    /// Limits the computations of this program, so that its streams wait for each other and not in front of other folds.
    pub(super) running: Semaphore,
}

impl Program {
    /// Whether the program is a module, not a built-in fold.
    pub(super) fn is_module(&self) -> bool {
        self.fold.id().starts_with("sha256:")
    }
}

/// Compiles programs, and keeps those that were used recently.
pub(super) struct Programs {
    modules: Modules,
    threads: Executor,
    limits: Limits,
    /// Computations of one program that may run or wait for a thread.
    running_max: usize,
    by_version: Mutex<HashMap<String, Arc<Program>>>,
}

impl Programs {
    pub(super) fn new(config: &GatewayConfig, modules: Modules, threads: Executor) -> Programs {
        let (limits, running_max) = (config.fold_limits(), config.fold_threads);
        Programs { modules, threads, limits, running_max, by_version: Mutex::default() }
    }

    /// The program of a fold.
    ///
    /// # Errors
    /// [`FoldRequestError::Refused`] if the program is missing or cannot be used.
    pub(super) async fn get(&self, bucket: &BucketName, entry: &FoldEntry) -> Result<Arc<Program>, FoldRequestError> {
        if let Some(program) = self.by_version.lock().unwrap_or_else(PoisonError::into_inner).get(&entry.version) {
            return Ok(program.clone());
        }
        let failed = |reason: String| ProtocolError::FoldFailed { fold: entry.name.clone(), reason };
        let compiled = match &entry.module {
            None => Fold::parse(&entry.version),
            Some(module) => match self.modules.read(bucket, module).await {
                Ok(module) => self.compile(module).await?,
                Err(Error::StreamNotFound) => {
                    return Err(failed("its module was deleted; push the fold again".to_owned()).into());
                }
                Err(error) => return Err(error.into()),
            },
        };
        Ok(self.keep(&entry.version, compiled.map_err(|error| failed(error.to_string()))?))
    }

    /// Compiles a module on a thread of its own.
    pub(super) async fn compile(&self, module: Bytes) -> Result<Result<Fold, FoldError>, Error> {
        let limits = self.limits;
        self.threads.run(move || Fold::compile(&module, &limits)).await.ok_or(Error::Unavailable)
    }

    /// Keeps a program, unless a concurrent request was faster. Returns the kept one.
    fn keep(&self, version: &str, fold: Fold) -> Arc<Program> {
        let mut known = self.by_version.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= PROGRAMS_MAX {
            known.retain(|_, program| Arc::strong_count(program) > 1);
        }
        if known.len() >= PROGRAMS_MAX {
            known.clear();
        }
        let program = || Program { fold, running: Semaphore::new(self.running_max) };
        known.entry(version.to_owned()).or_insert_with(|| Arc::new(program())).clone()
    }
}
