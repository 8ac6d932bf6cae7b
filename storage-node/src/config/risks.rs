//! Settings of a storage node that could lose or expose data, and so need an explicit choice.

use ursula_common::config::TlsMode;
use ursula_common::host;

use super::NodeConfig;

impl NodeConfig {
    /// Names all risks that no setting accepts.
    pub(super) fn refuse_risks(&self) -> Result<(), String> {
        let mut risks = Vec::new();

        if self.data_dir.is_none() && !self.in_memory {
            risks.push(
                "there is no data_dir, so a restart would lose all streams: set data_dir (--data-dir DIRECTORY), or accept \
                 that with in_memory (--in-memory)"
                    .to_owned(),
            );
        }
        if self.peers.len() == 2 && !self.without_replication {
            risks.push(
                "two peers keep a single replica of each stream, so the loss of either disk would lose data: add a third \
                 node to peers, or accept that with without_replication (--without-replication)"
                    .to_owned(),
            );
        }
        if !host::is_loopback(self.listen.ip()) && self.cluster_tls != TlsMode::Required && !self.without_tls {
            risks.push(format!(
                "listen is {}, and TLS is not required, so every program that reaches it could read, write and delete all \
                 streams: set cluster_tls to required, with the files of `ursula certificate cluster`, or without_tls \
                 (--without-tls) if the network is trusted",
                self.listen
            ));
        }

        if risks.is_empty() { Ok(()) } else { Err(risks.join(". Also, ")) }
    }
}
