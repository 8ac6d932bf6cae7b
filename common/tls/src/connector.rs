//! Opens TLS connections.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustls::client::WantsClientCert;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ConfigBuilder};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::spawn_blocking;
use tokio_rustls::TlsConnector;
use ursula_common::watched::Watched;

use crate::certificate::read;
use crate::trust::{TrustStore, machine_certificates};
use crate::{CertificateFiles, provider};

/// A connection to a server.
pub type ClientStream<S> = tokio_rustls::client::TlsStream<S>;

/// The client's side of TLS. Uses new files soon after they change. Cheap to clone; clones share the certificates.
#[derive(Clone)]
pub struct Connector {
    config: Arc<Watched<ClientConfig>>,
    /// Set by the first connection. Many processes never need TLS, and so never look at the files again.
    is_watching: Arc<AtomicBool>,
}

impl Connector {
    /// Reads the [trusted certificates](TrustStore) of servers, and the client certificate for servers that require one.
    /// `protocols` are offered to servers in this order (ALPN).
    ///
    /// # Errors
    /// A sentence that names the file and the problem.
    pub fn load(
        server_authorities: PathBuf,
        own: Option<CertificateFiles>,
        protocols: &'static [&'static [u8]],
    ) -> Result<Connector, String> {
        let mut paths = vec![server_authorities.clone()];
        paths.extend(own.iter().flat_map(CertificateFiles::paths));
        let config = Watched::load(paths, move |contents| {
            let config = builder(TrustStore::parse(&server_authorities, &contents[0])?)?;
            let mut config = match &own {
                None => config.with_no_client_auth(),
                Some(files) => {
                    let identity = files.parse(&contents[1], &contents[2])?;
                    config.with_client_auth_cert(identity.chain, identity.key).map_err(|error| files.explain(&error))?
                }
            };
            config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
            Ok(config)
        })?;
        Ok(Connector { config: Arc::new(config), is_watching: Arc::default() })
    }

    /// Trusts the certificates that this machine trusts.
    ///
    /// # Errors
    /// If the machine has none.
    pub fn of_machine(protocols: &'static [&'static [u8]]) -> Result<Connector, String> {
        let parse = move |found: &[Vec<u8>]| {
            let mut config = client_config(TrustStore::empty().with_machine(found)?, None)?;
            config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
            Ok(config)
        };
        let config = Watched::load_with(|| Ok(machine_certificates()), parse)?;
        Ok(Connector { config: Arc::new(config), is_watching: Arc::default() })
    }

    /// Performs the handshake on a new connection to the server with this name or address. The caller limits its time.
    ///
    /// # Errors
    /// If the certificate of the server is not valid for this name, or if the server refuses the client certificate.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        name: &str,
        socket: S,
    ) -> io::Result<ClientStream<S>> {
        let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
        if !self.is_watching.swap(true, Ordering::Relaxed) {
            self.start_watching().await;
        }
        TlsConnector::from(self.config.get()).connect(name, socket).await
    }

    async fn start_watching(&self) {
        self.config.keep_fresh("the list of trusted certificates", |_| {});

        // The files may have changed since the start. If they cannot be used, the earlier ones stay.
        let config = self.config.clone();
        drop(spawn_blocking(move || config.refresh()).await);
    }
}

/// Settings for an HTTP client that performs the handshakes itself. It presents its own certificate to servers that require one.
///
/// # Errors
/// A sentence that names the file and the problem.
pub fn client_config(trusted: TrustStore, own: Option<&CertificateFiles>) -> Result<ClientConfig, String> {
    let config = builder(trusted)?;
    let Some(files) = own else { return Ok(config.with_no_client_auth()) };
    let identity = files.parse(&read(&files.certificate)?, &read(&files.key)?)?;
    config.with_client_auth_cert(identity.chain, identity.key).map_err(|error| files.explain(&error))
}

fn builder(trusted: TrustStore) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, String> {
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?;
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(trusted)))
}
