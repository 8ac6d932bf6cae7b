//! The flags for storage nodes that use TLS, of all commands that call storage nodes.

use std::path::PathBuf;

use clap::Args;
use ursula_common::config::{ClusterTlsSettings, TlsMode};
use ursula_proto::Dialer;
use ursula_tls::ClusterTls;

use crate::failure::Failure;

/// The certificate files for connections to storage nodes.
#[derive(Debug, Clone, Default, Args)]
pub struct NodesTls {
    /// Certificate of this command for storage nodes with the setting `cluster_tls`; also needs its key and the authority.
    #[arg(long, value_name = "FILE", env = "URSULA_CLUSTER_CERTIFICATE")]
    cluster_certificate: Option<PathBuf>,
    /// Private key of the certificate.
    #[arg(long, value_name = "FILE", env = "URSULA_CLUSTER_KEY")]
    cluster_key: Option<PathBuf>,
    /// Certificate of the authority of the cluster.
    #[arg(long, value_name = "FILE", env = "URSULA_CLUSTER_CA")]
    cluster_ca: Option<PathBuf>,
    /// Whether to call storage nodes with TLS; `optional` also calls nodes without it. Required if there is a certificate.
    #[arg(long, value_name = "MODE", env = "URSULA_CLUSTER_TLS")]
    cluster_tls: Option<TlsMode>,
}

impl NodesTls {
    /// Opens channels to storage nodes as the flags say.
    ///
    /// # Errors
    /// If a flag is missing, or a file cannot be used.
    pub fn dialer(&self) -> Result<Dialer, Failure> {
        let NodesTls { cluster_certificate: certificate, cluster_key: key, cluster_ca: ca, cluster_tls: mode } =
            self.clone();
        let is_used = certificate.is_some() || key.is_some() || ca.is_some();
        let mode = mode.unwrap_or(if is_used { TlsMode::Required } else { TlsMode::Off });
        let settings = ClusterTlsSettings { mode, certificate, key, ca };
        if let Err(missing) = settings.files() {
            let flag = missing.replace('_', "-");
            return Err(Failure::refused(format!("TLS with storage nodes also needs --{flag}")));
        }
        ClusterTls::load(&settings).map(Dialer::new).map_err(Failure::refused)
    }
}
