//! Whether a fake node responds, and whether it leads.

use tokio::sync::watch;
use tonic::Status;

/// The error of a connection that breaks.
pub(crate) fn broken() -> Status {
    Status::unavailable("the connection is broken")
}

/// Whether a node responds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Alive,
    /// Connections stay open, but nothing arrives.
    Frozen,
    /// Connections break.
    Dead,
}

/// The role of a node in all its groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Leads,
    /// The node has a replica, and may know the leader.
    Follows {
        leader: Option<u64>,
        term: u64,
    },
}

/// Waits while a node is frozen, and fails if it is dead.
pub(super) async fn awake(mode: &mut watch::Receiver<Mode>) -> Result<(), Status> {
    let awake = mode.wait_for(|mode| *mode != Mode::Frozen).await;
    awake.is_ok_and(|mode| *mode == Mode::Alive).then_some(()).ok_or_else(broken)
}
