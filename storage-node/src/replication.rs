//! Raft, the links to other nodes, the transfer of snapshots, and whether this node is fit to lead. Knows no streams.

pub(crate) mod fitness;
#[allow(dead_code, reason = "what only the cluster uses")]
pub(crate) mod peers;
pub(crate) mod raft;
pub(crate) mod transfer;
