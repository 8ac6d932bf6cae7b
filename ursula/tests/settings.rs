//! The old name of a setting is refused with its new one: in a file, in the environment and as a flag.

use std::fs;
use std::process::{Command, Output};

/// The old and the new name of each renamed setting, and a value.
const RENAMED: [(&str, &str, &str); 9] = [
    ("ring_bytes", "hot_bytes", "9663676416"),
    ("log_bytes", "log_retain_bytes", "536870912"),
    ("entries_kept", "log_retain_entries", "5"),
    ("pack_bytes", "offload_bytes", "1048576"),
    ("pack_interval_ms", "offload_interval_ms", "11"),
    ("pack_memory_bytes", "offload_memory_bytes", "50331648"),
    ("store_gets_max", "store_reads_max", "7"),
    ("store_grace_ms", "gc_grace_ms", "13"),
    ("store_clean_ms", "gc_interval_ms", "17"),
];

/// Runs `ursula` without settings from the environment of this test.
fn ursula(arguments: &[&str], environment: &[(String, String)]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ursula"));
    for (key, _) in std::env::vars_os().filter(|(key, _)| key.to_string_lossy().starts_with("URSULA_")) {
        command.env_remove(key);
    }
    command.args(arguments).envs(environment.iter().cloned()).output().expect("the program runs")
}

#[track_caller]
fn refuses(arguments: &[&str], environment: &[(String, String)], new: &str) {
    let output = ursula(&[arguments, &["--check"]].concat(), environment);
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{arguments:?}, {environment:?}: {error}");
    assert!(error.contains(&format!("it was renamed to {new}")), "{arguments:?}, {environment:?}: {error}");
}

/// Writes a file for one test.
fn file(name: &str, text: &str) -> String {
    let path = format!("{}/{name}.toml", env!("CARGO_TARGET_TMPDIR"));
    fs::write(&path, text).expect("a file");
    path
}

#[test]
fn old_names_are_refused_in_each_source() {
    for (old, new, value) in RENAMED {
        let path = file(&format!("old-{old}"), &format!("{old} = {value}\n"));
        refuses(&["storage-node", "--config", &path], &[], new);
        let variable = (format!("URSULA_NODE_{}", old.to_uppercase()), value.to_owned());
        refuses(&["storage-node"], &[variable], new);
        let flag = format!("--{}", old.replace('_', "-"));
        refuses(&["storage-node", &flag, value], &[], new);

        let path = file(&format!("old-dev-{old}"), &format!("[node]\n{old} = {value}\n"));
        refuses(&["dev", "--config", &path], &[], new);
    }
    refuses(&["dev", "--ring-bytes", "9663676416"], &[], "hot_bytes");
}
