//! What the object store has: offloads, erasures and restores.

mod erasure;
mod offload;
pub(crate) mod restore;
