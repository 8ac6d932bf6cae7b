//! Manages buckets and subscriptions, changes retentions, and forks, trims, deletes and erases streams.

pub(crate) mod bucket;
pub(crate) mod claims;
pub(crate) mod deleted;
pub(crate) mod erasure;
mod fork;
pub(crate) mod removal;
pub(crate) mod retention;
pub(crate) mod subscription;
