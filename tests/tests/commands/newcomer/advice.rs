//! Messages lead to the next step, and a shell runs their commands as they are meant.

use std::process::Command;

use tempfile::TempDir;
use ursula_tests::{Process, Server, program};

use super::{done, ended, refused, ursula};

const ODD_NAMES: [&str; 6] = ["a b", "it's", "\"a\"", "a;touch ran", "$(touch ran)", "-a"];

/// Runs the command that a message advises, and returns its standard output.
#[track_caller]
fn follow(message: &str) -> String {
    let (_, rest) = message.split_once("`ursula ").unwrap_or_else(|| panic!("no advice in {message}"));
    let (arguments, _) = rest.rsplit_once('`').expect("the end of the advice");

    let folder = TempDir::new().expect("a folder");
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("\"$0\" {arguments}")]).arg(program("ursula"));
    shell.current_dir(&folder).env_remove("URSULA_URL").env_remove("URSULA_BUCKET");

    let (code, out, err) = ended(&shell.output().expect("a shell"));
    assert_eq!(code, 0, "{message}: {err}");
    assert!(!folder.path().join("ran").exists(), "the shell has run a part of the name in {message}");
    out
}

/// A server after the first two requests of a newcomer.
fn server_with_first_stream() -> Server {
    let server = Server::dev();
    assert_eq!(server.request("PUT", "/demo", &[], "").status, 201);
    assert_eq!(server.request("PUT", "/demo/hello", &[("Content-Type", "text/plain")], "first").status, 201);
    server
}

#[test]
fn commands_for_an_absent_stream_point_to_its_bucket() {
    let server = server_with_first_stream();

    for line in [
        "read demo/hello",
        "read hello",
        "read demo/hello --bucket demo",
        "tail demo/hello",
        "head demo/hello",
        "append demo/hello more",
        "attributes demo/hello",
        "timers demo/hello",
        "snapshots demo/hello",
        "state demo/hello",
        "grep first --stream demo/hello",
        "close demo/hello",
        "delete demo/hello",
    ] {
        let message = refused(&server, "stream", &line.split(' ').collect::<Vec<_>>());
        assert!(message.contains("--bucket demo") && !message.contains("create"), "{line}: {message}");
        assert_eq!(follow(&message), "first");
    }

    assert!(refused(&server, "stream", &["read", "demo/other"]).contains("`ursula stream create demo/other --url "));
}

#[test]
fn an_empty_list_points_to_the_bucket_with_streams() {
    let server = server_with_first_stream();

    for arguments in [&["list"][..], &["ls", "--long"], &["ls", "demo/"], &["ls", "demo/he"]] {
        let (code, out, note) = ursula(&server, "stream", arguments);
        assert_eq!((code, out.as_str()), (0, ""));
        assert_eq!(follow(&note), "hello\n");
    }

    for arguments in [&["ls", "other"][..], &["ls", "--json"]] {
        assert_eq!(ursula(&server, "stream", arguments), (0, String::new(), String::new()));
    }
}

#[test]
fn a_tail_that_waits_points_to_the_bucket() {
    let server = server_with_first_stream();

    let tail = Process::start("ursula", &["stream", "tail", "--prefix", "demo/", "--url", &server.base_url], &[]);
    tail.line_with("--bucket demo");
    assert!(tail.try_wait().is_none());
}

#[test]
fn advice_creates_the_bucket_and_then_the_stream() {
    let server = Server::dev();
    follow(&refused(&server, "stream", &["create", "a", "--bucket", "shop"]));

    for name in ODD_NAMES {
        follow(&refused(&server, "stream", &["read", "--bucket", "shop", "--", name]));
        done(&server, "stream", &["head", "--bucket", "shop", "--", name]);
    }
    assert_eq!(done(&server, "stream", &["ls", "--bucket", "shop"]).lines().count(), ODD_NAMES.len());
}

#[test]
fn advice_prints_the_snapshot_of_a_trimmed_stream() {
    let server = Server::dev();
    done(&server, "bucket", &["create", "shop"]);
    let state = tempfile::NamedTempFile::new().expect("a file");
    let state_path = state.path().to_str().expect("a path of text");

    for name in ODD_NAMES {
        let stream = |arguments: &[&str]| ursula(&server, "stream", &[&["--bucket", "shop"], arguments].concat());
        stream(&["create", "--", name]);
        let (_, appended, _) = stream(&["append", "--", name, "gone"]);
        let offset = appended.split_whitespace().last().expect("an offset");

        std::fs::write(&state, name).expect("a state");
        stream(&["publish", "--at", offset, "--file", state_path, "--", name]);
        stream(&["trim", "--before", offset, "--", name]);

        let (_, _, note) = stream(&["read", "--", name]);
        assert_eq!(follow(&note), name);
    }
}

#[test]
fn types_are_explained_with_their_flag() {
    let server = Server::dev();

    let (_, out, note) = ursula(&server, "stream", &["create", "bytes"]);
    assert!(out.starts_with("created, next offset ") && out.lines().count() == 1, "{out}");
    assert!(note.contains("--content-type application/json"), "{note}");
    for quiet in
        [&["create", "a", "--content-type", "text/plain"][..], &["create", "b", "--json"], &["create", "bytes"]]
    {
        assert_eq!(ursula(&server, "stream", quiet).2, "");
    }

    let mismatch = refused(&server, "stream", &["append", "bytes", "1", "--content-type", "application/json"]);
    assert!(mismatch.contains("application/octet-stream") && mismatch.contains("--content-type"), "{mismatch}");
    assert!(!mismatch.contains("Content-Type") && !mismatch.contains("WriterOptions"), "{mismatch}");
}

#[test]
fn an_unknown_time_gets_the_forms_of_flags() {
    let server = Server::dev();
    done(&server, "stream", &["create", "a"]);

    assert!(refused(&server, "stream", &["read", "a", "--at", "yesterday"]).contains("10m (ago)"));
}

#[test]
fn a_stream_without_a_fold_has_a_preview() {
    let server = Server::dev();
    done(&server, "stream", &["create", "run", "--content-type", "application/json"]);
    done(&server, "stream", &["append", "run", r#"[{"type":"a"},{"type":"b"},{"type":"a"}]"#]);

    assert_eq!(follow(&refused(&server, "stream", &["state", "run"])), "3");
    assert_eq!(done(&server, "stream", &["state", "run", "--fold", "count by /type"]), r#"{"a":2,"b":1}"#);
    assert_eq!(done(&server, "stream", &["state", "run", "--fold", "count", "--offset", "-1"]), "0");
}

#[test]
fn json_is_accepted_before_and_after_a_subcommand_of_subscription() {
    let server = Server::dev();

    for arguments in [["--json", "show", "absent"], ["show", "absent", "--json"]] {
        let (code, out, _) = ursula(&server, "subscription", &arguments);
        assert!(code == 1 && out.starts_with(r#"{"error":"#), "{out}");
    }
}
