//! Certificates of the client and of authorities, and why a handshake failed.

use std::error::Error as StdError;
use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::{AlertDescription, CertificateError, ClientConfig, InvalidMessage, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::{Error, TlsProblem};

impl TlsProblem {
    fn of(error: &rustls::Error) -> TlsProblem {
        match error {
            rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer) => TlsProblem::UnknownAuthority,
            rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            ) => TlsProblem::WrongName,
            rustls::Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
                TlsProblem::Expired
            }
            rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => TlsProblem::WithoutTls,
            rustls::Error::AlertReceived(AlertDescription::CertificateRequired) => TlsProblem::CertificateRequired,
            rustls::Error::AlertReceived(_) => TlsProblem::Refused,
            _ => TlsProblem::Other,
        }
    }
}

/// What the client trusts, and its own certificate.
#[derive(Debug, Default)]
pub(crate) struct TlsFiles {
    authorities: Vec<CertificateDer<'static>>,
    own: Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>,
}

impl TlsFiles {
    pub(crate) fn trust(&mut self, path: &Path) -> Result<(), Error> {
        self.authorities.extend(certificates(path)?);
        Ok(())
    }

    pub(crate) fn identify(&mut self, certificate: &Path, key: &Path) -> Result<(), Error> {
        let chain = certificates(certificate)?;
        self.own = Some((chain, PrivateKeyDer::from_pem_file(key).map_err(|error| unusable(key, &error))?));
        Ok(())
    }

    /// The settings for URLs that begin with `https:`, or with `http:`.
    pub(crate) fn config(self, is_https: bool) -> Result<ClientConfig, Error> {
        let wrong = |error: rustls::Error| Error::invalid(format!("a certificate cannot be used: {error}"));
        let mut trusted = RootCertStore::empty();
        for authority in self.authorities {
            trusted.add(authority).map_err(wrong)?;
        }
        // Reading the authorities of the machine takes time, and some machines have none.
        if is_https {
            trusted.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        if is_https && trusted.is_empty() {
            return Err(Error::invalid("this machine has no certificates of authorities: install ca-certificates"));
        }

        // The program may have enabled other providers, too.
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(wrong)?
            .with_root_certificates(trusted);
        match self.own {
            Some((chain, key)) => config.with_client_auth_cert(chain, key).map_err(wrong),
            None => Ok(config.with_no_client_auth()),
        }
    }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let found = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let found = found.map_err(|error| unusable(path, &error))?;
    match found.is_empty() {
        true => Err(Error::invalid(format!("{} has no certificate in PEM format", path.display()))),
        false => Ok(found),
    }
}

fn unusable(path: &Path, error: &rustls_pki_types::pem::Error) -> Error {
    Error::invalid(format!("cannot read {}: {error}", path.display()))
}

/// The reason why the client or the gateway refused the connection; `None` if the request failed for another reason.
pub(crate) fn problem(failure: &hyper_util::client::legacy::Error) -> Option<(TlsProblem, &rustls::Error)> {
    // The gateway refuses a certificate of the client after the handshake.
    let is_refusal = |error: &&rustls::Error| failure.is_connect() || matches!(error, rustls::Error::AlertReceived(_));
    tls_error(failure).filter(is_refusal).map(|error| (TlsProblem::of(error), error))
}

/// The error of the TLS library within an error of the HTTP client.
fn tls_error<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a rustls::Error> {
    if let Some(found) = error.downcast_ref() {
        return Some(found);
    }
    // `source` skips the error that an `io::Error` contains.
    let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
    inner.map(|inner| inner as &(dyn StdError + 'static)).or_else(|| error.source()).and_then(tls_error)
}
