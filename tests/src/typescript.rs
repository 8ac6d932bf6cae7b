//! The TypeScript client with its packages and compiled tests, for one test at a time, because each of them builds it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::program;

/// Exclusive use of the built client.
#[derive(Debug)]
pub struct TypeScriptClient {
    _turn: File,
}

impl TypeScriptClient {
    /// Waits for other tests, and installs the packages unless those of the lock file are installed.
    ///
    /// # Panics
    /// If npm fails.
    pub fn install() -> TypeScriptClient {
        let target = program("").parent().expect("the folder of all profiles").to_owned();
        let turn = File::create(target.join("client_typescript.lock")).expect("a lock file");
        turn.lock().expect("the lock of the package");
        let client = TypeScriptClient { _turn: turn };
        let wanted = fs::read(client.folder().join("package-lock.json")).expect("the lock file of npm");
        let installed = client.folder().join("node_modules/.installed");
        if fs::read(&installed).ok() != Some(wanted.clone()) {
            client.npm(&["ci"]);
            fs::write(&installed, wanted).expect("a note of what is installed");
        }
        client
    }

    /// The folder of the package.
    pub fn folder(&self) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../clients/typescript")
    }

    /// Runs npm there.
    ///
    /// # Panics
    /// If it fails.
    pub fn npm(&self, args: &[&str]) {
        let mut command = Command::new("npm");
        command.args(args).current_dir(self.folder()).env("URSULA_PROGRAM", program("ursula")).env("NO_COLOR", "1");
        let output = command.output().expect("npm runs");
        let text = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned();
        assert!(output.status.success(), "npm {args:?} failed:\n{text}");
    }
}
