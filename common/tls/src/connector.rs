//! Opens TLS connections.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use ursula_common::watched::Watched;

use crate::certificate::{authorities, read};
use crate::{CertificateFiles, provider};

/// A connection to a server.
pub type ClientStream<S> = tokio_rustls::client::TlsStream<S>;

/// The client's side of TLS. Cheap to clone; clones share the certificate.
#[derive(Clone)]
pub struct Connector(Arc<Watched<Arc<ClientConfig>>>);

impl Connector {
    /// Reads the authorities that sign the certificates of servers, and the client certificate for servers that require one.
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
            let config = builder()?.with_root_certificates(authorities(&server_authorities, &contents[0])?);
            let mut config = match &own {
                None => config.with_no_client_auth(),
                Some(files) => {
                    let identity = files.parse(&contents[1], &contents[2])?;
                    config.with_client_auth_cert(identity.chain, identity.key).map_err(|error| files.explain(&error))?
                }
            };
            config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
            Ok(Arc::new(config))
        })?;
        Ok(Connector(Arc::new(config)))
    }

    /// Trusts the authorities that this machine trusts.
    ///
    /// # Errors
    /// If the machine has none.
    pub fn of_machine(protocols: &'static [&'static [u8]]) -> Result<Connector, String> {
        let mut config = client_config(authorities_of_machine(None)?, None)?;
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        let config = Arc::new(config);
        Ok(Connector(Arc::new(Watched::load(Vec::new(), move |_| Ok(config.clone()))?)))
    }

    /// Uses new files soon after they change. Needs a tokio runtime.
    pub fn keep_fresh(&self) {
        self.0.keep_fresh("the certificate for connections to other processes", |_| {});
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
        let config = Arc::clone(&*self.0.get());
        TlsConnector::from(config).connect(name, socket).await
    }
}

/// Settings for an HTTP client that performs the handshakes itself. It presents its own certificate to servers that require one.
///
/// # Errors
/// A sentence that names the file and the problem.
pub fn client_config(trusted: RootCertStore, own: Option<&CertificateFiles>) -> Result<ClientConfig, String> {
    let config = builder()?.with_root_certificates(trusted);
    let Some(files) = own else { return Ok(config.with_no_client_auth()) };
    let identity = files.parse(&read(&files.certificate)?, &read(&files.key)?)?;
    config.with_client_auth_cert(identity.chain, identity.key).map_err(|error| files.explain(&error))
}

/// The authorities that this machine trusts, and those in the file `more`.
///
/// # Errors
/// If the file cannot be used, or if there are no authorities at all.
pub fn authorities_of_machine(more: Option<&Path>) -> Result<RootCertStore, String> {
    let mut trusted = match more {
        Some(path) => authorities(path, &read(path)?)?,
        None => RootCertStore::empty(),
    };
    trusted.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    match trusted.is_empty() {
        true => Err("this machine has no certificates of authorities: install the package ca-certificates".to_owned()),
        false => Ok(trusted),
    }
}

fn builder() -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, String> {
    ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())
}
