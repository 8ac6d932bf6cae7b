//! Files as other systems save them give the same result, or a message that names the cause.

use super::finding::fill;
use super::*;

/// What a program prints for this input.
fn piped(mut command: Command, input: &[u8]) -> Output {
    let pipes = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = pipes.spawn().expect("it starts");
    child.stdin.take().expect("a pipe").write_all(input).expect("it reads");
    child.wait_with_output().expect("it ends")
}

pub(super) fn gzip(bytes: &[u8]) -> Vec<u8> {
    piped(Command::new("gzip"), bytes).stdout
}

fn ursula(url: &str, args: &[&str], input: &[u8]) -> (i32, String, String) {
    let mut command = Command::new(program("ursula"));
    command.args(args).env("URSULA_URL", url);
    result(piped(command, input))
}

#[test]
fn json_is_read_with_any_line_ends() {
    let server = Server::dev();
    let url = &server.base_url;
    fill(&server, "json", &[("Content-Type", "application/json")], &[""; 0]);
    for flags in [&["stream", "append", "json"][..], &["stream", "append", "json", "--lines"]] {
        let (code, _, err) = ursula(url, flags, b"1\r{\"a\":2}\r\n\r3\r");
        assert_eq!(code, 0, "{err}");
        assert!(ursula(url, flags, b"\r\r\nx\r").2.contains("line 3 is not JSON"));
    }
    assert_eq!(done(url, &["read", "json"]), "1\n{\"a\":2}\n3\n".repeat(2));
}

#[test]
fn text_keeps_its_carriage_returns_and_says_so() {
    let server = Server::dev();
    fill(&server, "text", &[("Content-Type", "text/plain")], &[""; 0]);
    let (code, _, err) = ursula(&server.base_url, &["stream", "append", "text", "--lines"], b"a\rb\r");
    assert!(code == 0 && err.contains("CR ends none"), "{err}");
    assert_eq!(done(&server.base_url, &["read", "text"]), "a\rb\r\n");
}

#[test]
fn text_in_an_unknown_encoding_is_refused_at_its_line() {
    let server = Server::dev();
    let url = &server.base_url;
    fill(&server, "text", &[("Content-Type", "text/plain")], &[""; 0]);

    for (input, line) in [(&b"a\ncaf\xe9\n"[..], "line 2 is not UTF-8"), (b"a\0\n\0", "line 1 is not UTF-8")] {
        let (code, _, err) = ursula(url, &["stream", "append", "text"], input);
        assert!(code == 1 && err.contains(line) && err.contains("save it as UTF-8"), "{err}");
        assert!(err.contains("--encoding"), "{err}");
    }
    assert_eq!(done(url, &["read", "text"]), "");

    let (code, _, err) = ursula(url, &["stream", "append", "text", "--lines"], b"a\nb\ncaf\xe9\nd\n");
    assert!(code == 1 && err.contains("line 3 is not UTF-8") && err.contains("first 2 lines are stored"), "{err}");
    assert!(err.contains("--encoding") && err.matches("line 3").count() == 1, "{err}");
    assert_eq!(done(url, &["read", "text"]), "a\nb\n");
}

#[test]
fn a_byte_order_mark_within_json_is_named() {
    let server = Server::dev();
    fill(&server, "json", &[("Content-Type", "application/json")], &[""; 0]);

    for (file, line) in [("\u{feff}{}\n", 2), ("\u{feff}{}", 1), ("\u{feff}[\r\n1\r\n]\r\n", 4)] {
        for args in [&["stream", "append", "json"][..], &["stream", "append", "json", "--lines"]] {
            let (code, _, err) = ursula(&server.base_url, args, file.repeat(2).as_bytes());
            assert!(code == 1 && err.contains(&format!("line {line} is not JSON: a byte order mark")), "{err}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn long_lines_are_not_overtaken_and_sent_again() {
    let server = Server::dev();
    let line = |number: usize| format!("\"{}\"\n", "x".repeat(if number % 100 == 50 { 1 << 20 } else { 50 }));
    let input: String = (0..2000).map(line).collect();

    for content_type in ["application/json", "text/plain"] {
        assert!(stored(&server.base_url, content_type, &["--lines"], input.as_bytes()) == input);
    }

    let metrics = ursula_tests::Http::connect(&server.gateway_metrics_url).request("GET", "/metrics", &[], "").text();
    let conflicts = metrics.lines().find_map(|line| line.split_once(r#"operation="append",status="409"} "#));
    let conflicts: u32 = conflicts.map_or(0, |(_, count)| count.parse().expect("a number"));
    // The gateway itself can change the order of two appends.
    assert!(conflicts < 10, "{conflicts} conflicts for 20 long lines");
}

#[test]
fn a_compressed_file_is_named() {
    let server = Server::dev();
    fill(&server, "json", &[("Content-Type", "application/json")], &[""; 0]);
    for args in [
        &["stream", "append", "json"][..],
        &["stream", "append", "json", "--lines"],
        &["stream", "attributes", "json", "--file", "-"],
        &["fold", "test", "count", "-"],
        &["token", "inspect"],
    ] {
        let (code, _, err) = ursula(&server.base_url, args, &gzip(b"{}"));
        assert!(code == 1 && err.contains("line 1 is not UTF-8 text: unpack"), "{args:?}: {err}");
    }
}
