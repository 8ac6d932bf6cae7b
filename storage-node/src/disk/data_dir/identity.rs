//! Identity of a data directory: its node and cluster. Only joining and leaving a cluster change it.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use ursula_common::{GroupId, NodeId};

use super::{DataDir, DataDirError, files};
use crate::config::{Formation, NodeConfig};

/// Persisted: version of the directory layout.
pub(super) const FORMAT: u32 = 1;
pub(super) const FILE: &str = ursula_common::data_dir::IDENTITY_FILE;
/// Prefix of the last line, the checksum: eight hexadecimal digits of the CRC32C of all lines before it.
const CHECKSUM: &str = "checksum = ";

/// Content of `identity.toml`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Identity {
    pub(super) format: u32,
    /// Node id in the cluster.
    pub(crate) node_id: u64,
    /// Random number of the directory. A new directory is a new node, even with the same node id.
    #[serde(with = "hex")]
    pub(crate) incarnation: u64,
    /// Number of groups with streams in the whole cluster.
    pub(crate) groups: u32,
    pub(super) standing: Standing,
    /// Whether the node is a single-node cluster within one process.
    pub(super) alone: bool,
    /// The cluster, once the node belongs to one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cluster: Option<String>,
    /// Tombstones of replicas that were removed here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    forgotten: Vec<Tombstone>,
}

/// Durable note that a replica was removed. It contains the end of the leader's log at the removal. A new replica of
/// the group neither votes nor stands for election until its log is that long. Otherwise a replica that missed the
/// removal could win with its vote and lose acknowledged entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Tombstone {
    pub(crate) group: u32,
    /// Term of the leader that confirmed the removal.
    pub(crate) term: u64,
    /// Last entry in the log of that leader.
    pub(crate) last: u64,
}

/// Membership of the node in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Standing {
    /// Not in a cluster.
    Unclaimed,
    /// In a cluster whose meta group the node may not have applied yet.
    Claimed,
    /// The node has applied the meta group, so its log contains entries of that group.
    Member,
    /// Removed from the cluster for ever.
    Removed,
}

impl DataDir {
    /// A copy of the identity.
    pub(crate) fn identity(&self) -> Identity {
        self.0.identity.lock().clone()
    }

    /// Makes the node a permanent member of a cluster.
    ///
    /// # Errors
    /// If the node belongs to another cluster, or the directory cannot be written.
    pub(crate) fn join(&self, cluster: &str, alone: bool) -> io::Result<()> {
        self.change_identity(|identity| match &identity.cluster {
            Some(known) if known == cluster => Ok(()),
            Some(known) => Err(io::Error::other(format!("this node belongs to the cluster {known}"))),
            None => {
                (identity.cluster, identity.alone) = (Some(cluster.to_owned()), alone);
                identity.standing = Standing::Claimed;
                Ok(())
            }
        })
    }

    /// Gives another id to a node that belongs to no cluster.
    ///
    /// # Errors
    /// If the node belongs to a cluster, or the directory cannot be written.
    pub(crate) fn renumber(&self, node: NodeId) -> io::Result<()> {
        self.change_identity(|identity| match &identity.cluster {
            Some(known) => Err(io::Error::other(format!("this node belongs to the cluster {known}"))),
            None => {
                identity.node_id = node.0;
                Ok(())
            }
        })
    }

    /// Records the membership; it never goes back.
    ///
    /// # Errors
    /// If the directory cannot be written.
    pub(crate) fn stand(&self, standing: Standing) -> io::Result<()> {
        self.change_identity(|identity| {
            identity.standing = identity.standing.max(standing);
            Ok(())
        })
    }

    /// Records the tombstone of a replica before the replica is deleted.
    ///
    /// # Errors
    /// If the directory cannot be written.
    pub(crate) fn write_tombstone(&self, forgotten: Tombstone) -> io::Result<()> {
        self.change_identity(|identity| {
            identity.forgotten.retain(|other| other.group != forgotten.group);
            identity.forgotten.push(forgotten);
            Ok(())
        })?;
        self.doubt_no_more(GroupId(forgotten.group));
        Ok(())
    }

    /// The tombstone of a group's earlier replica, if there is one.
    pub(crate) fn forgotten(&self, group: GroupId) -> Option<Tombstone> {
        self.identity().forgotten.into_iter().find(|forgotten| forgotten.group == group.0)
    }

    fn change_identity(&self, change: impl FnOnce(&mut Identity) -> io::Result<()>) -> io::Result<()> {
        let mut identity = self.0.identity.lock();
        let mut changed = identity.clone();
        change(&mut changed)?;
        if changed != *identity {
            files::write(&*self.0.io, &self.0.path, FILE, changed.to_toml().as_bytes())?;
            *identity = changed;
        }
        Ok(())
    }
}

impl Identity {
    /// Whether a replica of the group was removed here on purpose.
    pub(super) fn has_tombstone(&self, group: GroupId) -> bool {
        self.forgotten.iter().any(|forgotten| forgotten.group == group.0)
    }

    /// Whether the node has applied the meta group.
    pub(crate) fn is_member(&self) -> bool {
        self.standing == Standing::Member
    }

    pub(super) fn new(config: &NodeConfig, formation: Formation, incarnation: u64) -> Identity {
        Identity {
            format: FORMAT,
            node_id: config.node_id,
            incarnation,
            groups: config.new_groups(formation),
            standing: Standing::Unclaimed,
            alone: false,
            cluster: None,
            forgotten: Vec::new(),
        }
    }

    pub(super) fn parse(bytes: &[u8], path: &Path) -> Result<Identity, DataDirError> {
        #[derive(Deserialize)]
        struct Version {
            format: u32,
        }
        let name = || path.display().to_string();
        let unclear = |reason: String| DataDirError::Identity { path: name(), reason };
        let text = std::str::from_utf8(bytes).map_err(|error| unclear(error.to_string()))?;
        let Version { format } = toml::from_str(text).map_err(|error| unclear(error.message().to_owned()))?;
        // A later version may use another checksum, so the version is checked first.
        if format != FORMAT {
            return Err(DataDirError::Format { path: name(), found: format });
        }
        let lines = text.rfind(CHECKSUM).map_or(text, |at| &text[..at]);
        if text.strip_prefix(lines) != Some(&checksum(lines)) {
            return Err(unclear("its checksum is wrong".to_owned()));
        }
        toml::from_str(lines).map_err(|error| unclear(error.message().to_owned()))
    }

    pub(super) fn check(&self, config: &NodeConfig, formation: Formation, path: &Path) -> Result<(), DataDirError> {
        let path = path.display().to_string();
        if config.peers.is_empty() && self.node_id != config.node_id {
            return Err(DataDirError::OtherNode { path, stored: self.node_id, configured: config.node_id });
        }
        if let Some(configured) = config.groups.filter(|groups| *groups != self.groups) {
            return Err(DataDirError::OtherGroups { path, stored: self.groups, configured });
        }
        let cluster = self.cluster.clone().unwrap_or_default();
        match (self.standing, formation) {
            (Standing::Removed, _) => Err(DataDirError::Removed { path, cluster }),
            (Standing::Unclaimed, _) => Ok(()),
            (_, Formation::Alone) if !self.alone => Err(DataDirError::OfSeveral { path, cluster }),
            (_, Formation::Member) if self.alone => Err(DataDirError::OfOne { path }),
            (Standing::Claimed | Standing::Member, Formation::Alone | Formation::Member) => Ok(()),
        }
    }

    pub(super) fn to_toml(&self) -> String {
        let lines = toml::to_string(self).expect("invariant: an identity is plain values");
        let checksum = checksum(&lines);
        lines + &checksum
    }
}

pub(super) fn checksum(lines: &str) -> String {
    format!("{CHECKSUM}\"{:08x}\"\n", crc32c::crc32c(lines.as_bytes()))
}

/// TOML integers cannot hold 64-bit numbers.
pub(super) mod hex {
    use serde::{Deserialize, Deserializer, Serializer};

    pub(in crate::disk::data_dir) fn serialize<S: Serializer>(number: &u64, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&format!("{number:016x}"))
    }

    pub(in crate::disk::data_dir) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<u64, D::Error> {
        u64::from_str_radix(&String::deserialize(from)?, 16).map_err(serde::de::Error::custom)
    }
}
