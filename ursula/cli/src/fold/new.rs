//! `ursula fold new`: creates a folder with a fold to start from.

use std::path::PathBuf;
use std::{fs, io};

use clap::{Args, ValueEnum};
use serde_json::Value;
use ursula_folds::examples::{ASSEMBLYSCRIPT, EVENTS, File, JAVASCRIPT, RUST};

use crate::advice::shell_path;
use crate::failure::Failure;

/// What the first script needs.
const ENGINE_HINT: &str = "\n\nUnless this machine has the engine for JavaScript, the first test builds it. That needs Cargo with access to \
    crates.io,\nand clang with lld and wasi-libc. On Debian: apt install clang lld wasi-libc libclang-rt-dev-wasm32";

/// Flags of `ursula fold new`.
#[derive(Debug, Args)]
pub(super) struct NewFlags {
    /// The new folder.
    pub(super) name: PathBuf,
    /// The language of the fold.
    #[arg(long, value_enum)]
    pub(super) language: Language,
}

/// Languages of folds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Language {
    /// Runs in an engine, so it is much slower than the others. Release archives and images have the engine; otherwise the first
    /// script builds it with Cargo and clang.
    #[value(name = "javascript")]
    JavaScript,
    /// A variant of TypeScript. Needs Node.
    #[value(name = "assemblyscript")]
    AssemblyScript,
    /// Needs Cargo and the target wasm32-unknown-unknown.
    Rust,
}

impl Language {
    fn files(self) -> &'static [File] {
        match self {
            Language::JavaScript => &JAVASCRIPT,
            Language::AssemblyScript => &ASSEMBLYSCRIPT,
            Language::Rust => &RUST,
        }
    }

    /// The file with the state, the command that compiles it, if one is needed, and the fold for the server.
    fn hints(self) -> (&'static str, Option<&'static str>, &'static str) {
        match self {
            Language::JavaScript => ("fold.js", None, "fold.js"),
            Language::AssemblyScript => ("assembly/state.ts", Some("npm install && npm run build"), "fold.wasm"),
            Language::Rust => (
                "src/state.rs",
                Some("cargo build --release --target wasm32-unknown-unknown"),
                "target/wasm32-unknown-unknown/release/fold.wasm",
            ),
        }
    }
}

/// Creates the folder, and says what to do next.
pub(super) fn run(NewFlags { name, language }: &NewFlags) -> Result<(String, Value), Failure> {
    let folder = name.display();
    fs::create_dir(name).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => Failure::refused(format!("{folder} exists already: choose another name")),
        _ => Failure::refused(format!("cannot create {folder}: {error}")),
    })?;
    for (path, text) in language.files().iter().chain([&EVENTS]) {
        let path = name.join(path);
        let written = path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&path, text));
        written.map_err(|error| Failure::refused(format!("cannot write {}: {error}", path.display())))?;
    }
    let (state, build, fold) = language.hints();
    let build = build.map(|command| format!("  {command}\n")).unwrap_or_default();
    let engine = if *language == Language::JavaScript { ENGINE_HINT } else { "" };
    let quoted_folder = shell_path(name);
    let text = format!(
        "{folder}/{state} has the state, and what an event does to it. Test it:\n\n  \
         cd {quoted_folder}\n{build}  ursula fold test {fold} events.json{engine}"
    );
    Ok((text, Value::Null))
}
