//! Tests of handshakes, with certificates that the tests make.

mod cluster;
mod trust;

use std::fs;
use std::path::{Path, PathBuf};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

use crate::{Acceptor, CertificateFiles, Connector};

const PROTOCOLS: &[&[u8]] = &[b"h2"];

/// An authority, and the folder with the certificates that it signed.
struct Authority {
    folder: TempDir,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Authority {
        let folder = tempfile::tempdir().expect("a folder");
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("an authority");
        fs::write(folder.path().join("ca.pem"), issuer.pem()).expect("a file");
        Authority { folder, issuer }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Signs a certificate that is valid until the end of a year.
    fn sign(&self, name: &str, year: i32) -> CertificateFiles {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(vec![name.to_owned()]).expect("a name");
        params.not_before = date_time_ymd(2020, 1, 1);
        params.not_after = date_time_ymd(year, 12, 31);
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        let files =
            CertificateFiles { certificate: self.path(&format!("{name}.pem")), key: self.path(&format!("{name}.key")) };
        fs::write(&files.certificate, certificate.pem()).expect("a file");
        fs::write(&files.key, key.serialize_pem()).expect("a file");
        files
    }
}

/// Whether a byte arrives at the server.
async fn connects(server: &Acceptor, client: &Connector, to: &str) -> bool {
    let (near, far) = duplex(64 << 10);
    let sending = async {
        let mut stream = client.connect(to, near).await?;
        stream.write_all(b"x").await?;
        stream.flush().await?;
        // A server that refuses the certificate of the client says so after the handshake.
        stream.read_u8().await
    };
    let receiving = async {
        let mut stream = server.accept(far).await?;
        let byte = stream.read_u8().await?;
        stream.write_u8(byte).await?;
        stream.flush().await
    };
    let (sent, received) = tokio::join!(sending, receiving);
    sent.is_ok() && received.is_ok()
}

#[tokio::test]
async fn names_and_authorities_are_checked_on_both_sides() {
    let (ours, theirs) = (Authority::new(), Authority::new());
    let server = ours.sign("a.example", 2100);
    let load = |own| Connector::load(ours.path("ca.pem"), own, PROTOCOLS).expect("a client");
    let open = Acceptor::load(server.clone(), None, PROTOCOLS).expect("a server");
    assert!(connects(&open, &load(None), "a.example").await);
    assert!(!connects(&open, &load(None), "b.example").await, "the certificate has another name");
    let stranger = Connector::load(theirs.path("ca.pem"), None, PROTOCOLS).expect("a client");
    assert!(!connects(&open, &stranger, "a.example").await, "the client trusts another authority");

    let mutual = Acceptor::load(server, Some(ours.path("ca.pem")), PROTOCOLS).expect("a server");
    assert!(connects(&mutual, &load(Some(ours.sign("client", 2100))), "a.example").await);
    assert!(!connects(&mutual, &load(None), "a.example").await, "the client has no certificate");
    assert!(!connects(&mutual, &load(Some(theirs.sign("client", 2100))), "a.example").await);
}

#[tokio::test]
async fn a_new_certificate_is_used_for_new_connections() {
    let (old, new) = (Authority::new(), Authority::new());
    let files = old.sign("a.example", 2100);
    let server = Acceptor::load(files.clone(), None, PROTOCOLS).expect("a server");
    let client = |authority: &Authority| Connector::load(authority.path("ca.pem"), None, PROTOCOLS).expect("a client");
    let replacement = new.sign("a.example", 2101);
    fs::copy(&replacement.certificate, &files.certificate).expect("a copy");
    let reason = server.refresh().expect_err("the key is still the old one");
    assert!(reason.contains("does not belong to the certificate"), "{reason}");
    assert!(connects(&server, &client(&old), "a.example").await);
    fs::copy(&replacement.key, &files.key).expect("a copy");
    assert_eq!(server.refresh(), Ok(true));
    assert!(connects(&server, &client(&new), "a.example").await);
    assert!(!connects(&server, &client(&old), "a.example").await);
}

#[test]
fn unusable_files_are_refused_with_the_reason() {
    let authority = Authority::new();
    let refused = |files: &CertificateFiles| Acceptor::load(files.clone(), None, PROTOCOLS).map(drop).unwrap_err();
    let good = authority.sign("good", 2100);
    let expired = refused(&authority.sign("old", 2021));
    assert!(expired.contains("has expired on") && expired.contains("old.pem"), "{expired}");
    let missing = CertificateFiles { certificate: authority.path("none"), key: good.key.clone() };
    assert!(refused(&missing).contains("cannot read"));
    let swapped = CertificateFiles { certificate: good.key.clone(), key: good.certificate.clone() };
    assert!(refused(&swapped).contains("has no certificate in PEM format"));
    let without_key = CertificateFiles { certificate: good.certificate.clone(), key: good.certificate.clone() };
    assert!(refused(&without_key).contains("has no private key"));
}

/// Editors add a byte order mark, and Windows other line endings.
#[test]
fn files_may_have_another_encoding() {
    let authority = Authority::new();
    let files = authority.sign("a.example", 2100);
    let rewrite = |path: &Path, change: &dyn Fn(String) -> Vec<u8>| {
        let text = fs::read_to_string(path).expect("a file");
        fs::write(path, change(text)).expect("a file");
    };
    rewrite(&files.certificate, &|text| format!("\u{feff}{}", text.replace('\n', "\r\n")).into_bytes());
    rewrite(&files.key, &|text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect());
    assert!(Acceptor::load(files, None, PROTOCOLS).is_ok());
}
