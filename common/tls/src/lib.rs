//! TLS for listeners and connections, with certificates from PEM files that may be replaced while the process runs.
//!
//! Knows neither HTTP nor gRPC. All cryptography comes from one provider.

mod acceptor;
mod certificate;
mod cluster;
mod connector;
mod expiry;
mod explain;
mod failure;
mod stream;
mod trust;

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

pub use acceptor::Acceptor;
pub use certificate::{CertificateFiles, Validity};
pub use cluster::{CLUSTER_NAME, ClusterTls};
pub use connector::{ClientStream, Connector, client_config};
pub use explain::{WITHOUT_TLS, explain, is_final, is_untrusted, is_without_tls};
pub use failure::HandshakeFailure;
pub use stream::ServerStream;
pub use trust::TrustStore;

/// The cryptography of all connections.
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

#[cfg(test)]
mod tests;
