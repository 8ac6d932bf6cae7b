//! Reads and follows streams, and finds streams and messages. Also has the states and snapshots that readers compute.

mod batches;
pub(crate) mod contents;
pub(crate) mod event;
pub(crate) mod events;
pub(crate) mod filter;
pub(crate) mod folded;
pub(crate) mod found;
mod heartbeats;
pub(crate) mod info;
pub(crate) mod last;
pub(crate) mod list;
mod live;
pub(crate) mod many;
pub(crate) mod names;
mod records;
pub(crate) mod search;
pub(crate) mod snapshot;
mod sse;
pub(crate) mod state;
