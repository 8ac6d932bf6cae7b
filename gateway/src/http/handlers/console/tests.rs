//! The embedded files of the console.

use super::{SOURCES, gzip};

#[test]
fn all_files_together_are_below_175_kb_compressed() {
    let bytes: usize = SOURCES.iter().map(|(_, content)| gzip(content).len()).sum();
    assert!(bytes < 175_000, "{bytes} bytes");
}

#[test]
fn every_file_has_a_known_type_and_a_path_without_escapes() {
    assert!(SOURCES.iter().any(|(path, _)| *path == "index.html"));
    for (path, _) in SOURCES {
        assert!([".html", ".js", ".css", ".svg", ".json", ".md"].iter().any(|end| path.ends_with(end)), "{path}");
        assert!(path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-_.".contains(&byte)), "{path}");
    }
}
