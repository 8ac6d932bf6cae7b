//! The tests of the console, in Node and in Chromium: see `gateway/console/README.md`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ursula_tests::program;

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../gateway/console")
}

fn npm(command: &str) {
    let mut npm = Command::new("npm");
    npm.arg(command).current_dir(folder()).env("URSULA_PROGRAM", program("ursula")).env("NO_COLOR", "1");
    let output = npm.env_remove("CONSOLE_FROM_SOURCE").output().expect("npm runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "npm {command} failed:\n{text}");
}

#[test]
fn tests_of_the_console_pass() {
    let wanted = fs::read(folder().join("package-lock.json")).expect("the lock file of npm");
    let installed = folder().join("node_modules/.installed");
    if fs::read(&installed).ok().as_ref() != Some(&wanted) {
        npm("ci");
        fs::write(&installed, wanted).expect("a note of what is installed");
    }
    npm("test");
}
