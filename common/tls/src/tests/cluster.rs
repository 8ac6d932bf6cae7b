//! Tests of TLS between processes: certificates that both ends accept, and the words for those that they refuse.

use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use ursula_common::config::{ClusterTlsSettings, TlsMode};

use super::Authority;
use crate::{CLUSTER_NAME, CertificateFiles, ClusterTls, explain};

fn load(files: &CertificateFiles, authority: &Authority) -> ClusterTls {
    let settings = ClusterTlsSettings {
        mode: TlsMode::Required,
        certificate: Some(files.certificate.clone()),
        key: Some(files.key.clone()),
        ca: Some(authority.path("ca.pem")),
    };
    ClusterTls::load(&settings).expect("valid files").expect("it is on")
}

/// Sends a byte from the server to the client. Returns why each end fails.
async fn shake_hands(server: &ClusterTls, client: &ClusterTls) -> [Option<String>; 2] {
    let (near, far) = duplex(64 << 10);
    let accepting = async {
        let mut stream = server.accept(far).await?;
        stream.write_u8(1).await?;
        stream.flush().await
    };
    let connecting = async { client.connect(near).await?.read_u8().await };
    let (accepted, connected) = tokio::join!(accepting, connecting);
    [accepted.err(), connected.err()].map(|error| error.map(|error| explain(&error)))
}

#[tokio::test]
async fn both_ends_need_a_certificate_of_the_cluster() {
    let (ours, theirs) = (Authority::new(), Authority::new());
    let member = load(&ours.sign(CLUSTER_NAME, 2100), &ours);
    assert_eq!(shake_hands(&member, &member).await, [None, None]);

    let trusting = load(&theirs.sign(CLUSTER_NAME, 2100), &ours);
    let [server, client] = shake_hands(&member, &trusting).await;
    assert_eq!(server.as_deref(), Some("an unknown authority has signed its certificate"));
    let refused = "it refuses the certificate of this process: an unknown authority has signed it";
    assert_eq!(client.as_deref(), Some(refused));
    let [server, client] = shake_hands(&trusting, &member).await;
    assert_eq!(server.as_deref(), Some(refused));
    assert_eq!(client.as_deref(), Some("an unknown authority has signed its certificate"));

    let named = load(&ours.sign("node-1.example", 2100), &ours);
    let [_, client] = shake_hands(&named, &member).await;
    assert!(client.is_some_and(|why| why.starts_with("its certificate is not valid here")));
    let [server, client] = shake_hands(&member, &named).await;
    assert!(server.is_some_and(|why| why.contains(CLUSTER_NAME) && why.contains("node-1.example")));
    assert_eq!(client.as_deref(), Some("it refuses the certificate of this process: it is not valid there"));
}

#[test]
fn settings_without_a_file_are_refused() {
    assert!(ClusterTls::load(&ClusterTlsSettings::default()).expect("it is off").is_none());
    let settings = ClusterTlsSettings { mode: TlsMode::Optional, ..ClusterTlsSettings::default() };
    let refused = ClusterTls::load(&settings).map(drop);
    assert_eq!(refused, Err("cluster_tls needs cluster_certificate, unless it is off".to_owned()));
}
