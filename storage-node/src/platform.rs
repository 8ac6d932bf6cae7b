//! The environment of a node: clock, disk, threads, and connections to other nodes. A simulation replaces it.

use std::fmt;
use std::sync::Arc;

use ursula_cold::store::Store;
use ursula_common::Clock;
use ursula_common::limits::SEARCHED_STREAMS_MAX;
use ursula_proto::{ChannelError, NodeChannel};
use ursula_wal::{Io, SystemIo};

use crate::runtime::Runtime;

/// Opens a channel to the node at an address (`host:port`).
pub type Connect = dyn Fn(&str) -> Result<NodeChannel, ChannelError> + Send + Sync;

/// Sizes that decide how much log a group retains, and how its tables and snapshots are divided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sizes {
    /// Log bytes after which a checkpoint is due.
    pub checkpoint_log_bytes: u64,
    /// Entries that stay in the log after a purge. Each costs 16 bytes of memory.
    pub entries_kept: u64,
    /// Bytes of recent entries that stay in memory after they were written.
    pub recent_bytes: usize,
    /// Approximate size of a section of a snapshot, and of a write to a table; must be less than the largest log record.
    pub section_bytes: usize,
    /// Approximate size of a block of a table.
    pub block_bytes: usize,
    /// Memory that the changed streams of a group get, however small `table_cache_bytes` is.
    pub changed_bytes_min: usize,
    /// Streams that an entry of maintenance handles, at least 1. Appends wait for the entry.
    pub batch_streams: u16,
    /// Streams that a page of a list looks at, at least 1.
    pub page_streams: usize,
    /// Whether each replica also keeps all its streams in memory, and asserts that both agree, and that entries and
    /// pages touch few of them. For tests.
    pub has_twin: bool,
}

impl Default for Sizes {
    fn default() -> Sizes {
        Sizes {
            checkpoint_log_bytes: 32 << 20,
            entries_kept: 32 << 10,
            recent_bytes: 1 << 20,
            section_bytes: 1 << 20,
            block_bytes: 4 << 10,
            changed_bytes_min: 256 << 10,
            batch_streams: 128,
            page_streams: SEARCHED_STREAMS_MAX,
            has_twin: false,
        }
    }
}

/// The clock, disk, threads and connections that a node uses. Cheap to clone.
#[derive(Clone)]
pub struct Platform {
    /// The wall clock.
    pub clock: Arc<dyn Clock>,
    /// The file system of the data directory.
    pub io: Arc<dyn Io>,
    /// Runs cores, log writers and blocking calls.
    pub runtime: Runtime,
    /// Connects to other nodes.
    pub connect: Arc<Connect>,
    /// Sizes of the log.
    pub sizes: Sizes,
    /// The object store, if there is one.
    pub store: Option<Arc<dyn Store>>,
}

impl Platform {
    /// This machine, with a given clock.
    pub fn system(clock: Arc<dyn Clock>) -> Platform {
        let (io, connect) = (Arc::new(SystemIo), Arc::new(ursula_proto::remote));
        Platform { clock, io, runtime: Runtime::default(), connect, sizes: Sizes::default(), store: None }
    }
}

impl fmt::Debug for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Platform { clock, io, runtime, sizes, store, connect: _ } = self;
        f.debug_struct("Platform")
            .field("clock", clock)
            .field("io", io)
            .field("runtime", runtime)
            .field("sizes", sizes)
            .field("store", store)
            .finish_non_exhaustive()
    }
}
