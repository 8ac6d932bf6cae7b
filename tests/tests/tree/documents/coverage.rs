//! Checks that no block of any document escapes the tests: it is run in the order of its page, or `coverage.txt` names
//! its test, or the reason why it has none.

use std::fs;
use std::path::{Path, PathBuf};

use super::{Block, documents, root, sections};

const LIST: &str = "tests/tests/tree/documents/coverage.txt";
/// Languages of the blocks that `documents.rs` runs.
const COMMANDS: [&str; 3] = ["sh", "sh stays", "python run"];
/// Languages of responses, output and data.
const NOT_COMMANDS: [&str; 3] = ["http", "json", "text output"];

/// A line of the list.
#[derive(Debug)]
pub(super) struct Exception {
    /// A page, or a folder of pages.
    path: PathBuf,
    language: String,
    beginning: String,
    /// The file of a test, or `not run:` and a reason.
    test: String,
}

impl Exception {
    pub(super) fn covers(&self, document: &Path, block: &Block) -> bool {
        document.starts_with(&self.path)
            && block.language == self.language
            && block.text.trim_start().starts_with(&self.beginning)
    }
}

pub(super) fn exceptions() -> Vec<Exception> {
    let text = fs::read_to_string(root().join(LIST)).expect("the list");
    let mut found = Vec::new();
    let mut path = None;
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if !line.starts_with(' ') {
            path = Some(line);
            continue;
        }
        let fields: Vec<&str> = line.split('|').map(str::trim).collect();
        let [language, beginning, test] = fields[..] else { panic!("{LIST}: {line:?} needs three fields") };
        found.push(Exception {
            path: path.expect("a page before its blocks").into(),
            language: if language == "-" { String::new() } else { language.to_owned() },
            beginning: beginning.to_owned(),
            test: test.to_owned(),
        });
    }
    found
}

/// The blocks of all documents of the tree, each with its document.
fn all_blocks() -> Vec<(PathBuf, Block)> {
    let mut found = Vec::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(root().join(&folder)).expect("a folder") {
            let entry = entry.expect("an entry");
            let name = entry.file_name().to_string_lossy().into_owned();
            let path = folder.join(&name);
            if name.starts_with('.') || matches!(name.as_str(), "target" | "node_modules") {
                continue;
            }
            if entry.file_type().expect("a type").is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                found.extend(sections(&path).into_iter().flatten().map(|block| (path.clone(), block)));
            }
        }
    }
    found
}

#[test]
fn every_block_is_run_or_listed() {
    let documents = documents();
    let exceptions = exceptions();
    let mut run = 0;
    let mut escaped = Vec::new();
    for (document, block) in all_blocks() {
        let language = block.language.as_str();
        if NOT_COMMANDS.contains(&language) || exceptions.iter().any(|listed| listed.covers(&document, &block)) {
            continue;
        }
        if COMMANDS.contains(&language) && documents.contains(&document) {
            run += 1;
        } else {
            escaped.push(block.place);
        }
    }
    assert!(escaped.is_empty(), "blocks that are neither run nor in {LIST}:\n{}", escaped.join("\n"));
    assert!(run > 100, "documents have commands: {run}");
}

#[test]
fn every_exception_has_a_block_and_a_test_or_a_reason() {
    let blocks = all_blocks();
    for exception in exceptions() {
        let is_needed = blocks.iter().any(|(document, block)| exception.covers(document, block));
        assert!(is_needed, "{LIST}: no block matches {exception:?}");
        let has_reason = exception.test.starts_with("not run: ");
        assert!(has_reason || root().join(&exception.test).is_file(), "{LIST}: no such test: {exception:?}");
    }
}
