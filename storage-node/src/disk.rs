//! The data directory of a node: its log, the index of records in it, checkpoints and tables. Knows neither Raft nor the
//! object store.

pub(crate) mod checkpoint;
pub(crate) mod data_dir;
pub(crate) mod journal;
pub(crate) mod record_index;
pub(crate) mod sections;
pub(crate) mod syncs;
pub(crate) mod tables;
pub(crate) mod versioned;
