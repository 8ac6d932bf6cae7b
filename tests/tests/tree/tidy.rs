//! Checks of the source tree: dependencies between crates, size of files, words that only some files may use, and links of
//! documents. Each check lists all violations.

mod dependencies;
mod floor;
mod layers;
mod links;

use std::fs;
use std::path::{Path, PathBuf};

/// Maximum number of lines of a source file.
const LINES_MAX: usize = 500;

/// Words that only some files may contain. A word starts at the start of an identifier; `..` matches anything on the same
/// line.
struct Place {
    words: &'static [&'static str],
    /// Allowed files, and directories if they end in `/`, with the reason.
    allowed: &'static [(&'static str, &'static str)],
}

const OUTSIDERS: [(&str, &str); 3] = [
    ("bench/", "uses the server like its clients"),
    ("clients/", "uses the server like its clients"),
    ("tests/", "uses the server like its clients"),
];

const PLACES: [Place; 7] = [
    Place {
        words: &["parse_stored(", "parse_any(", "InternalKind::"],
        allowed: &[
            ("common/", "owns names, and decodes stored ones"),
            ("proto/src/", "decodes names from another tier"),
            ("storage-node/", "stores internal streams"),
            ("gateway/src/cluster/", "decodes names from storage nodes"),
            ("gateway/src/services/", "owns internal streams; no handler or parser of requests may name one"),
            ("gateway/protocol/src/control/tests.rs", "checks that no path names one"),
            ("gateway/protocol/src/fold/tests.rs", "checks that none has a state"),
            ("ursula/cli/src/cluster/find.rs", "operators may look for any stream"),
        ],
    },
    Place {
        words: &["StatusCode::", "StatusCode as", "as_u16()"],
        allowed: &[
            ("gateway/protocol/src/status.rs", "owns HTTP statuses"),
            ("gateway/protocol/src/otlp/json.rs", "spans have a status code"),
            ("gateway/webhooks/src/send.rs", "owns responses of receivers"),
            ("storage-node/src/server/operations.rs", "the operations listener does not use the dialect of streams"),
            ("storage-node/cold/src/store/s3.rs", "owns responses of S3"),
        ],
    },
    Place {
        words: &["Code::", "tonic::..Code", "Status::new(", "Status::internal(", "Status::unavailable("],
        allowed: &[
            ("proto/src/status.rs", "owns gRPC codes"),
            ("gateway/protocol/src/otlp/", "spans have a status code"),
        ],
    },
    Place {
        words: &["openraft"],
        allowed: &[
            ("storage-node/src/replication/raft.rs", "owns consensus"),
            ("storage-node/src/replication/raft/", "owns consensus"),
            ("storage-node/raft-stats/", "replaces a dependency of openraft"),
            ("storage-node/src/process.rs", "sets its log level"),
            ("ursula/src/dev.rs", "sets its log level"),
        ],
    },
    Place {
        words: &["aws_sdk_s3", "aws_config", "aws_smithy"],
        allowed: &[
            ("storage-node/cold/src/store/s3.rs", "owns the SDK of S3"),
            ("storage-node/cold/src/store/s3/", "its tests"),
        ],
    },
    Place {
        words: &["thread::spawn", "thread::Builder", "thread::scope", "thread::sleep"],
        allowed: &[
            ("storage-node/src/runtime.rs", "starts all threads of a storage node"),
            ("common/src/workers.rs", "starts the threads of a gateway"),
            ("common/src/workers/background.rs", "starts those for long computations"),
            ("ursula/src/main.rs", "watches its parent on systems other than Linux"),
        ],
    },
    Place {
        // The Instant of tokio is allowed: tests and the simulator control it.
        words: &["SystemTime::now", "std::time..Instant", "std::time..SystemTime", "Utc::now"],
        allowed: &[("common/src/clock.rs", "owns the clock")],
    },
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace")
}

/// Files with one of these suffixes, relative to the root.
fn files(ends: &[&str]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![root().to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("a folder of the tree") {
            let entry = entry.expect("an entry");
            let name = entry.file_name().to_string_lossy().into_owned();
            let skipped = matches!(name.as_str(), "target" | "dist" | "node_modules" | ".git");
            if entry.file_type().expect("a type").is_dir() {
                folders.extend((!skipped).then(|| entry.path()));
            } else if ends.iter().any(|end| name.ends_with(end)) {
                found.push(entry.path().strip_prefix(root()).expect("below the root").to_owned());
            }
        }
    }
    found.sort();
    assert!(!found.is_empty(), "no files that end in {ends:?}");
    found
}

fn read(file: &Path) -> String {
    fs::read_to_string(root().join(file)).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

#[track_caller]
fn assert_none(what: &str, found: &[String]) {
    assert!(found.is_empty(), "{what}:\n  {}", found.join("\n  "));
}

#[test]
fn the_state_machine_is_deterministic() {
    let impure = ["HashMap", "HashSet", "std::fs", "std::net", "std::thread", "Instant", "SystemTime", "std::env"];
    let in_core = |file: &PathBuf| {
        let path = file.to_string_lossy();
        path.starts_with("storage-node/core/src/") && !path.contains("/tests/") && !path.ends_with("tests.rs")
    };
    let sources: Vec<PathBuf> = files(&[".rs"]).into_iter().filter(in_core).collect();
    assert!(!sources.is_empty());
    assert_none("sources of nondeterminism in the state machine", &lines_with(&sources, &impure));
}

#[test]
fn sources_are_short_and_start_with_a_summary() {
    let mut wrong = Vec::new();
    for file in files(&[".rs"]) {
        let text = read(&file);
        let lines = text.lines().count();
        if lines > LINES_MAX {
            wrong.push(format!("{} has {lines} lines of at most {LINES_MAX}", file.display()));
        }
        if !text.starts_with("//! ") {
            wrong.push(format!("{} does not start with `//! ` and a summary", file.display()));
        }
        let inline = |line: &str| matches!(line.trim(), "mod tests {" | "mod test {" | "pub mod tests {");
        if text.lines().any(inline) {
            wrong.push(format!("{} contains tests, which belong in a file of their own", file.display()));
        }
    }
    assert_none("untidy sources", &wrong);
}

/// Doc tests are switched off, because they would link each crate once more.
#[test]
fn documentation_has_no_examples_that_are_not_run() {
    let mut wrong = Vec::new();
    for file in files(&[".rs"]) {
        let text = read(&file);
        let fences = text.lines().filter_map(|line| {
            line.trim().strip_prefix("//")?.trim_start_matches(['/', '!']).trim().strip_prefix("```")
        });
        let runs = fences.step_by(2).filter(|info| !matches!(*info, "text" | "sh" | "json" | "toml")).count();
        if runs > 0 {
            wrong.push(format!("{}: write a test instead of {runs} examples, or mark them as text", file.display()));
        }
    }
    assert_none("doc tests", &wrong);
}

/// `Cargo.toml` lists the test programs, so that a file without a `mod` line would not run.
#[test]
fn every_test_file_is_part_of_a_test_program() {
    let is_declared = |file: &PathBuf| {
        let (folder, name) = (file.parent().expect("a folder"), file.file_stem().expect("a name").to_string_lossy());
        let parents = [folder.with_extension("rs"), folder.join("it.rs"), folder.join("main.rs")];
        let mut parents = parents.into_iter().filter(|parent| root().join(parent).exists());

        matches!(&*name, "it" | "main") || parents.any(|parent| read(&parent).contains(&format!("mod {name};")))
    };

    let missing = files(&[".rs"]).into_iter().filter(|file| file.starts_with("tests/tests") && !is_declared(file));
    assert_none("test files without a `mod` line", &missing.map(|file| file.display().to_string()).collect::<Vec<_>>());
}

/// `.ci/run` selects these tests by their names, but `cargo test` knows only the attribute.
#[test]
fn tests_outside_of_the_short_loop_are_ignored() {
    let mut wrong = Vec::new();
    for file in files(&[".rs"]) {
        for item in read(&file).split("\n\n") {
            let Some((attributes, function)) = item.split_once("fn ") else { continue };
            let name = function.split('(').next().unwrap_or_default();
            let is_outside = ["nightly_", "online_", "manual_"].iter().any(|prefix| name.starts_with(prefix));
            if is_outside && !attributes.contains("#[ignore = ") {
                wrong.push(format!("{}: {name}", file.display()));
            }
        }
    }
    assert_none("tests without `#[ignore]` and a reason", &wrong);
}

/// Maximum number of lines with a vague subject. The count may only decrease.
const VAGUE_LINES_MAX: usize = 60;

/// Sentences should name their subject: see `docs/glossary.md`.
#[test]
fn sentences_name_their_subject() {
    let vague = ["nobody", "somebody", "whoever", "so long as", "so many"];
    let in_word = |c: char| c.is_alphanumeric() || c == '_';
    let contains = |line: &str, words: &str| {
        line.match_indices(words)
            .any(|(at, _)| !line[..at].ends_with(in_word) && !line[at + words.len()..].starts_with(in_word))
    };
    let mut found = Vec::new();
    for file in files(&[".rs"]) {
        for (number, line) in read(&file).to_lowercase().lines().enumerate() {
            if vague.iter().any(|words| contains(line, words)) {
                found.push(format!("{}:{}: {}", file.display(), number + 1, line.trim()));
            }
        }
    }
    assert!(found.len() <= VAGUE_LINES_MAX, "{} lines, at most {VAGUE_LINES_MAX}:\n{}", found.len(), found.join("\n"));
}

#[test]
fn words_are_used_only_where_allowed() {
    let mut wrong = Vec::new();
    for Place { words, allowed } in &PLACES {
        let outside = |file: &PathBuf| {
            let path = file.to_string_lossy();
            let may = |place: &str| if place.ends_with('/') { path.starts_with(place) } else { path == place };
            let is_test = path.contains("/tests/") || path.ends_with("tests.rs");
            !is_test && !allowed.iter().chain(&OUTSIDERS).any(|(place, _)| may(place))
        };
        let sources: Vec<PathBuf> = files(&[".rs"]).into_iter().filter(outside).collect();
        wrong.extend(lines_with(&sources, words));
        for (place, reason) in *allowed {
            if !root().join(place).exists() {
                wrong.push(format!("{place} ({reason}) is missing"));
            }
        }
    }
    assert_none("words in files that may not use them", &wrong);
}

/// The lines that contain one of `words`, with file and number.
fn lines_with<W: AsRef<str>>(files: &[PathBuf], words: &[W]) -> Vec<String> {
    let mut found = Vec::new();
    for file in files {
        for (number, line) in read(file).lines().enumerate() {
            if words.iter().any(|word| holds(line, word.as_ref())) {
                found.push(format!("{}:{}: {}", file.display(), number + 1, line.trim()));
            }
        }
    }
    found
}

fn holds(line: &str, word: &str) -> bool {
    let (first, rest) = word.split_once("..").unwrap_or((word, ""));
    let in_identifier = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(first).any(|(at, _)| {
        let begins = !first.starts_with(in_identifier) || !line[..at].ends_with(in_identifier);
        begins && line[at + first.len()..].contains(rest)
    })
}

#[test]
fn finds_words_at_the_start_of_identifiers() {
    let yes =
        [("Code::Unknown", "Code::"), ("use std::time::{Duration, Instant};", "std::time..Instant"), ("a b", "b")];
    let no = [("StatusCode::OK", "Code::"), ("use tokio::time::Instant;", "std::time..Instant"), ("ab", "b")];
    assert!(yes.iter().all(|(line, word)| holds(line, word)));
    assert!(!no.iter().any(|(line, word)| holds(line, word)));
}

#[test]
fn texts_are_about_the_project_only() {
    // Concatenated, so that this file does not contain them.
    let word = |parts: [&str; 2]| parts.concat();
    let words = [
        word(["/wo", "rk/"]),
        word(["/ro", "ot/"]),
        word(["/ho", "me/"]),
        word(["/tm", "p/"]),
        word(["://static.cra", "tes.io"]),
        word(["://index.cra", "tes.io"]),
        word(["://cra", "tes.io"]),
        word(["registry.npm", "js.org"]),
        word(["registry.yarn", "pkg.com"]),
        word(["://proxy.gol", "ang.org"]),
        word(["://py", "pi.org"]),
        word(["/iss", "ues/"]),
        word(["/pu", "ll/"]),
    ];
    let kinds =
        [".rs", ".md", ".toml", ".js", ".json", ".proto", ".sh", ".yml", ".yaml", "justfile", "Dockerfile", "run"];
    assert_none("texts about something else", &lines_with(&files(&kinds), &words));
}
