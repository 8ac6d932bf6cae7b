//! Accepts TLS connections.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::Ticketer;
use rustls::server::WebPkiClientVerifier;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio_rustls::TlsAcceptor;
use ursula_common::watched::Watched;

use crate::certificate::authorities;
use crate::{CertificateFiles, ServerStream, Validity, expiry, provider};

/// The server's side of TLS. Cheap to clone; clones share the certificate.
#[derive(Clone)]
pub struct Acceptor(Arc<Watched<Served>>);

/// What new connections use.
struct Served {
    config: Arc<ServerConfig>,
    validity: Validity,
}

impl Acceptor {
    /// Reads a certificate. With `client_authorities`, clients need a certificate signed by one of them. `protocols` are
    /// offered to clients in this order (ALPN).
    ///
    /// # Errors
    /// A sentence that names the file and the problem.
    pub fn load(
        files: CertificateFiles,
        client_authorities: Option<PathBuf>,
        protocols: &'static [&'static [u8]],
    ) -> Result<Acceptor, String> {
        let mut paths = files.paths();
        paths.extend(client_authorities.clone());
        let served = Watched::load(paths, move |contents| {
            let identity = files.parse(&contents[0], &contents[1])?;
            let config = ServerConfig::builder_with_provider(provider())
                .with_safe_default_protocol_versions()
                .map_err(|error| error.to_string())?;
            let config = match &client_authorities {
                None => config.with_no_client_auth(),
                Some(path) => {
                    let known = Arc::new(authorities(path, &contents[2])?);
                    let verifier = WebPkiClientVerifier::builder_with_provider(known, provider()).build();
                    config.with_client_cert_verifier(verifier.map_err(|error| error.to_string())?)
                }
            };
            let mut config =
                config.with_single_cert(identity.chain, identity.key).map_err(|error| files.explain(&error))?;
            // Clients that connect again save a signature. The server stores nothing for that, and a new certificate ends it.
            config.ticketer = Ticketer::new().map_err(|error| error.to_string())?;
            config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
            Ok(Served { config: Arc::new(config), validity: identity.validity })
        })?;
        Ok(Acceptor(Arc::new(served)))
    }

    /// Uses new files soon after they change, and passes the validity of each new certificate to `replaced`. Warns in the log
    /// before it expires. Needs a tokio runtime.
    pub fn keep_fresh(&self, replaced: impl Fn(Validity) + Send + Sync + 'static) {
        self.0.keep_fresh("the certificate", move |served| replaced(served.validity));
        expiry::log_warnings(&self.0, "the certificate", |served| served.validity);
    }

    /// Reads the files again. Returns whether they have changed.
    ///
    /// # Errors
    /// Those of [`Acceptor::load`]; the earlier certificate stays.
    pub fn refresh(&self) -> Result<bool, String> {
        self.0.refresh()
    }

    /// When the current certificate is valid.
    pub fn validity(&self) -> Validity {
        self.0.get().validity
    }

    /// Performs the handshake on a new connection. The caller limits its time.
    ///
    /// # Errors
    /// If the client refuses the certificate, has none where it needs one, or does not speak TLS; see
    /// [`HandshakeFailure`](crate::HandshakeFailure).
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(&self, socket: S) -> io::Result<ServerStream<S>> {
        let config = self.0.get().config.clone();
        match TlsAcceptor::from(config).accept(socket).into_fallible().await {
            Ok(stream) => Ok(ServerStream(stream)),
            Err((error, mut socket)) => {
                // The client has the reason as an alert. It may get lost if the socket is closed while the client still sends.
                let _ = socket.shutdown().await;
                Err(error)
            }
        }
    }
}
