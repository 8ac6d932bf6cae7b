//! Proxies, authorities and credentials from the environment and the files of the AWS tools.

#![expect(deprecated, reason = "the new names of files in memory are in a crate that is needed for nothing else")]

use std::time::Duration;

use aws_config::BehaviorVersion;
use aws_config::profile::ProfileFileCredentialsProvider;
use aws_config::profile::profile_file::{ProfileFileKind, ProfileFiles};
use aws_sdk_s3::config::Credentials;
use bytes::Bytes;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use ursula_test_s3::S3;

use super::{S3Store, options, responding};
use crate::store::tests::name;
use crate::store::{Put, Store};

fn loader() -> aws_config::ConfigLoader {
    aws_config::defaults(BehaviorVersion::latest())
}

fn environment<'a>(variables: &'a [(&str, &str)]) -> impl Fn(&str) -> Option<String> + 'a {
    |name| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
}

/// The size of an object, from a store with these environment variables.
async fn size_with(endpoint: &str, variables: &[(&str, &str)]) -> Result<u64, String> {
    let loader = || loader().credentials_provider(Credentials::new("key", "secret", None, None, "test"));
    let store = S3Store::with(options(endpoint, "bucket", "eu-central-1"), environment(variables), loader).await?;
    store.size(&name("object")).await.map_err(|error| error.to_string())
}

#[tokio::test]
async fn only_https_uses_the_proxy() {
    let (endpoint, certificate) = private_server().await;
    let bundle = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&bundle, certificate).expect("a certificate");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let proxy = format!("user:password@{}", listener.local_addr().expect("an address"));
    let size = async |endpoint: &str, no_proxy: &str| {
        let bundle = bundle.path().to_str().expect("text");
        size_with(endpoint, &[("HTTPS_PROXY", &proxy), ("NO_PROXY", no_proxy), ("AWS_CA_BUNDLE", bundle)]).await
    };

    let target = endpoint.trim_start_matches("https://");
    let tunnel = async {
        let mut client = BufReader::new(listener.accept().await.expect("a connection").0);
        let mut head = String::new();
        while client.read_line(&mut head).await.expect("a request") > 2 {}
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.expect("a response");
        drop(copy_bidirectional(&mut client, &mut TcpStream::connect(target).await.expect("the store")).await);
        head
    };
    let (proxied, head) = tokio::join!(size(&endpoint, ""), tunnel);
    assert_eq!(proxied, Ok(7));
    assert!(head.starts_with(&format!("CONNECT {target} HTTP/1.1\r\n")), "{head}");
    assert!(head.contains(": Basic dXNlcjpwYXNzd29yZA==\r\n"), "{head}");

    drop(listener);
    assert_eq!(size(&endpoint, "127.0.0.1").await, Ok(7));
    assert_eq!(size(&responding(|_| SEVEN_BYTES.to_owned()).await, "").await, Ok(7));
    for invalid in ["http://not an address", "socks5://127.0.0.1:1"] {
        let refused = size_with(&endpoint, &[("HTTPS_PROXY", invalid)]).await.expect_err("no proxy");
        assert!(refused.starts_with("HTTPS_PROXY is not"), "{refused}");
    }
}

/// A store with an AWS profile.
async fn with_profile(endpoint: &str, profile: &str) -> S3Store {
    let profile = format!("[profile test]\n{profile}\n");
    let files = ProfileFiles::builder().with_contents(ProfileFileKind::Config, profile).build();
    with_profile_files(endpoint, files, &[]).await
}

/// A store that has no other source of credentials than the profile `test`.
async fn with_profile_files(endpoint: &str, files: ProfileFiles, variables: &[(&str, &str)]) -> S3Store {
    let loader = move || {
        let profile = ProfileFileCredentialsProvider::builder().profile_files(files.clone()).profile_name("test");
        loader().credentials_provider(profile.build())
    };
    S3Store::with(options(endpoint, S3::BUCKET, "eu-central-1"), environment(variables), loader).await.expect("a store")
}

#[tokio::test]
async fn rotated_credentials_are_used_unless_their_file_is_broken() {
    let key_length = |head: &str| head.split_once("Credential=").and_then(|(_, key)| key.find('/')).expect("a key");
    let respond = move |head: &str| {
        format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", key_length(head))
    };
    let endpoint = responding(respond).await;
    let home = tempfile::TempDir::new().expect("a directory");
    let path = home.path().join("credentials");
    let rotate = |key: &str| {
        std::fs::write(&path, format!("[test]\naws_access_key_id = {key}\naws_secret_access_key = secret\n"))
    };
    let let_time_pass = async || {
        tokio::time::pause();
        tokio::time::sleep(Duration::from_secs(25)).await;
        tokio::time::resume();
    };

    rotate("a").expect("a file");
    let files = ProfileFiles::builder().with_file(ProfileFileKind::Credentials, &path).build();
    let variables = [("HOME", home.path().to_str().expect("text")), ("AWS_SHARED_CREDENTIALS_FILE", "~/credentials")];
    let store = with_profile_files(&endpoint, files, &variables).await;
    let used_key_length = async || store.size(&name("object")).await.expect("credentials");
    assert_eq!(used_key_length().await, 1);

    std::fs::write(&path, "[test]\naws_access_").expect("a file");
    let_time_pass().await;
    assert_eq!(used_key_length().await, 1);

    rotate("bb").expect("a file");
    let_time_pass().await;
    assert_eq!(used_key_length().await, 2);
}

#[tokio::test]
async fn credentials_come_from_a_program() {
    let server = S3::start();
    let [key, secret] = S3::CREDENTIALS;
    let says = format!(r#"{{"Version":1,"AccessKeyId":"{key}","SecretAccessKey":"{secret}"}}"#);
    let store = with_profile(server.endpoint(), &format!("credential_process = echo '{says}'")).await;
    assert_eq!(store.put(&name("object"), Bytes::from_static(b"body")).await.expect("stored"), Put::Stored);

    let sso = "sso_start_url = https://example.test\nsso_region = us-east-1\nsso_account_id = 1\nsso_role_name = role";
    let store = with_profile(server.endpoint(), sso).await;
    for _ in 0..2 {
        let refused = store.size(&name("object")).await.expect_err("it is not supported").to_string();
        assert!(refused.contains("aws configure export-credentials"), "{refused}");
    }
}

const SEVEN_BYTES: &str = "HTTP/1.1 200 OK\r\ncontent-length: 7\r\n\r\n";

/// Serves an object of 7 bytes over TLS. Returns the endpoint, and as PEM its certificate, which is like that of `openssl req -x509`.
async fn private_server() -> (String, String) {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("a name");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().expect("a key");
    let certificate = params.self_signed(&key).expect("a certificate");
    let key = rustls::pki_types::PrivatePkcs8KeyDer::from(key.serialize_der());
    let config = rustls::ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into());
    let config = config.with_safe_default_protocol_versions().expect("versions").with_no_client_auth();
    let config = config.with_single_cert(vec![certificate.der().clone()], key.into()).expect("a key");
    let acceptor = tokio_rustls::TlsAcceptor::from(std::sync::Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let endpoint = format!("https://{}", listener.local_addr().expect("an address"));
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let Ok(socket) = acceptor.accept(socket).await else { continue };
            let mut lines = BufReader::new(socket).lines();
            while lines.next_line().await.expect("a request").is_some_and(|line| !line.is_empty()) {}
            let socket = lines.get_mut();
            socket.write_all(SEVEN_BYTES.as_bytes()).await.expect("a response");
            socket.shutdown().await.expect("an end");
        }
    });
    (endpoint, certificate.pem())
}

#[tokio::test]
async fn trusts_the_authorities_of_a_bundle() {
    let ((endpoint, own), (_, other)) = (private_server().await, private_server().await);
    let dir = tempfile::TempDir::new().expect("a directory");
    let path = dir.path().join("bundle.pem");
    let variables = [("AWS_CA_BUNDLE", path.to_str().expect("text"))];
    assert!(size_with(&endpoint, &variables).await.expect_err("no file").contains("bundle.pem"));
    let size = async |pem: &[u8]| {
        std::fs::write(&path, pem).expect("a file");
        size_with(&endpoint, &variables).await
    };

    assert_eq!(size(&[other.as_bytes(), b"# F\xf6rst\n", own.as_bytes()].concat()).await, Ok(7));
    assert_eq!(size(format!("\u{feff}{}", own.replace('\n', "\r")).as_bytes()).await, Ok(7));
    let refused = size(other.as_bytes()).await.expect_err("it is not trusted");
    assert!(refused.contains("self-signed") && refused.contains("set AWS_CA_BUNDLE"), "{refused}");
    assert!(!refused.contains(['{', '(']), "{refused}");

    for invalid in ["", "text", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"] {
        assert!(size(invalid.as_bytes()).await.expect_err("no bundle").starts_with("AWS_CA_BUNDLE is "));
    }
}
