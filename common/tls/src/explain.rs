//! Explains to operators why two processes could not agree on a TLS connection.

use std::io::{self, ErrorKind};

use rustls::{AlertDescription, CertificateError, Error};

/// The explanation for a process that does not use TLS at all.
pub const WITHOUT_TLS: &str = "it does not use TLS";

/// The verifier's error for a server with the certificate of an authority, as `openssl req -x509` creates it.
const SELF_SIGNED: &str = "CaUsedAsEndEntity";

/// Why a handshake with another process failed, as the end of a sentence about that process.
pub fn explain(error: &io::Error) -> String {
    match cause(error) {
        None if is_closed(error) => "it closed the connection during the TLS handshake".to_owned(),
        None => error.to_string(),
        Some(Error::NoCertificatesPresented) => "it has no certificate".to_owned(),
        Some(Error::InvalidCertificate(problem)) => explain_certificate(problem),
        Some(Error::AlertReceived(alert)) => explain_alert(*alert),
        Some(Error::InvalidMessage(_)) => WITHOUT_TLS.to_owned(),
        Some(error) => format!("the TLS handshake failed: {error}"),
    }
}

/// Whether the other process does not use TLS at all.
pub fn is_without_tls(error: &io::Error) -> bool {
    matches!(cause(error), Some(Error::InvalidMessage(_)))
}

/// Whether a handshake failed because of what the processes said, and not because the connection broke or took too long. Only
/// then another attempt fails, too.
pub fn is_final(error: &io::Error) -> bool {
    cause(error).is_some()
}

/// Whether the certificate of the other process was refused because it is not trusted here, and neither is its authority.
pub fn is_untrusted(error: &io::Error) -> bool {
    let Some(Error::InvalidCertificate(problem)) = cause(error) else { return false };
    matches!(problem, CertificateError::UnknownIssuer | CertificateError::BadSignature)
        || is_named(problem, SELF_SIGNED)
}

/// rustls passes some errors of its verifier on with nothing but their names.
fn is_named(problem: &CertificateError, name: &str) -> bool {
    matches!(problem, CertificateError::Other(other) if other.to_string() == name)
}

fn cause(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

fn is_closed(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe)
}

/// The certificate of the other process was refused here.
fn explain_certificate(problem: &CertificateError) -> String {
    use CertificateError as Problem;
    match problem {
        // Another authority may have the same name.
        Problem::UnknownIssuer | Problem::BadSignature => "an unknown authority has signed its certificate".to_owned(),
        Problem::Expired | Problem::ExpiredContext { .. } => "its certificate has expired".to_owned(),
        Problem::NotValidYet | Problem::NotValidYetContext { .. } => "its certificate is not valid yet".to_owned(),
        problem if is_named(problem, SELF_SIGNED) => {
            "its certificate is self-signed or that of an authority, and is not trusted here".to_owned()
        }
        problem => format!("its certificate is not valid here: {}", describe_defect(problem)),
    }
}

fn describe_defect(problem: &CertificateError) -> String {
    use CertificateError as Problem;
    let defect = match problem {
        Problem::NotValidForNameContext { expected, presented } => {
            let names: Vec<&str> = presented.iter().map(|name| without_kind(name)).collect();
            let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            return format!("{} is not among its subject alternative names ({names})", expected.to_str());
        }
        Problem::NotValidForName => "it is for another name",
        Problem::InvalidPurpose | Problem::InvalidPurposeContext { .. } => {
            "its extended key usage is for another purpose"
        }
        Problem::BadEncoding => "it is malformed",
        Problem::UnsupportedSignatureAlgorithmContext { .. }
        | Problem::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "its signature algorithm is not supported"
        }
        problem if is_named(problem, "UnsupportedCriticalExtension") => "it has an unknown critical extension",
        problem if is_named(problem, "UnsupportedCertVersion") => "it needs version 3, with a subject alternative name",
        problem if is_named(problem, "EndEntityUsedAsCa") => "its issuer is no authority",
        problem if is_named(problem, "NameConstraintViolation") => "its authority may not sign this name",
        problem if is_named(problem, "PathLenConstraintViolated") => "its chain is longer than its authority allows",
        problem => return problem.to_string(),
    };
    defect.to_owned()
}

/// `a.example` for `DnsName("a.example")`.
fn without_kind(name: &str) -> &str {
    let Some((_, rest)) = name.split_once('(') else { return name };
    rest.trim_matches(['"', ')'])
}

/// The other process has refused the certificate of this one.
fn explain_alert(alert: AlertDescription) -> String {
    let why = match alert {
        AlertDescription::UnknownCA | AlertDescription::DecryptError => "an unknown authority has signed it",
        AlertDescription::CertificateExpired => "it has expired, or is not valid yet",
        AlertDescription::CertificateRequired => return "it needs a certificate of this process".to_owned(),
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate => "it is not valid there",
        alert => return format!("it ended the TLS handshake: {alert:?}"),
    };
    format!("it refuses the certificate of this process: {why}")
}
