//! Asks the nodes of a cluster for its state.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use ursula_common::cluster::Cluster;
use ursula_common::{GroupId, NodeId};
use ursula_proto::admin::v1::{DescribeRequest, NodeStatus};
use ursula_proto::survey::Survey;
use ursula_proto::{AdminClient, Dialer, admin_client, explain, needs_tls};
use ursula_tls::WITHOUT_TLS;

use super::NodeAt;
use crate::advice::shell_flag;
use crate::failure::Failure;
pub(crate) use ursula_proto::survey::voters;

/// A node that does not answer in this time counts as down.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a node refuses commands without a certificate.
const NEEDS_TLS: &str = "it accepts only TLS: add --cluster-certificate, --cluster-key and --cluster-ca";

/// The state of a cluster at one moment, and the means to call its nodes.
#[derive(Debug, Clone)]
pub struct View {
    /// Calls the nodes.
    pub dialer: Dialer,
    /// What the nodes have said.
    pub survey: Survey,
}

impl Deref for View {
    type Target = Survey;

    fn deref(&self) -> &Survey {
        &self.survey
    }
}

impl DerefMut for View {
    fn deref_mut(&mut self) -> &mut Survey {
        &mut self.survey
    }
}

/// A client for the node at an address.
pub fn client(dialer: &Dialer, address: &str) -> Result<AdminClient, String> {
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
                "cannot reach node {id} at {address} ({reason}): start it with `ursula-storage-node --node-id {id} {} \
                 --data-dir DIRECTORY`",
                shell_flag("--listen", address)
            ),
        })
    })
}

/// Whether an address speaks HTTP, like a gateway or an operations listener, instead of gRPC.
pub(super) async fn speaks_http(address: &str) -> bool {
    let asked = async {
        let mut socket = TcpStream::connect(address).await?;
        socket.write_all(b"GET /health HTTP/1.0\r\n\r\n").await?;
        let mut answer = [0; 5];
        socket.read_exact(&mut answer).await?;
        Ok::<_, std::io::Error>(&answer == b"HTTP/")
    };
    matches!(timeout(ANSWER_TIMEOUT, asked).await, Ok(Ok(true)))
}

/// Whether nothing listens on an address.
pub(super) async fn is_closed(address: &str) -> bool {
    matches!(timeout(ANSWER_TIMEOUT, TcpStream::connect(address)).await, Ok(Err(_)))
}

/// Why a node does not know the state of a cluster, and what to do.
pub(super) fn without_cluster(status: &NodeStatus, address: &str) -> String {
    let node = status.node;
    match status.refused.iter().find(|refused| refused.group == GroupId::META.0) {
        Some(damaged) => format!(
            "node {node} at {address} does not know the cluster: give another node with --address. Its meta {}",
            damaged.reason
        ),
        None if status.cluster.is_empty() => format!(
            "the node at {address} belongs to no cluster yet. If it has `peers`, its log and /ready say what it waits for. \
             Otherwise run `ursula cluster init`, or give a node of the cluster with --address"
        ),
        None => format!(
            "node {node} at {address} is starting or joining its cluster: try again, or give another node with --address. \
             Its /ready says what it waits for"
        ),
    }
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
                     by default; `ursula cluster local` prints its own)"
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
        let mut cluster = asked.known_cluster()?.ok_or_else(|| Failure::refused(without_cluster(&asked, address)))?;
        // A node without a data directory is alone and does not know its address.
        if let Some(alone) = cluster.nodes.get_mut(&NodeId(asked.node)).filter(|node| node.address.is_empty()) {
            alone.address = address.into();
        }
        View::of(dialer.clone(), cluster).await
    }

    /// Fetches the state again, from all nodes that are known.
    pub async fn again(&self) -> Result<View, Failure> {
        View::of(self.dialer.clone(), self.cluster.clone()).await
    }

    async fn of(dialer: Dialer, cluster: Cluster) -> Result<View, Failure> {
        let mut calls = tokio::task::JoinSet::new();
        for (id, node) in cluster.member_records() {
            let (dialer, address) = (dialer.clone(), node.address.clone());
            calls.spawn(async move { (id, describe(&dialer, &address).await) });
        }
        let mut answers = BTreeMap::new();
        while let Some(answer) = calls.join_next().await {
            answers.extend(answer.ok());
        }
        Ok(View { dialer, survey: Survey::new(cluster, answers)? })
    }
}
