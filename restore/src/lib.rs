//! Reads the packs of a cluster from an object store, and restores them into a new cluster. Must not change those packs.
//!
//! | module | job |
//! |---|---|
//! | `source` | the [`Backup`]: which streams a store has, and whether their bytes are intact |
//! | `plan` | which of them the new cluster gets, with their groups, ids and offsets |
//! | `copy` | their bytes, as packs of the new cluster |
//! | `target` | the steps by which the new groups import them, and begin to serve |
//! | `driver` | the one order of all that, for every [`Restore`] |
//!
//! What is known about each stream is in `temporary` files, so the memory does not grow with their number.

mod copy;
mod driver;
mod error;
mod guide;
mod loss;
mod origin;
mod patient;
mod plan;
mod progress;
mod source;
mod stopped_server;
mod store;
mod target;
mod temporary;

pub use driver::{Options, Restore, Restored};
pub use error::{BackupError, RestoreError};
pub use guide::Guide;
pub use loss::LostObject;
pub use origin::{Mode, Origin};
pub use patient::PatientStore;
pub use plan::{Plan, SkippedStream};
pub use progress::{Progress, duration_text};
pub use source::{
    Backup, Damage, ExtractError, Extraction, GroupCut, MissingBytes, Objects, ReadCounts, Scan, Source, Split, Tracker,
};
pub use stopped_server::StoppedServer;
pub use store::{Location, is_owner};
pub use target::Target;
pub use ursula_cold::probe::{Abilities, probe};
pub use ursula_cold::store::Store;
pub use ursula_storage_node::offline::{Piece, owner_of};

#[cfg(test)]
mod tests;
