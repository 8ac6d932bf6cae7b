//! URLs of gateways.

use super::*;

#[test]
fn accepts_only_http_urls() {
    let base = |url| base_url(url).map_err(|error| error.to_string());
    assert_eq!(base("https://streams.example/").as_deref(), Ok("https://streams.example"));
    assert_eq!(base("http://[::1]:4437/below").as_deref(), Ok("http://[::1]:4437/below"));
    for wrong in ["", "127.0.0.1:4437", "ftp://h", "http://", "http://user@h", "http://h?x", "http://h#x", "/path"] {
        assert!(base(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn names_are_encoded_in_paths() {
    let client = Client::new("http://127.0.0.1:1").expect("a client");
    assert_eq!(client.stream("a/b c?d#e%é").path(), "/v1/stream/a/b%20c%3Fd%23e%25%C3%A9");
    assert_eq!(client.bucket("bucket").stream("x-_.~").path(), "/bucket/x-_.~");
}
