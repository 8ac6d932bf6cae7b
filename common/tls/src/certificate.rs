//! Reads and checks certificates and keys.

use std::path::{Path, PathBuf};

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use ursula_common::clock::SystemClock;
use ursula_common::{Clock, Millis, encoding};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

/// The files of a certificate, in PEM format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate, followed by those of intermediate authorities.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// When a certificate is valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// The first moment.
    pub from: Millis,
    /// The last moment.
    pub until: Millis,
}

/// A certificate with its chain and its key.
pub(crate) struct Identity {
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: PrivateKeyDer<'static>,
    pub(crate) validity: Validity,
}

impl CertificateFiles {
    /// Both files, in the order of [`Identity::parse`].
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        vec![self.certificate.clone(), self.key.clone()]
    }

    /// Parses the contents of both files. Whether the key belongs to the certificate is checked when it is used.
    pub(crate) fn parse(&self, certificate: &[u8], key: &[u8]) -> Result<Identity, String> {
        let chain = certificates(&self.certificate, certificate)?;
        let validity = validity(&self.certificate, &chain[0], SystemClock.system_time())?;
        let text = text(&self.key, key)?;
        if text.contains("ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
            return Err(format!("{} has a key with a password: remove that with `openssl pkey`", self.key.display()));
        }
        let key = PrivateKeyDer::from_pem_slice(text.as_bytes())
            .map_err(|_| format!("{} has no private key in PEM format", self.key.display()))?;
        Ok(Identity { chain, key, validity })
    }

    /// Explains an error of the TLS library about the certificate or its key.
    pub(crate) fn explain(&self, error: &rustls::Error) -> String {
        let (certificate, key) = (self.certificate.display(), self.key.display());
        match error {
            rustls::Error::InconsistentKeys(_) => {
                format!("the key in {key} does not belong to the certificate in {certificate}")
            }
            error => format!("the certificate in {certificate} or its key in {key} cannot be used: {error}"),
        }
    }
}

/// The certificates of authorities.
pub(crate) fn authorities(path: &Path, contents: &[u8]) -> Result<RootCertStore, String> {
    let mut store = RootCertStore::empty();
    for certificate in certificates(path, contents)? {
        store
            .add(certificate)
            .map_err(|error| format!("{} has a certificate that is not valid: {error}", path.display()))?;
    }
    Ok(store)
}

/// All certificates in a file; at least one.
pub(crate) fn certificates(path: &Path, contents: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    // Comments between the certificates may have any encoding.
    let text = encoding::decode_lossy(contents);
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let found = found.map_err(|error| format!("{} is not valid PEM: {error}", path.display()))?;
    if found.is_empty() { Err(format!("{} has no certificate in PEM format", path.display())) } else { Ok(found) }
}

/// Reads a file.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

fn text(path: &Path, contents: &[u8]) -> Result<String, String> {
    encoding::decode(contents).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

/// Refuses a certificate that is not valid now: every client would refuse it, too.
fn validity(path: &Path, certificate: &CertificateDer<'_>, now: Millis) -> Result<Validity, String> {
    let (_, parsed) = X509Certificate::from_der(certificate)
        .map_err(|error| format!("the certificate in {} is not valid: {error}", path.display()))?;
    let (from, until) = (parsed.validity().not_before, parsed.validity().not_after);
    let millis = |seconds: i64| Millis(u64::try_from(seconds).unwrap_or(0).saturating_mul(1000));
    let validity = Validity { from: millis(from.timestamp()), until: millis(until.timestamp()) };
    let hint = "replace it, or correct the clock of this machine";
    if now > validity.until {
        return Err(format!("the certificate in {} has expired on {until}: {hint}", path.display()));
    }
    if now < validity.from {
        return Err(format!("the certificate in {} is not valid before {from}: {hint}", path.display()));
    }
    Ok(validity)
}
