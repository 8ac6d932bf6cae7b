//! Proxies, authorities and credentials from the environment and the files of the AWS tools.

#![expect(deprecated, reason = "the new names of files in memory are in a crate that is needed for nothing else")]

use aws_config::BehaviorVersion;
use aws_config::profile::ProfileFileCredentialsProvider;
use aws_config::profile::profile_file::{ProfileFileKind, ProfileFiles};
use aws_smithy_http_client::proxy::ProxyConfig;
use aws_smithy_http_client::tls::TlsContext;
use bytes::Bytes;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use ursula_test_s3::S3;

use super::super::connect::{proxy, trusting};
use super::{S3Store, options};
use crate::store::tests::name;
use crate::store::{Put, Store};

fn loader() -> aws_config::ConfigLoader {
    aws_config::defaults(BehaviorVersion::latest())
}

#[tokio::test]
async fn only_https_uses_the_proxy() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let of = |no_proxy: &'static str| {
        let address = address.clone();
        proxy(move |variable| match variable {
            "HTTPS_PROXY" => Some(address.clone()),
            "NO_PROXY" => Some(no_proxy.to_owned()),
            _ => None,
        })
        .expect("a proxy")
    };
    let free = std::net::TcpListener::bind("127.0.0.1:0").expect("a port").local_addr().expect("an address");
    let credentials = aws_sdk_s3::config::Credentials::new("key", "secret", None, None, "test");
    let ask = async |proxy: ProxyConfig| {
        let options = options(&format!("https://{free}"), "bucket", "eu-central-1");
        let store =
            S3Store::with(options, loader().credentials_provider(credentials.clone()), proxy, TlsContext::default())
                .await;
        let object = name("object");
        store.size(&object).await.expect_err("no server listens")
    };
    let proxied = async {
        let (socket, _) = listener.accept().await.expect("a connection");
        let mut line = String::new();
        BufReader::new(socket).read_line(&mut line).await.expect("a request");
        line
    };
    let (_, line) = tokio::join!(ask(of("")), proxied);
    assert_eq!(line, format!("CONNECT {free} HTTP/1.1\r\n"));
    tokio::select! {
        _ = listener.accept() => panic!("it is not to be asked for this"),
        _ = ask(of("127.0.0.1")) => {}
    }
    assert!(proxy(|_| Some("http://not an address".to_owned())).is_err());
    assert!(proxy(|_| None).expect("none").is_disabled());
}

/// A store with an AWS profile.
async fn with_profile(endpoint: &str, profile: &str) -> S3Store {
    let profile = format!("[profile test]\n{profile}\n");
    let files = ProfileFiles::builder().with_contents(ProfileFileKind::Config, profile).build();
    let profile = ProfileFileCredentialsProvider::builder().profile_files(files).profile_name("test").build();
    let options = options(endpoint, S3::BUCKET, "eu-central-1");
    S3Store::with(options, loader().credentials_provider(profile), ProxyConfig::disabled(), TlsContext::default()).await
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

/// Serves an object of 7 bytes over TLS. Returns the endpoint, and the certificate as PEM.
async fn private_server() -> (String, String) {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    let key = rustls::pki_types::PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let config = rustls::ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
    let config = config.with_safe_default_protocol_versions().expect("versions").with_no_client_auth();
    let config = config.with_single_cert(vec![made.cert.der().clone()], key.into()).expect("a key");
    let acceptor = tokio_rustls::TlsAcceptor::from(std::sync::Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let endpoint = format!("https://{}", listener.local_addr().expect("an address"));
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let Ok(socket) = acceptor.accept(socket).await else { continue };
            let mut lines = BufReader::new(socket).lines();
            while lines.next_line().await.expect("a request").is_some_and(|line| !line.is_empty()) {}
            let socket = lines.get_mut();
            socket.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 7\r\n\r\n").await.expect("a response");
            socket.shutdown().await.expect("an end");
        }
    });
    (endpoint, made.cert.pem())
}

#[tokio::test]
async fn trusts_the_authorities_of_a_bundle() {
    let ((endpoint, own), (_, other)) = (private_server().await, private_server().await);
    let dir = tempfile::TempDir::new().expect("a directory");
    let path = dir.path().join("bundle.pem");
    let bundle = |pem: &str| {
        std::fs::write(&path, pem).expect("a file");
        trusting(&path)
    };
    let size = async |tls: TlsContext| {
        let credentials = aws_sdk_s3::config::Credentials::new("key", "secret", None, None, "test");
        let (options, loader) =
            (options(&endpoint, "bucket", "eu-central-1"), loader().credentials_provider(credentials));
        S3Store::with(options, loader, ProxyConfig::disabled(), tls).await.size(&name("object")).await
    };
    assert_eq!(size(bundle(&format!("{other}{own}")).expect("a bundle")).await.expect("it is trusted"), 7);
    let marked = bundle(&format!("\u{feff}{}", own.replace('\n', "\r"))).expect("a bundle");
    assert_eq!(size(marked).await.expect("it is trusted"), 7);
    let refused = size(TlsContext::default()).await.expect_err("it is not trusted").to_string();
    assert!(refused.contains("set AWS_CA_BUNDLE") && !refused.contains('{'), "{refused}");

    for invalid in ["", "text", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"] {
        assert!(bundle(invalid).expect_err("no bundle").starts_with("AWS_CA_BUNDLE is "));
    }
    assert!(trusting(&dir.path().join("missing")).expect_err("no file").contains("missing"));
}
