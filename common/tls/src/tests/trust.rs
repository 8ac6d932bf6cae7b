//! Certificates of servers that a client trusts without an authority.

use rcgen::ExtendedKeyUsagePurpose;

use super::*;
use crate::explain;
use crate::trust::TrustStore;

/// A certificate for `a.example` as `openssl req -x509` creates it: self-signed, and marked as an authority.
fn self_signed(folder: &TempDir, name: &str, change: impl FnOnce(&mut CertificateParams)) -> CertificateFiles {
    let mut params = CertificateParams::new(vec!["a.example".to_owned()]).expect("a name");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    change(&mut params);
    let key = KeyPair::generate().expect("a key");

    let path = |extension| folder.path().join(name).with_extension(extension);
    let files = CertificateFiles { certificate: path("pem"), key: path("key") };
    fs::write(&files.certificate, params.self_signed(&key).expect("a certificate").pem()).expect("a file");
    fs::write(&files.key, key.serialize_pem()).expect("a file");
    files
}

/// Why the client refuses the server.
async fn refusal(server: &CertificateFiles, client: &Connector, name: &str) -> Option<String> {
    let server = Acceptor::load(server.clone(), None, PROTOCOLS).expect("a server");
    let (near, far) = duplex(64 << 10);
    let (connected, _) = tokio::join!(client.connect(name, near), server.accept(far));
    connected.err().map(|error| explain(&error))
}

fn trusting(files: &CertificateFiles) -> Connector {
    Connector::load(files.certificate.clone(), None, PROTOCOLS).expect("a client")
}

#[tokio::test]
async fn a_named_certificate_is_accepted_only_for_its_names() {
    let folder = TempDir::new().expect("a folder");
    let (named, other) = (self_signed(&folder, "named", |_| {}), self_signed(&folder, "other", |_| {}));
    let client = trusting(&named);
    assert_eq!(refusal(&named, &client, "a.example").await, None);

    let misnamed = refusal(&named, &client, "b.example").await.expect("another name");
    assert!(misnamed.ends_with("b.example is not among its subject alternative names (a.example)"), "{misnamed}");
    let unknown = refusal(&other, &client, "a.example").await.expect("another certificate");
    assert!(unknown.contains("self-signed"), "{unknown}");
}

#[test]
fn a_named_certificate_must_be_valid_now_and_for_servers() {
    use rustls::client::danger::ServerCertVerifier;
    use rustls::pki_types::pem::PemObject;
    use rustls::pki_types::{CertificateDer, UnixTime};

    let folder = TempDir::new().expect("a folder");
    let refused = |change: fn(&mut CertificateParams)| {
        let path = self_signed(&folder, "named", change).certificate;
        let pem = fs::read(&path).expect("a file");
        let certificate = CertificateDer::from_pem_slice(&pem).expect("a certificate");
        let name = "a.example".try_into().expect("a name");
        let trusted = TrustStore::parse(&path, &pem).expect("a certificate");
        let verified = trusted.verify_server_cert(&certificate, &[], &name, &[], UnixTime::now());
        explain(&std::io::Error::other(verified.expect_err("a defect")))
    };
    assert!(refused(|params| params.not_after = date_time_ymd(2021, 1, 1)).ends_with("has expired"));
    assert!(refused(|params| params.not_before = date_time_ymd(2100, 1, 1)).ends_with("not valid yet"));
    let for_clients = refused(|params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth]);
    assert!(for_clients.ends_with("another purpose"), "{for_clients}");
}

#[tokio::test(start_paused = true)]
async fn a_client_follows_the_changes_of_its_file() {
    let folder = TempDir::new().expect("a folder");
    let [named, first, second] = ["named", "first", "second"].map(|name| self_signed(&folder, name, |_| {}));
    let client = trusting(&named);
    fs::copy(&first.certificate, &named.certificate).expect("a copy");
    assert_eq!(refusal(&first, &client, "a.example").await, None);

    let wait_for_a_look = || tokio::time::sleep(std::time::Duration::from_secs(11));
    fs::write(&named.certificate, "").expect("a file");
    wait_for_a_look().await;
    assert_eq!(refusal(&first, &client, "a.example").await, None, "an empty file replaces nothing");

    fs::copy(&second.certificate, &named.certificate).expect("a copy");
    wait_for_a_look().await;
    assert_eq!(refusal(&second, &client, "a.example").await, None);
    assert!(refusal(&first, &client, "a.example").await.is_some());
}
