//! What a node does with the object store: requests, merges and restores. Knows neither Raft nor a running group.

mod blocks;
mod buffered;
pub(crate) mod compaction;
pub(crate) mod garbage;
pub(crate) mod object_store;
pub(crate) mod pack_content;
pub mod restore;
pub(crate) mod stopped_server;
pub(crate) mod store_owner;
