//! The groups of a node on their cores: ops on their way in, the work of leaders, and reads.

pub(crate) mod changes;
pub(crate) mod core;
pub(crate) mod demand;
pub(crate) mod directory;
pub(crate) mod hot;
pub(crate) mod leader;
pub(crate) mod proposal;
pub(crate) mod purge;
pub(crate) mod reads;
pub(crate) mod replica;
pub(crate) mod tails;
