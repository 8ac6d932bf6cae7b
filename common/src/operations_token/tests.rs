//! Tests of requests with and without a token.

use super::{OperationsRequest, OperationsToken, TokenProblem};

const TOKEN: &str = "0123456789abcdef";

fn load(content: &str) -> Result<OperationsToken, String> {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("operations-token");
    std::fs::write(&file, content).expect("a file");
    OperationsToken::load(Some(&file))
}

fn request<'a>(listener: &str, path: &'a str) -> OperationsRequest<'a> {
    OperationsRequest { listener: listener.parse().expect("an address"), path, host: None, authorization: None }
}

#[test]
fn admits_requests_with_the_token() {
    let token = load(&format!("\u{feff} {TOKEN}\r\n")).expect("a token");
    let admit = |path, header: Option<&str>| {
        token.admit(OperationsRequest { authorization: header.map(str::as_bytes), ..request("0.0.0.0", path) })
    };
    let header = token.authorization().expect("a header");
    assert_eq!(header, format!("Bearer {TOKEN}"));
    assert_eq!(admit("/metrics", Some(&header)), Ok(()));
    assert_eq!(admit("/metrics", Some(&format!("bearer  {TOKEN} "))), Ok(()));
    assert_eq!([admit("/health", None), admit("/ready", Some("Bearer x"))], [Ok(()), Ok(())]);
    for missing in [None, Some(""), Some("Bearer"), Some(TOKEN), Some("Basic 0123456789abcdef")] {
        assert_eq!(admit("/metrics", missing), Err(TokenProblem::Missing), "{missing:?}");
    }
    for wrong in ["Bearer ", "Bearer 0123456789abcdeF", "Bearer 0123456789abcdef0"] {
        assert_eq!(admit("/settings", Some(wrong)), Err(TokenProblem::Wrong), "{wrong}");
    }
}

#[test]
fn without_a_token_only_this_machine_gets_more_than_probes_and_metrics() {
    let admit = |listener, host: &str, path| {
        OperationsToken::default().admit(OperationsRequest { host: Some(host.as_bytes()), ..request(listener, path) })
    };

    for (listener, host) in [("0.0.0.0", "127.0.0.1:4436"), ("10.0.0.7", "10.0.0.7"), ("127.0.0.1", "site.example")] {
        for path in ["/health", "/ready", "/metrics"] {
            assert_eq!(admit(listener, host, path), Ok(()), "{listener} {host} {path}");
        }
        assert_eq!(admit(listener, host, "/log"), Err(TokenProblem::NotConfigured), "{listener} {host}");
    }
    assert_eq!(admit("127.0.0.1", "localhost:4436", "/log"), Ok(()));
}

#[test]
fn refuses_unsuitable_files() {
    for content in
        ["", "0123456789abcde\n", "0123456789 abcdef", "0123456789abcdef\n0123456789abcdef", "0123456789abcd\u{e9}f"]
    {
        let refused = load(content).map(drop).expect_err(content);
        assert!(refused.contains("operations-token must have a token of at least 16"), "{refused}");
    }
    assert!(OperationsToken::load(Some("/does/not/exist".as_ref())).is_err());
}
