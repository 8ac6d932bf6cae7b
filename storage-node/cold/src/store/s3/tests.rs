//! The store against an S3 server in this process, and against wrong responses.

mod broken;
mod connect;
mod faults;

use std::sync::Arc;

use aws_config::BehaviorVersion;
use aws_sdk_s3::config::Credentials;
use bytes::Bytes;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use ursula_test_s3::S3;
use ursula_tests::{Garage, Moto};

use super::super::tests::{name, suite, suite_without_conditions};
use super::super::{Put, Store, StoreError};
use super::{S3Options, S3Store};

/// A server with the same response for every connection.
async fn answering(answer: String) -> String {
    responding(move |_| answer.clone()).await
}

/// A server whose response depends on the head of the request.
async fn responding(respond: impl Fn(&str) -> String + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
    let respond = Arc::new(respond);
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let respond = respond.clone();
            tokio::spawn(async move {
                let mut head = vec![0; 16 << 10];
                let bytes = socket.read(&mut head).await.unwrap_or_default();
                drop(socket.write_all(respond(&String::from_utf8_lossy(&head[..bytes])).as_bytes()).await);
            });
        }
    });
    endpoint
}

async fn store(endpoint: &str, bucket: &str, secret: &str, prefix: Option<&str>) -> S3Store {
    let options = S3Options { prefix: prefix.map(name), ..options(endpoint, bucket, "eu-central-1") };
    store_of(options, ["key", secret]).await
}

fn options(endpoint: &str, bucket: &str, region: &str) -> S3Options {
    S3Options {
        bucket: bucket.to_owned(),
        endpoint: Some(endpoint.to_owned()),
        region: Some(region.to_owned()),
        path_style: true,
        ..S3Options::default()
    }
}

async fn store_of(options: S3Options, [key, secret]: [&str; 2]) -> S3Store {
    let credentials = Credentials::new(key, secret, None, None, "test");
    let loader = move || aws_config::defaults(BehaviorVersion::latest()).credentials_provider(credentials.clone());
    S3Store::with(options, |_| None, loader).await.expect("a store")
}

#[tokio::test]
#[ignore = "slow"]
async fn an_s3_server_passes_the_suite() {
    let server = S3::start();
    suite(&store(server.endpoint(), S3::BUCKET, "secret", None).await).await;
}

#[tokio::test]
#[ignore = "nightly"]
async fn nightly_an_independent_server_passes_the_suite() {
    let moto = Moto::start();
    suite(&store(moto.endpoint(), Moto::BUCKET, "any", None).await).await;
}

#[tokio::test]
#[ignore = "Garage takes long to install; `just garage` does, and runs this"]
async fn manual_garage_passes_the_suite() {
    let garage = Garage::start();
    let options = options(garage.endpoint(), Garage::BUCKET, Garage::REGION);
    // It ignores the condition and overwrites.
    suite_without_conditions(&store_of(options, Garage::CREDENTIALS).await).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn prefixes_are_separate_stores() {
    let server = S3::start();
    suite(&store(server.endpoint(), S3::BUCKET, "secret", Some("of/one")).await).await;
    suite(&store(server.endpoint(), S3::BUCKET, "secret", Some("of/other")).await).await;
}

#[tokio::test]
async fn errors_name_the_cause() {
    let server = S3::start();
    let object = name("an/object");
    let body = Bytes::from_static(b"body");

    let endpoint = answering(failure("404 Not Found", "NoSuchBucket")).await;
    let elsewhere = store(&endpoint, "nowhere", "secret", None).await;
    let missing = elsewhere.put(&object, body.clone()).await.expect_err("no bucket");
    assert!(matches!(missing, StoreError::NoPlace(_)), "{missing:?}");
    assert_eq!(missing.to_string(), "there is no bucket \"nowhere\"; create it, or correct its name in the settings");

    let stranger = store(server.endpoint(), S3::BUCKET, "wrong", None).await;
    let refused = stranger.put(&object, body.clone()).await.expect_err("wrong credentials");
    assert!(matches!(refused, StoreError::Denied(_)), "{refused:?}");

    let free = std::net::TcpListener::bind("127.0.0.1:0").expect("a port").local_addr().expect("an address");
    let unserved = store(&format!("http://{free}"), S3::BUCKET, "secret", None).await;
    assert!(unserved.put(&object, body).await.expect_err("no server listens").is_transient());
}

fn response(status: &str, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status}\r\n{headers}Content-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len())
}

fn failure(status: &str, code: &str) -> String {
    let body = format!("<?xml version=\"1.0\"?><Error><Code>{code}</Code><Message>said so</Message></Error>");
    response(status, "Content-Type: application/xml\r\n", &body)
}

#[tokio::test]
async fn distinguishes_error_responses() {
    let object = name("an/object");
    let transient = [
        failure("503 Slow Down", "SlowDown"),
        failure("500 Internal Server Error", "InternalError"),
        failure("409 Conflict", "ConditionalRequestConflict"),
        failure("400 Bad Request", "RequestTimeout"),
        failure("400 Bad Request", "KMS.ThrottlingException"),
        response("502 Bad Gateway", "", "<html>not of S3</html>"),
        String::new(),
    ];
    for answer in transient {
        let store = store(&answering(answer.clone()).await, S3::BUCKET, "secret", None).await;
        let error = store.put(&object, Bytes::from_static(b"body")).await.expect_err("an error");
        assert!(error.is_transient(), "{answer}: {error:?}");
        let error = store.get(&object, 0..4).await.expect_err("an error");
        assert!(error.is_transient(), "{answer}: {error:?}");
    }
    for code in ["ExpiredToken", "InvalidToken", "KMS.DisabledException", "KMS.KMSInvalidStateException"] {
        let store = store(&answering(failure("400 Bad Request", code)).await, S3::BUCKET, "secret", None).await;
        let error = store.get(&object, 0..4).await.expect_err("an error");
        assert!(matches!(error, StoreError::Denied(_)), "{code}: {error:?}");
    }
    let endpoint = answering(failure("412 Precondition Failed", "PreconditionFailed")).await;
    let store = store(&endpoint, S3::BUCKET, "secret", None).await;
    assert_eq!(store.put(&object, Bytes::from_static(b"body")).await.expect("an answer"), Put::Exists);
}

#[tokio::test]
async fn errors_name_the_setting_to_correct() {
    let object = name("an/object");
    let body = "<?xml version=\"1.0\"?><Error><Code>PermanentRedirect</Code><Message>elsewhere</Message></Error>";
    let elsewhere = response("301 Moved Permanently", "x-amz-bucket-region: eu-west-1\r\n", body);
    let cases = [
        (elsewhere, "bucket \"bucket\" is in region eu-west-1: set `store_region`"),
        (failure("301 Moved Permanently", "PermanentRedirect"), "correct `store_region` or `store_endpoint`"),
        (failure("403 Forbidden", "AccessDenied"), "s3:ListBucket"),
        (failure("501 Not Implemented", "NotImplemented"), "does not support a request"),
    ];
    for (answer, says) in cases {
        let store = store(&answering(answer).await, S3::BUCKET, "secret", None).await;
        let error = store.get(&object, 0..4).await.expect_err("an error");
        assert!(!error.is_transient() && error.to_string().contains(says), "{error}");
    }
}

#[tokio::test]
async fn errors_name_the_permission_of_a_directory_bucket() {
    let endpoint = answering(failure("403 Forbidden", "AccessDenied")).await;
    let store = store(&endpoint, "streams--euc1-az1--x-s3", "secret", None).await;
    let error = store.get(&name("an/object"), 0..4).await.expect_err("an error");
    assert!(matches!(&error, StoreError::Denied(says) if says.contains("s3express:CreateSession")), "{error:?}");
}
