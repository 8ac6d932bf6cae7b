//! The embedded files of the console.

use super::{SOURCES, gzip};

/// Whether a browser requests a file only for a stream of Yjs.
fn is_for_documents(path: &str) -> bool {
    path.starts_with("document/") && path != "document/loader.js"
}

fn compressed_bytes(is_counted: impl Fn(&str) -> bool) -> usize {
    let counted = SOURCES.iter().filter(|(path, _)| is_counted(path));
    counted.map(|(_, content)| gzip(content).len()).sum()
}

#[test]
fn the_files_of_a_first_visit_are_below_191_kb_compressed() {
    // Only buttons request the samples and the runbook.
    let bytes = compressed_bytes(|path| !is_for_documents(path) && !["demo.json", "runbook.md"].contains(&path));
    assert!(bytes < 191_000, "{bytes} bytes");
}

#[test]
fn the_files_for_documents_are_below_20_kb_compressed() {
    let bytes = compressed_bytes(is_for_documents);
    assert!(bytes < 20_000, "{bytes} bytes");
}

#[test]
fn every_file_has_a_known_type_and_a_path_without_escapes() {
    assert!(SOURCES.iter().any(|(path, _)| *path == "index.html"));
    for (path, _) in SOURCES {
        assert!([".html", ".js", ".css", ".svg", ".json", ".md"].iter().any(|end| path.ends_with(end)), "{path}");
        assert!(path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-_.".contains(&byte)), "{path}");
    }
}
