//! Hosts that are local, literal or neither.

use super::*;

#[test]
fn classifies_the_hosts_of_urls() {
    for (url, expected) in [
        ("http://localhost", (true, true)),
        ("https://App.LOCALHOST.:5173/path", (true, true)),
        ("http://127.8.0.1:80", (true, true)),
        ("http://[::1]", (true, true)),
        ("http://[::ffff:127.0.0.1]:4437", (true, true)),
        ("http://10.0.0.7:4437", (false, true)),
        ("http://[fd00::7]:4437", (false, true)),
        ("http://localhost.example.com", (false, false)),
        ("http://127.0.0.1.example.com:4437", (false, false)),
        ("http://notlocalhost", (false, false)),
        ("http://example.com/a.localhost", (false, false)),
    ] {
        let host = of_url(url).expect("a host");
        assert_eq!((is_local(host), is_literal(host)), expected, "{url}");
    }

    assert_eq!(of_url("null"), None);
}
