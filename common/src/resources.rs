//! What this process may use: memory, processors and descriptors. The defaults of all budgets derive from it. Reads the
//! limits once, and must not know the settings of a tier.

mod cgroup;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::{info, warn};

/// The memory that the defaults of a tier assume at most. The rest of a larger machine serves as its file cache.
const TIER_MEMORY_BYTES_MAX: usize = 4 << 30;
/// The least value of the setting `memory_bytes`. The budgets that have a minimum need that much.
const MEMORY_BYTES_MIN: usize = 256 << 20;
/// The most descriptors that are reserved for files, and for connections to nodes and to the store.
const RESERVED_DESCRIPTORS_MAX: usize = 4096;
/// The most sockets of each kind beside those of clients.
const SIDE_SOCKETS_MAX: usize = 4096;
/// `OPEN_MAX`, the soft limit that every version of macOS grants. Its shells start with 256.
const MACOS_DESCRIPTORS_MAX: u64 = 10_240;

/// The number of tiers in this process.
static TIERS: AtomicUsize = AtomicUsize::new(1);
/// The setting `memory_bytes`.
static CHOSEN_MEMORY_BYTES: OnceLock<usize> = OnceLock::new();

/// The limits of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resources {
    /// The lowest limit of the settings, the control groups and `setrlimit`, if that is less than the memory of the machine.
    pub memory_limit_bytes: Option<usize>,
    /// The memory of the machine.
    pub machine_memory_bytes: usize,
    /// Processors, within the quota of the control group.
    pub processors: usize,
    /// Open files and sockets.
    pub descriptors: usize,
    /// Tiers that share the memory.
    pub tiers: usize,
}

impl Resources {
    /// The limits of this process.
    pub fn of_process() -> Resources {
        static READ: OnceLock<Resources> = OnceLock::new();
        let read = *READ.get_or_init(Resources::read);

        let chosen = CHOSEN_MEMORY_BYTES.get().copied().filter(|bytes| *bytes < read.memory_bytes());
        let memory_limit_bytes = chosen.or(read.memory_limit_bytes);
        Resources { memory_limit_bytes, tiers: TIERS.load(Ordering::Relaxed), ..read }
    }

    /// Lowers the memory of this process, once. Precedes the loading of the settings that it will use.
    ///
    /// # Errors
    /// A sentence, if no server can work with so little.
    pub fn limit_memory(bytes: usize) -> Result<(), String> {
        if bytes < MEMORY_BYTES_MIN {
            return Err(format!("memory_bytes is {bytes} bytes, but must be at least {}MiB", MEMORY_BYTES_MIN >> 20));
        }

        CHOSEN_MEMORY_BYTES.get_or_init(|| bytes);
        Ok(())
    }

    /// Gives each tier half of the memory, in a process that runs both. Precedes the loading of settings.
    pub fn divide_between_tiers() {
        TIERS.store(2, Ordering::Relaxed);
    }

    fn read() -> Resources {
        let machine_memory_bytes = cgroup::machine_memory_bytes().unwrap_or(usize::MAX);
        let limits = [cgroup::memory_limit_bytes(), soft_limit(Resource::As), soft_limit(Resource::Data)];
        let lowest = limits.into_iter().flatten().min();

        Resources {
            memory_limit_bytes: lowest.filter(|bytes| *bytes < machine_memory_bytes),
            machine_memory_bytes,
            processors: std::thread::available_parallelism().map_or(1, usize::from),
            descriptors: raise_descriptor_limit(),
            tiers: 1,
        }
    }

    /// All memory that the process may use.
    pub fn memory_bytes(&self) -> usize {
        self.memory_limit_bytes.unwrap_or(self.machine_memory_bytes)
    }

    /// The memory of one tier in this process.
    pub fn tier_memory_bytes(&self) -> usize {
        self.memory_bytes() / self.tiers
    }

    /// The default of a budget: the memory of a tier, up to 4 GiB, divided by `divisor`.
    pub fn memory_part(&self, divisor: usize) -> usize {
        self.tier_memory_bytes().min(TIER_MEMORY_BYTES_MAX) / divisor
    }

    /// The default number of threads: three quarters of the processors, at least 1. The others remain for the logs, the
    /// network stack and blocking work.
    pub fn threads(&self) -> usize {
        (self.processors * 3 / 4).max(1)
    }

    /// The most connections of clients. A quarter of the descriptors stays in reserve, because a node that cannot open its
    /// log has to stop.
    pub fn client_sockets(&self) -> usize {
        (self.sockets() - 3 * self.side_sockets()).max(1)
    }

    /// The most sockets of each of three other kinds: those of operators, of webhooks, and closed ones that linger.
    pub fn side_sockets(&self) -> usize {
        (self.sockets() / 16).clamp(1, SIDE_SOCKETS_MAX)
    }

    fn sockets(&self) -> usize {
        let reserved = (self.descriptors / 4).min(RESERVED_DESCRIPTORS_MAX);
        (self.descriptors - reserved).max(4)
    }

    /// A warning if settings allow more memory than the process has. `budgets` are their names and values.
    pub fn memory_warning(&self, budgets: &[(&str, usize)]) -> Option<String> {
        let allowed = budgets.iter().fold(0, |sum: usize, (_, bytes)| sum.saturating_add(*bytes));
        if allowed <= self.memory_bytes() {
            return None;
        }

        let names: Vec<&str> = budgets.iter().map(|(name, _)| *name).collect();
        Some(format!(
            "the settings allow {} MiB of memory, but the process has {} MiB, so the system may kill it: raise its limit, or lower {}",
            allowed.div_ceil(1 << 20),
            self.memory_bytes() >> 20,
            names.join(", "),
        ))
    }

    /// Logs the limits, and the warnings about settings that exceed them.
    pub fn log(&self, warnings: &[String]) {
        let (memory_bytes, processors) = (self.memory_bytes(), self.processors);
        info!(memory_bytes, processors, open_files_max = self.descriptors, "limits of the process");
        for warning in warnings {
            warn!("{warning}");
        }
    }
}

fn soft_limit(resource: Resource) -> Option<usize> {
    let limit = getrlimit(resource).current?;
    usize::try_from(limit).ok()
}

/// Raises the soft limit of descriptors to the hard limit, and returns it. Service managers start programs with a soft
/// limit of 1,024, for old programs that use `select`.
pub fn raise_descriptor_limit() -> usize {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);

    let mut wanted = maximum;
    if cfg!(target_os = "macos") {
        // macOS reports no hard limit, but refuses to take none as the soft limit.
        let allowed = maximum.unwrap_or(u64::MAX).min(MACOS_DESCRIPTORS_MAX);
        wanted = current.map(|current| current.max(allowed));
    }

    // If the system refuses, the budgets follow the lower limit.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: wanted, maximum });
    soft_limit(Resource::Nofile).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests;
