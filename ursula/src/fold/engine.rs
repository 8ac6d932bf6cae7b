//! Finds the engine for folds in JavaScript, and builds it when the first script needs it.

use std::env;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;
use ursula_folds::javascript::{ENGINE_SOURCES, engine_version};

use super::note;
use crate::cluster::failure::Failure;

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
        let beside = env::current_exe().unwrap_or_default().with_file_name("ursula-javascript.wasm");
        if let Some(file) = self.javascript.clone().or(beside.exists().then_some(beside)) {
            return Ok(file);
        }
        let failed = |error| {
            let copy = "A copy of the engine from another machine needs no tools: name it with --javascript or URSULA_JAVASCRIPT.";
            Failure::refused(format!("cannot build the engine for JavaScript: {error}\n{copy}"))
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
    let built = Command::new("bash").args(["build", "engine.wasm"]).current_dir(&work).output()?;
    if !built.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&built.stderr).trim()));
    }
    fs::rename(work.path().join("engine.wasm"), file)
}
