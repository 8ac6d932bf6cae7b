//! Lists the files of the console, so that the program embeds all of them.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

const FOLDER: &str = "console/src";

fn main() -> io::Result<()> {
    // Cargo watches everything below a folder.
    println!("cargo::rerun-if-changed={FOLDER}");
    let mut paths = Vec::new();
    collect(Path::new(FOLDER), "", &mut paths)?;
    paths.sort();
    let entry = |path| {
        format!("({path:?}, include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/{FOLDER}/\", {path:?}))),\n")
    };
    let entries: String = paths.iter().map(entry).collect();
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets OUT_DIR"));
    fs::write(out.join("console_files.rs"), format!("&[\n{entries}]\n"))
}

/// Adds the paths of all files below a folder, except hidden files and the backups of editors.
fn collect(folder: &Path, prefix: &str, paths: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') || name.ends_with('~') {
            continue;
        }
        match entry.path().is_dir() {
            true => collect(&entry.path(), &format!("{prefix}{name}/"), paths)?,
            false => paths.push(format!("{prefix}{name}")),
        }
    }
    Ok(())
}
