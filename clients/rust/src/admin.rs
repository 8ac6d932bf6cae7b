//! Manages buckets and subscriptions, and forks, trims, deletes and erases streams.

pub(crate) mod bucket;
pub(crate) mod deleted;
pub(crate) mod erasure;
mod fork;
pub(crate) mod removal;
pub(crate) mod subscription;
