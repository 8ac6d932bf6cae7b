//! The write-ahead log on disk: the format of its segments, its writer, its recovery, and the index of what
//! segments hold.
//!
//! Owns every byte below the log directory. Knows no Raft, network, clock, randomness or thread; payloads are
//! opaque. All calls block and go through [`Io`], so that tests can use any disk.
//!
//! An [`Appender`], on the thread of a core, assigns positions and encodes records. A [`Writer`], on a thread
//! of its own, writes and syncs batches. A [`LogDir`], shared by all, reads, and knows the segments.
//!
//! ```text
//! anchor, live entries, needed bytes  keep a segment; everything else may be removed
//! purged < first <= next              entries of a group are [first, next)
//! batch start <= record               everything before the batch was synced before the batch was written
//! ```

mod appender;
mod dir;
pub mod dump;
mod index;
pub mod io;
mod metadata;
mod migrate;
mod open;
mod options;
mod read;
mod record;
mod recover;
mod redact;
mod remove;
mod salvage;
mod scan;
mod scrub;
mod segment;
mod spare;
mod state;
mod summary;
mod table;
mod writer;

pub use appender::{Appender, Batch};
pub use dir::{DiskSpace, LogDir};
pub use index::{Extent, NewRow, Row, RowRef};
#[cfg(any(test, feature = "fault"))]
pub use io::FaultIo;
pub use io::{File, Io, PacedWriter, ReadOnlyIo, SystemIo};
pub use metadata::{METADATA_BYTES_MAX, Metadata};
pub use open::OpenError;
pub use options::{Options, OptionsError};
pub use read::ReadError;
pub use record::Location;
pub use recover::{Damage, Recovered, RecoveredGroup, Slice};
pub use redact::{GroupDamage, Needed, NeededBytes, Redaction};
pub use scrub::DamagedGroups;
pub use segment::SegmentId;
pub use writer::{Poisoned, Writer};

#[cfg(test)]
mod tests;
