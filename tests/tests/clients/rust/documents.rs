//! The examples of the README, and the completeness of the reference.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::*;

fn printed(example: &str, server: &Server) -> String {
    let output = run(&format!("examples/{example}"), &[&server.base_url], &[]);
    assert!(output.status.success() && output.stderr.is_empty(), "{example}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn the_examples_of_the_readme_run_twice() {
    let server = Server::dev();
    let [programs, outputs] = ["rust", "text"].map(|language| blocks("clients/rust/README.md", language));
    for (index, name) in ["quickstart", "finding", "balance", "approval"].into_iter().enumerate() {
        let source = fs::read_to_string(format!("{CLIENTS}/rust/examples/{name}.rs")).expect("a file");
        let (_, source) = source.split_once("\n\n").expect("a summary");
        assert_eq!(programs[index], source, "{name}");
        for _ in 0..2 {
            // The first block has the commands that install the library.
            assert_eq!(printed(name, &server), outputs[index + 1], "{name}");
        }
    }
}

/// The public types, functions, constants, fields and variants, and the error codes, in the sources below a path.
fn public_names(path: &Path, names: &mut BTreeSet<String>) {
    if path.is_dir() {
        return fs::read_dir(path)
            .expect("a folder")
            .for_each(|entry| public_names(&entry.expect("a file").path(), names));
    }
    // The enum, or the module of codes, that a line belongs to.
    let mut within = "";
    for line in fs::read_to_string(path).expect("a file").lines() {
        let keywords = ["async", "fn", "struct", "enum", "const", "mod", "type", "trait"];
        let first = |text: &str| words(text).find(|word| !keywords.contains(word)).map(str::to_owned);
        match line.trim_start().strip_prefix("pub ") {
            Some(rest) if !rest.starts_with("use ") => names.extend(first(rest)),
            _ if within == "enum" && line.trim_start().starts_with(char::is_uppercase) => names.extend(first(line)),
            _ if within == "codes" => names.extend(line.split('"').nth(1).map(str::to_owned)),
            _ => {}
        }
        within = match line {
            "}" => "",
            "pub(crate) mod code {" => "codes",
            _ if line.starts_with("pub enum ") => "enum",
            _ => within,
        };
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').filter(|word| !word.is_empty())
}

#[test]
fn the_reference_has_every_public_name() {
    let mut names = BTreeSet::new();
    public_names(&Path::new(CLIENTS).join("rust/src"), &mut names);
    for known in ["append_if_match", "ConflictError", "after_trim", "Offloaded", "token_unavailable"] {
        assert!(names.contains(known), "the search does not find {known}");
    }
    let reference = fs::read_to_string(format!("{CLIENTS}/rust/REFERENCE.md")).expect("a document");
    // Names of parameters do not count.
    let code = reference.split('`').skip(1).step_by(2).map(|code| code.split('(').next().unwrap_or_default());
    let listed: BTreeSet<&str> = code.flat_map(words).collect();
    names.retain(|name| !listed.contains(&**name));
    assert!(names.is_empty(), "missing in REFERENCE.md: {names:?}");
}
