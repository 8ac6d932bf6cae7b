//! TLS clients.

use std::io;
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, ConfigBuilder, RootCertStore, client::WantsClientCert};

/// A TLS client that trusts one authority. Cheap to clone.
#[derive(Debug, Clone)]
pub struct TlsClient(Arc<ClientConfig>);

impl TlsClient {
    /// Trusts the authority in a PEM file.
    ///
    /// # Panics
    /// If the file has no certificate.
    pub fn trusting(ca: &Path) -> TlsClient {
        TlsClient(Arc::new(builder(ca).with_no_client_auth()))
    }

    /// The same with a certificate of the client.
    ///
    /// # Panics
    /// If a file has no certificate or no key.
    pub fn with_certificate(ca: &Path, certificate: &Path, key: &Path) -> TlsClient {
        let key = PrivateKeyDer::from_pem_file(key).expect("a key");
        let config = builder(ca).with_client_auth_cert(certificates(certificate), key);
        TlsClient(Arc::new(config.expect("a certificate with its key")))
    }

    /// Performs the handshake with the server at `host`.
    pub(crate) fn handshake(&self, host: &str, socket: &mut TcpStream) -> io::Result<ClientConnection> {
        let host = ServerName::try_from(host.to_owned()).expect("a name or an address");
        let mut session = ClientConnection::new(self.0.clone(), host).map_err(io::Error::other)?;
        while session.is_handshaking() {
            session.complete_io(socket)?;
        }
        Ok(session)
    }
}

fn builder(ca: &Path) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    let mut trusted = RootCertStore::empty();
    for certificate in certificates(ca) {
        trusted.add(certificate).expect("the certificate of an authority");
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    builder.expect("versions that the provider has").with_root_certificates(trusted)
}

fn certificates(path: &Path) -> Vec<CertificateDer<'static>> {
    let found = CertificateDer::pem_file_iter(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    found.collect::<Result<_, _>>().expect("certificates")
}
