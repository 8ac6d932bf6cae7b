//! Addresses, and batches over HTTP.

use super::*;
use crate::link::scripted::scripted;

#[test]
fn addresses_get_the_default_port() {
    assert_eq!(authority("localhost", 6379).expect("valid"), "localhost:6379");
    assert_eq!(authority("localhost:1", 6379).expect("valid"), "localhost:1");
    for address in ["", "localhost/0", "user@localhost", "a,b"] {
        assert!(matches!(authority(address, 6379), Err(Error::Url)), "{address}");
    }
}

#[tokio::test]
async fn a_batch_is_one_json_array_and_a_refusal_has_its_status() {
    let script = [
        ("Content-Length: 10\r\n\r\n[{},{},{}]", "HTTP/1.1 204 No Content\r\n\r\n"),
        ("HTTP/1.1\r\nProducer-Seq: 1\r\nHost", "HTTP/1.1 429 Too Many\r\nContent-Length: 0\r\n\r\n"),
    ];
    let endpoint = Endpoint::Http(Target::at(&scripted(&[&script]).await, "/v1/stream"));
    let mut writer = endpoint.writers(1).next().expect("a writer");
    let append = endpoint.append(0, "application/json", b"{}", Some(3));
    writer.send(&append).await.expect("accepted");
    assert!(matches!(writer.send_with("Producer-Seq: 1\r\n", &append).await, Err(Error::Status(429))));
}
