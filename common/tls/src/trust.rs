//! Decides whether the certificate of a server is trusted.

use std::path::Path;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use crate::certificate::{authorities, certificates, read};
use crate::provider;

/// The certificates that a client trusts. A server needs one that they have signed, or exactly one of them.
///
/// `openssl req -x509` marks a self-signed certificate as an authority. rustls alone refuses that for a server, although the user
/// has named it.
#[derive(Debug)]
pub struct TrustStore {
    authorities: RootCertStore,
    certificates: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl TrustStore {
    /// Trusts no server.
    pub fn empty() -> TrustStore {
        let algorithms = provider().signature_verification_algorithms;
        TrustStore { authorities: RootCertStore::empty(), certificates: Vec::new(), algorithms }
    }

    /// The certificates that this machine trusts, and those in the file `more`.
    ///
    /// # Errors
    /// If the file cannot be used, or if there are no certificates at all.
    pub fn of_machine(more: Option<&Path>) -> Result<TrustStore, String> {
        let named = match more {
            Some(path) => TrustStore::parse(path, &read(path)?)?,
            None => TrustStore::empty(),
        };
        named.with_machine(&machine_certificates())
    }

    /// The certificates in the contents of a PEM file.
    pub(crate) fn parse(path: &Path, contents: &[u8]) -> Result<TrustStore, String> {
        let authorities = authorities(path, contents)?;
        let certificates = certificates(path, contents)?;
        Ok(TrustStore { authorities, certificates, ..TrustStore::empty() })
    }

    /// Adds the result of [`machine_certificates`]. Invalid ones are skipped.
    pub(crate) fn with_machine(mut self, found: &[Vec<u8>]) -> Result<TrustStore, String> {
        let found = found.iter().cloned().map(CertificateDer::from);
        self.authorities.add_parsable_certificates(found.clone());
        self.certificates.extend(found);

        if self.authorities.is_empty() {
            return Err(
                "this machine has no certificates of authorities: install the package ca-certificates".to_owned()
            );
        }
        Ok(self)
    }
}

impl ServerCertVerifier for TrustStore {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        if self.certificates.contains(certificate) {
            check_time_and_purpose(certificate, now)?;
        } else {
            let algorithms = self.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.authorities, intermediates, now, algorithms)?;
        }

        verify_server_name(&parsed, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Reads the certificates of `SSL_CERT_FILE` and `SSL_CERT_DIR`, or else those of the system, in DER format.
pub(crate) fn machine_certificates() -> Vec<Vec<u8>> {
    rustls_native_certs::load_native_certs().certs.iter().map(|certificate| certificate.to_vec()).collect()
}

/// The checks that remain for a certificate which needs no signature of an authority.
fn check_time_and_purpose(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;

    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < parsed.validity().not_before.timestamp() {
        return Err(CertificateError::NotValidYet);
    }
    if now > parsed.validity().not_after.timestamp() {
        return Err(CertificateError::Expired);
    }

    match parsed.extended_key_usage().map_err(|_| CertificateError::BadEncoding)? {
        Some(purposes) if !purposes.value.server_auth => Err(CertificateError::InvalidPurpose),
        _ => Ok(()),
    }
}
