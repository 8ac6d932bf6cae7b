//! The threads that a large gateway gives to its lanes. Decides nothing about ops.

use std::sync::Arc;

use tokio::runtime::Handle;
use ursula_common::NodeId;
use ursula_proto::{NodeClient, addressed_to, node_client};

use crate::cluster::view::{Connect, View};

/// Threads that serve only lanes, each with connections of its own.
#[derive(Clone)]
pub struct LaneThreads {
    /// At least one.
    pub runtimes: Vec<Handle>,
    /// Opens a channel whose connection runs on the calling thread.
    pub connect: Arc<Connect>,
}

/// A client on a connection of its own. `None` if the calls to the node are forwarded, or its address is unknown.
pub(super) fn own_client(connect: &Connect, view: &View, node: NodeId) -> Option<NodeClient> {
    let link = view.link(node).filter(|link| link.via().is_none())?;
    let channel = connect(link.address()).ok()?;

    Some(node_client(addressed_to(channel, view.cluster()?, node)))
}
