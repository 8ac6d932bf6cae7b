//! The kinds of faults, their names, and the clusters that they suit.

use ursula_tests::Cluster;

/// One kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// SIGKILL for the node that leads the most groups.
    KillLeader,
    /// SIGKILL for any node.
    KillNode,
    /// SIGKILL for all nodes at once.
    KillNodes,
    /// SIGKILL for all processes at once.
    KillAll,
    /// SIGKILL for a gateway.
    KillGateway,
    /// SIGSTOP for the node that leads the most groups.
    FreezeLeader,
    /// SIGSTOP for any node.
    FreezeNode,
    /// SIGSTOP for a gateway.
    FreezeGateway,
    /// SIGSTOP for all processes at once.
    FreezeAll,
    /// The leader is cut off in both directions.
    Partition,
    /// Messages to the leader are lost.
    PartitionIn,
    /// Messages from the leader are lost.
    PartitionOut,
    /// No process reaches another one.
    PartitionAll,
    /// A gateway reaches no node.
    CutGateway,
    /// All connections to the leader are reset.
    ResetConnections,
    /// Messages to and from the leader are delayed or arrive in small pieces.
    SlowLinks,
    /// The disk of a node has no space left.
    DiskFull,
    /// The disk of a node accepts writes, and syncs fail.
    DiskFailure,
    /// Writes of a node hang, usually of the leader.
    DiskHang,
    /// Writes of all nodes hang.
    DisksHang,
    /// All nodes except one get an older copy of their data directory, one after the other. Then the last node is
    /// killed.
    OlderCopies,
    /// The wall clock of a process jumps, and returns later or with the next such fault.
    ClockJump,
    /// All processes are stopped in order and started again, one after the other.
    RollingRestart,
    /// The leader is drained and undrained.
    TransferLeader,
    /// All processes are switched to TLS with each other, and back, one after the other.
    SwitchTls,
    /// All processes are upgraded from an earlier release, and downgraded again, one after the other. In the end the feature
    /// level rises, so this works only once.
    Upgrade,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Kind; 26] = [
        Kind::KillLeader,
        Kind::KillNode,
        Kind::KillNodes,
        Kind::KillAll,
        Kind::KillGateway,
        Kind::FreezeLeader,
        Kind::FreezeNode,
        Kind::FreezeGateway,
        Kind::FreezeAll,
        Kind::Partition,
        Kind::PartitionIn,
        Kind::PartitionOut,
        Kind::PartitionAll,
        Kind::CutGateway,
        Kind::ResetConnections,
        Kind::SlowLinks,
        Kind::DiskFull,
        Kind::DiskFailure,
        Kind::DiskHang,
        Kind::DisksHang,
        Kind::OlderCopies,
        Kind::ClockJump,
        Kind::RollingRestart,
        Kind::TransferLeader,
        Kind::SwitchTls,
        Kind::Upgrade,
    ];

    /// Its name in flags and reports.
    pub fn name(self) -> &'static str {
        match self {
            Kind::KillLeader => "kill-leader",
            Kind::KillNode => "kill-node",
            Kind::KillNodes => "kill-nodes",
            Kind::KillAll => "kill-all",
            Kind::KillGateway => "kill-gateway",
            Kind::FreezeLeader => "freeze-leader",
            Kind::FreezeNode => "freeze-node",
            Kind::FreezeGateway => "freeze-gateway",
            Kind::FreezeAll => "freeze-all",
            Kind::Partition => "partition",
            Kind::PartitionIn => "partition-in",
            Kind::PartitionOut => "partition-out",
            Kind::PartitionAll => "partition-all",
            Kind::CutGateway => "cut-gateway",
            Kind::ResetConnections => "reset-connections",
            Kind::SlowLinks => "slow-links",
            Kind::DiskFull => "disk-full",
            Kind::DiskFailure => "disk-failure",
            Kind::DiskHang => "disk-hang",
            Kind::DisksHang => "disks-hang",
            Kind::OlderCopies => "older-copies",
            Kind::ClockJump => "clock-jump",
            Kind::RollingRestart => "rolling-restart",
            Kind::TransferLeader => "transfer-leader",
            Kind::SwitchTls => "switch-tls",
            Kind::Upgrade => "upgrade",
        }
    }

    /// Parses a name.
    ///
    /// # Errors
    /// If the name is unknown.
    pub fn parse(name: &str) -> Result<Kind, String> {
        let names = || Kind::ALL.map(Kind::name).join(", ");
        Kind::ALL.into_iter().find(|kind| kind.name() == name).ok_or_else(|| format!("one of {} is needed", names()))
    }

    /// Whether it needs a test disk.
    pub fn needs_disk(self) -> bool {
        matches!(self, Kind::DiskFull | Kind::DiskFailure | Kind::DiskHang | Kind::DisksHang)
    }

    /// Whether it suits a cluster.
    pub(crate) fn is_possible(self, cluster: &Cluster) -> bool {
        let nodes = cluster.options().nodes;
        match self {
            Kind::DiskFull | Kind::DiskFailure => cluster.disk().is_some(),
            Kind::DiskHang => nodes > 2 && cluster.disk_of(1).is_some(),
            Kind::DisksHang => cluster.disk_of(1).is_some(),
            Kind::OlderCopies => nodes > 2,
            Kind::Upgrade => nodes > 2 && cluster.options().earlier.is_some(),
            Kind::KillGateway | Kind::FreezeGateway | Kind::FreezeAll => true,
            Kind::ClockJump | Kind::RollingRestart => true,
            Kind::KillAll
            | Kind::KillNode
            | Kind::FreezeNode
            | Kind::Partition
            | Kind::PartitionIn
            | Kind::PartitionOut
            | Kind::PartitionAll
            | Kind::CutGateway
            | Kind::ResetConnections
            | Kind::SlowLinks => nodes > 0,
            Kind::KillLeader | Kind::KillNodes | Kind::FreezeLeader | Kind::TransferLeader | Kind::SwitchTls => {
                nodes > 1
            }
        }
    }

    /// Whether a cluster can survive it. Data in memory ends with its process.
    pub(crate) fn is_survived(self, cluster: &Cluster) -> bool {
        let ends_nodes = match self {
            Kind::KillLeader | Kind::KillNode | Kind::KillNodes | Kind::KillAll => true,
            Kind::RollingRestart | Kind::DiskFailure | Kind::OlderCopies | Kind::SwitchTls | Kind::Upgrade => true,
            Kind::KillGateway => cluster.options().nodes == 0,
            Kind::FreezeLeader
            | Kind::FreezeNode
            | Kind::FreezeGateway
            | Kind::FreezeAll
            | Kind::Partition
            | Kind::PartitionIn
            | Kind::PartitionOut
            | Kind::PartitionAll
            | Kind::CutGateway
            | Kind::ResetConnections
            | Kind::SlowLinks
            | Kind::DiskFull
            | Kind::DiskHang
            | Kind::DisksHang
            | Kind::ClockJump
            | Kind::TransferLeader => false,
        };
        cluster.options().durable || !ends_nodes
    }
}
