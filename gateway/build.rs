//! Lists the files of the console, so that the program embeds all of them, and the runbook that it shows.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

const FOLDER: &str = "console/src";
const RUNBOOK: &str = "../docs/runbook.md";

fn main() -> io::Result<()> {
    // Cargo watches everything below a folder.
    println!("cargo::rerun-if-changed={FOLDER}");
    println!("cargo::rerun-if-changed={RUNBOOK}");
    let mut paths = Vec::new();
    collect(Path::new(FOLDER), "", &mut paths)?;
    let mut sources: Vec<_> = paths.into_iter().map(|path| (Path::new(FOLDER).join(&path), path)).collect();
    sources.push((RUNBOOK.into(), "runbook.md".to_owned()));
    sources.sort_by(|(_, a), (_, b)| a.cmp(b));
    let (out, mut entries) = (PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets OUT_DIR")), Vec::new());
    for (source, path) in sources {
        let text = fs::read_to_string(source)?;
        let text =
            if Path::new(&path).extension().is_some_and(|end| end == "js") { without_comments(&text) } else { text };
        entries.push(format!("({path:?}, {text:?}.as_bytes())"));
    }
    fs::write(out.join("console_files.rs"), format!("&[\n{}]\n", entries.join(",\n")))
}

/// Empties the lines that have only a comment, and removes indentation: a quarter of the compressed size. Lines keep their numbers.
fn without_comments(script: &str) -> String {
    let (mut kept, mut is_in_block) = (String::new(), false);
    for line in script.lines().map(str::trim_start) {
        let (is_block, end) = (is_in_block || line.starts_with("/**"), line.split_once("*/"));
        is_in_block = is_block && end.is_none();
        kept += &without_casts(match end {
            Some((_, code)) if is_block => code,
            _ if is_block || line.starts_with("//") => "",
            _ => line,
        });
        kept.push('\n');
    }
    kept
}

/// Removes the types within a line, which only the type checker reads.
fn without_casts(line: &str) -> String {
    let mut parts = line.split("/** @type ");
    let first = parts.next().into_iter();
    let after_casts = parts.map(|part| part.split_once("*/ ").expect("a cast ends in its line").1);

    first.chain(after_casts).collect()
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
