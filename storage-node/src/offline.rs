//! The parts of a node that work without a running one: its objects, its tables and its data directory. `ursula-restore`
//! builds on them.

pub use crate::config::StoreLocation;
pub use crate::disk::data_dir::ReadOnlyDir;
pub use crate::disk::sections::{put as put_section, take as take_section};
pub use crate::disk::tables::TemporaryTables;
pub use crate::history::blocks::{Blocks, Piece, StoredBlock};
pub use crate::history::buffered::BufferedObject;
pub use crate::history::compaction::{Floors, without_garbage};
pub use crate::history::object_store::owner_of;
pub use crate::history::pack_content::{PackContent, intact_blocks};
