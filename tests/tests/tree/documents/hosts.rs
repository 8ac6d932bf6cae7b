//! Loopback addresses and shells, for examples that name their hosts and ports.

use std::path::Path;
use std::process::Command;

use ursula_tests::program;

/// An address that tests of other processes do not use. Each test of this process has its own numbers of machines.
pub(super) fn address(machine: usize) -> String {
    let id = std::process::id();
    format!("127.{}.{}.{machine}", 200 + id % 50, id / 50 % 256)
}

/// A shell with the programs on its `PATH`, and without other variables.
pub(super) fn shell(folder: &Path, script: &str) -> Command {
    let ursula = program("ursula");
    let programs = ursula.parent().expect("a folder").display();
    let mut command = Command::new("timeout");
    command.args(["120", "bash", "-euo", "pipefail", "-c", script]).current_dir(folder).env_clear();
    command.env("PATH", format!("{programs}:{}", std::env::var("PATH").expect("a PATH")));
    command
}
