//! Finds the programs of this workspace, and builds them for tests. Cargo builds a program only for the tests of its
//! own package, so others would start an outdated one, or none.

use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use crate::attempt;

/// Set by scripts that have just built the programs. With nextest, each test would otherwise ask Cargo again.
const PREBUILT: &str = "URSULA_TEST_PREBUILT";

/// The path of a program of this workspace. The first call in a test process brings all programs up to date.
///
/// # Panics
/// If the program is missing, or does not compile.
pub fn program(name: &str) -> PathBuf {
    static BUILT: OnceLock<Result<String, String>> = OnceLock::new();

    let this = env::current_exe().expect("a program knows where it is");
    let beside = this.parent().expect("a program lies in a folder");
    // Programs are in the folder of their profile, where Cargo keeps its lock. Tests are somewhere below it.
    let folder = beside.ancestors().find(|folder| folder.join(".cargo-lock").exists()).unwrap_or(beside);

    let is_test = folder != beside;
    if is_test
        && env::var_os(PREBUILT).is_none()
        && let Err(error) = BUILT.get_or_init(|| build(folder))
    {
        panic!("{error}");
    }

    let program = folder.join(name);
    assert!(program.exists(), "{} is not there: build it with `cargo build --workspace --bins`", program.display());
    program
}

/// The folder with the programs of the release at a commit, or else of the last one. The first call builds them.
///
/// # Panics
/// If they cannot be built.
pub fn old_release(commit: Option<&str>) -> PathBuf {
    let mut script = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.ci/old-release"));
    let built = script.args(commit).stderr(Stdio::inherit()).output().expect("the script runs");
    assert!(built.status.success(), "the release cannot be built");

    String::from_utf8_lossy(&built.stdout).trim_end().into()
}

/// Builds all programs into the folder of a profile.
fn build(folder: &Path) -> Result<String, String> {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(env!("CARGO_MANIFEST_DIR"));
    cargo.args(["build", "--bins", "--examples"]);
    cargo.arg("--target-dir").arg(folder.parent().expect("the folder of all profiles"));
    if !folder.ends_with("debug") {
        cargo.arg("--profile").arg(folder.file_name().expect("the name of a profile"));
    }
    // Cargo sets these for the test. Build scripts of C libraries watch them, and would run again.
    for (key, _) in env::vars_os() {
        let name = key.to_string_lossy();
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") || name == "OUT_DIR" {
            cargo.env_remove(&key);
        }
    }
    attempt(&mut cargo)
}
