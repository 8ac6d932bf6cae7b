//! The forms of an address.

use super::socket_address;

#[test]
fn localhost_is_the_loopback_address() {
    assert_eq!(socket_address("localhost:5000"), socket_address("127.0.0.1:5000"));

    for text in ["127.0.0.1:5000", "0.0.0.0:0", "[::1]:5000"] {
        assert_eq!(socket_address(text).expect("an address").to_string(), text);
    }
}

#[test]
fn other_forms_get_the_accepted_ones() {
    for text in ["", "5000", "localhost", "localhost:", "localhost:70000", "http://localhost:5000", "node-1:5000"] {
        assert!(socket_address(text).expect_err(text).contains("localhost:5000"));
    }
}
