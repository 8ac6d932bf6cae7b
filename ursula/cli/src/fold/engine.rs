//! Finds the engine for folds in JavaScript, and builds it when the first script needs it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use clap::Args;
use ursula_folds::javascript::{ENGINE_SOURCES, engine_version};

use super::note;
use crate::failure::Failure;

/// The name of the engine beside the program, where release archives and images have it.
const FILE_NAME: &str = "ursula-javascript.wasm";

/// Where the engine for folds in JavaScript is.
#[derive(Debug, Args)]
pub(crate) struct EngineFlags {
    /// The engine for scripts. By default ursula-javascript.wasm beside this program; without that, the engine is built once
    /// in ~/.cache/ursula.
    #[arg(long, env = "URSULA_JAVASCRIPT", value_name = "FILE")]
    pub(super) javascript: Option<PathBuf>,
}

impl EngineFlags {
    /// The file of the engine.
    pub(super) fn find_or_build(&self) -> Result<PathBuf, Failure> {
        // Linux names the file itself, also if a symbolic link or PATH led to it.
        let beside = env::current_exe().ok().map(|program| program.with_file_name(FILE_NAME));
        if let Some(file) = self.javascript.clone().or(beside.filter(|file| file.exists())) {
            return Ok(file);
        }
        let failed = |error| {
            Failure::refused(format!(
                "cannot build the engine for JavaScript: {error}\nA copy of the engine needs no tools. Release archives and \
                 images contain it as {FILE_NAME}: put it beside this program, or name it with --javascript or URSULA_JAVASCRIPT."
            ))
        };
        let cache = cache().map_err(failed)?;
        let file = cache.join(format!("javascript-{}.wasm", engine_version()));
        if !file.exists() {
            note(&format!("building the engine for JavaScript once, which takes a minute, as {}", file.display()));
            build(&cache, &file).map_err(failed)?;
        }
        Ok(file)
    }
}

/// The folder for files that can be created again.
fn cache() -> io::Result<PathBuf> {
    let named = env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|folder| folder.is_absolute());
    let root = named.or_else(|| Some(env::home_dir()?.join(".cache")));
    Ok(root.ok_or_else(|| io::Error::other("there is no home directory: set XDG_CACHE_HOME"))?.join("ursula"))
}

/// `file` appears only when it is complete, so several commands can build it at the same time.
fn build(cache: &Path, file: &Path) -> io::Result<()> {
    fs::create_dir_all(cache)?;
    let work = tempfile::tempdir_in(cache)?;
    for (name, text) in ENGINE_SOURCES {
        fs::write(work.path().join(name), text)?;
    }
    let built = Command::new("bash").args(["build", "engine.wasm"]).current_dir(&work).output();
    let built = built.map_err(|error| io::Error::other(format!("it needs bash, Cargo and clang. bash: {error}")))?;
    if !built.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&built.stderr).trim()));
    }
    fs::rename(work.path().join("engine.wasm"), file)
}
