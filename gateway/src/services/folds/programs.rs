//! Compiled programs of folds.

use std::hash::RandomState;
use std::sync::Arc;

use bytes::Bytes;
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};
use tokio::sync::Semaphore;
use ursula_common::budget::{self, Budget};
use ursula_common::resources::Resources;
use ursula_common::{BucketName, Error};
use ursula_folds::{Fold, FoldError, Limits};
use ursula_protocol::ProtocolError;
use ursula_protocol::fold::FoldEntry;

use super::modules::Modules;
use super::{FoldRequestError, quanta};
use crate::config::GatewayConfig;
use crate::platform::Executor;

/// Memory for compiled modules: four of the largest, or an eighth of that of the gateway if that is less.
const PROGRAM_BYTES_MAX: usize = 256 << 20;
/// Expected number of compiled modules.
const PROGRAMS: usize = 256;
/// One compilation of a bucket at a time, so that its pushes cannot fill the queue of the threads.
const COMPILATIONS: budget::Limits = budget::Limits::fixed(16, 1);

/// Compiles modules, and keeps those that were used recently.
pub(super) struct Programs {
    modules: Modules,
    threads: Executor,
    limits: Limits,
    compiling: Budget,
    /// A permit for each compilation that has begun. It has a program and an instance in memory.
    begun: Semaphore,
    by_version: Cache<String, Arc<Fold>, Weight, RandomState>,
}

#[derive(Clone)]
struct Weight;

impl Weighter<String, Arc<Fold>> for Weight {
    fn weight(&self, _: &String, program: &Arc<Fold>) -> u64 {
        program.memory() as u64
    }
}

impl Programs {
    pub(super) fn new(config: &GatewayConfig, modules: Modules, threads: Executor) -> Programs {
        // A single shard, so that a large program fits.
        let options = OptionsBuilder::new()
            .weight_capacity(Resources::of_process().memory_part(8).min(PROGRAM_BYTES_MAX) as u64)
            .estimated_items_capacity(PROGRAMS)
            .shards(1)
            .build()
            .expect("invariant: both sizes are set");
        Programs {
            modules,
            threads,
            limits: config.fold_limits(),
            compiling: Budget::with_limits(COMPILATIONS),
            begun: Semaphore::new(config.fold_threads),
            by_version: Cache::with_options(options, Weight, RandomState::new(), DefaultLifecycle::default()),
        }
    }

    /// Memory of the kept programs.
    pub(super) fn bytes(&self) -> u64 {
        self.by_version.weight()
    }

    /// The program of a fold. Work that waits must not hold it, or the limit of the cache would not free it.
    ///
    /// # Errors
    /// [`FoldRequestError::Refused`] if the program is missing or cannot be used.
    pub(super) async fn get(&self, bucket: &BucketName, entry: &FoldEntry) -> Result<Arc<Fold>, FoldRequestError> {
        let failed = |reason: String| ProtocolError::FoldFailed { fold: entry.name.clone(), reason };
        let Some(module) = &entry.module else {
            return Ok(Arc::new(Fold::parse(&entry.version).map_err(|error| failed(error.to_string()))?));
        };
        if let Some(program) = self.by_version.get(&entry.version) {
            return Ok(program);
        }
        // Of the requests that need a module at the same time, only the first one compiles it.
        let _place = self.compiling.share(bucket).reserve(1).await;
        if let Some(program) = self.by_version.get(&entry.version) {
            return Ok(program);
        }
        let compiled = match self.modules.read(bucket, module).await {
            Ok(module) => self.compile_now(module).await?,
            Err(Error::StreamNotFound) => {
                return Err(failed("its module was deleted; push the fold again".to_owned()).into());
            }
            Err(Error::HistoryDamaged { .. }) => {
                return Err(failed("the object store has lost its module; push the fold again".to_owned()).into());
            }
            Err(error) => return Err(error.into()),
        };
        let program = Arc::new(compiled.map_err(|error| failed(error.to_string()))?);
        self.by_version.insert(entry.version.clone(), program.clone());
        Ok(program)
    }

    /// Compiles a module on a background thread.
    pub(super) async fn compile(&self, bucket: &BucketName, module: Bytes) -> Result<Result<Fold, FoldError>, Error> {
        let _place = self.compiling.share(bucket).reserve(1).await;
        self.compile_now(module).await
    }

    async fn compile_now(&self, module: Bytes) -> Result<Result<Fold, FoldError>, Error> {
        let (_permit, limits) = (self.begun.acquire().await, self.limits);
        quanta::run(&self.threads, async move { Fold::compile_with_pauses(&module, &limits).await }, |_| {}).await
    }
}
