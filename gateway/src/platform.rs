//! What a gateway uses of its machine: connections, the clock and threads. The simulation replaces all of them.

mod scheduler;

use std::sync::Arc;
use std::time::Duration;

use ursula_common::Clock;
use ursula_common::workers::BackgroundThreads;
use ursula_webhooks::Network;

use crate::cluster::lanes::LaneThreads;
use crate::cluster::view::Connect;
use crate::timing::{Phase, waiting};
pub(crate) use scheduler::FilterScheduler;

/// The connections, the clock and the threads of a gateway.
pub struct Platform {
    /// Opens channels to storage nodes that are not seeds.
    pub connect: Arc<Connect>,
    /// Without them, the lanes run where the gateway is started.
    pub lane_threads: Option<LaneThreads>,
    /// The time of day.
    pub clock: Arc<dyn Clock>,
    /// Connects to the receivers of webhooks.
    pub network: Arc<dyn Network>,
    /// Runs folds and filters.
    pub executor: Executor,
    /// When subscriptions tidy up. Short runs need small sizes.
    pub subscription_sizes: ursula_subscriptions::Sizes,
}

/// Where long computations run. Cheap to clone.
#[derive(Debug, Clone)]
pub enum Executor {
    /// On threads of their own.
    Threads(BackgroundThreads),
    /// In the task of the caller, after the delay that this function returns. For simulated time.
    Inline(fn() -> Duration),
}

impl Executor {
    /// Runs a job. `None` if a thread could not run it.
    pub(crate) async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        match self {
            Executor::Threads(threads) => waiting(Phase::Compute, threads.run(job)).await,
            Executor::Inline(delay) => {
                tokio::time::sleep(delay()).await;
                Some(job())
            }
        }
    }
}

/// Runs a job whose time follows `bytes`. A large one gets another thread, so that it delays no request. The caller
/// holds these bytes of a budget, which limits the threads.
pub(crate) async fn compute<T: Send + 'static>(bytes: usize, job: impl FnOnce() -> T + Send + 'static) -> T {
    const INLINE_BYTES_MAX: usize = 1 << 20;
    if bytes <= INLINE_BYTES_MAX {
        return job();
    }
    match waiting(Phase::Compute, tokio::task::spawn_blocking(job)).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down.
        Err(_) => std::future::pending().await,
    }
}
