//! Decides which calls this node passes on to another one, and keeps the channels for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use ursula_common::{ClusterId, NodeId};
use ursula_proto::{NextHop, NodeChannel};

use crate::cluster::ClusterController;
use crate::platform::Connect;

/// Forwards only to members of the own cluster. The connections carry nothing else, so a stalled gateway cannot delay
/// the calls of this node.
pub(crate) fn next_hop(controller: ClusterController, connect: Arc<Connect>) -> Arc<NextHop> {
    let channels = Mutex::new(BTreeMap::<Arc<str>, NodeChannel>::new());
    Arc::new(move |id: ClusterId, node: NodeId| {
        let cluster = controller.cluster().filter(|cluster| cluster.id == id)?;
        let (_, record) = cluster.member_records().find(|(member, _)| *member == node)?;
        let mut channels = channels.lock();
        if !channels.contains_key(&record.address) {
            channels.retain(|address, _| cluster.member_records().any(|(_, member)| member.address == *address));
            channels.insert(record.address.clone(), connect(&record.address).ok()?);
        }
        channels.get(&record.address).cloned()
    })
}
