//! The object store and the packs in it: clients for stores, the format of packs, and reads through a cache.
//!
//! Must not know Raft or the state of a group: callers decide what is offloaded, and when.

pub mod history;
pub mod pack;
pub mod probe;
pub mod reader;
pub mod retry;
pub mod store;
