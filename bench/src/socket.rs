//! A connection to the server, with or without TLS.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::Error;

/// An open connection.
pub(crate) enum Socket {
    Plain(TcpStream),
    Encrypted(Box<TlsStream<TcpStream>>),
}

impl Socket {
    /// Connects to `host:port`, with TLS if there are settings for it.
    pub(crate) async fn connect(authority: &str, tls: Option<&Arc<ClientConfig>>) -> io::Result<Socket> {
        let socket = TcpStream::connect(authority).await?;
        socket.set_nodelay(true)?;
        let Some(tls) = tls else { return Ok(Socket::Plain(socket)) };
        let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host).trim_matches(['[', ']']);
        let host = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let stream = TlsConnector::from(tls.clone()).connect(host, socket).await?;
        Ok(Socket::Encrypted(Box::new(stream)))
    }

    /// Sends all bytes.
    pub(crate) async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Socket::Plain(socket) => socket.write_all(bytes).await,
            Socket::Encrypted(socket) => {
                socket.write_all(bytes).await?;
                socket.flush().await
            }
        }
    }

    /// Receives some bytes; returns 0 at the end of the connection.
    pub(crate) async fn receive(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Socket::Plain(socket) => socket.read(buffer).await,
            Socket::Encrypted(socket) => socket.read(buffer).await,
        }
    }
}

/// Trusts the authorities of this machine, and those in a PEM file.
pub(crate) fn trust(file: Option<&Path>) -> Result<Arc<ClientConfig>, Error> {
    let mut trusted = RootCertStore::empty();
    trusted.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if let Some(file) = file {
        let failed =
            |error: &dyn std::fmt::Display| Error::Authorities(format!("cannot read {}: {error}", file.display()));
        let (pem, before) = (std::fs::read(file).map_err(|error| failed(&error))?, trusted.len());
        for certificate in CertificateDer::pem_slice_iter(pem.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&pem)) {
            trusted.add(certificate.map_err(|error| failed(&error))?).map_err(|error| failed(&error))?;
        }
        if trusted.len() == before {
            return Err(failed(&"it has no certificate in PEM format, saved as UTF-8"));
        }
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| Error::Authorities(error.to_string()))?;
    Ok(Arc::new(builder.with_root_certificates(trusted).with_no_client_auth()))
}
