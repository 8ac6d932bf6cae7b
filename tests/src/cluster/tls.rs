//! TLS between the processes of a cluster.

use std::collections::BTreeMap;

use crate::Authority;
use crate::cluster::{Cluster, Member};

/// The certificates of a cluster.
#[derive(Debug, Default)]
pub(super) struct ClusterTls {
    /// Signs the certificate of all members and commands.
    authority: Authority,
    /// The value of `--cluster-tls` for each member.
    modes: BTreeMap<Member, String>,
}

impl Cluster {
    /// Sets `--cluster-tls` of a member, for its next start.
    pub fn set_tls(&mut self, member: Member, mode: &str) {
        self.tls.get_or_insert_default().modes.insert(member, mode.to_owned());
    }

    /// The flags of a member for TLS.
    pub(super) fn tls_flags(&self, member: Member) -> Vec<String> {
        let flags = |tls: &ClusterTls| Some(tls.authority.cluster_flags(tls.modes.get(&member)?));
        self.tls.as_ref().and_then(flags).unwrap_or_default()
    }

    /// The flags of commands, which call nodes with TLS and without.
    pub(super) fn command_flags(&self) -> Vec<String> {
        self.tls.as_ref().map(|tls| tls.authority.cluster_flags("optional")).unwrap_or_default()
    }
}
