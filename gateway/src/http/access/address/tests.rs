//! Tests of key sets from addresses, with servers that misbehave.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::{BYTES_MAX, KeyAddress, check};

/// Serves one response to each request; `None` never answers.
async fn serve(response: Option<String>) -> KeyAddress {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async move {
        let mut open = Vec::new();
        while let Ok((mut socket, _)) = listener.accept().await {
            let mut head = [0; 1024];
            let _ = socket.read(&mut head).await;
            match &response {
                Some(response) => _ = socket.write_all(response.as_bytes()).await,
                None => open.push(socket),
            }
        }
    });
    KeyAddress::parse(&format!("http://{address}/keys.json")).expect("a local address")
}

fn ok(body: &str) -> Option<String> {
    Some(format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len()))
}

#[tokio::test]
async fn only_a_complete_answer_counts() {
    assert_eq!(serve(ok("{}")).await.fetch().await.as_deref(), Ok(b"{}".as_slice()));
    let refused = async |response| serve(response).await.fetch().await.expect_err("no keys");
    let missing = refused(Some("HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n".to_owned())).await;
    assert!(missing.contains("404"), "{missing}");
    refused(ok(&" ".repeat(BYTES_MAX + 1))).await;
    refused(Some("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n{}".to_owned())).await;
    refused(Some("nothing of HTTP\r\n\r\n".to_owned())).await;
    let silent = serve(None).await;
    tokio::time::pause();
    assert_eq!(silent.fetch().await.expect_err("no keys"), "no answer within 5 s");
}

#[test]
fn keys_come_over_tls_or_from_this_machine() {
    for good in ["https://id.example/keys", "http://127.0.0.1:8080/keys", "http://[::1]/", "http://localhost/keys"] {
        assert!(check(good).is_ok(), "{good}");
    }
    for bad in ["http://id.example/keys", "ftp://id.example/keys", "http://10.0.0.1/", "://"] {
        assert!(check(bad).is_err(), "{bad}");
    }
}
