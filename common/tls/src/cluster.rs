//! TLS between the processes of a cluster. Both ends have a certificate for [`CLUSTER_NAME`] that an authority of the cluster
//! has signed.

mod callers;

use std::io;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use ursula_common::config::{ClusterTlsSettings, TlsMode};
use ursula_common::watched::Watched;

use crate::certificate::{Identity, authorities};
use crate::{CertificateFiles, Validity, expiry, provider};
use callers::Callers;

/// The DNS name in the certificates of all processes, whatever addresses they have.
pub const CLUSTER_NAME: &str = "ursula-cluster";
/// The protocol of gRPC.
const HTTP2: &[u8] = b"h2";

/// Both sides of TLS between processes. Cheap to clone; clones share the certificate.
#[derive(Clone)]
pub struct ClusterTls {
    is_required: bool,
    sides: Arc<Watched<Sides>>,
}

/// What new connections use.
struct Sides {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    validity: Validity,
}

impl Sides {
    fn new(identity: &Identity, known: RootCertStore) -> Result<Sides, rustls::Error> {
        let (chain, key) = (identity.chain.clone(), identity.key.clone_key());
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(Arc::new(Callers::signed_by(known.clone())?))
            .with_single_cert(chain.clone(), key.clone_key())?;
        let mut client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(known)
            .with_client_auth_cert(chain, key)?;
        (server.alpn_protocols, client.alpn_protocols) = (vec![HTTP2.to_vec()], vec![HTTP2.to_vec()]);
        // A resumed session would not check the certificates again. Connections live long, so little is lost.
        server.send_tls13_tickets = 0;
        client.resumption = Resumption::disabled();
        Ok(Sides { server: Arc::new(server), client: Arc::new(client), validity: identity.validity })
    }
}

impl ClusterTls {
    /// Reads the certificate of this process; `None` if the settings turn TLS off.
    ///
    /// # Errors
    /// A sentence that names the setting or the file, and the problem.
    pub fn load(settings: &ClusterTlsSettings) -> Result<Option<ClusterTls>, String> {
        settings.check()?;
        let Ok(Some([certificate, key, ca])) = settings.files() else { return Ok(None) };
        let paths = vec![certificate.clone(), key.clone(), ca.clone()];
        let files = CertificateFiles { certificate, key };
        let sides = Watched::load(paths, move |contents| {
            let identity = files.parse(&contents[0], &contents[1])?;
            Sides::new(&identity, authorities(&ca, &contents[2])?).map_err(|error| files.explain(&error))
        })?;
        Ok(Some(ClusterTls { is_required: settings.mode == TlsMode::Required, sides: Arc::new(sides) }))
    }

    /// Whether connections without TLS are refused.
    pub fn is_required(&self) -> bool {
        self.is_required
    }

    /// Uses new files soon after they change. Passes the validity of the current certificate to `used`, and that of each later
    /// one. Warns in the log before it expires. Needs a tokio runtime.
    pub fn keep_fresh(&self, used: impl Fn(Validity) + Send + Sync + 'static) {
        used(self.sides.get().validity);
        let name = "the certificate for other processes";
        self.sides.keep_fresh(name, move |sides| used(sides.validity));
        expiry::log_warnings(&self.sides, name, |sides| sides.validity);
    }

    /// When the current certificate is valid.
    pub fn validity(&self) -> Validity {
        self.sides.get().validity
    }

    /// Performs the handshake on a connection that another process has opened. The caller limits its time.
    ///
    /// # Errors
    /// If one of the ends refuses the certificate of the other; see [`explain`](crate::explain).
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(&self, socket: S) -> io::Result<TlsStream<S>> {
        let config = self.sides.get().server.clone();
        TlsAcceptor::from(config).accept(socket).await.map(TlsStream::from)
    }

    /// Performs the handshake on a connection to another process, and waits until that has sent its first bytes, as servers of
    /// HTTP/2 do: only then has it accepted the certificate of this process. The caller limits the time.
    ///
    /// # Errors
    /// Those of [`ClusterTls::accept`].
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(&self, socket: S) -> io::Result<TlsStream<S>> {
        let config = self.sides.get().client.clone();
        let mut stream = TlsConnector::from(config).connect(cluster_name(), socket).await?;
        match stream.fill_buf().await? {
            [] => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(stream.into()),
        }
    }
}

fn cluster_name() -> ServerName<'static> {
    ServerName::try_from(CLUSTER_NAME).expect("invariant: it is a DNS name")
}
