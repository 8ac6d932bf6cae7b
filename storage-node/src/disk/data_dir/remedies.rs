//! What errors advise if files are damaged or missing. Tests follow each advice.

use std::io;

use super::DataDirError;
use crate::config::{Formation, NodeConfig};

const REPAIR: &str = "`ursula cluster repair` copies this replica from another node; if the disk is bad, \
                      `ursula cluster replace-node` replaces this node";
const REPLACE: &str = "Put a new node in the place of this one (`ursula cluster replace-node`)";

/// The remedy for a damaged replica.
pub(crate) fn replica_remedy(config: &NodeConfig, formation: Formation) -> String {
    remedy(config, formation, REPAIR)
}

impl DataDirError {
    /// The error for the operator of a node that does not start.
    pub(crate) fn with_remedy(self, config: &NodeConfig, formation: Formation) -> io::Error {
        if self.is_damage() {
            return io::Error::other(format!("{self}. {}", remedy(config, formation, REPLACE)));
        }
        io::Error::other(self)
    }

    fn is_damage(&self) -> bool {
        match self {
            Self::NoIdentity(_) | Self::Identity { .. } | Self::NoLog { .. } | Self::Checkpoint { .. } => true,
            Self::Io { error, .. } => error.kind() == io::ErrorKind::InvalidData,
            Self::Log(error) => error.is_damage(),
            Self::Locked(_)
            | Self::Foreign(_)
            | Self::Format { .. }
            | Self::OtherNode { .. }
            | Self::OtherGroups { .. }
            | Self::OfSeveral { .. }
            | Self::OfOne { .. }
            | Self::Removed { .. }
            | Self::NewerCheckpoint { .. }
            | Self::Peers { .. } => false,
        }
    }
}

fn remedy(config: &NodeConfig, formation: Formation, in_cluster: &str) -> String {
    match formation {
        Formation::Alone => config.restore_advice(),
        Formation::Member => in_cluster.to_owned(),
    }
}
