//! Examples in documents, which tests run.

use std::fs;
use std::path::Path;

/// The fenced blocks of a document that have this language, such as `rust` or `text output`.
///
/// # Panics
/// If the document, whose path begins at the root of the repository, cannot be read.
pub fn blocks(document: &str, language: &str) -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(document);
    let text = fs::read_to_string(path).unwrap_or_else(|error| panic!("{document}: {error}"));
    let blocks = text.split("```").skip(1).step_by(2);
    blocks.filter_map(|block| Some(block.strip_prefix(language)?.strip_prefix('\n')?.to_owned())).collect()
}

/// The only `text` block of a document that has these words, without its last newline.
///
/// # Panics
/// If there is no such block, or more than one.
pub fn example(document: &str, words: &str) -> String {
    let mut found = blocks(document, "text");
    found.retain(|block| block.contains(words));
    assert_eq!(found.len(), 1, "blocks of {document} with {words:?}");
    found[0].trim_end().to_owned()
}
