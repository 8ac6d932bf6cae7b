//! The flags for certificates of the client and of authorities.

use std::path::PathBuf;

use clap::Args;
use rustls::ClientConfig;
use ursula_tls::{CertificateFiles, TrustStore};

use crate::advice::Advice;
use crate::failure::Failure;

/// The flags for `https://`.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct TlsFlags {
    /// Trust the authorities in this PEM file, in addition to those of this machine.
    #[arg(long, global = true, help_heading = "Server", env = "URSULA_CA", value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Certificate of this client in PEM format, for gateways that require one.
    #[arg(long, global = true, help_heading = "Server", env = "URSULA_CLIENT_CERTIFICATE", value_name = "FILE")]
    client_certificate: Option<PathBuf>,
    /// Private key of the certificate of this client.
    #[arg(long, global = true, help_heading = "Server", env = "URSULA_CLIENT_KEY", value_name = "FILE")]
    client_key: Option<PathBuf>,
}

impl TlsFlags {
    /// Adds the flags that are given to an advised command.
    pub(super) fn add_to(&self, mut advice: Advice) -> Advice {
        let files = [
            ("--ca", &self.ca),
            ("--client-certificate", &self.client_certificate),
            ("--client-key", &self.client_key),
        ];
        for (flag, file) in files {
            if let Some(file) = file {
                advice = advice.flag(flag, file.display());
            }
        }
        advice
    }

    /// The settings of a client for URLs that begin with `https:`, or with `http:`.
    ///
    /// # Errors
    /// If a file cannot be used.
    pub(super) fn config(&self, is_https: bool) -> Result<ClientConfig, Failure> {
        let own = match (&self.client_certificate, &self.client_key) {
            (Some(certificate), Some(key)) => {
                Some(CertificateFiles { certificate: certificate.clone(), key: key.clone() })
            }
            (None, None) => None,
            _ => return Err(Failure::refused("--client-certificate and --client-key are needed together")),
        };
        let authorities = match is_https {
            true => TrustStore::of_machine(self.ca.as_deref()),
            // Reading them takes time, and some machines have none.
            false => Ok(TrustStore::empty()),
        };
        authorities.and_then(|known| ursula_tls::client_config(known, own.as_ref())).map_err(Failure::refused)
    }
}
