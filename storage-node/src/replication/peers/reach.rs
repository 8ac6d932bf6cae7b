//! Asks the node at an address for its status, whether or not it is a member.

use std::time::Duration;

use tokio::time::timeout;
use ursula_proto::admin::v1::{DescribeRequest, NodeStatus};
use ursula_proto::{NodeChannel, admin_client, explain};

use crate::platform::Connect;

/// Longest wait for an answer; shorter than operators wait for theirs.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Checks that the node at an address has the expected data directory.
///
/// # Errors
/// Why the node cannot be reached, or that another node answers.
pub(crate) async fn reach(connect: &Connect, address: &str, incarnation: u64) -> Result<(), String> {
    match describe(connect, address).await? {
        status if status.incarnation == incarnation => Ok(()),
        status => Err(format!("it finds another node there, with the id {}", status.node)),
    }
}

/// The status of the node at an address. Opens a new connection, because a name may have moved to another machine.
///
/// # Errors
/// Why the node cannot be reached.
pub(crate) async fn describe(connect: &Connect, address: &str) -> Result<NodeStatus, String> {
    status(connect(address).map_err(|error| error.to_string())?).await
}

/// The same over a channel.
pub(super) async fn status(channel: NodeChannel) -> Result<NodeStatus, String> {
    match timeout(ANSWER_TIMEOUT, admin_client(channel).describe(DescribeRequest {})).await {
        Ok(Ok(status)) => Ok(status.into_inner()),
        Ok(Err(status)) => Err(explain(&status)),
        Err(_) => Err(format!("no answer within {ANSWER_TIMEOUT:?}")),
    }
}
