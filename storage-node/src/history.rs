//! What a node does with the object store: requests, merges and garbage. Knows neither Raft nor a running group.

pub(crate) mod blocks;
pub(crate) mod buffered;
pub(crate) mod compaction;
pub(crate) mod garbage;
pub(crate) mod object_store;
pub(crate) mod pack_content;
pub(crate) mod store_owner;
