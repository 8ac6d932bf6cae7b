//! A shell passes the names in an advised command on unchanged, and runs no part of them.

use std::process::Command;

use super::*;

const NAMES: [&str; 13] =
    ["plain/a-1", "", "a b", "it's", "\"a\"", "a;echo b", "$(echo a)", "`echo a`", "*", "~", "#a", "a\\", "é\n"];

/// The arguments that `ursula` gets when a shell runs this line.
fn arguments_of(line: &str) -> Vec<String> {
    let script = format!("ursula() {{ printf '%s\\0' \"$@\"; }}\n{line}");
    let output = Command::new("sh").args(["-c", &script]).output().expect("a shell");
    assert!(output.status.success(), "{line}");

    let printed = String::from_utf8(output.stdout).expect("text");
    printed.split_terminator('\0').map(str::to_owned).collect()
}

#[test]
fn operands_and_values_arrive_unchanged() {
    for name in NAMES {
        let advice = Advice::new("stream read").operand(name).flag("--url", name);
        assert_eq!(arguments_of(&advice.to_string()), ["stream", "read", name, "--url", name]);
    }
}

#[test]
fn a_leading_dash_makes_no_flag() {
    let advice = Advice::new("stream read").operand("-a b").flag("--ca", "-c d");
    assert_eq!(arguments_of(&advice.to_string()), ["stream", "read", "--ca=-c d", "--", "-a b"]);

    assert_eq!(shell_path(Path::new("-a")), "./-a");
}

#[test]
fn plain_words_have_no_quotes() {
    let advice = Advice::new("cluster replace-node").operand(3).flag("--node", "4=node-4.example:4438");
    assert_eq!(advice.to_string(), "ursula cluster replace-node 3 --node 4=node-4.example:4438");
}
