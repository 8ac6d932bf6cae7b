//! The responses of the probes, and the one that describes the health of the cluster.

use bytes::Bytes;
use http::Response;
use serde::Serialize;

use crate::response::{self, json};
use crate::status;

/// The health of a cluster at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClusterHealth {
    /// The verdict.
    pub status: Verdict,
    /// One sentence for people.
    pub summary: String,
    /// Everything that is wrong.
    pub problems: Vec<HealthProblem>,
    /// A sentence about the erasures that are not done, unless they are overdue and so among the problems.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub erasures: Option<String>,
    /// The storage nodes, by id.
    pub nodes: Vec<NodeHealth>,
    /// The groups, by id.
    pub groups: Vec<GroupHealth>,
    /// What the gateway that answers has served.
    pub traffic: Traffic,
}

impl ClusterHealth {
    /// The status is 200 whatever the verdict: the request has succeeded.
    pub fn response(&self) -> Response<Bytes> {
        response::json(status::OK, self)
    }
}

/// The counters of one gateway since its start. Two readings of the same gateway give rates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Traffic {
    /// Random for each process, because a load balancer may choose another gateway for the next request.
    pub gateway: String,
    /// The time of this reading.
    pub uptime_ms: u64,
    /// Appends to streams.
    pub appends: u64,
    /// Their bytes.
    pub appended_bytes: u64,
    /// Bytes that were sent to readers.
    pub delivered_bytes: u64,
}

/// How well a cluster is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// There is no problem.
    Healthy,
    /// There is a problem, but every group has a leader.
    Degraded,
    /// A group has no leader.
    Unavailable,
}

/// Something that is wrong.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct HealthProblem {
    /// As `ursula cluster status --check` prints it.
    pub message: String,
    /// The anchor of an entry of the runbook.
    pub runbook: String,
}

/// A storage node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NodeHealth {
    /// Its id.
    pub id: u64,
    /// The address of its gRPC listener.
    pub address: String,
    /// Its zone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Whether it answers this gateway.
    pub up: bool,
    /// Its state in the cluster, or `unknown`.
    pub state: &'static str,
    /// The version of its program, if it answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Its disk, if it answers and has a data directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskHealth>,
}

/// The disk of a storage node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct DiskHealth {
    /// What is left of the file system.
    pub free_bytes: u64,
    /// The size of the log.
    pub log_bytes: u64,
    /// Whether the node refuses appends for lack of space.
    pub full: bool,
}

/// A group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GroupHealth {
    /// Its id; 0 is the meta group.
    pub id: u32,
    /// The node that leads it with a quorum.
    pub leader: Option<u64>,
    /// Its current and its desired members, by node.
    pub replicas: Vec<ReplicaHealth>,
}

/// A replica of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ReplicaHealth {
    /// Its node.
    pub node: u64,
    /// Its role.
    pub role: ReplicaRole,
    /// Its replication lag in entries, if a leader knows it.
    pub lag: Option<u64>,
}

/// The role of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ReplicaRole {
    /// It leads.
    Leader,
    /// It votes.
    Follower,
    /// It has no vote.
    Learner,
}

#[derive(Serialize)]
struct State {
    status: &'static str,
}

/// The response of the liveness probe.
pub fn health() -> Response<Bytes> {
    json(status::OK, &State { status: "ok" })
}

/// Whether a gateway serves requests, or why not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readiness {
    /// It serves requests.
    Ready,
    /// It has not found its cluster yet, or waits for its first keys.
    Starting,
    /// No node of the cluster that it has found answers.
    Disconnected,
    /// It is about to stop.
    Stopping,
}

/// The response of the readiness probe.
pub fn ready(readiness: Readiness) -> Response<Bytes> {
    let status = match readiness {
        Readiness::Ready => "ready",
        Readiness::Starting => "starting",
        Readiness::Disconnected => "disconnected",
        Readiness::Stopping => "stopping",
    };
    json(status::ready(readiness == Readiness::Ready), &State { status })
}
