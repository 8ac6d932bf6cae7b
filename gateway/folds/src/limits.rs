//! [`Limits`]: what a fold may use.

use std::time::Duration;

/// What a fold may use. The defaults suit a gateway.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// The largest module.
    pub module_bytes: usize,
    /// The largest memory of an instance of a module, with its tables and segments.
    pub memory_bytes: usize,
    /// The largest state. For built-in folds, it includes the next event.
    pub state_bytes: usize,
    /// The fuel of one call of a module. One unit pays for about five instructions. A call gets at most one page.
    /// For a built-in fold, it is the bytes of memory that a page may copy or search.
    /// `save` and `load` get more for a large state: at most once more for each MiB of `state_bytes`.
    pub fuel: u64,
    /// How long one call of a module may take. It grows with the state like the fuel.
    pub time: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            module_bytes: 4 << 20,
            memory_bytes: 64 << 20,
            state_bytes: 16 << 20,
            fuel: 1_000_000_000,
            time: Duration::from_secs(1),
        }
    }
}
