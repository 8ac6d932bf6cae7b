//! The state of a cluster at one moment, as its nodes report it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use ursula_common::cluster::{Cluster, GroupRecord};
use ursula_common::{GroupId, NodeId};
use ursula_proto::admin::v1::{DescribeRequest, GroupStatus, NodeStatus, Role};
use ursula_proto::{AdminClient, Dialer, admin_client, explain, needs_tls};
use ursula_tls::WITHOUT_TLS;

use super::NodeAt;
use super::failure::Failure;

/// A node that does not answer in this time counts as down.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a node refuses commands without a certificate.
const NEEDS_TLS: &str = "it accepts only TLS: add --cluster-certificate, --cluster-key and --cluster-ca";

/// The cluster, and the status of each node.
#[derive(Debug, Clone)]
pub(crate) struct View {
    /// Calls the nodes.
    pub(crate) dialer: Dialer,
    pub(crate) cluster: Cluster,
    /// The members, each with its status or the reason why it does not answer.
    pub(crate) nodes: BTreeMap<NodeId, Result<NodeStatus, String>>,
}

/// A client for the node at an address.
pub(crate) fn client(dialer: &Dialer, address: &str) -> Result<AdminClient, String> {
    let channel = dialer.channel(address).map_err(|_| format!("{address} is not host:port"))?;
    Ok(admin_client(channel))
}

/// Fetches the status of a node.
pub(crate) async fn describe(dialer: &Dialer, address: &str) -> Result<NodeStatus, String> {
    let mut client = client(dialer, address)?;
    match timeout(ANSWER_TIMEOUT, client.describe(DescribeRequest {})).await {
        Ok(Ok(status)) => Ok(status.into_inner()),
        Ok(Err(status)) if needs_tls(&status) => Err(NEEDS_TLS.to_owned()),
        Ok(Err(status)) => Err(explain(&status)),
        Err(_) => Err(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs())),
    }
}

/// Fetches the status of a node that is to join a cluster.
pub(super) async fn describe_new(dialer: &Dialer, NodeAt { id, address }: &NodeAt) -> Result<NodeStatus, Failure> {
    describe(dialer, address).await.map_err(|reason| {
        // A node that disagrees about TLS runs already.
        Failure::refused(match reason.contains("TLS") || reason.contains("certificate") {
            true => format!("cannot use node {id} at {address}: {reason}"),
            false => format!(
                "cannot reach node {id} at {address} ({reason}): start it with `ursula-storage-node --node-id {id} --listen \
                 {address} --data-dir DIRECTORY`"
            ),
        })
    })
}

/// Whether an address speaks HTTP, like a gateway or an operations listener, instead of gRPC.
async fn speaks_http(address: &str) -> bool {
    let asked = async {
        let mut socket = TcpStream::connect(address).await?;
        socket.write_all(b"GET /health HTTP/1.0\r\n\r\n").await?;
        let mut answer = [0; 5];
        socket.read_exact(&mut answer).await?;
        Ok::<_, std::io::Error>(&answer == b"HTTP/")
    };
    matches!(timeout(ANSWER_TIMEOUT, asked).await, Ok(Ok(true)))
}

impl View {
    /// Fetches the state of the cluster that the node at `address` belongs to.
    pub(crate) async fn take(dialer: &Dialer, address: &str) -> Result<View, Failure> {
        let asked = match describe(dialer, address).await {
            Ok(asked) => asked,
            Err(reason) if reason == NEEDS_TLS => {
                return Err(Failure::refused(format!("cannot use the node at {address}: {reason}")));
            }
            Err(_) if speaks_http(address).await => {
                return Err(Failure::refused(format!(
                    "{address} serves HTTP, not gRPC: give the address in `listen` of a storage node with --address (port 4438 \
                     by default)"
                )));
            }
            Err(reason) if reason == WITHOUT_TLS => {
                return Err(Failure::refused(format!(
                    "cannot use the node at {address}: {reason}; --cluster-tls optional also calls nodes without TLS"
                )));
            }
            Err(reason) => {
                return Err(Failure::refused(format!(
                    "cannot reach a node at {address} ({reason}): start it, or give another address with --address"
                )));
            }
        };
        let damaged = asked.refused.iter().find(|refused| refused.group == GroupId::META.0);
        let mut cluster = asked.known_cluster()?.ok_or_else(|| match damaged {
            Some(damaged) => Failure::refused(format!(
                "node {} at {address} does not know the cluster: give another node with --address. Its meta {}",
                asked.node, damaged.reason
            )),
            None => Failure::refused(format!(
                "node {} at {address} belongs to no cluster yet: run `ursula cluster init`, or give a node of the cluster \
                 with --address",
                asked.node
            )),
        })?;
        // A node without a data directory is alone and does not know its address.
        if let Some(alone) = cluster.nodes.get_mut(&NodeId(asked.node)).filter(|node| node.address.is_empty()) {
            alone.address = address.into();
        }
        View::of(dialer.clone(), cluster).await
    }

    /// Fetches the state again, from all nodes that are known.
    pub(crate) async fn again(&self) -> Result<View, Failure> {
        View::of(self.dialer.clone(), self.cluster.clone()).await
    }

    async fn of(dialer: Dialer, mut cluster: Cluster) -> Result<View, Failure> {
        let mut calls = tokio::task::JoinSet::new();
        for (id, node) in &cluster.nodes {
            let (dialer, id, address) = (dialer.clone(), *id, node.address.clone());
            if cluster.members().any(|member| member == id) {
                calls.spawn(async move { (id, describe(&dialer, &address).await) });
            }
        }
        let mut nodes = BTreeMap::new();
        while let Some(answer) = calls.join_next().await {
            let Ok((id, answer)) = answer else { continue };
            let answer = answer.and_then(|status| {
                let same = status.node == id.0 && Some(status.incarnation) == incarnation(&cluster, id);
                if same {
                    Ok(status)
                } else {
                    Err("another node, or one with an emptied data directory, is at its address".to_owned())
                }
            });
            nodes.insert(id, answer);
        }
        for status in nodes.values().flatten() {
            if let Some(newer) = status.known_cluster()?
                && newer.id == cluster.id
                && newer.version > cluster.version
            {
                cluster = newer;
            }
        }
        Ok(View { dialer, cluster, nodes })
    }

    /// The status of a replica.
    pub(crate) fn replica(&self, node: NodeId, group: GroupId) -> Option<&GroupStatus> {
        let status = self.nodes.get(&node)?.as_ref().ok()?;
        status.hosted.iter().find(|hosted| hosted.group == group.0)
    }

    /// The leader of a group, if it has a quorum, and the status of its replica.
    pub(crate) fn leader(&self, group: GroupId) -> Option<(NodeId, &GroupStatus)> {
        let replicas = self.nodes.keys().filter_map(|node| Some((*node, self.replica(*node, group)?)));
        let leads = |status: &GroupStatus| status.role() == Role::Leader && !status.lost;
        replicas.filter(|(_, status)| leads(status)).max_by_key(|(_, status)| status.term)
    }

    /// A group without a leader whose majority answers, so that an election will succeed soon.
    pub(crate) fn electing(&self) -> Option<GroupId> {
        let elects = |(group, record): (&GroupId, &GroupRecord)| {
            let up = record.replicas.iter().filter(|node| self.replica(**node, *group).is_some()).count();
            (self.leader(*group).is_none() && up > record.replicas.len() / 2).then_some(*group)
        };
        self.cluster.groups.iter().find_map(elects)
    }

    /// Why a node refuses to serve a replica, if it does.
    pub(crate) fn refusal(&self, node: NodeId, group: GroupId) -> Option<&str> {
        let status = self.nodes.get(&node)?.as_ref().ok()?;
        status.refused.iter().find(|refused| refused.group == group.0).map(|refused| refused.reason.as_str())
    }

    pub(crate) fn answers(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(Result::is_ok)
    }

    /// `Ok` if a group has its desired members; otherwise the change in progress.
    pub(crate) fn in_place(&self, group: GroupId) -> Result<(), String> {
        let Some((_, leader)) = self.leader(group) else { return Err("it has no leader".to_owned()) };
        let goal = self.cluster.groups.get(&group).map(|record| record.replicas.iter().copied().collect());
        let voters = voters(leader);
        let learners: BTreeSet<NodeId> = leader.learners.iter().map(|node| NodeId(*node)).collect();
        if leader.voters.len() == 1 && goal == Some(voters) && learners == self.cluster.learners(group) {
            return Ok(());
        }
        Err(if leader.task.is_empty() { "its members are changing".to_owned() } else { leader.task.clone() })
    }

    /// The groups that a node leads.
    pub(crate) fn led_by(&self, node: NodeId) -> Vec<GroupId> {
        let leads = |group: &GroupId| self.leader(*group).is_some_and(|(leader, _)| leader == node);
        self.cluster.groups.keys().copied().filter(leads).collect()
    }
}

/// The voters of a group; during a change, the old and the new ones.
pub(crate) fn voters(status: &GroupStatus) -> BTreeSet<NodeId> {
    status.voters.iter().flat_map(|voters| &voters.nodes).map(|node| NodeId(*node)).collect()
}

fn incarnation(cluster: &Cluster, node: NodeId) -> Option<u64> {
    cluster.nodes.get(&node).map(|known| known.incarnation)
}
