//! `ursula cluster`: the commands that create, inspect and change a cluster. They call the admin service of storage nodes,
//! report progress, and wait until a change is complete.

mod address;
pub mod change;
mod checks;
mod find;
mod init;
mod local;
mod nodes;
pub mod nodes_tls;
pub mod paint;
mod repair;
mod seed;
pub(crate) mod status;
pub mod view;
mod writes;
mod zones;

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use ursula_common::logs::{self, LogFormat};
use ursula_common::{NodeId, cli};

use crate::failure::Failure;
use crate::format::Format;
use crate::output::Output;
use nodes_tls::NodesTls;

/// Arguments of `ursula cluster`.
#[derive(Debug, Args)]
pub struct ClusterArguments {
    #[command(subcommand)]
    command: ClusterCommand,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Run three storage nodes and two gateways as processes on this machine, to try out a cluster and its failures.
    Local(local::LocalFlags),
    #[command(flatten)]
    Operate(Operation),
}

#[derive(Debug, Subcommand)]
enum Operation {
    /// Create a cluster from running nodes that belong to no cluster. If interrupted, run it again.
    Init {
        /// Id of a node, and its address for other nodes and gateways; repeatable.
        #[arg(long = "node", value_name = "ID=HOST:PORT", required = true)]
        nodes: Vec<NodeAt>,
        /// Number of groups that hold streams; must match the setting `groups` of the nodes.
        #[arg(long)]
        groups: Option<u32>,
        /// Permit two nodes, which keep a single replica of each stream.
        #[arg(long)]
        without_replication: bool,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Show nodes, groups, leaders, replication lag and changes in progress.
    Status {
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        flags: status::StatusFlags,
        #[command(flatten)]
        common: CommonFlags,
    },
    /// Show the group of a stream, its nodes and its leader.
    Find {
        #[command(flatten)]
        stream: find::FindFlags,
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        common: CommonFlags,
    },
    /// Add a running node that belongs to no cluster, and move its share of the groups to it.
    AddNode {
        /// Id of the node, and its address for other nodes and gateways.
        #[arg(long, value_name = "ID=HOST:PORT")]
        node: NodeAt,
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Move the groups of a node to other nodes and remove it for good. The node may be dead.
    RemoveNode {
        /// Id of the node.
        node: u64,
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Replace a node by a new one and remove the old one for good. The old node may be dead.
    ReplaceNode {
        /// Id of the old node.
        old: u64,
        /// Id and address of the new node.
        #[arg(long, value_name = "ID=HOST:PORT")]
        node: NodeAt,
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Record another address of a node that has kept its data directory. Start the node at the new address first.
    SetAddress {
        /// Id of the node, and its new address for other nodes and gateways.
        #[arg(long, value_name = "ID=HOST:PORT")]
        node: NodeAt,
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Spread the groups over the zones and evenly over the nodes, with as few moves as possible.
    Rebalance {
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Rebuild the damaged replicas of a node from those of other nodes.
    Repair {
        /// Id of the node.
        node: u64,
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Move leadership away from a node before a restart. The node keeps its replicas.
    Drain {
        /// Id of the node.
        node: u64,
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Let a node lead again after `drain`.
    Undrain {
        /// Id of the node.
        node: u64,
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Refuse all writes, and wait until the object store has everything that was acknowledged. Reads continue.
    StopWrites {
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Accept writes again after `stop-writes`.
    ResumeWrites {
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        change: ChangeFlags,
    },
}

/// The flag that names a node of the cluster.
#[derive(Debug, Clone, Args)]
struct At {
    /// gRPC address of any storage node of the cluster. The default is 127.0.0.1:4438, or else a node of `ursula cluster local`.
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<String>,
}

/// Flags of all commands.
#[derive(Debug, Clone, Args)]
struct CommonFlags {
    #[command(flatten)]
    tls: NodesTls,
    /// Output format. With json, one object on standard output; progress goes to standard error.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    output: Format,
}

/// Flags of commands that change the cluster.
#[derive(Debug, Clone, Args)]
struct ChangeFlags {
    /// Check everything and report what would be done, without doing it.
    #[arg(long)]
    dry_run: bool,
    /// How long to wait for completion. A change that has begun continues after that.
    #[arg(long, value_name = "SECONDS", default_value_t = 600, value_parser = ursula_common::units::seconds)]
    timeout: u64,
    #[command(flatten)]
    common: CommonFlags,
}

/// `ID=HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct NodeAt {
    id: NodeId,
    address: String,
}

impl std::str::FromStr for NodeAt {
    type Err = String;

    fn from_str(text: &str) -> Result<NodeAt, String> {
        let wrong = || format!("{text:?} is not ID=HOST:PORT, such as 1=node-1.example:4438");
        let (id, address) = text.split_once('=').ok_or_else(wrong)?;
        let id = id.parse().ok().filter(|id| *id > 0).ok_or_else(wrong)?;
        let port = address.rsplit_once(':').filter(|(host, _)| !host.is_empty()).map(|(_, port)| port.parse::<u16>());
        if !port.is_some_and(|port| port.is_ok_and(|port| port > 0)) {
            return Err(wrong());
        }
        Ok(NodeAt { id: NodeId(id), address: address.to_owned() })
    }
}

fn local(flags: &local::LocalFlags) -> Result<(), cli::Failure> {
    logs::start("warn", LogFormat::Text);
    cli::block_on(local::run(flags))
}

/// Runs a command. The exit code is 0 if it is done, 1 if it was refused or has failed, 3 if it is not done in time.
pub fn run(arguments: &ClusterArguments) -> ExitCode {
    let operation = match &arguments.command {
        ClusterCommand::Local(flags) => return cli::run(|| local(flags)),
        ClusterCommand::Operate(operation) => operation,
    };
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return Output::new(false).failed(&Failure::refused(error.to_string())),
    };
    let output = Output::new(operation.common().output == Format::Json);
    match runtime.block_on(dispatch(operation, &output)) {
        Ok(code) => code,
        Err(failure) => output.failed(&failure),
    }
}

async fn dispatch(command: &Operation, output: &Output) -> Result<ExitCode, Failure> {
    let dialer = command.common().tls.dialer()?;
    let worker = |change: &ChangeFlags| {
        change::Worker::new(output, dialer.clone(), change.dry_run, Duration::from_secs(change.timeout))
    };
    let only_reads = matches!(command, Operation::Status { .. } | Operation::Find { .. });
    let seed = async |at: &At| match &at.address {
        Some(address) => address.clone(),
        None => seed::default_address(&dialer, only_reads).await,
    };

    match command {
        Operation::Init { nodes, groups, without_replication, change } => {
            init::init(&worker(change), nodes, *groups, *without_replication).await
        }
        Operation::Status { at, flags, .. } => return status::status(output, &dialer, &seed(at).await, flags).await,
        Operation::Find { stream, at, .. } => find::find(output, &dialer, &seed(at).await, stream).await,
        Operation::AddNode { node, at, change } => nodes::add(&worker(change), &seed(at).await, node).await,
        Operation::RemoveNode { node, at, change } => {
            nodes::remove(&worker(change), &seed(at).await, NodeId(*node)).await
        }
        Operation::ReplaceNode { old, node, at, change } => {
            nodes::replace(&worker(change), &seed(at).await, NodeId(*old), node).await
        }
        Operation::SetAddress { node, at, change } => address::set(&worker(change), &seed(at).await, node).await,
        Operation::Rebalance { at, change } => nodes::rebalance(&worker(change), &seed(at).await).await,
        Operation::Repair { node, at, change } => repair::repair(&worker(change), &seed(at).await, NodeId(*node)).await,
        Operation::Drain { node, at, change } => nodes::drain(&worker(change), &seed(at).await, NodeId(*node)).await,
        Operation::Undrain { node, at, change } => {
            nodes::undrain(&worker(change), &seed(at).await, NodeId(*node)).await
        }
        Operation::StopWrites { at, change } => writes::stop(&worker(change), &seed(at).await).await,
        Operation::ResumeWrites { at, change } => writes::resume(&worker(change), &seed(at).await).await,
    }
    .map(|()| ExitCode::SUCCESS)
}

impl Operation {
    fn common(&self) -> &CommonFlags {
        match self {
            Operation::Status { common, .. } | Operation::Find { common, .. } => common,
            Operation::Init { change, .. }
            | Operation::AddNode { change, .. }
            | Operation::RemoveNode { change, .. }
            | Operation::ReplaceNode { change, .. }
            | Operation::SetAddress { change, .. }
            | Operation::Rebalance { change, .. }
            | Operation::Repair { change, .. }
            | Operation::StopWrites { change, .. }
            | Operation::ResumeWrites { change, .. }
            | Operation::Drain { change, .. }
            | Operation::Undrain { change, .. } => &change.common,
        }
    }
}

#[cfg(test)]
mod tests;
