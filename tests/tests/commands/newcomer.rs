//! What a newcomer tries with `ursula`: buckets, advised commands, and several servers on one machine.

mod advice;
mod buckets;
mod ports;

use std::process::Output;

use ursula_tests::{Server, run};

/// The exit code, the standard output and the standard error of a command.
type Ended = (i32, String, String);

fn ended(output: &Output) -> Ended {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();

    (output.status.code().unwrap_or(-1), text(&output.stdout), text(&output.stderr))
}

/// Runs a group of commands such as `stream`, with the URL of the server in a flag.
fn ursula(server: &Server, group: &str, arguments: &[&str]) -> Ended {
    ended(&run("ursula", &[&[group, "--url", &server.base_url], arguments].concat(), &[]))
}

/// The standard output of a command that succeeds.
#[track_caller]
fn done(server: &Server, group: &str, arguments: &[&str]) -> String {
    let (code, out, err) = ursula(server, group, arguments);
    assert_eq!(code, 0, "{arguments:?}: {err}");
    out
}

/// The standard error of a command that is refused.
#[track_caller]
fn refused(server: &Server, group: &str, arguments: &[&str]) -> String {
    let (code, _, err) = ursula(server, group, arguments);
    assert_eq!(code, 1, "{arguments:?}: {err}");
    err
}
