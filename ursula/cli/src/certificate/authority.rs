//! Signs certificates. Knows nothing about where they are stored.

use std::net::IpAddr;
use std::path::Path;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PublicKeyData,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use time::{Duration, OffsetDateTime};
use ursula_common::clock::{Clock, SystemClock};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;

use super::read;

/// How long an authority is valid, unless it signs a certificate that is valid for longer.
const AUTHORITY_DAYS: i64 = 3650;
/// How long a certificate is valid by default. Browsers refuse some that are valid for more than 825 days.
const DAYS: i64 = 365;
/// Certificates are valid from this time before their creation, for clients whose clock is behind.
const CLOCK_SKEW: Duration = Duration::DAY;
/// The longest common name of a subject.
const COMMON_NAME_CHARS_MAX: usize = 64;

/// What a certificate may be used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Server,
    Client,
    /// Both.
    Cluster,
}

/// The names in a certificate.
#[derive(Debug, Clone)]
pub(crate) struct Names {
    /// For people.
    subject: String,
    /// DNS names and addresses, which clients compare with the URL.
    hosts: Vec<String>,
}

impl Names {
    /// The names of a server; at least one.
    pub(crate) fn new(hosts: Vec<String>) -> Names {
        Names { subject: hosts.first().cloned().unwrap_or_default(), hosts }
    }

    /// The name of a client.
    pub(crate) fn subject(name: &str) -> Names {
        Names { subject: name.to_owned(), hosts: Vec::new() }
    }
}

/// A certificate with its key, in PEM format.
pub(crate) struct Signed {
    pub(crate) certificate: String,
    pub(crate) key: String,
    pub(crate) until: OffsetDateTime,
}

/// A certificate that signs others, with its key.
pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// In PEM format.
    certificate: String,
    until: OffsetDateTime,
}

impl Authority {
    /// Creates an authority that is valid for at least `days`.
    ///
    /// # Errors
    /// If the system has no random numbers.
    pub(crate) fn new(days: Option<u16>) -> Result<Authority, String> {
        let key = KeyPair::generate().map_err(failed)?;
        let days = AUTHORITY_DAYS.max(days.unwrap_or_default().into()) + 1;
        // Clients that trust several authorities tell them apart by this name.
        let name = Names::subject(&format!("Ursula authority {:08x}", rand::random::<u32>()));
        let mut params = params(&name, now() + Duration::days(days))?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let (certificate, until) = (params.self_signed(&key).map_err(failed)?.pem(), params.not_after);
        Ok(Authority { issuer: Issuer::new(params, key), certificate, until })
    }

    /// Reads an authority from files in PEM format.
    ///
    /// # Errors
    /// A sentence that names the file and the problem.
    pub(crate) fn read(certificate: &Path, key: &Path) -> Result<Authority, String> {
        let (place, key_place) = (certificate.display(), key.display());
        let text = read(certificate)?;
        let der = CertificateDer::from_pem_slice(text.as_bytes())
            .map_err(|_| format!("{place} has no certificate in PEM format"))?;
        let (_, parsed) = X509Certificate::from_der(&der).map_err(|error| format!("{place} is not valid: {error}"))?;
        let key = KeyPair::from_pem(&read(key)?).map_err(|error| format!("{key_place} cannot be used: {error}"))?;
        if !parsed.is_ca() {
            return Err(format!("{place} is not the certificate of an authority"));
        }
        if parsed.public_key().raw != key.subject_public_key_info() {
            return Err(format!("the key in {key_place} does not belong to the certificate in {place}"));
        }
        let until = parsed.validity().not_after.to_datetime();
        if until <= now() {
            return Err(format!(
                "{place} has expired on {}: move it and its key away to create a new one",
                until.date()
            ));
        }
        let issuer = Issuer::from_ca_cert_der(&der, key).map_err(|error| format!("{place} cannot be used: {error}"))?;
        Ok(Authority { issuer, certificate: text, until })
    }

    /// Its certificate in PEM format.
    pub(crate) fn certificate(&self) -> String {
        self.certificate.clone()
    }

    /// When it expires.
    pub(crate) fn until(&self) -> OffsetDateTime {
        self.until
    }

    /// Its key in PEM format.
    pub(crate) fn key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Signs a certificate with a new key. Without a lifetime it is valid for a year, or as long as the authority.
    ///
    /// # Errors
    /// If the authority expires before the end of the lifetime.
    pub(crate) fn sign(&self, purpose: Purpose, names: &Names, lifetime: Option<Duration>) -> Result<Signed, String> {
        let until = match lifetime {
            None => (now() + Duration::days(DAYS)).min(self.until),
            Some(lifetime) => now() + lifetime,
        };
        if until > self.until {
            return Err(format!("the authority expires on {}: choose fewer --days", self.until.date()));
        }
        let key = KeyPair::generate().map_err(failed)?;
        let mut params = params(names, until)?;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = match purpose {
            Purpose::Server => vec![ExtendedKeyUsagePurpose::ServerAuth],
            Purpose::Client => vec![ExtendedKeyUsagePurpose::ClientAuth],
            Purpose::Cluster => vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
        };
        let certificate = params.signed_by(&key, &self.issuer).map_err(failed)?.pem();
        Ok(Signed { certificate, key: key.serialize_pem(), until })
    }
}

/// Whether a certificate in PEM format is valid for another `time`, and for all names.
pub(crate) fn is_valid_for(certificate: &str, names: &Names, time: Duration) -> bool {
    let Ok(der) = CertificateDer::from_pem_slice(certificate.as_bytes()) else { return false };
    let Ok((_, parsed)) = X509Certificate::from_der(&der) else { return false };
    let Ok(Some(hosts)) = parsed.subject_alternative_name() else { return false };
    let has = |host: &String| {
        let address = host.parse::<IpAddr>().ok().map(|address| match address {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        });
        hosts.value.general_names.iter().any(|known| match known {
            GeneralName::DNSName(name) => name == host,
            GeneralName::IPAddress(bytes) => address.as_deref() == Some(bytes),
            _ => false,
        })
    };
    parsed.validity().not_after.to_datetime() > now() + time && names.hosts.iter().all(has)
}

fn params(names: &Names, until: OffsetDateTime) -> Result<CertificateParams, String> {
    let mut params = CertificateParams::new(names.hosts.clone()).map_err(failed)?;
    let subject: String = names.subject.chars().take(COMMON_NAME_CHARS_MAX).collect();
    params.distinguished_name.push(DnType::CommonName, subject);
    (params.not_before, params.not_after) = (now() - CLOCK_SKEW, until);
    Ok(params)
}

fn now() -> OffsetDateTime {
    let seconds = i64::try_from(SystemClock.now().0 / 1000).unwrap_or_default();
    OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

fn failed(error: impl std::fmt::Display) -> String {
    format!("cannot create a certificate: {error}")
}
